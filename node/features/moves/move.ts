/** Starts or forecasts a move, once the source and the destination have checked that it can succeed. */
import type { Failure } from '../../../protocols/errors.ts'
import { attempt, poll, type Routine, suspend } from '../../base/routine.ts'
import { namesSigners } from '../../state/access/signers.ts'
import { permitMove, inviteOwnMove } from '../../toolkit/invitations.ts'
import { compareEpochs } from '../../../protocols/epoch.ts'
import { newUlid, type PeerId, type VmId } from '../../../protocols/ids.ts'
import type { MoveOptions } from '../../../protocols/move/messages.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { nameOfCheck } from '../../vm/check-text.ts'
import { hasMemory, type Known, restOf, whyCold, whyRefused } from '../../../migration/move/mode.ts'
import { wayBack, withBridges } from '../../vm/spec/bridge-map.ts'
import { printWindow } from './host/cutover-window.ts'
import { forecast } from './forecast.ts'
import { type NamedTarget, preflight, type Target } from './preflight.ts'
import { runningSpec, whyNeverLive } from './host/running-spec.ts'
import { strandedCards } from '../../drivers/network/bridge-subnets.ts'
import { replicaWarnings } from './replica-warnings.ts'
import { asArriving, bridgesBack } from './host/former-home.ts'
import { wayBackTo } from '../../state/returning-vms.ts'
import { whyPinned } from './host/remedies.ts'
import type { Order } from './host/outbound.ts'
import { refusesVms } from '../../state/mesh.ts'
import { standbyOf } from '../../state/pair-status.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { connectedOf, findTarget, nameOfPeer } from '../../toolkit/lookup.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { MoveForecast } from '../../rpc/views.ts'
import { guestOf } from '../vms/access.ts'
import type { Call } from '../../rpc/call.ts'
import { catchUpIfDraining } from '../placement/drained.ts'
import { supposedOn } from '../placement/earlier-steps.ts'
import { chooseDestination } from './move-away.ts'
import { withCheapestWindow } from './prices.ts'
import { checkSecretsAt } from '../vms/secrets.ts'
import { whyBound } from '../vms/fleet-locks.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { lacksRole } from '../../toolkit/own-rights.ts'
import type { Context, Handlers } from './context.ts'
import { foldersOf, pinsOf } from '../../vm/host-offers.ts'
import { isOfProgram } from '../../vm/runtimes.ts'
import { checkWorkloadMove, moveWorkload } from './workload-move.ts'

/**
 * The time that a move waits until its guest's CPU is known, without which the move would be cold. A very busy host needs
 * many seconds to learn that after the guest's start. The wait is shorter than that of a forwarded request.
 */
const ENGINE_MS = 15_000

/** The parameters of a move, which its job's record keeps until the logs have the move. */
export type MoveOrder = { readonly vm: VmId; readonly epoch: SiteVm['epoch']; readonly to: Order }

