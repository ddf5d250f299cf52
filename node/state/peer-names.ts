/** Names peers for people. A name is unique in its site only: hosts of two sites are often both called `node1`. */
import type { PeerId } from '../../protocols/ids.ts'
import { derived } from './mesh-index.ts'
import type { MeshState } from './mesh.ts'

type Mesh = Pick<MeshState, 'peers' | 'sites' | 'removed'>

const byName = derived((peers: Mesh['peers']) => Map.groupBy(Object.values(peers), ({ name }) => name))

/** The name within its site, or the end of the id of a peer that the mesh's log does not have. */
export const nameOrId = ({ peers, removed }: Omit<Mesh, 'sites'>, id: PeerId): string =>
  (peers[id] ?? removed?.[id])?.name ?? id.slice(-8)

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
  const others = (byName(peers).get(name)?.length ?? 0) - Number(peers[id] !== undefined)
  return others > 0 ? fullName(mesh, id) : name
}
