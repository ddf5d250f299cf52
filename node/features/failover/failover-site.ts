/**
 * Collects what the peers of a VM's site know for its failover, and lets the survivor of two hosts make the site's log
 * writable again.
 *
 * Invariant: a peer starts a new generation only if the lost host and itself are all the voters, so no majority without
 * it is left behind.
 */
import { printGeneration } from '../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { newestFirst } from '../../../protocols/raft/newest-log.ts'
import { attempt, parallel, poll, type Routine, sleep, within } from '../../base/routine.ts'
import { successorLog } from '../../cluster/data-folder/recover.ts'
import type { AnyGroup } from '../../cluster/raft/managed-group.ts'
import type { Answer } from '../../rpc/operations.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { isArmed } from '../../state/pair-status.ts'
import { isUnheard } from '../../state/recovery.ts'
import { ask } from '../../toolkit/ask.ts'
import { catchUp } from '../../toolkit/logs.ts'
import { connectedOf, isHostLost, uniqueNameOf } from '../../toolkit/lookup.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { isLostAtHost } from '../vms/list.ts'
import { findHolders } from '../mesh/log-holders.ts'
import type { Context, Handlers } from './context.ts'

/** The answer of one peer of the VM's site to `failover.check`. */
export type Home = Answer<'failover.check'> & { readonly peer: PeerId }

/** The timeout of `failover.check`. The asked peer reads its site's log, and may have to wait for an election. */
export const CHECK_MS = 15_000
/** The time to wait for the site's log to become writable. A single voter elects itself within an election timeout. */
const LEAD_MS = 12_000
/** Voters that reach each other elect a leader within this time. */
const ELECTION_MS = 5_000
/** The time that a surviving host gets to fetch the entries that it has missed. */
const CATCH_UP_MS = 10_000
const READ_AGAIN_MS = 250

export const FAILOVER_SITE = {
  *'failover.check'(context, { params }) {
    const isWritable = (yield* within(LEAD_MS, readsLog(context))) === true
    const { site } = context.agreement
    const vm = site.state.vms[params.name]
    const copy = context.pairs.copies.of(params.name)
    const known = vm && {
      name: vm.name,
      host: vm.host,
      isHostLost: isLostAtHost(context, vm),
      start: vm.wanted === 'running',
      dependsOn: [...specOf(vm).dependsOn],
      silentMs: silentMsOf(context, vm.host),
      armedAt: isArmed(site.state, vm) ? vm.pair?.standby : undefined,
    }
    return {
      isWritable,
      ...(known && { vm: known }),
      ...(copy && { copy: { id: copy.id, atMs: Math.round(copy.atMs), point: copy.point } }),
      ...(vm && mayRecover(context, vm.host) && { recoversFrom: site.appliedIndex }),
    }
  },

  *'failover.recover'(context, { params }) {
    const { agreement, config } = context
    const { site } = agreement
    const read = yield* attempt(catchUp(context, 'site'))
    const vm = site.state.vms[params.name]
    if (read.ok) return {}
    if (vm === undefined || !mayRecover(context, vm.host) || !isHostLost(context, vm.host))
      refuse(read.failure)
    yield* awaitNewestLog(context)
    if (mayRecover(context, vm.host)) recoverWithout(context, site, uniqueNameOf(context, vm.host))
    const isWritable = (): boolean => site.role === 'leader' && !isUnheard(site.state, config.identity.peer)
    if (yield* poll(LEAD_MS, isWritable)) return {}
    refuse({ code: 'NO_LEADER', group: site.name, afterMs: LEAD_MS })
  },
} satisfies Handlers

/**
 * Performs `raft recover` on a log or a log copy, without restarting the peer.
 * @param lost The name of the lost host or site, for the journal.
 */
export function recoverWithout(context: Context, log: AnyGroup, lost: string): void {
  const { agreement, config, ports } = context
  const terms = { mesh: agreement.mesh.state, wallMs: ports.clock.wallMs() }
  log.recover((owner, held) => successorLog(log.name, config.identity, owner, held, terms, ports.dice))
  const generation = printGeneration(log.generation)
  ports.events.record('log-recovered', { group: log.name, generation, host: lost })
}

