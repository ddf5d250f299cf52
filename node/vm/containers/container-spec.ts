/** The defaults of a container's spec, and its checks that involve more than one key (spec.ts). Pure. */
import { type SlottedDisk, slotted } from '../disk-slots.ts'
import { isSynchronous } from '../protection/protection.ts'
import { limitOf } from '../runtime-limits.ts'
import { CHANGES_SLOT, IMAGE_SLOT, isContainer, isSmallVm, QEMU, sharesKernel } from '../runtimes.ts'
import { KERNEL_KEYS } from '../spec/spec-container.ts'
import type { NewSpec } from '../spec/spec.ts'
import { isDisc } from '../kernel-disc.ts'
import { isStack, membersOf, mountsOf } from './container-members.ts'

type Refuse = (path: (string | number)[], message: string) => void

/**
 * The default size of the disk for a container's changes, enough for logs, caches and a few packages. Only written data
 * takes space, but placement counts the whole size.
 */
const CHANGES_MIB = 2_048

/**
 * The least memory of a container with `isolation: vm`. It holds the kernel, and the initrd twice while that is
 * unpacked.
 */
const SMALL_VM_MIB_MIN = 192

/** The spec keys that apply only to a guest with its own firmware and operating system. */
const OF_VMS = ['boot', 'watchdog'] as const

/** No disk can be mounted at /, /proc, /sys or /dev, because the runtime has its own mounts there. */
const RESERVED = /^\/((proc|sys|dev)(\/|$)|$)/

/** Whether a path is forbidden in `mounts` and `shares`. Unlike a disk's `mount`, these may replace /dev/shm. */
export const takesNoMount = (path: string): boolean => RESERVED.test(path) && path !== '/dev/shm'

export const lacksChangesDisk = ([, second]: NewSpec['disks']): boolean =>
  second === undefined ||
  (second.mount ?? second.volume ?? second.shares ?? second.sidecar) !== undefined ||
  second.media === 'cdrom'

/** Adds the disk for a container's changes, which an operator lists only to give it a size. */
export function withChangesDisk(spec: NewSpec): NewSpec {
  return isContainer(spec) &&
    lacksChangesDisk(spec.disks) &&
    spec.disks.every(({ slot }) => slot === undefined)
    ? { ...spec, disks: spec.disks.toSpliced(CHANGES_SLOT, 0, { sizeMiB: CHANGES_MIB }) }
    : spec
}

const kernelKeyOf = (keys: NewSpec['container']): string | undefined =>
  Object.entries(keys ?? {}).find(
    ([key, value]) => Object.hasOwn(KERNEL_KEYS, key) && value !== undefined,
  )?.[0]

export const hasKernelKeys = ({ container, sidecars = {} }: NewSpec): boolean =>
  [container, ...Object.values(sidecars)].some(kernelKeyOf)

export function checkRuntime(spec: NewSpec, refuse: Refuse): void {
  if (!sharesKernel(spec)) checkWhole(spec, refuse)
  if (spec.mounts !== undefined && (spec.runtime ?? QEMU) !== QEMU)
    refuse(['mounts'], "only a VM has it; a container's folders go into `container.mounts`")
  const noDevices = spec.devices && limitOf(spec, 'devices')
  if (noDevices) refuse(['devices'], noDevices)
  const noCopy = limitOf(spec, 'synchronous copy')
  const noFailover = noCopy ?? limitOf(spec, 'automatic failover')
  if (noFailover && ['automatic', 'site'].includes(spec.failover ?? '')) refuse(['failover'], noFailover)
  if (noCopy && isSynchronous(spec.protect ?? {})) refuse(['protect', 'rpo'], noCopy)
  if (isContainer(spec)) return checkContainer(spec, refuse)
  for (const key of ['container', 'isolation', 'sidecars'] as const)
    if (spec[key] !== undefined) refuse([key], 'only a container has it: add `runtime: container`')
  for (const [index, disk] of spec.disks.entries())
    for (const key of ['mount', 'readOnly', 'shares', 'seed', 'sidecar'] as const)
      if (disk[key] !== undefined) refuse(['disks', index, key], 'a VM mounts its disks by itself')
}

/** Checks a workload that has a machine of its own. */
function checkWhole(spec: NewSpec, refuse: Refuse): void {
  const only = "only a container on its host's kernel"
  if (spec.cpuLimit !== undefined) refuse(['cpus'], `a VM has whole CPUs; ${only} can have ${spec.cpuLimit}`)
  if (spec.memoryLimit !== undefined)
    refuse(['memoryMiB'], `a VM needs a size; ${only} can be without a limit`)
  if (spec.reserve !== undefined && !isContainer(spec)) refuse(['reserve'], 'a VM reserves all of its memory')
  const key = kernelKeyOf(spec.container)
  if (key !== undefined && isContainer(spec)) refuse(['container', key], `${only} has it`)
}

