/**
 * Handles the power commands of a VM. `vm start` and `vm stop` commit the desired state to the site's log, and then
 * watch the host until the VM has reached that state. `vm restart`, `reset`, `pause` and `resume` concern only the
 * guest, so they need no quorum. All these commands are refused during a move, unless the move is only waiting. Without
 * a majority, the VM's own host still starts and stops the VM (without-majority.ts).
 *
 * Invariant: success means that the VM's host has reported the state after the command. A command that is only recorded
 * is DEFERRED.
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { HURRY_MS } from '../../../protocols/limits.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { Call } from '../../rpc/call.ts'
import type { CallOf } from '../../rpc/operations.ts'
import type { VmView } from '../../rpc/views.ts'
import type { SiteVm } from '../../state/site.ts'
import { answerOf, atHost, SETTLE_MS } from '../../toolkit/forwarding.ts'
import { isHostLost, uniqueNameOf } from '../../toolkit/lookup.ts'
import { hasTwin, withMachine } from '../../toolkit/machine-claims.ts'
import { poolIn } from '../../vm/pools.ts'
import { isOfProgram } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { COPY_MS, copyAhead } from './copy-ahead.ts'
import { checkPoolRoom } from './pool-room.ts'
import { showVm, wantedNow } from './list.ts'
import { recordWanted, waitUntilReleased } from './without-majority.ts'
import type { Context, Handlers } from './context.ts'
import { refusalToStart } from '../../vm/barred.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { HOMELABS } from '../../../protocols/features.ts'
import type { BootSource } from '../../drivers/guests.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'

type Wanted = SiteVm['wanted']

/** The longest pause of a wait, which also watches the age of reports. */
const LOOK_MS = 200
/** The wait for a host's report of a change, which the host sends within HURRY_MS and a tick. */
const SHOWN_MS = 2 * HURRY_MS
/**
 * The time to wait for a host that is not connected to this peer, and whose reports may still arrive through other
 * peers.
 */
const RELAYED_MS = 15_000
/**
 * The time for which a workload's state may be `unknown` before the command fails. A failed driver program is retried
 * within this time.
 */
const UNKNOWN_MS = 10_000

export const VM_POWER = {
  'vm.start': (context, call) => onceShown(context, startVm(context, call)),
  'vm.stop': (context, call) => onceShown(context, stopVm(context, call)),
  'vm.restart': (context, call) => onceShown(context, restartVm(context, call)),

  *'vm.runs'(context, call) {
    const vm = yield* atHost(context, call)
    const mark =
      vm.host === context.config.identity.peer ? context.ports.drivers.of(vm.id).runsOf?.(vm.id) : undefined
    return { mark: mark ?? refuse({ code: 'UNSUPPORTED', what: `a count of the starts of ${vm.name}` }) }
  },

  /** Resets a guest. A paused guest is also resumed, because it would not boot otherwise. */
  'vm.reset': (context, call) =>
    onGuest(context, call, 'reset', function* (vm) {
      yield* waitFor((done) => context.vms.power.reset(vm, done))
      context.health.forget(vm)
      yield* waitFor((done) => context.vms.power.resume(vm, done))
    }),

  'vm.pause'(context, call) {
    const pause = (vm: VmId): Routine => waitFor((done) => context.vms.power.pause(vm, done))
    return onceShown(context, onGuest(context, call, 'paused', pause))
  },

  'vm.resume'(context, call) {
    const resume = (vm: VmId): Routine => waitFor((done) => context.vms.power.resume(vm, done))
    return onceShown(context, onGuest(context, call, 'resumed', resume))
  },
} satisfies Handlers

/**
 * Runs a command that the VM's host may answer, and then waits for that host's next report. Otherwise a `vm show` right
 * after the command could give the state from before it.
 */
function* onceShown(context: Context, command: Routine<VmView>): Routine<VmView> {
  const view = yield* answerOf(command)
  const isShown = (): boolean => {
    const vm = context.agreement.site.state.vms[view.id]
    if (vm === undefined || vm.host === context.config.identity.peer) return true
    return showVm(context, vm).state === view.state
  }
  yield* context.changes.until(SHOWN_MS, isShown, LOOK_MS)
  return view
}

function* startVm(context: Context, call: CallOf<'vm.start'>): Routine<VmView> {
  const { force } = call.params
  const vm = yield* atHost(context, call)
  yield* checkBar(context, vm)
  if (call.params.boot !== undefined && context.vms.hasGuest(vm.id))
    refuse({
      code: 'USAGE',
      why: `${vm.name} runs already`,
      next: `godwit vm restart ${vm.name} --boot ${call.params.boot}`,
    })
  using _boot = bootOnce(context, vm, call.params.boot)
  if (force) claim(context, vm)
  yield* waitUntilReleased(context, vm, force)
  const start = (): Routine<VmView> => setWanted(context, vm, 'running')
  return yield* force ? start() : withoutTwin(context, vm, start)
}

