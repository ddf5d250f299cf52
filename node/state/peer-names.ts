/** Names peers for people. A name is unique in its site only: hosts of two sites are often both called `node1`. */
import type { PeerId } from '../../protocols/ids.ts'
import type { MeshState } from './mesh.ts'

type Mesh = Pick<MeshState, 'peers' | 'sites' | 'removed'>

/** `peers` is replaced whenever it changes. */
const counts = new WeakMap<Mesh['peers'], ReadonlyMap<string, number>>()

/** `site/name`; undefined for a peer that the mesh's log does not have. */
export function fullName({ peers, removed, sites }: Mesh, id: PeerId): string | undefined {
  const peer = peers[id] ?? removed?.[id]
  return peer && `${sites[peer.site]?.name ?? peer.site}/${peer.name}`
}

/** The shortest name that means this peer wherever it is typed: with its site if another peer has the same name. */
export function uniqueName(mesh: Mesh, id: PeerId): string | undefined {
  const { peers, removed } = mesh
  const name = (peers[id] ?? removed?.[id])?.name
  if (name === undefined) return undefined
  const others = (countsOf(peers).get(name) ?? 0) - Number(peers[id] !== undefined)
  return others > 0 ? fullName(mesh, id) : name
}

function countsOf(peers: Mesh['peers']): ReadonlyMap<string, number> {
  const known = counts.get(peers)
  if (known !== undefined) return known
  const counted = new Map<string, number>()
  for (const { name } of Object.values(peers)) counted.set(name, (counted.get(name) ?? 0) + 1)
  counts.set(peers, counted)
  return counted
}
