/** The names of a peer's two groups, and the first records of groups that it founds: `init` and `join` write them. */
import type { Dice } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { genesis } from '../../protocols/raft/genesis.ts'
import { memberOf, type MemberId, newIncarnation } from '../../protocols/raft/member.ts'
import { initialOps } from '../../storage/raft-log.ts'
import type { Identity } from '../../storage/records.ts'
import type { Op } from '../../storage/store.ts'

export const MESH_GROUP = 'mesh'
export const siteGroupOf = ({ siteName }: Pick<Identity, 'siteName'>): string => `site/${siteName}`

/**
 * Returns the groups that a peer founds. The first peer of a mesh founds the mesh's group, and the first peer of a site
 * founds the site's group.
 */
export const groupsFounded = (identity: Identity, foundsSite: boolean): string[] => [
  ...(identity.founds ? [MESH_GROUP] : []),
  ...(foundsSite ? [siteGroupOf(identity)] : []),
]

/** Returns the first members of a group that `peers` found together. */
export const firstMembers = (peers: readonly PeerId[], dice: Dice): MemberId[] =>
  peers.map((peer) => memberOf(peer, newIncarnation(dice)))

/** Returns the store writes with which `member` founds a group. `voters` are all the founders. */
export const foundingOps = (group: string, member: MemberId, voters: readonly MemberId[]): Op[] =>
  initialOps(group, { member, generation: 0 }, genesis(voters))

/** Returns the store writes with which a peer founds its groups alone. */
export const foundAlone = (groups: readonly string[], peer: PeerId, dice: Dice): Op[] =>
  groups.flatMap((group) =>
    firstMembers([peer], dice).flatMap((member) => foundingOps(group, member, [member])),
  )

/** Names one of the two Raft groups that this peer belongs to. */
export type GroupName = 'mesh' | 'site'
