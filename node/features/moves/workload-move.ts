/**
 * Handles `vm move` for a workload that a driver program runs. The external system moves the workload, and the site's
 * log then records the new host. If that entry is lost, the old host reports the workload as absent, and repeating the
 * command only commits the entry.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import type { Drivers } from '../../drivers/drivers.ts'
import { whyUnable } from '../../placement/needs.ts'
import type { Params } from '../../rpc/operations.ts'
import { noRoom } from '../../state/capacity.ts'
import { refusesVms } from '../../state/mesh.ts'
import type { SiteVm } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import { startJob } from '../../toolkit/jobs/runner.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { findTarget, nameOfPeer } from '../../toolkit/lookup.ts'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Context } from './context.ts'
import { refusedMove } from './host/remedies.ts'
import { refusedPinned } from '../../../migration/move/mode.ts'

const ANSWER_MS = 5_000

export function* moveWorkload(
  context: Context,
  vm: SiteVm,
  params: Params<'vm.move'>,
): Routine<{ job: string }> {
  const { id, name } = vm
  const { host, migrate, to } = yield* checkWorkloadMove(context, vm, params)
  return yield* startJob(context, { kind: 'migration', subject: name }, function* () {
    using _hold = yield* waitFor<Disposable>((done) => migrate(id, specOf(vm), to, done))
    yield* proposeSite(context, { kind: 'vm-migrated', vm: id, host, epoch: vm.epoch })
    return { to }
  })
}

type Order = Pick<Params<'vm.move'>, 'assigned' | 'checks' | 'mode' | 'to' | 'window'>
type Checked = { host: PeerId; to: string; migrate: NonNullable<ReturnType<Drivers['of']>['migrate']> }

export function* checkWorkloadMove(context: Context, vm: SiteVm, params: Order): Routine<Checked> {
  const { agreement, ports } = context
  const { id, name } = vm
  const refuseFor = (why: string): never => refuse({ code: 'MOVE_REFUSED', vm: name, why })
  const { migrate = () => refuseFor('its driver cannot move it') } = ports.drivers.of(id)
  const { host = '' } = params.to === 'auto' ? {} : must(findTarget(context, params.to))
  const { assigned, checks, mode, window } = params
  if (agreement.site.state.hosts[host] === undefined || host === vm.host)
    refuseFor('a driver program runs it, so --to has to name another host of its site')
  if ((assigned ?? checks ?? window) !== undefined || mode !== 'auto')
    refuseFor('a driver program runs it, so it moves alone, at once, and in the way that the program chooses')
  if (specOf(vm).policy === 'pinned') refuse(refusedPinned(name))
  refuseIf(noRoom(agreement.site.state, host, vm, agreement.site.level))
  const to = nameOfPeer(context, host)
  const { abilities } = yield* ask(context, host, 'host.abilities', {}, { timeoutMs: ANSWER_MS })
  const why = refusesVms(agreement.mesh.state, host) || whyUnable(vm.spec, abilities as Abilities | undefined)
  if (why) refuse(refusedMove(name, { host: to, why }))
  return { host, migrate, to }
}
