/**
 * Compares the guest's CPU with the destination's, at the source of a move. In the preflight the destination answers
 * with its platform. The source does the comparison, because the request does not name the guest's CPU.
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { type Engine, platform as platformShape } from '../../../protocols/move/messages.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { whyNoCpu } from './host/cpu-model-checks.ts'
import { whyCold } from './host/live-checks.ts'
import { refusedMove } from './host/remedies.ts'
import type { Context } from './context.ts'

type Vm = { readonly id: VmId; readonly name: string; readonly spec: string }
type Answered = { readonly host: PeerId; readonly whyCold?: string | undefined; readonly platform?: unknown }

/** Returns the driver and version of the hypervisor that runs the guest, which is all that `move.check-host` accepts. */
export function askedEngine({ ports }: Context, vm: VmId): Engine | undefined {
  const engine = ports.drivers.of(vm).transfer?.engine(vm)
  return engine && { driver: engine.driver, version: engine.version }
}

/**
 * Returns the destination's answer, with the reason against a live move (`whyCold`) as the source computes it. Refuses
 * the move if the destination cannot provide the VM's CPU.
 */
export function withCpuCompared<T extends Answered>(context: Context, vm: Vm, answer: T): T {
  const { transfer } = context.ports.drivers.of(vm.id)
  const engine = transfer?.engine(vm.id)
  if (answer.platform === undefined) return answer
  const there = platformShape(answer.platform, 'platform')
  const spec = specOf(vm)
  const why = whyNoCpu(spec, there, transfer?.platform(spec.arch))
  if (why !== undefined) refuse(refusedMove(vm.name, { host: nameOfPeer(context, answer.host), why }))
  return engine === undefined ? answer : { ...answer, whyCold: whyCold(engine, there, spec.cpuModel) }
}
