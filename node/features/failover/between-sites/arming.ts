/**
 * Decides whether a VM with `failover: site` may be armed, and for which holder. It may only while a takeover by that
 * holder is really possible, and would lose no more than the VM's rule allows. The code is pure.
 */
import { atHost, because, type Reason } from '../../../../protocols/causes.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { SITE_LEASE_DISARM_MS } from '../../../../protocols/limits.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import { isQuorum, type Voters } from '../../../../protocols/raft/quorum.ts'
import { firstDefined } from '../../../base/collections.ts'
import type { MeshState } from '../../../state/mesh.ts'
import { uniqueName } from '../../../state/peer-names.ts'
import { isLimited } from '../../../state/access/site-rights.ts'
import { whyNoSiteFailover } from '../../../state/site-leases.ts'

/** A peer that gets replicas of the VM. `whyLate` is set if its newest replica is older than the rule's rpo. */
export type Replica = { readonly holder: PeerId | undefined; readonly whyLate: Reason | undefined }

export type Conditions = {
  readonly mesh: MeshState
  readonly site: string
  /** The voters of the mesh's group, and a test of whether a peer is known not to answer. */
  readonly configuration: Voters
  readonly isLost: (peer: PeerId) => boolean
  readonly isStopping: boolean
  readonly isMoving: boolean
  /** The reason why the guest's keeper process could not freeze it. */
  readonly whyNoFence: Reason | undefined
  readonly replicas: readonly Replica[]
  /** Whether a holder would start the VM with `failover: site`, so that the takeover does not end that setting. */
  readonly knowsFailover: (holder: PeerId) => boolean
  /** The holder of the VM's present lease, and the time since it last confirmed a renewal. */
  readonly lessor: PeerId | undefined
  readonly silentMs: number
}

/** The reasons against arming a VM, whatever its replicas are. The first reason that applies is reported. */
const OBSTACLES: readonly ((c: Conditions) => Reason | false | undefined)[] = [
  (c) => whyNoSiteFailover(c.mesh, c.site),
  (c) => c.isStopping && because('temporary', 'the peer of its host is stopping'),
  (c) => c.isMoving && because('temporary', 'it is being moved'),
  (c) => c.whyNoFence,
  (c) =>
    c.silentMs >= SITE_LEASE_DISARM_MS &&
    because('temporary', `${uniqueName(c.mesh, c.lessor ?? '') ?? 'its holder'} does not renew its lease`),
  whyNoMajority,
]

/** Returns the holder for which the VM may be armed, or the reason why there is none. */
export function chooseHolder(conditions: Conditions): PeerId | Reason {
  const { knowsFailover, lessor, mesh, replicas, site } = conditions
  const obstacle = firstDefined(OBSTACLES, (each) => each(conditions) || undefined)
  if (obstacle !== undefined) return obstacle
  // A lease outlasts the moment in which further settings are on their way.
  const whyUntold = (holder: PeerId): Reason | undefined =>
    holder === lessor || knowsFailover(holder)
      ? undefined
      : because(
          'temporary',
          `${uniqueName(mesh, holder) ?? 'its holder'} does not have its newest settings yet`,
        )
  const choices = replicas
    .filter(({ holder = '' }) => mesh.peers[holder]?.site !== site)
    .map(
      ({ holder = '', whyLate }) =>
        whyNoSiteFailover(mesh, mesh.peers[holder]?.site) ?? whyLate ?? whyUntold(holder) ?? holder,
    )
  const able = choices.filter((each) => typeof each === 'string')
  return able.find((each) => each === lessor) ?? able[0] ?? choices[0] ?? NO_REPLICA
}

const NO_REPLICA = because('no-holder', 'its rule has no replica at another site')

/** Returns why the mesh could not commit a takeover without the VM's site. */
function whyNoMajority({ configuration, isLost, mesh, site }: Conditions): Reason | undefined {
  const isElsewhere = (member: string): boolean => mesh.peers[peerOf(member)]?.site !== site
  if (isQuorum(configuration, (member) => isElsewhere(member) && !isLost(peerOf(member)))) return undefined
  const lost = configuration.voters.find((member) => isElsewhere(member) && isLost(peerOf(member)))
  if (lost !== undefined && isQuorum(configuration, isElsewhere))
    return atHost(uniqueName(mesh, peerOf(lost)) ?? '', because('temporary', 'cannot vote in the mesh now'))
  const why = `the mesh has no majority without ${mesh.sites[site]?.name}`
  const trusted = new Set(
    Object.values(mesh.peers).flatMap((peer) => (isLimited(mesh, peer.site) ? [] : peer.site)),
  )
  // With three trusted sites the mesh's leader spreads the votes over them by itself.
  return trusted.size < 3 ? because('no-third-site', why) : because('temporary', `${why} yet`)
}
