/**
 * Describes the progress of a host's long work on the disks or the memory of one VM. Operations that wait for the work
 * do not time out while `doneBytes` changes.
 */
import { integer, known, type Of, record } from './shape.ts'

const counter = integer(0, 2 ** 52)

/** `totalBytes` is the amount that has to be read or written, not the size of the disk. It is 0 if unknown. */
export const diskWork = record({
  name: known('reading', 'writing', 'checking', 'loading'),
  doneBytes: counter,
  totalBytes: counter,
})
export type DiskWork = Of<typeof diskWork>

export const hasAdvanced = (before: DiskWork | undefined, now: DiskWork | undefined): boolean =>
  now !== undefined && (now.doneBytes !== before?.doneBytes || now.name !== before.name)

const WHAT: Readonly<Record<DiskWork['name'], string>> = {
  reading: 'its disks are being read',
  writing: 'its disks are being written',
  checking: 'its file systems are being checked',
  loading: 'its memory is being loaded',
}

export function describeWork({ doneBytes, name, totalBytes }: DiskWork): string {
  const mib = (bytes: number): number => Math.floor(bytes / 1024 ** 2)
  return `${WHAT[name]}: ${mib(doneBytes)}${totalBytes > 0 ? ` of ${mib(totalBytes)}` : ''} MiB`
}