/**
 * Waits until this peer's log of its site is as new as the copies at other sites, from which a host without a leader
 * catches up. A site with signers takes no other site's word for its log.
 */
function* awaitNewestLog(context: Context): Routine {
  const { agreement, border } = context
  const { site } = agreement
  if (border.isClosed) return
  const [newest] = (yield* findHolders(context, site.name)).holders
  if (newest === undefined) return
  const committed = { generation: newest.generation, index: newest.index }
  const isCaughtUp = (): boolean =>
    newestFirst({ generation: site.generation, index: site.appliedIndex }, committed) <= 0
  if (yield* poll(CATCH_UP_MS, isCaughtUp)) return
  const holder = uniqueNameOf(context, newest.peer)
  refuse({
    code: 'USAGE',
    why: `${holder} has a newer copy of the site's log than the surviving host`,
    next: `godwit raft recover --group ${site.name} on ${holder}, with that peer stopped; then the same command`,
  })
}

/**
 * Returns whether the site's log has a working leader. It waits for an election or a handover while enough voters
 * answer, because a negative answer refuses the failover.
 */
function* readsLog(context: Context): Routine<boolean> {
  const { agreement, ports } = context
  const untilMs = ports.clock.nowMs() + ELECTION_MS
  while (!(yield* attempt(catchUp(context, 'site'))).ok) {
    if (agreement.site.contact.missing().length > 0 || ports.clock.nowMs() >= untilMs) return false
    yield* sleep(READ_AGAIN_MS)
  }
  return true
}

/**
 * Sends `failover.check` to the peers of a site, except the peers named in `silent`. The answers of peers that can
 * write the site's log come first.
 */
export function* askHomePeers(
  context: Context,
  { site, vm, silent }: { readonly site: string; readonly vm: VmId; readonly silent: readonly string[] },
): Routine<Home[]> {
  const { peer: self, site: own } = context.config.identity
  const others = connectedOf(context, site).filter((peer) => !silent.includes(uniqueNameOf(context, peer)))
  const peers = site === own ? [self, ...others] : others
  const homes = yield* parallel(peers, function* (peer) {
    const answer = yield* attempt(ask(context, peer, 'failover.check', { name: vm }, { timeoutMs: CHECK_MS }))
    return answer.ok ? [{ ...answer.value, peer }] : []
  })
  return homes.flat().toSorted((a, b) => Number(b.isWritable) - Number(a.isWritable))
}

/**
 * Returns the host that can recover the site's log, if the site has no majority without `lost`. All other peers must have answered,
 * because a silent peer may know of other voters.
 */
export function survivorOf(
  { agreement }: Context,
  site: string,
  homes: readonly Home[],
  lost: PeerId | undefined,
): Home | undefined {
  const isHeard = (peer: PeerId): boolean => peer === lost || homes.some((home) => home.peer === peer)
  if (homes.some(({ isWritable }) => isWritable) || !peersOfSite(agreement.mesh.state, site).every(isHeard))
    return undefined
  // Several hosts qualify only if the lost host was the single voter. Each then catches up before it recovers the log.
  return homes
    .filter(({ recoversFrom }) => recoversFrom !== undefined)
    .toSorted((a, b) => (b.recoversFrom ?? 0) - (a.recoversFrom ?? 0))[0]
}

function mayRecover({ agreement: { site }, config, unconfirmedGrants }: Context, lost: PeerId): boolean {
  const { peer: self } = config.identity
  const voters = votersOf(site.status().configuration).map(peerOf)
  const isSound = (site.halted ?? site.unwritable ?? unconfirmedGrants.whyCatchingUp()) === undefined
  return (
    isSound &&
    lost !== self &&
    voters.includes(lost) &&
    voters.every((peer) => peer === lost || peer === self)
  )
}

/**
 * Returns how long ago this peer last heard from a host by Raft or gossip, or undefined if it has heard nothing since
 * its start.
 */
function silentMsOf({ agreement: { mesh, site }, observation }: Context, host: PeerId): number | undefined {
  const ages = [site.contact.sinceMs(host), mesh.contact.sinceMs(host), observation.sample(host)?.ageMs]
  const ms = Math.min(...ages.map((age) => age ?? Infinity))
  return Number.isFinite(ms) ? Math.max(0, Math.round(ms)) : undefined
}
