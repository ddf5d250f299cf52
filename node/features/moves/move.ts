/** Starts a move, or predicts it, once both ends have checked that it can end well. */
import type { Failure } from '../../../protocols/errors.ts'
import { namesSigners } from '../../state/signers.ts'
import { permitMove, withOwnInvitation } from '../../toolkit/old/invitations.ts'
import { CHANGED_SPECS } from '../../../protocols/features.ts'
import { compareEpochs } from '../../../protocols/epoch.ts'
import { newUlid, type VmId } from '../../../protocols/ids.ts'
import type { MoveOptions } from '../../../protocols/move/messages.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { nameOfCheck, serverOf } from '../../vm/check-text.ts'
import { hasMemory, type Known, restOf, whyCold, whyRefused } from '../../../migration/move/mode.ts'
import { wayBack, withBridges } from './host/bridge-map.ts'
import { printWindow } from './host/cutover-window.ts'
import { forecast } from './forecast.ts'
import { preflight, type Target } from './preflight.ts'
import { runningSpec, whyNeverLive } from './host/running-spec.ts'
import { strandedCards } from '../../drivers/network/bridge-subnets.ts'
import { whyPinned } from './host/remedies.ts'
import type { Order } from './host/outbound.ts'
import { refusesVms } from '../../state/mesh.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost, refuse } from '../../toolkit/old/forwarding.ts'
import { connectedOf, findTarget, nameOfPeer } from '../../toolkit/lookup.ts'
import type { Params } from '../../rpc/operations.ts'
import type { MoveForecast } from '../../rpc/views.ts'
import { guestOf } from '../vms/access.ts'
import type { CallCb } from '../../rpc/call.ts'
import { PAIRS } from '../../../protocols/features.ts'
import { withCurrentDrainCb } from '../placement/drained.ts'
import { chooseDestination } from './move-away.ts'
import { withCheapestWindow } from './prices.ts'
import { whyBound } from '../fleets/rules/orders.ts'
import { checkSecretsAtCb } from '../vms/secrets.ts'

/** What the record of its job keeps of a move, until the logs have it. */
export type MoveOrder = { readonly vm: VmId; readonly epoch: SiteVm['epoch']; readonly to: Order }

export const MOVES = {
  'vm.move'(context, call) {
    const { agreement, config, jobs, moves, ports } = context
    const { params, done } = call
    const { assigned } = params
    const isRepeated = (): boolean => assigned !== undefined && jobs.get(assigned.job) !== undefined
    const m = (): string => assigned?.job ?? newUlid(ports.clock.wallMs(), ports.dice)
    if (isRepeated()) return done(ok({ job: m() }))
    if (assigned !== undefined && !context.isReady())
      return done(failed({ code: 'PEER_BUSY', peer: config.identity.peerName, what: 'its start' }))
    const begin = (vm: SiteVm): void => {
      if (assigned !== undefined && assigned.host !== vm.host)
        refuse({ code: 'MOVE_REFUSED', vm: vm.name, why: 'another command has just moved it' })
      const timed = withCheapestWindow(context, params)
      checkAndPermit(context, vm, params, (checked) => {
        if (isRepeated()) return done(ok({ job: m() }))
        if (!checked.ok) return done(checked)
        // Another command may have come first.
        const now = agreement.site.state.vms[vm.id] ?? vm
        const refusal = whyNotNow(context, now)
        if (refusal !== undefined) return done(failed(refusal))
        const job = m()
        const { choice, host = '', site } = checked.value
        const { bridges, bwlimit: bytesPerSecond } = params
        const known = knownOf(context, now, params, checked.value)
        const to = {
          site,
          host,
          bridges,
          bytesPerSecond,
          wishes: wishesOf(now, timed),
          whyCold: whyCold(known),
        }
        moves.begin(job, { ...now, spec: withBridges(now, bridges) }, to)
        const answer = ok({
          job,
          ...(choice && { choice }),
          ...warningsOf(context, now, params, checked.value, known),
        })
        jobs.accept(job, { vm: vm.id, epoch: now.epoch, to } satisfies MoveOrder, () => done(answer))
      })
    }
    withOwnInvitation(context, call, () => atHost(context, call, begin))
  },

  /** Checks come only from older peers, which pass them on for viewers as well as for operators. */
  'vm.forecast'(context, call) {
    if (call.params.checks === undefined) return forecastMove(context, call)
    const why = 'checks of a dry run are for operators, and a peer with an older godwit does not say who asks'
    const next = `the same command on ${context.config.identity.peerName}, or without --check`
    call.done(failed({ code: 'USAGE', why, next }))
  },

  /** A forecast that reaches into the guest, so viewers may not ask for it (roles.ts). */
  'vm.rehearse': forecastMove,
} satisfies HandlersCb

