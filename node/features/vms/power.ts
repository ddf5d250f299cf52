/**
 * `vm start` and `vm stop`: the wanted state is committed to the site's log, then the host is watched until it is reached. `vm restart`,
 * `reset`, `pause` and `resume` concern the guest alone, so they need no quorum. During a move all are refused, unless it only waits.
 * Without a majority the VM's own host starts and stops it all the same: without-majority.ts.
 *
 * Invariant: success means that the VM's host has reported the state after the command. A command that is only recorded is DEFERRED.
 */
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import type { SiteVm } from '../../state/site.ts'
import { atHost, refuse, SETTLE_MS } from '../../toolkit/old/forwarding.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { reportedVms, uniqueNameOf } from '../../toolkit/lookup.ts'
import { answering } from '../../rpc/call.ts'
import { isSameMachine } from '../../vm/twins.ts'
import { checkNoTwinRuns } from '../../toolkit/old/resolver.ts'
import { isHostLost, showVm, wantedNow } from './list.ts'
import { recordWanted, unlessWaiting } from './without-majority.ts'
import type { VmId } from '../../../protocols/ids.ts'
import type { VmView } from '../../rpc/views.ts'
import { isHostSilent } from '../../vm/vm-marks.ts'
import { isOfProgram } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/stored-spec.ts'

const POLL_MS = 200
/** For a host that is not connected to this peer, and whose reports may still come through others. */
const RELAYED_MS = 15_000
/** A driver program that has failed is asked again within this time. */
const UNKNOWN_MS = 10_000

export const VM_POWER = {
  'vm.start'(context, call) {
    atHost(context, confirming(call, 'running'), (vm) => {
      const { force } = call.params
      const start = (): void => setWanted(context, vm, { wanted: 'running', kill: false }, call.done)
      if (force) claim(context, vm)
      unlessWaiting(context, vm, force, call.done, () =>
        force ? start() : unlessTwinRuns(context, vm, call.done, start),
      )
    })
  },

  'vm.stop'(context, call) {
    const { kill } = call.params
    atHost(context, confirming(call, 'stopped'), (vm) =>
      setWanted(context, vm, { wanted: 'stopped', kill }, call.done),
    )
  },

  /** A VM that is off is started. */
  'vm.restart'(context, call) {
    const { kill } = call.params
    atFreeVm(context, call, (vm) => {
      if (wantedNow(context, vm) === 'stopped')
        return unlessTwinRuns(context, vm, call.done, () =>
          setWanted(context, vm, { wanted: 'running', kill: false }, call.done),
        )
      const done = besideMove(context, vm, call.done)
      const endMs = context.ports.clock.nowMs() + SETTLE_MS
      context.vms.resetFailures(vm.id)
      context.vms.power.restart(vm.id, kill, (outcome) => {
        if (outcome.ok) return untilReached(context, vm, { wanted: 'running', endMs }, done)
        const isTimeout = outcome.failure.code === 'TIMEOUT'
        done(
          isTimeout ? failed({ ...outcome.failure, next: `godwit vm restart ${vm.name} --kill` }) : outcome,
        )
      })
    })
  },

  /** A paused guest goes on as well: it would not boot otherwise. */
  'vm.reset'(context, call) {
    const { power } = context.vms
    onGuest(context, call, 'reset', (vm, done) =>
      power.reset(vm, (outcome) => {
        if (!outcome.ok) return done(outcome)
        context.health.forget(vm)
        power.resume(vm, done)
      }),
    )
  },

  'vm.pause': (context, call) =>
    onGuest(context, call, 'paused', (vm, done) => context.vms.power.pause(vm, done)),
  'vm.resume': (context, call) =>
    onGuest(context, call, 'resumed', (vm, done) => context.vms.power.resume(vm, done)),
} satisfies HandlersCb

/** The sites are asked only if one has reported a twin, so that other starts wait for none of them. */
function unlessTwinRuns(context: Context, vm: SiteVm, done: Done<never>, start: () => void): void {
  const hasTwin = reportedVms(context).some(({ id }) => id !== vm.id && isSameMachine(id, vm.id))
  if (!hasTwin || wantedNow(context, vm) === 'running') return start()
  checkNoTwinRuns(context, vm, (alone) => (alone.ok ? answering(done, start) : done(alone)))
}

/** An older peer answers with success as soon as it has recorded the command. */
function confirming<C extends CallOfCb<'vm.start' | 'vm.stop'>>(call: C, wanted: 'running' | 'stopped'): C {
  const done: Done<VmView> = (outcome) => {
    if (!outcome.ok) return call.done(outcome)
    const { host, hostState, name, site, state } = outcome.value
    const isReached = !isHostSilent(hostState) && (state === wanted || state === 'moving')
    call.done(
      isReached
        ? outcome
        : failed({ code: 'DEFERRED', vm: `${site}/${name}`, host: `${site}/${host}`, wanted }),
    )
  }
  return { ...call, done }
}

/** At the VM's host, unless the VM is armed and waits. */
function atFreeVm(
  context: Context,
  call: CallOfCb<'vm.pause' | 'vm.reset' | 'vm.restart' | 'vm.resume'>,
  here: (vm: SiteVm) => void,
): void {
  atHost(context, call, (vm) => unlessWaiting(context, vm, false, call.done, () => here(vm)))
}