export const MOVES = {
  *'vm.move'(context, call) {
    const { agreement, config, jobs, moves, ports } = context
    const { assigned, bwlimit: bytesPerSecond } = call.params
    if (assigned && jobs.get(assigned.job)) return { job: assigned.job }
    if (assigned && !context.isReady())
      refuse({ code: 'PEER_BUSY', peer: config.identity.peerName, what: 'its start' })
    yield* inviteOwnMove(context, call)
    const found = yield* atHost(context, call)
    if (assigned && assigned.host !== found.host)
      refuse({ code: 'MOVE_REFUSED', vm: found.name, why: 'another command has just moved it' })
    const params = yield* withWayBack(context, found, call.params)
    if (isOfProgram(specOf(found))) return yield* moveWorkload(context, found, params)
    const timed = withCheapestWindow(context, params)
    const checked = yield* attempt(checkAndPermit(context, found, params))

    // A retry of this request, or another command, may have started a move during the checks.
    if (assigned && jobs.get(assigned.job)) return { job: assigned.job }
    const target = must(checked)
    const vm = agreement.site.state.vms[found.id] ?? found
    refuseIf(whyNotNow(context, vm, params.returns === true))

    const job = assigned?.job ?? newUlid(ports.clock.wallMs(), ports.dice)
    const { choice, host, site } = target
    const known = knownOf(context, vm, params, target)
    const { bridges, evacuates, renames } = params
    const changes = { bridges, renames, isEvacuation: evacuates !== undefined }
    const to = {
      site,
      host,
      ...changes,
      bytesPerSecond,
      wishes: optionsOf(vm, timed),
      whyCold: whyCold(known),
    }
    moves.begin(job, asArriving(vm, to), to)
    const warnings = warningsOf(context, vm, params, target, known)
    yield* suspend((resume) =>
      jobs.accept(job, { vm: vm.id, epoch: vm.epoch, to } satisfies MoveOrder, resume),
    )
    return { job, ...(choice && { choice }), ...warnings }
  },

  /**
   * Forecasts a move, and refuses a request that includes checks to run in the guest. Viewers may send this request,
   * and it does not say whether a viewer or an operator asks.
   */
  'vm.forecast'(context, call) {
    if (call.params.checks === undefined) return forecastMove(context, call)
    const why = 'checks of a dry run are for operators, and a peer with an older godwit does not say who asks'
    const next = `the same command on ${context.config.identity.peerName}, or without --check`
    refuse({ code: 'USAGE', why, next })
  },

  /** Forecasts a move and runs its guest checks. That reaches into the guest, so viewers may not request it (roles.ts). */
  'vm.rehearse': forecastMove,
} satisfies Handlers

/**
 * Restarts a move that a restart of this peer interrupted before the VM was marked as moving. The logs treat the
 * repeated entries as the same move.
 */
export function beginAgain(
  context: Context,
  m: string,
  { epoch, to, vm: id }: MoveOrder,
): 'begun' | 'later' | 'changed' {
  const { agreement, config, moves } = context
  const vm = agreement.site.state.vms[id]
  if (vm?.host !== config.identity.peer || compareEpochs(vm.epoch, epoch) !== 0 || vm.deleting)
    return 'changed'
  const { name, spec } = asArriving(vm, to)
  const intent = agreement.mesh.state.moves[id]?.m === m ? agreement.mesh.state.moves[id] : undefined
  const isOutdated = intent !== undefined && (intent.spec !== spec || intent.wanted !== vm.wanted)
  const isReturn = wayBackTo(agreement.mesh.state, id, to.site) !== undefined
  if (isOutdated || whyNotNow(context, vm, isReturn) !== undefined) return 'changed'
  if (to.site !== config.identity.site && connectedOf(context, to.site).length === 0) return 'later'
  moves.begin(m, { ...vm, name, spec }, { ...to, host: intent?.host ?? to.host })
  return 'begun'
}

function* forecastMove(context: Context, call: Call<Params<'vm.forecast'>>): Routine<Answer<'vm.forecast'>> {
  const vm = yield* atHost(context, call)
  if (isOfProgram(specOf(vm))) {
    yield* checkWorkloadMove(context, vm, call.params)
    refuse({ code: 'UNSUPPORTED', what: 'a forecast for a driver program' })
  }
  const params = withCheapestWindow(context, yield* withWayBack(context, vm, call.params))
  const to = yield* check(context, vm, params)
  const isLeaving = to.site !== context.config.identity.site
  const site = isLeaving ? context.agreement.mesh.state.sites[to.site]?.name : undefined
  const made = { ...(yield* forecastTo(context, vm, params, to)), ...(site && { site }) }
  if (params.earlier === undefined) return made
  return { ...made, ...supposedOn(to.host, asArriving(vm, params)) }
}

