/** Long work of a host on the disks or the memory of one VM. Whatever waits for it has no deadline while `doneBytes` changes. */
import { integer, known, type Of, record } from './shape.ts'

const counter = integer(0, 2 ** 52)

/** `totalBytes`: of what has to be read or written, not of the disk; 0 if it is not known. */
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
