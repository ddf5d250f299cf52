/** Stores the disks of a VM, of a kept copy or of a synchronous copy as images (./disk-captures.ts). */
import { stat, statfs } from 'node:fs/promises'
import type { DiskImage, DiskState } from '../../../../../protocols/disk-state.ts'
import { failureOf, GodwitError } from '../../../../../protocols/errors.ts'
import type { VmId } from '../../../../../protocols/ids.ts'
import { DISK_RESERVE_SHARE } from '../../../../../protocols/limits.ts'
import { DeltaReader } from '../../../../../storage/files/deltas/delta-reader.ts'
import { joinDeltas, resolveChain } from '../../../../../storage/files/deltas/deltas.ts'
import { Pace } from '../../../../../storage/files/system/pace.ts'
import { keepReserve, spareBytes } from '../../../common/host-files.ts'
import { withDone } from '../../../common/waits.ts'
import type { CapturedDisk, Deltas } from '../../../disks.ts'
import type { Turn } from './capture-turns.ts'
import { captureDisks } from './disk-captures.ts'
import { variablesIn } from '../../firmware/firmware-files.ts'
import { contentOf } from '../files/layers.ts'
import { diskPath } from '../files/overlays.ts'
import type { DiskFolders } from '../folder/folders.ts'
import type { Inventory, Kind } from '../folder/inventory.ts'
import { checkHeaders, finishFreezes } from '../folder/records.ts'
import { isShortOfRoom } from '../merging/policy.ts'

const WHAT = { vms: 'disk', kept: 'kept copy', copies: 'synchronous copy' } as const

/** The space that a departing VM's capture may use on a nearly full disk. An overlay with more data is read in place. */
const LEAVING_BYTES = 2 * 1024 ** 2

/**
 * A recovery point computes the chunk ids of a whole image, instead of storing a delta, if that hashes no more than
 * this share of `store.mergeAfter`. That is 16 MiB by default.
 */
const CHEAP_SHARE = 0.5

/**
 * Returns the share of the disk that a move, backup or export must leave free. These operations may be how a VM escapes
 * from a full disk. So they may use half of the reserve, and a little of whatever space remains below that.
 */
async function reserveOfLeaving(path: string): Promise<number> {
  const { bavail, blocks, bsize } = await statfs(path)
  return Math.min(DISK_RESERVE_SHARE / 2, Math.max(bavail / 4, bavail - LEAVING_BYTES / bsize) / blocks)
}

export async function capture(here: Inventory, kind: Kind, vm: string, turn?: Turn): Promise<CapturedDisk[]> {
  if (!here[kind].has(vm)) throw new GodwitError({ code: 'NOT_FOUND', what: WHAT[kind], name: vm })
  await here.id.check()
  const set = here.setOf(kind, vm)
  await checkHeaders(set.folder, set.disks())
  const path = here.stores.chunks.segmentFiles.home
  const isLeaving = kind === 'vms' && (turn === undefined || turn.moment.isLeaving === true)
  const reserve = { path, share: isLeaving ? await reserveOfLeaving(path) : DISK_RESERVE_SHARE }
  const previous = turn?.moment.series?.after
  const deltaSlots = previous && (previous.step?.deltas ?? []).map(({ slot }) => slot)
  const deltas = previous
    ? { cheapBytes: here.held.sizes.afterBytes * CHEAP_SHARE, spareBytes: await spareBytes(path) }
    : undefined
  const stores = { ...here.stores, beforeReuse: here.held.keepApart }
  const place = { vm, folder: here.pathOf('vms'), stores, turn, reserve, deltas }
  const read = async (heldBytes: readonly number[]): Promise<CapturedDisk[]> => {
    const guest = kind === 'vms' ? await here.runningGuest?.(vm) : undefined
    // Synchronous copies are skipped, because their storage daemon may be running and nothing relies on their capture.
    if (guest === undefined && kind !== 'copies') await finishFreezes(vm, set.folder, set.disks())
    const sockets = await here.sockets(set.disks())
    const all = set.disks().map((disk, at) => ({
      image: contentOf(disk),
      bytes: disk.bytes,
      overlays: disk.layers?.state === 'frozen' ? 2 : 1,
      path: diskPath(set.folder, at),
      socket: sockets[at],
      isShared: kind === 'copies',
    }))
    const captured = await here.work.track(vm, 'reading', (onProgress) =>
      captureDisks(guest, all, { ...place, onProgress }),
    )
    return captured.map((disk, at) => ({ ...disk, newBytes: disk.newBytes + (heldBytes[at] ?? 0) }))
  }
  return here.upkeep
    .capturing(set, { signal: turn?.signal, deltaSlots }, read)
    .catch(async (error: unknown) => {
      // The chunks of the failed capture are freed, because they would leave guests no space to write.
      if (failureOf(error).code === 'DISK_FULL') await here.held.freeSpace()
      throw error
    })
}

export function deltasIn(folders: Pick<DiskFolders, 'holding' | 'main'>): Deltas {
  const { stores } = folders.main
  const { home } = stores.chunks.segmentFiles
  // A VM may have to start from a recovery point on a disk that is nearly full, so computing the point's images from
  // its deltas may use half of the reserved space.
  const resolving = { checkRoom: () => keepReserve(home, DISK_RESERVE_SHARE / 2) }
  const joining = { checkRoom: () => keepReserve(home) }
  return {
    accept: withDone(async (delta: DiskImage, diskBytes: number) => {
      await DeltaReader.open([delta], diskBytes, stores)
      await stores.chunks.beginDeltas()
    }),
    join: withDone((deltas: DiskState, diskBytes: number) => joinDeltas(deltas, diskBytes, stores, joining)),
    resolve: withDone((vm: VmId, chain: DiskState, diskBytes: number, isUrgent: () => boolean) => {
      const deltaBytes = chain.slice(1).reduce((sum, { bytes }) => sum + bytes, 0)
      const pace = new Pace(async () => isUrgent() || isShortOfRoom(deltaBytes, await spareBytes(home)))
      const beforeReuse = folders.holding('vms', vm)?.held.keepApart
      return resolveChain(chain, diskBytes, { ...stores, beforeReuse }, { ...resolving, pace })
    }),
  }
}

export async function captureKept(
  here: Inventory,
  name: string,
): Promise<{ disks: DiskState; variables: Uint8Array | undefined; writtenAtMs: number }> {
  const folder = here.pathOf('kept', name)
  const files = await Promise.all((here.kept.get(name) ?? []).map((_, slot) => stat(diskPath(folder, slot))))
  const writtenAtMs = Math.max(...files.map(({ mtimeMs }) => mtimeMs))
  return { disks: await capture(here, 'kept', name), variables: await variablesIn(folder), writtenAtMs }
}