function* forecastTo(
  context: Context,
  vm: SiteVm,
  params: Params<'vm.forecast'>,
  to: Target,
): Routine<MoveForecast> {
  const { choice, host } = to
  const known = knownOf(context, vm, params, to)
  const isRunning = hasMemory(known.guest)
  const terms = {
    host,
    limit: params.bwlimit,
    isRunning,
    mode: params.mode,
    whyCold: isRunning ? whyCold(known) : '',
  }
  const spec = runningSpec(vm.spec, context.vms.startedSpec(vm.id), undefined) ?? vm.spec
  const { config, ports } = context
  const window = params.window && {
    window: printWindow(params.window, config.limits.wallTime, ports.clock.wallMs()),
  }
  const isResting = restOf(known) !== undefined && terms.whyCold === ''
  const made = yield* forecast(context, { ...vm, spec }, terms)
  const figures = isResting ? withoutDowntime(made) : made
  return { ...figures, ...window, ...(choice && { choice }), ...warningsOf(context, vm, params, to, known) }
}

/**
 * Checks a move of `site evacuate` or `site return` against the VM's present site, because an operator may have moved
 * the VM since the plan was made. A VM that goes back to a site that it is absent from gets its old names and bridges.
 */
function* withWayBack<P extends Params<'vm.move'>>(context: Context, vm: SiteVm, params: P): Routine<P> {
  const { agreement, config } = context
  const { evacuates, renames, returns } = params
  if ((evacuates ?? renames ?? returns) === undefined) return params
  // The VM may have arrived a moment ago, before this peer's copy of the log shows its way back.
  if (returns) yield* tryToCatchUp(context, 'mesh')
  const { site } = must(findTarget(context, params.to))
  const way = wayBackTo(agreement.mesh.state, vm.id, site)
  const isWanted = returns ? way !== undefined : evacuates === config.identity.siteName
  if (!isWanted || site === config.identity.site)
    refuse({ code: 'MOVE_REFUSED', vm: vm.name, why: 'another command has just moved it' })
  if (way === undefined) return params
  return { ...params, renames: { ...way.names, ...renames }, bridges: bridgesBack(vm, way, params.bridges) }
}

/** Sets a forecast's downtime to zero, for a guest that is paused anyway. */
const withoutDowntime = ({ ranges, ...others }: MoveForecast): MoveForecast => ({
  ...others,
  downtimeSeconds: 0,
  ...(ranges && { ranges: { ...ranges, downtimeSeconds: { low: 0, high: 0 } } }),
})

const optionsOf = (
  vm: SiteVm,
  { after, bridges, checks, ifBusy, ifCheckFails, mode, pauseMsMax, window }: Params<'vm.move'>,
): MoveOptions => ({
  mode,
  ...(checks && {
    checks: { list: checks, stays: ifCheckFails === 'stay', bridges: wayBack(vm, bridges) ?? {} },
  }),
  ...(after && { after }),
  ...(window && { window }),
  ...(pauseMsMax !== undefined && { pauseMsMax }),
  ...(ifBusy && { ifBusy }),
})

function knownOf(
  { ports, vms }: Context,
  vm: SiteVm,
  { mode, pauseMsMax }: Params<'vm.move'>,
  to: Target,
): Known {
  const engine = ports.drivers.of(vm.id).transfer?.engine(vm.id)
  return {
    mode,
    pauseMsMax,
    guest: vms.moving.stateOf(vm.id),
    wanted: vm.wanted,
    engine,
    answered: to.whyCold,
    limit: whyNeverLive(vm.spec, vms.startedSpec(vm.id), engine),
  }
}

/** Returns the warnings that do not prevent a move, but that the operator should see before it starts. */
function warningsOf(
  context: Context,
  vm: SiteVm,
  params: Params<'vm.move'>,
  to: Target,
  known: Known,
): { warnings?: string[] } {
  const { addresses, host } = to
  const isLive = hasMemory(known.guest) && whyCold(known) === ''
  const spec = (isLive && runningSpec(vm.spec, context.vms.startedSpec(vm.id), undefined)) || vm.spec
  const cards =
    addresses &&
    strandedCards(
      { spec: specOf({ spec }), addresses: context.ports.host.addresses() ?? {} },
      {
        spec: specOf({ spec: withBridges({ spec }, params.bridges) }),
        addresses,
        host: nameOfPeer(context, host),
      },
      isLive,
    )
  const replicas = replicaWarnings(context, vm, host)
  const folders = foldersOf(specOf(vm)).map(
    (name) =>
      `the files in folder ${name} stay on ${context.config.identity.peerName}; ${vm.name} gets those that its new host has there`,
  )
  const pins = pinsOf(specOf(vm)).map(
    (name) =>
      `the device ${name} stays on ${context.config.identity.peerName}; ${vm.name} gets that of its new host`,
  )
  const warnings = [...(cards ?? []), ...replicas, ...folders, ...pins]
  return warnings.length === 0 ? {} : { warnings }
}