function* stopVm(context: Context, call: CallOf<'vm.stop'>): Routine<VmView> {
  const vm = yield* atHost(context, call)
  return yield* setWanted(context, vm, 'stopped', call.params.kill)
}

/** Restarts a guest, or starts the VM if it is off. */
function* restartVm(context: Context, call: CallOf<'vm.restart'>): Routine<VmView> {
  const { kill } = call.params
  if (!kill) yield* copyAhead(context, yield* atHost(context, call, COPY_MS + SETTLE_MS))
  // The VM is looked up again, because it may have changed or moved during the copy.
  const vm = yield* atHost(context, call)
  yield* checkBar(context, vm)
  using _boot = bootOnce(context, vm, call.params.boot)
  yield* waitUntilReleased(context, vm)
  yield* checkPoolRoom(context, vm, poolIn(vm), true)
  const isStopped = wantedNow(context, vm) === 'stopped'
  return yield* withoutTwin(context, vm, () =>
    isStopped ? setWanted(context, vm, 'running') : restart(context, vm, kill),
  )
}

/** Has the VM's next start boot from `source`, if one is given. Only the VM's host knows of that, so no start is deferred. */
function bootOnce(
  { agreement, config, vms }: Context,
  vm: SiteVm,
  source?: BootSource,
): Disposable | undefined {
  if (source === undefined) return undefined
  if (vm.host !== config.identity.peer) refuse({ code: 'PEER_UNREACHABLE', peer: vm.host, afterMs: 0 })
  const why = whyNoBoot(specOf(vm), source)
  if (why !== undefined) refuse({ code: 'USAGE', why: `${vm.name} cannot boot from ${source}: ${why}` })
  refuseIf(agreement.site.lacks(HOMELABS))
  return vms.bootOnce(vm.id, source)
}

function whyNoBoot({ disks, machine = 1, nics, runtime }: VmSpec, source: BootSource): string | undefined {
  if (runtime !== undefined) return 'only a VM has firmware'
  if (machine === 1) return 'it needs `vm set --machine latest`'
  if (source === 'network') return nics.length === 0 ? 'it has no NIC' : undefined
  const hasDisc = disks.some(({ ejected, media }) => media === 'cdrom' && !ejected)
  return hasDisc ? undefined : 'it has no disc; `vm set --cdrom` gives it one'
}

/**
 * Refuses to start a VM whose spec has the key `barred`. This peer catches up first, because the key may just have been
 * removed at another peer.
 */
function* checkBar(context: Context, vm: SiteVm): Routine {
  if (specOf(vm).barred === undefined) return
  yield* tryToCatchUp(context, 'site')
  refuseIf(refusalToStart(vm.name, specOf(context.agreement.site.state.vms[vm.id] ?? vm)))
}

/**
 * Runs `start`, unless the VM is off and its twin runs or is being started. Other sites are asked only if some site has
 * reported a twin, so that ordinary starts do not wait for them.
 */
function withoutTwin(context: Context, vm: SiteVm, start: () => Routine<VmView>): Routine<VmView> {
  const { id, host, name } = vm
  // A VM that is meant to run may be off, for example after a reboot without `autostart`.
  const isOff =
    wantedNow(context, vm) !== 'running' ||
    (host === context.config.identity.peer && !context.vms.hasGuest(id))
  return isOff && hasTwin(context, id) ? withMachine(context, { id, name }, start) : start()
}

function* restart(context: Context, vm: SiteVm, kill: boolean): Routine<VmView> {
  const { ports, vms } = context
  const endMs = ports.clock.nowMs() + SETTLE_MS
  const releaseMove = holdMove(context, vm)
  try {
    vms.resetFailures(vm.id)
    const outcome = yield* attempt(waitFor((done) => vms.power.restart(vm.id, kill, done)))
    if (outcome.ok) return yield* untilReached(context, vm, { wanted: 'running', endMs })
    if (outcome.failure.code !== 'TIMEOUT') refuse(outcome.failure)
    return refuse({ ...outcome.failure, next: `godwit vm restart ${vm.name} --kill` })
  } finally {
    releaseMove?.()
  }
}

function* onGuest(
  context: Context,
  call: Call<{ name: string }>,
  wanted: 'paused' | 'resumed' | 'reset',
  act: (vm: VmId) => Routine,
): Routine<VmView> {
  const vm = yield* atHost(context, call)
  yield* waitUntilReleased(context, vm)
  const releaseMove = holdMove(context, vm)
  try {
    yield* act(vm.id)
    const view = showVm(context, vm)
    // A guest that is shutting down counts as resumed.
    const isReached = wanted === 'paused' ? view.state === 'paused' : context.vms.runs(vm.id)
    if (isReached) return view
    const state = view.why === '' ? view.state : `${view.state} (${view.why})`
    return refuse({ code: 'ILLEGAL_STATE', vm: vm.name, state, wanted })
  } finally {
    releaseMove?.()
  }
}

/**
 * Holds back the VM's move, if it has one, until the returned function is called.
 * @throws GodwitError BUSY if the move is doing more than waiting.
 */
