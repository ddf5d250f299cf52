/** The order in which VMs of one site start. */
import { specOf } from './spec/stored-spec.ts'

/** Sorts VMs so that each comes after the VMs that it depends on. */
export function inStartOrder<V extends { readonly name: string; readonly spec: string }>(
  vms: readonly V[],
): V[] {
  const left = new Set(vms)
  const named = Map.groupBy(vms, ({ name }) => name)
  const visit = (vm: V): V[] =>
    left.delete(vm)
      ? [
          ...specOf(vm)
            .dependsOn.flatMap((name) => named.get(name) ?? [])
            .flatMap(visit),
          vm,
        ]
      : []
  return vms.flatMap(visit)
}
