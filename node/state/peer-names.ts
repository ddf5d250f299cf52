/**
 * Makes the names under which peers are shown to operators. A name is unique in its site only: hosts of two sites are
 * often both called `node1`.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { derived } from './mesh-index.ts'
import type { MeshState } from './mesh.ts'

type Mesh = Pick<MeshState, 'peers' | 'sites' | 'removed'>

const byName = derived((peers: Mesh['peers']) => Map.groupBy(Object.values(peers), ({ name }) => name))

/** Returns a peer's name within its site, or the end of its id if the mesh's log does not have the peer. */
export const nameOrId = ({ peers, removed }: Omit<Mesh, 'sites'>, id: PeerId): string =>
  (peers[id] ?? removed?.[id])?.name ?? id.slice(-8)

/** Returns a peer's name as `site/name`, or undefined if the mesh's log does not have the peer. */
export function fullName({ peers, removed, sites }: Mesh, id: PeerId): string | undefined {
  const peer = peers[id] ?? removed?.[id]
  return peer && `${sites[peer.site]?.name ?? peer.site}/${peer.name}`
}

/**
 * Returns the shortest name that identifies the peer in the whole mesh. It includes the site if another peer has the
 * same name.
 */
export function uniqueName(mesh: Mesh, id: PeerId): string | undefined {
  const { peers, removed } = mesh
  const name = (peers[id] ?? removed?.[id])?.name
  if (name === undefined) return undefined
  const others = (byName(peers).get(name)?.length ?? 0) - Number(peers[id] !== undefined)
  return others > 0 ? fullName(mesh, id) : name
}
