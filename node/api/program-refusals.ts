/** The requests that are refused for the workload of a driver program, before a job begins or its host is asked. */
import type { Failure } from '../../protocols/errors.ts'
import { findVm } from '../toolkit/lookup.ts'
import { limitOf } from '../vm/runtime-limits.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { Context } from '../features/context.ts'

const NEEDS: Readonly<Record<string, Parameters<typeof limitOf>[1]>> = {
  'vm.logs': 'guest access',
  'vm.console': 'guest access',
  'vm.screen': 'guest access',
  'vm.exec': 'guest access',
  'vm.cp': 'guest access',
  'vm.forward': 'guest access',
  'vm.seal': 'guest access',
  'vm.snapshot': 'recovery point',
  'vm.restore': 'recovery point',
  'vm.copy': 'recovery point',
  'vm.export': 'recovery point',
  'vm.failover': 'recovery point',
  'vm.failover.plan': 'recovery point',
  'point.show': 'recovery point',
  'vm.files': 'recovery point',
  'backup.create': 'recovery point',
  'backup.capture': 'recovery point',
}

/**
 * Returns a failure if the VM's runtime does not support the request. Only the VM's own site has its spec, so other
 * sites forward the request unchecked.
 */
export function refusedForRuntime(
  context: Context,
  method: string,
  params: { readonly name: string },
): Failure | undefined {
  const need = NEEDS[method]
  if (need === undefined) return undefined
  const found = findVm(context, params.name)
  const vm = found.ok ? context.agreement.site.state.vms[found.value.id] : undefined
  const why = vm && limitOf(specOf(vm), need)
  return why ? { code: 'USAGE', why: `${vm.name}: ${why}` } : undefined
}
