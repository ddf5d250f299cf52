/**
 * Imports the disks of a VM that Godwit has exported, as the images NAME-disk0 and so on. The images stay after a
 * failure, so that a retry stores nothing twice.
 */
import { NAME_LENGTH_MAX } from '../../../protocols/limits.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import type { JobEnd } from '../waits/job.ts'

type Disk = NewSpec['disks'][number]

/**
 * Imports each disk of the spec as an image.
 * @param importDisk Runs the job `image.import` for the disk at that index. Returns undefined for a disk without data.
 * @returns The disks with the ids of their images, because another import may take the names. After Ctrl-C, returns the
 * exit status.
 */
export async function importDisks(
  spec: Pick<NewSpec, 'disks' | 'name'>,
  importDisk: (index: number, image: { name: string; replace: true }) => Promise<JobEnd | undefined>,
): Promise<{ disks: Disk[] } | { exit: number }> {
  const disks: Disk[] = []
  for (const [index, disk] of spec.disks.entries()) {
    const name = `${spec.name.slice(0, NAME_LENGTH_MAX - '-disk00'.length)}-disk${disk.slot ?? index}`
    const end = await importDisk(index, { name, replace: true })
    if (end !== undefined && 'exit' in end) return end
    disks.push(end === undefined ? disk : { ...disk, image: end.job.result['image'] ?? name })
  }
  return { disks }
}
