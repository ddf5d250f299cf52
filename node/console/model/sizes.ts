/** Words a VM's CPUs and memory: what its guest has, and what it gets at its next start. */
import { size } from '../../base/phrases.ts'
import type { Answer } from '../../rpc/operations.ts'

const FORMATS = { cpus: String, memoryMiB: (mib: number) => size(mib * 1024 ** 2) }

/**
 * @param waiting The keys of this very spec that wait for the next start, or undefined until the VM's host has
 *   answered. The host knows them before any report about the VM does.
 */
export function sizeText(
  key: keyof typeof FORMATS,
  { spec, vm }: Pick<Answer<'vm.show'>, 'spec' | 'vm'>,
  waiting: readonly string[] | undefined,
): string {
  const limit = key === 'cpus' ? spec.cpuLimit : spec.memoryLimit
  if (limit !== undefined) return limit === 'none' ? 'no limit' : String(limit)
  const next = FORMATS[key](spec[key])
  const reported = FORMATS[key]((vm.runsWith ?? spec)[key])
  if (vm.state === 'stopped' || waiting?.includes(key) === false) return next
  if (waiting === undefined) return `set to ${next}${reported === next ? '' : `; last seen with ${reported}`}`
  return `${reported === next ? '' : `${reported}; `}${next} at the next start`
}