function* checkAndPermit(context: Context, vm: SiteVm, params: Params<'vm.move'>): Routine<Target> {
  const named = findTarget(context, params.to)
  // The permission is checked first, so that a site that may not send the VM there learns of no other obstacle.
  if (named.ok && lacksRole(context, 'vm move', 'operator', named.value.site))
    yield* permitMove(context, vm, named.value.site, params)
  const to = yield* check(context, vm, { ...params, opensSecrets: true })
  yield* permitMove(context, vm, to.site, params)
  return to
}

/**
 * The parameters of a preflight. Only a real move sets `opensSecrets`, because viewers may request a forecast, which
 * must not read user data.
 */
type Checked = Params<'vm.forecast'> & { readonly opensSecrets?: true }

/**
 * Runs the preflight on the VM's host. Returns the destination once both the source and the destination have accepted
 * the move.
 */
function* check(context: Context, vm: SiteVm, params: Checked): Routine<Target> {
  const { agreement } = context
  const named = findTarget(context, params.to)
  yield* catchUpIfDraining(context, named.ok ? named.value.host : undefined)
  refuseIf(
    whyNotNow(context, vm, params.returns === true) ??
      whyDamaged(context, vm, named.ok ? named.value.host : undefined),
  )
  const target = targetOf(context, vm, params)
  const bound = whyBound(agreement.site.state, vm) ?? whyOfDrill(vm)
  if (target.site !== context.config.identity.site) refuseIf(bound)
  const { name, spec } = asArriving(vm, params)
  const running =
    params.mode === 'cold' ? undefined : runningSpec(spec, context.vms.startedSpec(vm.id), params.bridges)
  const isLiveWanted = params.mode !== 'cold' && hasMemory(context.vms.moving.stateOf(vm.id))
  const { transfer } = context.ports.drivers.of(vm.id)
  if (isLiveWanted && transfer !== undefined) yield* poll(ENGINE_MS, () => transfer.engine(vm.id))
  function* checkSite(site: string): Routine<Target> {
    if (site !== target.site && namesSigners(agreement.mesh.state, site))
      refuse({ code: 'MOVE_REFUSED', vm: vm.name, why: 'the site names signers, so --to has to name it' })
    if (site !== target.site) refuseIf(lacksRole(context, 'vm move', 'operator', site))
    const { along, earlier, undrained } = params
    const moving = { ...vm, name, spec, running, along, earlier, undrained }
    // A returning VM's old host is tried first, because it has the VM's old disks.
    const host = params.returns && wayBackTo(agreement.mesh.state, vm.id, site)?.host
    const isUsable = host !== undefined && connectedOf(context, site).includes(host)
    const old = isUsable
      ? yield* attempt(preflight(context, moving, { site, host }, isLiveWanted))
      : undefined
    const to = old?.ok ? old.value : yield* preflight(context, moving, { ...target, site }, isLiveWanted)
    refuseIf(whyRefused(vm.name, knownOf(context, vm, params, to), params.to))
    if (params.opensSecrets) yield* checkSecretsAt(context, vm, to)
    return to
  }
  const move = {
    vm,
    isBound: bound !== undefined,
    check: checkSite,
    forecast: (to: Target) => forecastTo(context, vm, params, to),
    restartsGuest: (to: Target) => isLiveWanted && whyCold(knownOf(context, vm, params, to)) !== '',
  }
  const chosen =
    params.to === 'auto' ? yield* chooseDestination(context, move) : yield* checkSite(target.site)
  if (params.checks !== undefined) yield* tryGuestChecks(context, vm, params, chosen)
  return chosen
}

