/**
 * Lists the operations that only a QEMU guest without host devices always supports, with the reason for which other
 * guests refuse each.
 */
import { isOfProgram, type Run, sharesKernel } from './runtimes.ts'
import type { VmSpec } from './spec/spec.ts'
import { foldersOf, pinsOf } from './host-offers.ts'

/**
 * The reason why an operation is refused for a container on the host's kernel (`process`), the workload of a driver
 * program (`program`), or a VM with devices (`devices`) or folders (`mounts`) of its host. Without a reason the operation is supported.
 */
type Limit = Readonly<Partial<Record<'devices' | 'mounts' | 'process' | 'program', string>>>

const LIMITS = {
  'live move': {
    devices: 'the state of a USB or PCI device cannot leave its host',
    mounts: 'the state of a shared folder cannot leave its host',
    process: "a container on its host's kernel moves cold; with `isolation: vm` it moves live",
  },
  'saved memory': {
    devices: 'the state of a USB or PCI device cannot be saved with the memory of its guest',
    mounts: 'the state of a shared folder cannot be saved with the memory of its guest',
    process: 'the memory of a container is saved only with `isolation: vm`',
  },
  devices: {
    process:
      'a container gets USB devices only with `isolation: vm`; a PCI device needs a VM with its driver',
    program: 'Godwit gives USB and PCI devices only to guests of QEMU',
  },
  'automatic failover': {
    devices: 'a VM with devices fails over only by `godwit vm failover`, because no standby keeps them free',
    mounts:
      'a VM with a folder of its host fails over only by `godwit vm failover`, because the folder stays behind',
  },
  'synchronous copy': {
    process: 'a container has a synchronous copy and automatic failover only with `isolation: vm`',
    program: 'Godwit has none of its disks, so it cannot copy them',
  },
  move: { program: 'a driver program runs it, so only `vm move --to HOST` can move it' },
  'recovery point': {
    program: 'a driver program runs it, so Godwit has none of its disks to save, copy or restore',
  },
  'guest access': {
    program:
      'a driver program runs it, so Godwit cannot reach into it; use the tools of its runtime on its host',
  },
} as const satisfies Record<string, Limit>

/** Returns why the VM does not support an operation, or undefined if it does. */
export function limitOf(
  spec: Run & Partial<Pick<VmSpec, 'container' | 'devices' | 'mounts' | 'pinnedBy' | 'sidecars'>>,
  what: keyof typeof LIMITS,
): string | undefined {
  const [folder] = what === 'move' ? foldersOf(spec) : []
  if (folder !== undefined)
    return `it mounts the folder ${folder} of its host, which would stay behind; \`vm set --folder ''\` removes the mount`
  const [pin] = what === 'move' ? pinsOf(spec) : []
  if (pin !== undefined)
    return `it has the device ${pin} of its host, which would stay behind; \`vm set --device ''\` removes it`
  const limit: Limit = LIMITS[what]
  if (sharesKernel(spec)) return limit.process
  if (isOfProgram(spec)) return limit.program
  return (spec.devices && limit.devices) ?? (spec.mounts && limit.mounts)
}

/** Like `limitOf` for a move. A VM that returns to its site may leave a folder, because its own is at that site. */
export const whyUnmovable = (spec: Parameters<typeof limitOf>[0], isReturn: boolean): string | undefined =>
  isReturn && !isOfProgram(spec) ? undefined : limitOf(spec, 'move')

export const staysOnHost = (spec: VmSpec): boolean =>
  spec.policy === 'pinned' || limitOf(spec, 'move') !== undefined
