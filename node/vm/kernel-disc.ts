/**
 * The kernel of a container with `isolation: vm` is its one disc. So the VM keeps its version, and whatever carries disks carries the
 * kernel too: moves, copies, recovery points and backups. Pure.
 */
import { isSmallVm } from './runtimes.ts'
import type { NewSpec } from './spec.ts'

type Disk = NewSpec['disks'][number]

/** What `godwit image kernel` calls its image. */
export const kernelName = (arch = 'x86-64'): string => `kernel-${arch}`

/** The command that makes the image of that name, if it is a kernel. */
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

/** A list of disks that leaves out the container's kernel keeps it. The list may go by position (changed-disks.ts). */
export function keepingKernel<S extends NewSpec>(before: NewSpec, written: S): S {
  const at = isSmallVm(before) ? before.disks.findIndex(isDisc) : -1
  if (at < 0 || written.disks.some(isDisc)) return written
  const { slot = at, ...disc } = before.disks[at] as Disk
  const hasSlots = written.disks.some((disk) => disk.slot !== undefined)
  // Volumes go by their names, and have no position.
  const position = before.disks.slice(0, at).filter(({ volume }) => volume === undefined).length
  const plain = written.disks.flatMap(({ volume }, index) => (volume === undefined ? index : []))
  const place = plain[position] ?? written.disks.length
  return { ...written, disks: written.disks.toSpliced(place, 0, hasSlots ? { ...disc, slot } : disc) }
}
