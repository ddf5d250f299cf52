/**
 * Puts this host to sleep, in these stages:
 *
 *   its VMs move ─▶ other hosts take its sole copies ─▶ others take its duties ─▶ its NIC is armed ─▶ `stopping` ─▶ sleep.command
 *
 * Other peers take over the host's duties once the logs say `leaving`, and it can get them again once they say `awake`.
 * So that entry is all that is needed to undo a failed departure. After a restart of the peer all stages run again.
 *
 * Invariant: the command runs only in the process that has committed `stopping`, and only while the log still says so.
 */
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import {
  attempt,
  attemptIsolated,
  parallel,
  poll,
  type Routine,
  sleep,
  suspend,
  waitFor,
} from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import { heldBy } from '../../state/inventory.ts'
import { type Card, openJobs, type SleepJob, type SleepRecord, WAKERS_MAX } from '../../state/sleep.ts'
import { ask } from '../../toolkit/ask.ts'
import { catchUp } from '../../toolkit/logs.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { findDue, handOver } from '../hosts/hand-over.ts'
import { namesOf } from '../hosts/sole-copies.ts'
import { votesOf } from '../mesh/raft-handlers.ts'
import { showPlans } from '../../toolkit/jobs/plan-view.ts'
import { planMoves } from '../moves/plans/plans.ts'
import { whyNoRoom } from '../placement/sleep-placement.ts'
import { dutyOf, listing, whyBound } from './duties.ts'
import { type Change, commitStep, recordOf } from './records.ts'
import { type Fault, LOOK_MS } from './signals.ts'
import { awakePeers, whyStaysAwake } from '../placement/site-needs.ts'
import type { Context } from './context.ts'

/**
 * The timeout for other peers to take over this host's duties. It covers the two minutes that a new voter gets to catch
 * up.
 */
const DUTIES_MS = 150_000
/**
 * The delay before the host powers off. It lets the news reach the mesh's log and the journal copies before any peer
 * misses the host.
 */
const NOTICE_MS = 3_000
/**
 * The delay before a failure of `sleep.command` is reported, because a successful shutdown may kill the command before
 * it stops this peer.
 */
const SHUTDOWN_MS = 5_000

type Wakers = { readonly card: Card | undefined; readonly byPacket: PeerId[]; readonly byHook: PeerId[] }
type Armed = { readonly card?: Card; readonly wakers: readonly PeerId[] }

const NO_WAKER =
  'no peer could wake it: none is on the network of its NIC (sleep.interface), and none has a sleep.wakeCommand'

/** Describes the steps that a sleep of this host would take, or fails with the reason why it is refused. */
export function* foresee(context: Context, does: SleepJob['does']): Routine<string[]> {
  const self = context.config.identity.peer
  const vms = vmsHere(context).map(({ name }) => name)
  stayAwakeIf(context, refusalOf(context))
  if (does === 'step' && vms.length > 0) stayAwake(context, `it has ${listed(vms)}`)
  stayAwakeIf(context, yield* whyNoRoom(context, self))
  const { byHook, byPacket, card } = yield* findWakers(context)
  if (byHook.length + byPacket.length === 0) stayAwake(context, NO_WAKER)
  const soleCopies = yield* findDue(context, 'sleep')
  const names = (peers: PeerId[]): string[] => peers.map((peer) => nameOfPeer(context, peer))
  return [
    // A dry run names every VM that the command would move.
    vms.length > 0 ? `move ${vms.join(', ')}` : undefined,
    listing('hand over', namesOf(soleCopies)),
    listing('give up its vote in', votesOf(context, self).votes),
    listing(`arm ${card?.macs.join(', ')} for magic packets from`, names(byPacket)),
    listing('rely on the sleep.wakeCommand of', names(byHook)),
    'run its sleep.command',
  ].filter((step) => step !== undefined)
}

export function* depart(context: Context, record: SleepRecord): Routine {
  const { turn } = record
  // Bugs are caught here, so that the host does not stay in the state `leaving`.
  const prepared = yield* attemptIsolated(prepare(context, record))
  if (!prepared.ok)
    return yield* commitInTurn(context, turn, { to: 'awake', why: reasonOf(prepared.failure) })
  if (!isInTurn(context, turn + 1) || ownRecord(context)?.state !== 'stopping') return
  // The store is synced first, because a suspended host may lose its power.
  yield* attempt(waitFor((done) => context.ports.store.write([], true, done)))
  const fault = yield* suspend<Fault>((resume) => context.ports.power.sleep(resume))
  if (fault === undefined) return
  yield* sleep(SHUTDOWN_MS)
  if (context.isReady()) yield* commitInTurn(context, turn + 1, { to: 'awake', why: fault })
}

/**
 * Prepares this host for sleep, up to the commit of the state `stopping`, which advances the sleep record's version
 * (`turn`).
 */
function* prepare(context: Context, record: SleepRecord): Routine {
  const { turn } = record
  const movesVms = openJobs(record)[0]?.does !== 'step'
  yield* commitInTurn(context, turn, { to: 'leaving', phase: 'moving' })
  if (movesVms) yield* moveVms(context, turn)
  yield* giveSoleCopies(context, turn)
  yield* commitInTurn(context, turn, { to: 'leaving', phase: 'handing over' })
  yield* poll(DUTIES_MS, () => !isInTurn(context, turn) || dutyOf(context) === undefined, LOOK_MS)
  // A job or a replica that has ended meanwhile may have left more data that only this host stores.
  yield* giveSoleCopies(context, turn)
  while (isInTurn(context, turn)) yield* proposeStop(context, turn, yield* arm(context))
}