/** For a move that a restart has interrupted before its mark. The logs take its repeated entries as the same move. */
export function beginAgain(
  context: Context,
  m: string,
  { epoch, to, vm: id }: MoveOrder,
): 'begun' | 'later' | 'changed' {
  const { agreement, config, moves } = context
  const vm = agreement.site.state.vms[id]
  if (vm?.host !== config.identity.peer || compareEpochs(vm.epoch, epoch) !== 0 || vm.deleting)
    return 'changed'
  const spec = withBridges(vm, to.bridges)
  const intent = agreement.mesh.state.moves[id]?.m === m ? agreement.mesh.state.moves[id] : undefined
  const isOutdated = intent !== undefined && (intent.spec !== spec || intent.wanted !== vm.wanted)
  if (isOutdated || whyNotNow(context, vm) !== undefined) return 'changed'
  if (to.site !== config.identity.site && connectedOf(context, to.site).length === 0) return 'later'
  moves.begin(m, { ...vm, spec }, { ...to, host: intent?.host ?? to.host })
  return 'begun'
}

function forecastMove(context: Context, call: CallCb<Params<'vm.forecast'>, MoveForecast>): void {
  atHost(context, call, (vm) => {
    const params = withCheapestWindow(context, call.params)
    check(context, vm, params, (checked) =>
      checked.ok ? forecastTo(context, vm, params, checked.value, call.done) : call.done(checked),
    )
  })
}

function forecastTo(
  context: Context,
  vm: SiteVm,
  params: Params<'vm.forecast'>,
  to: Target,
  done: Done<MoveForecast>,
): void {
  const { choice, host } = to
  if (host === undefined) return done(failed({ code: 'UNSUPPORTED', what: 'a forecast by an older peer' }))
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
  forecast(context, { ...vm, spec }, terms, (made) => {
    if (!made.ok) return done(made)
    const figures = isResting ? withoutDowntime(made.value) : made.value
    done(
      ok({ ...figures, ...window, ...(choice && { choice }), ...warningsOf(context, vm, params, to, known) }),
    )
  })
}

/** For a guest that is paused anyway. */
const withoutDowntime = ({ ranges, ...others }: MoveForecast): MoveForecast => ({
  ...others,
  downtimeSeconds: 0,
  ...(ranges && { ranges: { ...ranges, downtimeSeconds: { low: 0, high: 0 } } }),
})

