/**
 * Preserves the last consistent content of a synchronous copy while it catches up with its VM's disks, as an internal
 * snapshot in each qcow2 file. Creating, applying or deleting a snapshot copies no data, and takes time only for the
 * file's tables. A crash during such an operation leaks clusters, but leaves both contents unchanged.
 */
import { resolve } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import { nodesOf, topOf } from '../disks/captures/dirty-bitmaps.ts'
import { hasSnapshots } from '../disks/files/overlay-header.ts'
import type { Qmp } from '../qmp.ts'
import { lastErrorLine, runTool } from '../../common/tools.ts'
import { type Exported, NO_HOLES } from './copy-daemon.ts'

const NAME = 'whole'
/**
 * The timeout for a snapshot operation. Each TiB of data has 128 MiB of tables, which a slow disk reads and writes in
 * small pieces.
 */
const SNAPSHOT_MS = 600_000

/**
 * Replaces the internal snapshot of each disk. Like `applySnapshots` and `deleteSnapshots`, it requires that no daemon
 * has the files open.
 */
export async function takeSnapshots(disks: readonly Exported[]): Promise<void> {
  await deleteSnapshots(disks)
  for (const { path } of disks) await snapshot('-c', path)
}

export async function applySnapshots(disks: readonly Exported[]): Promise<void> {
  for (const { path } of disks) await snapshot('-a', path)
}

export async function deleteSnapshots(disks: readonly Exported[]): Promise<void> {
  for (const { path } of disks) if (await hasSnapshots(path)) await snapshot('-d', path)
}

/**
 * Deletes the internal qcow2 snapshots of a standby copy through the running QEMU daemon that serves it. Writes to a
 * disk wait meanwhile.
 */
export async function deleteServedSnapshots(qmp: Qmp, disks: readonly Exported[]): Promise<void> {
  const nodes = await nodesOf(qmp)
  for (const { slot } of disks)
    await qmp.execute('blockdev-snapshot-delete-internal-sync', {
      device: topOf(nodes, slot)['node-name'],
      name: NAME,
    })
}

async function snapshot(action: '-c' | '-a' | '-d', path: string): Promise<void> {
  const image = { driver: 'qcow2', file: { driver: 'file', filename: resolve(path) }, ...NO_HOLES }
  const result = await runTool(
    'qemu-img',
    ['snapshot', action, NAME, `json:${JSON.stringify(image)}`],
    SNAPSHOT_MS,
  )
  if (/No space left/.test(result.stderr)) throw new GodwitError({ code: 'DISK_FULL', path })
  if (result.code !== 0) throw new GodwitError({ code: 'IO', path, why: lastErrorLine('qemu-img', result) })
}