/**
 * Moves this host's VMs away with a drain, which has its own timeouts. A drain that began before a restart is
 * continued.
 */
function* moveVms(context: Context, turn: number): Routine {
  const { peer, peerName } = context.config.identity
  const names = vmsHere(context).map(({ id }) => id)
  if (names.length === 0) return
  const drains = { id: peer, name: peerName }
  const { job } = yield* planMoves(context, { names, to: 'auto', mode: 'auto', isEager: false, drains })
  for (;;) {
    requireTurn(context, turn)
    const drain = showPlans(context).find(({ id }) => id === job)
    if (drain === undefined || drain.state === 'done') return
    if (drain.state !== 'running') stayAwake(context, drain.error)
    yield* sleep(LOOK_MS)
  }
}

function* giveSoleCopies(context: Context, turn: number): Routine {
  yield* commitInTurn(context, turn, { to: 'leaving', phase: 'copying' })
  const [left] = yield* handOver(context, 'sleep', () => isInTurn(context, turn))
  if (left !== undefined) stayAwake(context, `no other host takes ${left.name}: ${left.why}`)
  requireTurn(context, turn)
}

/** Arms the NIC for Wake-on-LAN. If that fails, a peer with a `sleep.wakeCommand` is enough. */
function* arm(context: Context): Routine<Armed> {
  const { byHook, byPacket, card } = yield* findWakers(context)
  const byHookAlone = (why: string): Armed =>
    byHook.length > 0 ? { wakers: byHook } : stayAwake(context, why)
  if (card === undefined || byPacket.length === 0) return byHookAlone(NO_WAKER)
  const fault = yield* suspend<Fault>((resume) => context.ports.power.arm(card, resume))
  return fault === undefined ? { card, wakers: [...new Set([...byHook, ...byPacket])] } : byHookAlone(fault)
}

function* proposeStop(context: Context, turn: number, { card, wakers }: Armed): Routine {
  const { agreement, config, observation, ports } = context
  stayAwakeIf(context, refusalOf(context) ?? dutyOf(context))
  const abilities = ports.drivers.abilities()
  const sleeper = {
    ...(card && { card }),
    wakers: wakers.slice(0, WAKERS_MAX),
    timeoutMs: ports.power.timeoutMs,
    level: agreement.site.known,
    versions: observation.versions(),
    ...(abilities && { abilities: JSON.stringify(abilities) }),
  }
  // A fresh status sample is published, because other peers keep this host's last sample, which must not list a job as
  // running.
  observation.publishSoon()
  // The result is ignored, because the log shows afterwards whether the entry was committed.
  yield* attempt(commitStep(context, config.identity.peer, turn, { to: 'stopping', sleeper }))
  do yield* sleep(NOTICE_MS)
  while (!(yield* attempt(catchUp(context, 'site'))).ok)
}

/** Commits a change to this host's sleep record, and retries while the site has no leader. */
function* commitInTurn(context: Context, turn: number, change: Change): Routine {
  for (;;) {
    requireTurn(context, turn)
    const outcome = yield* attempt(commitStep(context, context.config.identity.peer, turn, change))
    if (outcome.ok) return
    yield* sleep(LOOK_MS)
  }
}

/** Aborts this host's preparation for sleep if something else has advanced the sleep record, for example `peer wake`. */
function requireTurn(context: Context, turn: number): void {
  if (!isInTurn(context, turn)) refuse({ code: 'CANCELLED', what: 'the sleep' })
}

const ownRecord = (context: Context) => recordOf(context, context.config.identity.peer)
const isInTurn = (context: Context, turn: number): boolean => ownRecord(context)?.turn === turn

const stayAwake = ({ config }: Context, why: string): never =>
  refuse({ code: 'SLEEP_REFUSED', peer: config.identity.peerName, why })

function stayAwakeIf(context: Context, why: string | undefined): void {
  if (why !== undefined) stayAwake(context, why)
}

const reasonOf = (failure: Failure): string =>
  failure.code === 'SLEEP_REFUSED' ? failure.why : describeFailure(failure)

const vmsHere = ({ agreement, config }: Context) =>
  heldBy(agreement.site.state, config.identity.peer).vms.filter(({ deleting }) => !deleting)

const refusalOf = (context: Context): string | undefined =>
  context.ports.power.canSleep
    ? (whyStaysAwake(context)(context.config.identity.peer) ?? whyBound(context))
    : 'its configuration has no sleep.command, such as [systemctl, poweroff]'

function* findWakers(context: Context): Routine<Wakers> {
  const { config, ports } = context
  const others = awakePeers(context).filter((peer) => peer !== config.identity.peer)
  const neighbours = others.flatMap((peer) => ports.transport.hostOf?.(peer) ?? [])
  const card = yield* suspend<Card | undefined>((resume) => ports.power.card(neighbours, resume))
  const wakers: Wakers = { card, byPacket: [], byHook: [] }
  yield* parallel(others, function* (peer) {
    const means = yield* attempt(ask(context, peer, 'sleep.means', { ...(card && { card }) }))
    if (means.ok && means.value.byPacket) wakers.byPacket.push(peer)
    if (means.ok && means.value.byHook) wakers.byHook.push(peer)
  })
  return wakers
}
