/** Lists the duties for which other peers rely on this host. The host sleeps only once it has no duty left. */
import type { PeerId } from '../../../protocols/ids.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { isQuorum } from '../../../protocols/raft/quorum.ts'
import { firstDefined } from '../../base/collections.ts'
import { listed } from '../../base/text.ts'
import { heldBy, vmsNeeding } from '../../state/inventory.ts'
import { connectedOf } from '../../toolkit/lookup.ts'
import { votesOf } from '../mesh/raft-handlers.ts'
import { siteOfGroup } from '../../state/mesh.ts'
import { awakePeers } from '../placement/site-needs.ts'
import type { Context } from './context.ts'

type Duty = (context: Context, self: PeerId) => string | undefined

export const listing = (words: string, things: readonly string[]): string | undefined =>
  things.length > 0 ? `${words} ${listed(things)}` : undefined

const hasMesh = ({ agreement: { mesh } }: Context): boolean =>
  !mesh.freshness().stale && mesh.contact.missing().length === 0

/** The duties of this host towards other peers that waiting cannot end, so that a sleep is refused at once. */
const BONDS: readonly Duty[] = [
  ({ copies }, self) =>
    listing(
      'it is the witness of',
      copies.all().flatMap(({ name, state }) => (state.witness === self ? [name] : [])),
    ),
  (context, self) =>
    !hasMesh(context) && votesOf(context, self).votes.includes('mesh')
      ? "it votes in the mesh's group, which has no reachable leader that could take the vote away"
      : undefined,
]

const DUTIES: readonly Duty[] = [
  ({ agreement, vms }, self) =>
    listing('it is still needed for', [
      ...new Set([...vmsNeeding(agreement.site.state, self), ...vms.grants().map(({ name }) => name)]),
    ]),
  ({ agreement }, self) =>
    listing('no other host has taken over volume', heldBy(agreement.site.state, self).volumes),
  ({ jobs }) =>
    listing(
      'it is busy with',
      jobs.list().flatMap(({ id, state }) => (state === 'running' ? [`job ${id}`] : [])),
    ),
  (context, self) => listing('no other peer has taken over its vote in', votesOf(context, self).votes),
  (context) => {
    const awake = awakePeers(context)
    const holds = isQuorum(context.agreement.site.status().configuration, (member) =>
      awake.includes(peerOf(member)),
    )
    return holds ? undefined : 'the peers that stay awake would have no majority after a power cut'
  },
  (context, self) =>
    hasMesh(context) ? firstDefined(MESH_DUTIES, (duty) => duty(context, self)) : undefined,
  ({ agreement, observation }, self) => {
    const dependent = Object.values(agreement.mesh.state.peers).filter(({ addresses, id }) => {
      const relayed = addresses.filter((address) => address.includes('/p2p-circuit'))
      const isOnly =
        relayed.length > 0 && relayed.every((address) => address.includes(`/${self}/p2p-circuit`))
      return isOnly && observation.liveness.reaches(id)
    })
    return listing(
      'it is the only relay of',
      dependent.map(({ name }) => name),
    )
  },
]

/**
 * The duties towards other sites, which learn from the mesh's log that this host is leaving. A site that is cut off
 * replaces the host when it is back.
 */
const MESH_DUTIES: readonly Duty[] = [
  ({ agreement }, self) =>
    agreement.mesh.state.peers[self]?.sleep ? undefined : "the mesh's log has not recorded its sleep",
  (context, self) => {
    const isAround = (group: string): boolean =>
      connectedOf(context, siteOfGroup(context.agreement.mesh.state, group) ?? '').length > 0
    const kept = context.copies
      .all()
      .filter(
        (copy) =>
          copy.isMember(self) ||
          (copy.state.copies?.includes(self) === true &&
            isAround(copy.name) &&
            !context.following.followed(copy.name).isDismissed),
      )
    return listing(
      'no other peer has taken over its copy of the log of',
      kept.map(({ name }) => name),
    )
  },
]

export const whyBound = (context: Context): string | undefined =>
  firstDefined(BONDS, (bond) => bond(context, context.config.identity.peer))

export const dutyOf = (context: Context): string | undefined =>
  firstDefined(DUTIES, (duty) => duty(context, context.config.identity.peer))