/**
 * Runs the checks of `--check` at the source, and refuses the move if one fails. Such a check would only send the VM
 * there and back.
 */
function* tryGuestChecks(context: Context, vm: SiteVm, params: Params<'vm.move'>, to: Target): Routine {
  const { config, ports, vms } = context
  const { bridges, checks = [], ifCheckFails } = params
  const refuseMove = (why: string, next?: string): never =>
    refuse({ code: 'MOVE_REFUSED', vm: vm.name, why, ...(next && { next }) })
  if (!vms.runs(vm.id))
    refuseMove('it does not run, so there is nothing to check', `godwit vm start ${vm.name}`)
  if (to.checks !== true)
    refuseMove(
      'its destination cannot check it: it keeps other sites out of its guests, or is not connected to this host',
    )
  if (ifCheckFails !== 'stay' && wayBack(vm, bridges) === undefined)
    refuseMove('after a failed check it could not move back: --map-bridge joins two of its bridges to one')
  const results = yield* suspend<string[]>((resume) =>
    ports.guestAccess.check(guestOf(context, vm), checks, resume),
  )
  const index = results.findIndex((why) => why !== '')
  if (index === -1) return
  const name = checks.map(nameOfCheck)[index]
  refuseMove(`the check ${name} fails on ${config.identity.peerName} already: ${results[index]}`)
}

/** A drill deletes its VM only at its own site. At another site, the VM would run on with nobody to delete it. */
function whyOfDrill({ name, origin }: SiteVm): Failure | undefined {
  if (origin?.isDrill !== true) return undefined
  return { code: 'BUSY', vm: name, by: 'it belongs to a drill, which deletes it when it ends' }
}

function whyNotNow(
  { moves, ports, powerCommands, unconfirmedGrants }: Context,
  vm: SiteVm,
  isReturn: boolean,
): Failure | undefined {
  const { id, name, move } = vm
  const m = move?.m ?? moves.activeMove(id)
  const by = m === undefined ? powerCommands.get(id)?.command : `move ${m}`
  if (by !== undefined) return { code: 'BUSY', vm: name, by }
  const incomplete = ports.drivers.whyNotCaptured(id)
  if (incomplete !== undefined) return incomplete
  if (ports.drivers.namedIn(vm).capture === undefined)
    return (
      whyPinned(vm, isReturn) ?? { code: 'MOVE_REFUSED', vm: name, why: 'its driver cannot capture disks' }
    )
  const why = unconfirmedGrants.whyCatchingUp() ?? unconfirmedGrants.whyUnconfirmed(id)
  return why === undefined ? whyPinned(vm, isReturn) : { code: 'MOVE_REFUSED', vm: name, why }
}

/**
 * Refuses to move a VM with damaged disks, because the move would send everything else and then fail. A move to the
 * VM's standby is allowed, because the standby has the disks and needs no chunk from this host.
 */
function whyDamaged({ retention }: Context, vm: SiteVm, to: PeerId | undefined): Failure | undefined {
  const { id, name } = vm
  const isToStandby = to !== undefined && to === standbyOf(vm)
  if (isToStandby || (retention.damageReport(id)?.vmsTotal ?? 0) === 0) return undefined
  const why = 'its disk has damaged blocks that no other peer has supplied'
  const next = `godwit status; or godwit vm snapshot create ${name}, if the guest has overwritten those blocks`
  return { code: 'MOVE_REFUSED', vm: name, why, next }
}

/** @throws GodwitError */
function targetOf(context: Context, { host, name }: SiteVm, { to, undrained }: Checked): NamedTarget {
  const target = must(findTarget(context, to))
  if (target.host === undefined) return target
  if (target.host === host) refuse({ code: 'MOVE_REFUSED', vm: name, why: { say: 'there-already' } })
  const why = refusesVms(context.agreement.mesh.state, target.host)
  if (why === '' || undrained) return target
  const peer = nameOfPeer(context, target.host)
  return refuse({ code: 'MOVE_REFUSED', vm: name, why: `${peer} ${why}`, next: 'godwit peer list' })
}
