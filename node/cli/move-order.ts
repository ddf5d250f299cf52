/** The order in which VMs move: each after those that it depends on, so that they run at the destination when it starts. */
import { describeFailure, failureOf } from '../../protocols/errors.ts'
import type { VmView } from '../rpc/views.ts'
import type { VmSpec } from '../vm/spec.ts'
import type { Session } from './session.ts'

type Movable = { readonly name: string; readonly dependsOn: readonly string[] }
/** `typed`: its name as the operator wrote it. */
export type MovingVm = Movable & { readonly typed: string }

/** VMs that depend on each other keep their order. */
export function inMoveOrder<T extends Movable>(vms: readonly T[]): T[] {
  const ordered = new Set<T>()
  const seen = new Set<T>()
  const add = (vm: T): void => {
    if (seen.has(vm)) return
    seen.add(vm)
    for (const each of vms) if (vm.dependsOn.includes(each.name)) add(each)
    ordered.add(vm)
  }
  for (const vm of vms) add(vm)
  return [...ordered]
}

const ANSWER_MS = 10_000

/** A VM that is not found stays in the list: its move says so. */
export async function sortedForMove(session: Session, typed: readonly string[]): Promise<MovingVm[]> {
  const found = await Promise.all(
    typed.map(async (word) => {
      try {
        const { value } = await session.ask('vm.show', { name: word }, ANSWER_MS)
        const { vm, spec } = value as { vm: VmView; spec: VmSpec }
        return { typed: word, name: vm.name, dependsOn: spec.dependsOn }
      } catch (error) {
        if (session.has('verbose')) session.note(describeFailure(failureOf(error)))
        return { typed: word, name: word, dependsOn: [] }
      }
    }),
  )
  return inMoveOrder(found)
}