const wishesOf = (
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

const knownOf = (
  { ports, vms }: Context,
  vm: SiteVm,
  { mode, pauseMsMax }: Params<'vm.move'>,
  to: Target,
): Known => ({
  mode,
  pauseMsMax,
  guest: vms.moving.stateOf(vm.id),
  wanted: vm.wanted,
  engine: ports.drivers.of(vm.id).transfer?.engine(vm.id),
  answered: to.whyCold,
  limit: whyNeverLive(vm.spec, vms.startedSpec(vm.id)),
  keepsRest: to.keepsRest,
})

/** What does not prevent the move, and the operator should know before it. */
function warningsOf(
  context: Context,
  vm: SiteVm,
  params: Params<'vm.move'>,
  to: Target,
  known: Known,
): { warnings?: string[] } {
  const { addresses, host } = to
  if (addresses === undefined || host === undefined) return {}
  const isLive = hasMemory(known.guest) && whyCold(known) === ''
  const spec = (isLive && runningSpec(vm.spec, context.vms.startedSpec(vm.id), undefined)) || vm.spec
  const warnings = strandedCards(
    { spec: specOf({ spec }), addresses: context.ports.host.addresses() ?? {} },
    {
      spec: specOf({ spec: withBridges({ spec }, params.bridges) }),
      addresses,
      host: nameOfPeer(context, host),
    },
    isLive,
  )
  return warnings.length === 0 ? {} : { warnings }
}

function checkAndPermit(context: Context, vm: SiteVm, params: Params<'vm.move'>, done: Done<Target>): void {
  check(context, vm, { ...params, opensSecrets: true }, (to) =>
    to.ok
      ? permitMove(context, vm, to.value.site, params, (permit) => done(permit.ok ? to : permit))
      : done(to),
  )
}

/** Viewers may ask for a forecast, so that reads no user data. */
type Checked = Params<'vm.forecast'> & { readonly opensSecrets?: true }

/** On the VM's host. */
function check(context: Context, vm: SiteVm, params: Checked, done: Done<Target>): void {
  const to = findTarget(context, params.to)
  withCurrentDrainCb(context, to.ok ? to.value.host : undefined, done, () =>
    checkNow(context, vm, params, done),
  )
}

function checkNow(context: Context, vm: SiteVm, params: Checked, done: Done<Target>): void {
  const { agreement } = context
  const refusal = whyNotNow(context, vm)
  if (refusal !== undefined) return done(failed(refusal))
  const target = targetOf(context, vm, params.to)
  const bound = whyBound(agreement.site.state, vm)
  if (bound !== undefined && target.site !== context.config.identity.site) return done(failed(bound))
  const spec = withBridges(vm, params.bridges)
  if (spec !== vm.spec && agreement.site.level < CHANGED_SPECS)
    refuse({ code: 'UNSUPPORTED', what: '--map-bridge with an older peer in this site' })
  const running =
    params.mode === 'cold' ? undefined : runningSpec(spec, context.vms.startedSpec(vm.id), params.bridges)
  const isLiveWanted = params.mode !== 'cold' && hasMemory(context.vms.moving.stateOf(vm.id))
  const checkSite = (site: string, answer: Done<Target>): void =>
    preflight(
      context,
      { ...vm, spec, running, along: params.along },
      { ...target, site },
      isLiveWanted,
      (checked) => {
        const refused =
          checked.ok && whyRefused(vm.name, knownOf(context, vm, params, checked.value), params.to)
        if (refused || !checked.ok || !params.opensSecrets) return answer(refused ? failed(refused) : checked)
        checkSecretsAtCb(context, vm, checked.value, (opened) => answer(opened.ok ? checked : opened))
      },
    )
  const chosen: Done<Target> = (to) =>
    to.ok && params.checks !== undefined ? tryHere(context, vm, params, to.value, done) : done(to)
  if (params.to !== 'auto') return checkSite(target.site, chosen)
  const move = {
    vm,
    isBound: bound !== undefined,
    check: (site: string, answer: Done<Target>) =>
      site !== target.site && namesSigners(agreement.mesh.state, site)
        ? answer(
            failed({
              code: 'MOVE_REFUSED',
              vm: vm.name,
              why: 'the site names signers, so --to has to name it',
            }),
          )
        : checkSite(site, answer),
    forecast: (to: Target, made: Done<MoveForecast>) => forecastTo(context, vm, params, to, made),
    restartsGuest: (to: Target) => isLiveWanted && whyCold(knownOf(context, vm, params, to)) !== '',
  }
  chooseDestination(context, move, chosen)
}

/** A check that fails before the move would only send the VM there and back. */
function tryHere(
  { agreement, config, ports, vms }: Context,
  vm: SiteVm,
  { bridges, checks = [], ifCheckFails }: Params<'vm.move'>,
  to: Target,
  done: Done<Target>,
): void {
  const { id, name } = vm
  const end = (why: string | undefined, next?: string): void =>
    done(why === undefined ? ok(to) : failed({ code: 'MOVE_REFUSED', vm: name, why, ...(next && { next }) }))
  if (!vms.runs(id)) return end('it does not run, so there is nothing to check', `godwit vm start ${name}`)
  // An older destination would run it as a command.
  const off = checks.some((check) => serverOf(check)?.path) ? agreement.mesh.lacks(PAIRS) : undefined
  if (off !== undefined) return done(failed(off))
  if (to.checks !== true)
    return end(
      'its destination cannot check it: it is of an earlier version, keeps other sites out of its guests, or is not connected to this host',
    )
  if (ifCheckFails !== 'stay' && wayBack(vm, bridges) === undefined)
    return end('after a failed check it could not move back: --map-bridge joins two of its bridges to one')
  ports.guestAccess.check(guestOf({ vms }, vm), checks, (results) => {
    const index = results.findIndex((why) => why !== '')
    if (index === -1) return end(undefined)
    end(
      `the check ${checks.map(nameOfCheck)[index]} fails on ${config.identity.peerName} already: ${results[index]}`,
    )
  })
}

function whyNotNow(
  { moves, ports, powerCommands, unconfirmedGrants }: Context,
  vm: SiteVm,
): Failure | undefined {
  const { id, name, move } = vm
  const m = move?.m ?? moves.activeMove(id)
  const by = m === undefined ? powerCommands.get(id)?.command : `move ${m}`
  if (by !== undefined) return { code: 'BUSY', vm: name, by }
  if (ports.drivers.namedIn(vm).capture === undefined)
    return whyPinned(vm) ?? { code: 'MOVE_REFUSED', vm: name, why: 'its driver cannot capture disks' }
  const why = unconfirmedGrants.whyCatchingUp() ?? unconfirmedGrants.whyUnconfirmed(id)
  return why === undefined ? whyPinned(vm) : { code: 'MOVE_REFUSED', vm: name, why }
}

/** @throws GodwitError */
function targetOf(context: Context, { host, name }: SiteVm, to: string): Target {
  const target = must(findTarget(context, to))
  if (target.host === undefined) return target
  if (target.host === host) refuse({ code: 'MOVE_REFUSED', vm: name, why: { say: 'there-already' } })
  const why = refusesVms(context.agreement.mesh.state, target.host)
  if (why === '') return target
  const peer = nameOfPeer(context, target.host)
  return refuse({ code: 'MOVE_REFUSED', vm: name, why: `${peer} ${why}`, next: 'godwit peer list' })
}