function checkContainer(spec: NewSpec, refuse: Refuse): void {
  for (const key of OF_VMS) if (spec[key]) refuse([key], 'only a VM has it, and this is a container')
  if (spec.firmware !== 'bios') refuse(['firmware'], 'a container has no firmware')
  if (isSmallVm(spec) && spec.memoryMiB < SMALL_VM_MIB_MIN)
    refuse(['memoryMiB'], `with \`isolation: vm\` its kernel needs ${SMALL_VM_MIB_MIN} MiB or more to boot`)
  if (spec.cloudInit?.networkConfig !== undefined)
    refuse(['cloudInit', 'networkConfig'], 'a container gets its addresses from `nics`')
  const disks = slotted(spec)
  if (disks[0]?.slot !== IMAGE_SLOT || disks[1]?.slot !== CHANGES_SLOT)
    refuse(['disks'], 'a container keeps disk 0, its image, and disk 1, its changes')
  for (const [index, disk] of disks.entries()) {
    const why = whyNotDisk(disk, disks.slice(0, index))
    if (why !== undefined) refuse(['disks', index], why)
  }
  if (isStack(spec)) checkStack(spec, refuse)
  checkOrder(spec, refuse)
}

/** Checks that the containers of a spec wait only for each other, and not in a circle. */
function checkOrder(spec: NewSpec, refuse: Refuse): void {
  let waiting = membersOf(spec)
  const started = new Set<string | undefined>()
  while (waiting.length > 0) {
    const ready = waiting.filter(({ keys }) =>
      (keys.after ?? []).every(({ sidecar }) => started.has(sidecar)),
    )
    const stuck = waiting[0]?.sidecar
    if (ready.length === 0)
      return refuse(
        [...(stuck === undefined ? ['container'] : ['sidecars', stuck]), 'after'],
        'it waits for itself, or for a sidecar that does not exist',
      )
    for (const { sidecar } of ready) started.add(sidecar)
    waiting = waiting.filter((each) => !ready.includes(each))
  }
}

function checkStack(spec: NewSpec, refuse: Refuse): void {
  if (isSmallVm(spec)) refuse(['isolation'], "sidecars, `mounts`, `shares` and `seed` need the host's kernel")
  const members = membersOf(spec)
  const names = members.map(({ sidecar }) => sidecar)
  if (spec.container?.system === true && names.length > 1) refuse(['sidecars'], 'a system container has none')
  for (const name of Object.keys(spec.sidecars ?? {}))
    if (!names.includes(name))
      refuse(['sidecars', name], `it needs a disk with \`image\` and \`sidecar: ${name}\``)
  for (const [index, { shares = [] }] of spec.disks.entries())
    for (const { sidecar } of shares)
      if (!names.includes(sidecar)) refuse(['disks', index, 'shares'], `there is no sidecar ${sidecar}`)
  for (const member of members) {
    const paths = mountsOf(spec, member).map(({ path }) => path)
    const wrong = paths.find((path, at) => paths.indexOf(path) < at || takesNoMount(path))
    const at = member.sidecar === undefined ? ['container'] : ['sidecars', member.sidecar]
    if (wrong !== undefined)
      refuse(at, `nothing ${RESERVED.test(wrong) ? '' : 'else '}can be mounted at ${wrong}`)
  }
}

function whyNotDisk(
  { image, media, mount, readOnly, shares, sidecar, sizeMiB, slot, volume }: SlottedDisk,
  earlier: readonly SlottedDisk[],
): string | undefined {
  if (media === 'cdrom')
    return slot <= CHANGES_SLOT || mount !== undefined || earlier.some(isDisc)
      ? 'the only CD-ROM drive of a container holds its kernel, after its other disks'
      : undefined
  if (slot === IMAGE_SLOT)
    return image === undefined || (mount ?? volume ?? sizeMiB ?? shares ?? sidecar) !== undefined
      ? 'the first disk of a container has only `image`; the second, for its changes, may have a size'
      : undefined
  if (slot === CHANGES_SLOT)
    return (mount ?? volume ?? readOnly ?? shares ?? sidecar) === undefined
      ? undefined
      : 'the second disk of a container takes its changes, and has only a size'
  if (sidecar !== undefined && earlier.some((other) => other.sidecar === sidecar))
    return `${sidecar} has an image already`
  if (sidecar !== undefined)
    return image === undefined || (mount ?? volume ?? sizeMiB ?? shares) !== undefined
      ? 'the disk of a sidecar has only `image`'
      : undefined
  if (mount === undefined && shares?.length) return undefined
  if (mount === undefined)
    return `say where the container sees it: \`mount: /PATH\`, or --volume ${volume ?? 'NAME'}:/PATH`
  if (RESERVED.test(mount)) return `nothing can be mounted at ${mount}`
  return earlier.some((other) => other.mount === mount) ? `another disk is at ${mount} already` : undefined
}