function holdMove({ moves }: Context, vm: SiteVm): (() => void) | undefined {
  const move = moves.activeMove(vm.id)
  if (move === undefined) return undefined
  return moves.admit(move) ?? refuse({ code: 'BUSY', vm: vm.name, by: `move ${move}` })
}

/**
 * Records the operator's confirmation that the VM runs on no other host. A host whose data folder was replaced needs
 * that confirmation to start the VM.
 */
function claim({ config, unconfirmedGrants, vms }: Context, vm: SiteVm): void {
  if (vm.host !== config.identity.peer) refuse({ code: 'PEER_UNREACHABLE', peer: vm.host, afterMs: 0 })
  unconfirmedGrants.confirm(vm.id)
  vms.claim(vm)
}

function* setWanted(context: Context, vm: SiteVm, wanted: Wanted, kill = false): Routine<VmView> {
  const { moves, ports, powerCommands, vms } = context
  const move = moves.activeMove(vm.id)
  const cancelling = moves.cancelling(vm.id)
  const releaseMove = cancelling === undefined ? holdMove(context, vm) : undefined
  const own = { command: wanted === 'running' ? 'vm start' : 'vm stop' }
  powerCommands.set(vm.id, own)
  try {
    yield* recordWanted(context, vm, { wanted, kill, ...(move && { cancelling: move }) })
    vms.resetFailures(vm.id)
    const endMs = ports.clock.nowMs() + SETTLE_MS
    if (wanted === 'running') yield* waitFor((done) => vms.power.resume(vm.id, done))
    return yield* untilReached(context, vm, { wanted, endMs, isCancelling: cancelling !== undefined })
  } finally {
    if (powerCommands.get(vm.id) === own) powerCommands.delete(vm.id)
    releaseMove?.()
  }
}

type Goal = { readonly wanted: Wanted; readonly isCancelling?: boolean; readonly endMs: number }

function* untilReached(context: Context, vm: SiteVm, goal: Goal): Routine<VmView> {
  const { endMs, isCancelling = false, wanted } = goal
  const { agreement, config, ports, vms } = context
  const isHost = vm.host === config.identity.peer
  // The leader may answer before its entry is applied here: until then this peer's copy shows the state before the command.
  let isApplied = false
  const startedMs = ports.clock.nowMs()
  for (;;) {
    const current = agreement.site.state.vms[vm.id]
    if (current === undefined) refuse({ code: 'NOT_FOUND', what: 'vm', name: vm.name })
    isApplied ||= wantedNow(context, current) === wanted
    const view = showVm(context, current)
    // While its move is being cancelled, a guest that is off is shown as moving.
    const isOff = isCancelling && wanted === 'stopped' && view.state === 'moving' && !vms.runs(vm.id)
    const waitedMs = ports.clock.nowMs() - startedMs
    const isReported = isApplied && (isHost || (!view.stale && view.ageMs < waitedMs))
    if (isReported && (view.state === wanted || isOff)) return view
    if (isApplied && wanted === 'running') refuseIf(refusalToStart(vm.name, specOf(current)))
    const by = `a later vm ${wanted === 'running' ? 'stop' : 'start'}`
    if (isApplied && view.wanted !== wanted) refuse({ code: 'BUSY', vm: vm.name, by })
    const isPaused = view.state === 'paused' && wanted === 'running'
    // Until the host has stored a stop, a failure is that of an earlier start, and says nothing about the stop.
    const isStored = vms.isSettled && vms.grantOf(vm.id)?.wanted !== 'running'
    const isStoringStop = isHost && wanted === 'stopped' && !isStored
    if (isReported && ((view.state === 'failed' && !isStoringStop) || isPaused))
      refuse({ code: 'HYPERVISOR', vm: vm.name, why: view.why })
    if (isHost && view.state === 'unknown' && waitedMs > UNKNOWN_MS && isOfProgram(specOf(vm))) {
      const why = `${view.why}; the command is recorded, and \`godwit vm show ${vm.name}\` shows when it is done`
      refuse({ code: 'HYPERVISOR', vm: vm.name, why })
    }
    if (!isHost && (isHostLost(context, vm.host) || (waitedMs > RELAYED_MS && view.ageMs > RELAYED_MS))) {
      const host = uniqueNameOf(context, vm.host)
      refuse({ code: 'DEFERRED', vm: `${view.site}/${vm.name}`, host, wanted })
    }
    if (ports.clock.nowMs() >= endMs) refuse(timeoutOf(vm, wanted))
    yield* context.changes.next(LOOK_MS)
  }
}

function timeoutOf({ name }: SiteVm, wanted: Wanted): Failure {
  const what = wanted === 'stopped' ? `the shutdown of ${name}` : `the start of ${name}`
  const next = wanted === 'stopped' ? `godwit vm stop ${name} --kill` : `godwit vm logs ${name}`
  return { code: 'TIMEOUT', what, afterMs: SETTLE_MS, next }
}
