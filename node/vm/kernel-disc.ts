/**
 * The kernel of a container with `isolation: vm` is its only CD-ROM. So the VM keeps its kernel version, and whatever
 * carries disks carries the kernel too: moves, copies, recovery points and backups. Pure.
 */
import { isSmallVm } from './runtimes.ts'
import type { NewSpec } from './spec/spec.ts'

type Disk = NewSpec['disks'][number]

/** Returns the name that `godwit image kernel` gives its image. */
export const kernelName = (arch = 'x86-64'): string => `kernel-${arch}`

/** Suggests the command that creates the named image, if the name is that of a kernel. */
export function kernelAdvice(name: string): { check?: string } {
  if (name === kernelName()) return { check: 'godwit image kernel' }
  return name === kernelName('arm64') ? { check: 'godwit image kernel --arch arm64' } : {}
}

export const isDisc = ({ media }: Disk): boolean => media === 'cdrom'

const lacksKernel = (spec: NewSpec): boolean => isSmallVm(spec) && !spec.disks.some(isDisc)

export const withKernel = <S extends NewSpec>(spec: S, place: Pick<Disk, 'slot'> = {}): S =>
  lacksKernel(spec)
    ? { ...spec, disks: [...spec.disks, { image: kernelName(spec.arch), media: 'cdrom', ...place }] }
    : spec

/**
 * Adds the container's kernel to a written list of disks that leaves it out. The kernel keeps its position, because the
 * list may be matched by position (changed-disks.ts).
 */
export function keepingKernel<S extends NewSpec>(before: NewSpec, written: S): S {
  const at = isSmallVm(before) ? before.disks.findIndex(isDisc) : -1
  if (at < 0 || written.disks.some(isDisc)) return written
  const { slot = at, ...disc } = before.disks[at] as Disk
  const hasSlots = written.disks.some((disk) => disk.slot !== undefined)
  // Volumes are matched by name, so they do not count for the position of the kernel's CD-ROM among the disks.
  const position = before.disks.slice(0, at).filter(({ volume }) => volume === undefined).length
  const plain = written.disks.flatMap(({ volume }, index) => (volume === undefined ? index : []))
  const place = plain[position] ?? written.disks.length
  return { ...written, disks: written.disks.toSpliced(place, 0, hasSlots ? { ...disc, slot } : disc) }
}
