/**
 * Finds the damage that removing hosts has left, for `godwit status`: groups that cannot elect a leader, and sites
 * without a host.
 */
import type { PeerId } from '../../../../protocols/ids.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import type { Routine } from '../../../base/routine.ts'
import { siteGroupOf } from '../../../state/genesis.ts'
import { isRemoved, peersOfSite, replaceable } from '../../../state/mesh.ts'
import { connectedOf, nameOfPeer, type PeerName, uniqueNameOf } from '../../../toolkit/lookup.ts'
import { findHolders } from '../../mesh/log-holders.ts'
import type { Context } from '../context.ts'

export function leftByRemovals(context: Context) {
  const { level, state } = context.agreement.mesh
  const lostGroups: LostGroup[] = []
  const abandonedSites: string[] = []
  const replaceableHosts: PeerName[] = []
  const unledSites: string[] = []
  for (const [id, removed] of Map.groupBy(Object.values(state.removed ?? {}), ({ site }) => site)) {
    const site = state.sites[id]
    if (site === undefined) continue
    if (peersOfSite(state, id).length === 0) {
      if (removed.some(({ orphans }) => orphans > 0)) abandonedSites.push(site.name)
      for (const { id: host, name, orphans } of removed)
        if (orphans > 0 && replaceable(state, host, level)) replaceableHosts.push({ site: site.name, name })
    } else if (!isLed(context, id)) {
      const lost = lostGroupOf(context, site)
      lostGroups.push(...lost)
      const answers = id === context.config.identity.site || connectedOf(context, id).length > 0
      if (answers || lost.length > 0) unledSites.push(site.name)
    }
  }
  return { lostGroups, abandonedSites, replaceableHosts, unledSites }
}

/**
 * Asks the peers whether a site's group has lost its majority, judging by the newest log that any peer has.
 * @returns The lost group, an empty list if the group is not lost, or undefined if that is unknown.
 */
export function* askIfLost(context: Context, name: string): Routine<LostGroup[] | undefined> {
  const { holders, silent: unheard } = yield* findHolders(context, siteGroupOf({ siteName: name }))
  const { peers, sites } = context.agreement.mesh.state
  const siteOf = (peer: PeerId): string => sites[peers[peer]?.site ?? '']?.name ?? ''
  const isHost = (peer: PeerId): boolean => siteOf(peer) === name
  const silent = unheard.map((peer) => uniqueNameOf(context, peer))
  const [newest] = holders
  if (newest !== undefined && !lacksMajority(context, newest.voters)) return []
  // A host that has not answered may lead the site, with other voters than a log copy knows of.
  if (unheard.some(isHost) && !holders.some(({ peer }) => isHost(peer))) return undefined
  const holder = newest && { site: siteOf(newest.peer), name: nameOfPeer(context, newest.peer) }
  return [{ name, silent, holder }]
}

export const lacksMajority = ({ agreement }: Context, voters: readonly PeerId[]): boolean =>
  2 * voters.filter((peer) => isRemoved(agreement.mesh.state, peer)).length >= voters.length

function isLed({ agreement, config, observation }: Context, site: string): boolean {
  if (site === config.identity.site) return !agreement.site.freshness().stale
  const seen = observation.digest(site)
  const { author, missing } = seen?.digest ?? {}
  return author !== undefined && !isRemoved(agreement.mesh.state, author) && !missing && !seen?.stale
}

/**
 * Decides from local state whether the site's group has lost its majority. `status` uses this until `askIfLost` has an
 * answer. It names no peer to recover on, because only the peers can tell which of them has the newest log.
 */
function lostGroupOf(
  context: Context,
  { id, name }: { readonly id: string; readonly name: string },
): LostGroup[] {
  const { agreement, copies, observation } = context
  const { identity } = context.config
  const isGone = (peer: PeerId): boolean => isRemoved(agreement.mesh.state, peer)
  const seen = observation.digest(id)
  const { hosts = [], missing } = seen?.digest ?? {}
  const isOwn = id === identity.site
  const log = isOwn ? agreement.site : copies.get(siteGroupOf({ siteName: name }))
  const voters = log?.status().configuration.voters.map(peerOf) ?? []
  const needed = missing ?? hosts.map((host) => host.id)
  const isLost =
    voters.length > 0 ? lacksMajority(context, voters) : needed.length > 0 && needed.every(isGone)
  return isLost ? [{ name, holder: undefined }] : []
}

/** A site whose majority was removed. `holder` has its log, or a copy of it. */
export type LostGroup = {
  readonly name: string
  readonly holder: PeerName | undefined
  /**
   * The peers that may have a newer copy of the log but have not answered. The field is undefined until the peers have
   * been asked.
   */
  readonly silent?: readonly string[]
}