function onGuest(
  context: Context,
  call: CallOfCb<'vm.pause' | 'vm.resume' | 'vm.reset'>,
  wanted: 'paused' | 'resumed' | 'reset',
  run: (vm: VmId, done: Done<void>) => void,
): void {
  atFreeVm(context, call, (vm) => {
    const done = besideMove(context, vm, call.done)
    run(vm.id, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const view = showVm(context, vm)
      // A guest that is shutting down has gone on, too.
      const isReached = wanted === 'paused' ? view.state === 'paused' : context.vms.runs(vm.id)
      if (isReached) return done(ok(view))
      const state = view.why === '' ? view.state : `${view.state} (${view.why})`
      done(failed({ code: 'ILLEGAL_STATE', vm: vm.name, state, wanted }))
    })
  })
}

/** Holds the VM's move back until the command has its answer. @throws GodwitError BUSY if the move does more than wait. */
function besideMove(
  { moves }: Context,
  vm: SiteVm,
  done: Done<VmView>,
  wanted?: SiteVm['wanted'],
): Done<VmView> {
  const m = moves.activeMove(vm.id)
  if (m === undefined) return done
  const release = moves.admit(m, wanted) ?? refuse({ code: 'BUSY', vm: vm.name, by: `move ${m}` })
  return (outcome) => {
    release()
    done(outcome)
  }
}

/** On a host whose data folder was replaced: the operator confirms that the VM runs on no other host. */
function claim({ config, unconfirmedGrants, vms }: Context, vm: SiteVm): void {
  if (vm.host !== config.identity.peer) refuse({ code: 'PEER_UNREACHABLE', peer: vm.host, afterMs: 0 })
  unconfirmedGrants.confirm(vm.id)
  vms.claim(vm)
}

function setWanted(
  context: Context,
  vm: SiteVm,
  { wanted, kill }: { wanted: 'running' | 'stopped'; kill: boolean },
  answer: Done<VmView>,
): void {
  const { moves, ports, powerCommands, vms } = context
  const move = moves.activeMove(vm.id)
  const cancelling = moves.cancelling(vm.id)
  // The destination may have taken the VM, and its site cannot be told.
  if (cancelling !== undefined && !moves.canForwardCommands(vm.id))
    refuse({ code: 'BUSY', vm: vm.name, by: `move ${cancelling}` })
  const ended = cancelling === undefined ? besideMove(context, vm, answer, wanted) : answer
  const own = { command: wanted === 'running' ? 'vm start' : 'vm stop' }
  powerCommands.set(vm.id, own)
  const done: Done<VmView> = context.bugs.ensure((outcome) => {
    if (powerCommands.get(vm.id) === own) powerCommands.delete(vm.id)
    ended(outcome)
  })
  recordWanted(context, vm, { wanted, kill, ...(move && { cancelling: move }) }, (outcome) => {
    if (!outcome.ok) return done(outcome)
    vms.resetFailures(vm.id)
    const endMs = ports.clock.nowMs() + SETTLE_MS
    const watch = (): void =>
      untilReached(context, vm, { wanted, endMs, isCancelling: cancelling !== undefined }, done)
    if (wanted === 'stopped') return watch()
    vms.power.resume(vm.id, (resumed) => (resumed.ok ? watch() : done(resumed)))
  })
}

type Goal = { readonly wanted: SiteVm['wanted']; readonly isCancelling?: boolean; readonly endMs: number }

function untilReached(context: Context, vm: SiteVm, goal: Goal, done: Done<VmView>): void {
  const { endMs, isCancelling = false, wanted } = goal
  const { agreement, config, ports, vms } = context
  const isHost = vm.host === config.identity.peer
  // The leader may answer before its entry is applied here: until then this peer's copy shows the state before the command.
  let isApplied = false
  const startedMs = ports.clock.nowMs()
  const look = (): Outcome<VmView> | undefined => {
    const current = agreement.site.state.vms[vm.id]
    isApplied ||= current === undefined || wantedNow(context, current) === wanted
    if (current === undefined) return failed({ code: 'NOT_FOUND', what: 'vm', name: vm.name })
    const view = showVm(context, current)
    // While its move is being cancelled, a guest that is off is shown as moving.
    const isOff = isCancelling && wanted === 'stopped' && view.state === 'moving' && !vms.runs(vm.id)
    const waitedMs = ports.clock.nowMs() - startedMs
    const isReported = isApplied && (isHost || (!view.stale && view.ageMs < waitedMs))
    if (isReported && (view.state === wanted || isOff)) return ok(view)
    const by = `a later vm ${wanted === 'running' ? 'stop' : 'start'}`
    if (isApplied && view.wanted !== wanted) return failed({ code: 'BUSY', vm: vm.name, by })
    const isPaused = view.state === 'paused' && wanted === 'running'
    if (isReported && (view.state === 'failed' || isPaused))
      return failed({ code: 'HYPERVISOR', vm: vm.name, why: view.why })
    if (isHost && view.state === 'unknown' && waitedMs > UNKNOWN_MS && isOfProgram(specOf(vm))) {
      const why = `${view.why}; the command is recorded, and \`godwit vm show ${vm.name}\` shows when it is done`
      return failed({ code: 'HYPERVISOR', vm: vm.name, why })
    }
    if (!isHost && (isHostLost(context, vm.host) || (waitedMs > RELAYED_MS && view.ageMs > RELAYED_MS))) {
      const host = uniqueNameOf(context, vm.host)
      return failed({ code: 'DEFERRED', vm: `${view.site}/${vm.name}`, host, wanted })
    }
    return undefined
  }
  const [what, next] =
    wanted === 'stopped'
      ? [`the shutdown of ${vm.name}`, `godwit vm stop ${vm.name} --kill`]
      : [`the start of ${vm.name}`, `godwit vm logs ${vm.name}`]
  const late = failed({ code: 'TIMEOUT', what, afterMs: SETTLE_MS, next })
  until(ports.clock, endMs - startedMs, look, (outcome) => done(outcome ?? late), POLL_MS)
}
