/** What only a guest of QEMU can do, and the reason that the others give. */
import { isOfProgram, type Run, sharesKernel } from './runtimes.ts'

/** `process`: a container on the host's kernel. `program`: the workload of a driver program. No text: it can. */
type Limit = { readonly process?: string; readonly program?: string }

const LIMITS = {
  'live move': {
    process: "a container on its host's kernel moves cold; with `isolation: vm` it moves live",
  },
  'saved memory': {
    process: 'the memory of a container is saved only with `isolation: vm`',
  },
  'synchronous copy': {
    process: 'a container has a synchronous copy and automatic failover only with `isolation: vm`',
    program: 'Godwit has none of its disks, so it cannot copy them',
  },
  move: { program: 'a driver program runs it, and its disks stay on its host' },
  'recovery point': {
    program: 'a driver program runs it, so Godwit has none of its disks to save, copy or restore',
  },
  'guest access': {
    program:
      'a driver program runs it, so Godwit cannot reach into it; use the tools of its runtime on its host',
  },
} as const satisfies Record<string, Limit>

/** Undefined when its runtime can do that. */
export function limitOf(spec: Run, what: keyof typeof LIMITS): string | undefined {
  const limit: Limit = LIMITS[what]
  return sharesKernel(spec) ? limit.process : isOfProgram(spec) ? limit.program : undefined
}
