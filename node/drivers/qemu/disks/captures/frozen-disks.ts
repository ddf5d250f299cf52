/**
 * Shows the disks of a running guest as they were at one moment, and which of their blocks have changed since an earlier
 * image. QEMU notes changes in dirty bitmaps, and stores these in the qcow2 files when the guest ends:
 *
 *   godwit-since-<image>   what was written since the disk had the content of that image
 *   godwit-next            what was written since the last `freeze`
 *   godwit-sent-<image>    in memory only: `since` of the image that a move has sent, once a recovery point has taken its place
 *
 *   since-A ──freeze──▶ since-A (ended), next ──keep(B)──▶ since-B
 *                                  └──────────close──────▶ since-A, with what `next` had
 *
 * `freeze` is one transaction for all disks. From then on QEMU copies each block to a temporary file before the guest
 * overwrites it.
 *
 * Invariant: a block that was written is in one of the two bitmaps, whenever this process ends. Without a usable bitmap
 * the caller reads everything that is in the overlay.
 */
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import type { ImageId } from '../../../../../protocols/ids.ts'
import type { NbdExport } from '../../../../../storage/nbd/client.ts'
import { startNbdServer } from '../../nbd-server.ts'
import { createScratch } from '../files/overlays.ts'
import { waitFor } from '../../../common/waits.ts'
import { ALLOCATION } from './zeros.ts'
import type { Extents } from '../../../../../storage/images/image-reader.ts'
import {
  type Action,
  bitmapAction,
  changedIn,
  contextOf,
  type DiskNode,
  extentsOf,
  mergeAction,
  nodesOf,
  topOf,
} from './dirty-bitmaps.ts'
import type { Lending } from '../../confinement.ts'
import type { Series, Taken } from '../../../moment.ts'
import type { Preempt, Turn } from './capture-turns.ts'
import { beginningPoint, copyingChanges, DELTA, type PointBitmap, previousBitmap } from './point-bitmaps.ts'
import type { Engine } from '../../../../../protocols/move/messages.ts'
import type { Qmp } from '../../qmp.ts'

export const SINCE = 'godwit-since-'
export const SENT = 'godwit-sent-'
export const NEXT = 'godwit-next'
/** The NBD context that reports which file of the backing chain holds an extent: 0 for no file, 1 for the topmost file. */
export const DEPTH = 'qemu:allocation-depth'
/** The timeout for cancelling a backup job. The job ends once the writes that it is copying are done. */
const JOB_MS = 30_000

/** The QEMU of a running guest. */
export type RunningGuest = {
  readonly qmp: Qmp
  /** The socket path at which QEMU's NBD server may listen for the peer. */
  readonly socket: string
  /**
   * Reserves QEMU's only NBD server for one operation, and returns the function that releases it.
   * @throws GodwitError BUSY
   */
  readonly use: (by: string) => () => void
  /** Lets QEMU open a file, by default for writing, under the path that `open` gets. */
  readonly lend: (path: string, open: (path: string) => Promise<unknown>, how?: Lending) => Promise<void>
  /**
   * Runs `work`, which changes the files under the guest's disks, while nothing else changes QEMU's block nodes. It is
   * absent if nothing else ever changes them.
   * @throws GodwitError BUSY
   */
  readonly whileSteady?: (work: () => Promise<void>) => Promise<void>
  /** The socket path at which the peer listens to receive the guest's memory from QEMU. */
  readonly memorySocket: string
  readonly name: string
  readonly engine: Engine | undefined
  /** Registers `preempt` to be called before a move or shutdown of the guest. Returns the function that unregisters it. */
  readonly yields: (preempt: Preempt) => () => void
  /** Runs `work` while the guest is frozen or paused for a recovery point (../../hold.ts). */
  readonly hold: (turn: Turn, work: () => Promise<void>) => Promise<Taken>
}

export type FrozenDisk = {
  readonly content: NbdExport
  /** The blocks that have changed since an earlier image, or undefined if QEMU tracks no such image. */
  readonly changes: { readonly since: ImageId; readonly extents: Extents } | undefined
  /** The blocks that have changed since the previous recovery point of a series. */
  readonly sincePoint?: (Pick<PointBitmap, 'pointsSinceFreeze'> & { readonly extents: Extents }) | undefined
  /** Returns the blocks that are allocated in the topmost `files` files of the disk's backing chain. */
  readonly written: (files: number) => Extents
}

export type FrozenDisks = {
  readonly disks: readonly FrozenDisk[]
  /**
   * Records that the frozen disks were stored as `images`, so that the next `freezeDisks` reports the changes since
   * then. A disk without a new image keeps tracking its earlier image.
   */
  keep(images: readonly (ImageId | undefined)[]): Promise<void>
  /** Ends the access to the disks. */
  close(): Promise<void>
}

const jobsSchema = z.array(z.object({ id: z.string() }))

type Disk = {
  /** The disk's name, such as `disk0`, from which the names of its helper nodes are derived. */
  readonly name: string
  readonly node: string
  readonly bytes: number
  readonly since: ImageId | undefined
  /** The names of the disk's dirty bitmaps that track the writes since an image that a move has sent. */
  readonly sent: readonly string[]
  readonly top: DiskNode
}

type FreezeOptions = {
  readonly count: number
  /** The folder for the temporary files. `close` deletes it. */
  readonly folder: string
  /** Whether the VM is also being moved. If so, `keep` preserves the changes since the image that the move has sent. */
  readonly isBesideMove?: boolean
  readonly series?: Series | undefined
  /**
   * Tells for each disk whether it has an overlay that was frozen for a merge into its base, and is not yet stored as
   * an image.
   */
  readonly areSealing?: readonly boolean[]
  /**
   * Wraps `fix`, the step that sets the moment at which the disks are captured. It is called once everything else is
   * prepared.
   */
  readonly around?: (fix: () => Promise<void>) => Promise<void>
}

export async function freezeDisks(
  { qmp, socket, use, lend }: RunningGuest,
  { count, folder, isBesideMove = false, series, areSealing = [], around = (fix) => fix() }: FreezeOptions,
): Promise<FrozenDisks> {
  const end = use('a capture of its disks')
  const disks = await releaseDisks(qmp)
    .then(() => repairBitmaps(qmp, count))
    .catch((error: unknown) => {
      end()
      throw error
    })
  const previous = disks.map(({ top }, slot) => series && previousBitmap(top, slot, series))
  const opened: NbdExport[] = []
  let isKept = false

  const close = async (): Promise<void> => {
    try {
      for (const each of opened) await each.close()
      await releaseDisks(qmp)
      if (!isKept) await repairBitmaps(qmp, count)
    } finally {
      end()
      await rm(folder, { recursive: true, force: true })
      await rm(socket, { force: true })
    }
  }

  try {
    await rm(folder, { recursive: true, force: true })
    await mkdir(folder, { mode: 0o700 })
    for (const [index, disk] of disks.entries())
      await addCopy({ qmp, lend }, disk, join(folder, `disk${index}.qcow2`))
    const actions =
      series === undefined ? freezing(disks) : freezingPoint(disks, previous, series, areSealing)
    await around(async () => void (await qmp.execute('transaction', { actions })))
    const open = await startNbdServer(qmp, socket)
    for (const [slot, { name, since }] of disks.entries()) {
      const bitmaps = [...(since === undefined ? [] : [SINCE + since]), ...(previous[slot] ? [DELTA] : [])]
      const contexts = [ALLOCATION, DEPTH, ...bitmaps.map(contextOf)]
      opened.push(await open(copyOf(name), name, contexts, { bitmaps, 'allocation-depth': true }))
    }
  } catch (error) {
    await close().catch(() => {})
    throw error
  }

  return {
    disks: disks.map(({ since }, index) => {
      const content = opened[index] as NbdExport
      // Depth 1 is the temporary copy-before-write file, and depth 2 is the overlay under it.
      const written = (files: number): Extents =>
        extentsOf(content, DEPTH, (depth) => depth > 0 && depth <= 1 + files)
      const changes = since === undefined ? undefined : changesOf(content, since)
      const point = previous[index]
      const sincePoint = point && {
        extents: changedIn(content, DELTA),
        pointsSinceFreeze: point.pointsSinceFreeze,
      }
      return { content, written, changes, sincePoint }
    }),
    async keep(images) {
      for (const each of opened.splice(0)) await each.close()
      await releaseDisks(qmp)
      const actions = disks.flatMap((disk, index) => {
        const image = images[index]
        if (image === undefined) return []
        return [...keepingSent(disk, isBesideMove), ...keeping(disk.node, disk.since, image)]
      })
      if (actions.length > 0) await qmp.execute('transaction', { actions })
      isKept = !images.includes(undefined)
    },
    close,
  }
}

const copyOf = (disk: string): string => `${disk}-frozen`
/** Returns the name of the copy-before-write filter node above a disk. The guest writes through that node. */
export const filterOf = (disk: string): string => `${disk}-filter`
const IS_COPY = /^disk\d+-frozen$/

/**
 * Adds the temporary file that receives the old content of blocks that the guest overwrites. Blocks that the file lacks
 * are read from the disk.
 */
async function addCopy(
  { qmp, lend }: Pick<RunningGuest, 'qmp' | 'lend'>,
  { name, node, bytes }: Disk,
  path: string,
): Promise<void> {
  await createScratch(path, bytes)
  // The temporary file is never flushed. It is useless after a crash, and the guest's writes would wait for each flush.
  const copy = { driver: 'qcow2', 'node-name': copyOf(name), backing: node, cache: { 'no-flush': true } }
  await lend(path, (filename) => qmp.execute('blockdev-add', { ...copy, file: { driver: 'file', filename } }))
}

/**
 * Returns the actions that freeze the disks. The bitmaps are switched before the backup jobs start, so a write in
 * between is in the image and also counts as a later change.
 */
const freezing = (disks: readonly Disk[]): Action[] => [
  ...disks.flatMap(({ node, since }) => [
    bitmapAction('add', node, NEXT, { persistent: true }),
    ...(since === undefined ? [] : [bitmapAction('disable', node, SINCE + since)]),
  ]),
  ...disks.map(({ name, node }) => ({
    type: 'blockdev-backup',
    data: {
      'job-id': copyOf(name),
      device: node,
      target: copyOf(name),
      sync: 'none',
      'filter-node-name': filterOf(name),
    },
  })),
]

const freezingPoint = (
  disks: readonly Disk[],
  previous: readonly (PointBitmap | undefined)[],
  series: Series,
  areSealing: readonly boolean[],
): Action[] => [
  ...disks.flatMap(({ top }, slot) => beginningPoint(top, previous[slot], series, areSealing[slot] === true)),
  ...freezing(disks),
  ...disks.flatMap(({ top }, slot) => (previous[slot] ? copyingChanges(top, previous[slot]) : [])),
]

/**
 * Returns the actions that preserve a move's change tracking across a recovery point. The first point after a pre-copy
 * round copies the SINCE bitmap to SENT. The move's next round deletes that copy, and so does a point after the move.
 */
function keepingSent({ node, sent, since }: Disk, isBesideMove: boolean): Action[] {
  if (!isBesideMove) return sent.map((name) => bitmapAction('remove', node, name))
  if (sent.length > 0 || since === undefined) return []
  return [bitmapAction('add', node, SENT + since), mergeAction(node, SENT + since, [SINCE + since, NEXT])]
}

function keeping(node: string, since: ImageId | undefined, image: ImageId): Action[] {
  const name = SINCE + image
  const start =
    since === image
      ? [bitmapAction('clear', node, name), bitmapAction('enable', node, name)]
      : [bitmapAction('add', node, name, { persistent: true })]
  const end = since === undefined || since === image ? [] : [bitmapAction('remove', node, SINCE + since)]
  return [...start, mergeAction(node, name, [NEXT]), bitmapAction('remove', node, NEXT), ...end]
}

/** Returns the extents that have changed since the image `since`, according to the bitmap named after that image. */
const changesOf = (content: NbdExport, since: ImageId): FrozenDisk['changes'] => ({
  since,
  extents: changedIn(content, SINCE + since),
})

/**
 * Removes the NBD server, jobs and nodes that `freezeDisks` has added, but not the bitmaps. If the peer is killed
 * before this, the backup job keeps copying every overwritten block until the guest stops.
 */
export async function releaseDisks(qmp: Qmp): Promise<void> {
  await qmp.execute('nbd-server-stop').catch(() => {})
  const running = async (): Promise<string[]> => {
    const jobs = jobsSchema.parse(await qmp.execute('query-jobs'))
    return jobs.map(({ id }) => id).filter((id) => IS_COPY.test(id))
  }
  for (const id of await running()) await qmp.execute('job-cancel', { id }).catch(() => {})
  await waitFor('the end of a copy of a disk', JOB_MS, async () => (await running()).length === 0)
  const nodes = await nodesOf(qmp)
  for (const { 'node-name': name } of nodes)
    if (IS_COPY.test(name)) await qmp.execute('blockdev-del', { 'node-name': name })
}

/**
 * Rolls back the dirty bitmaps of a point-in-time view (freeze) of the disks that ended without a call of `keep`. Also
 * deletes bitmaps that QEMU could not store, as after a power cut.
 */
async function repairBitmaps(qmp: Qmp, count: number): Promise<Disk[]> {
  const nodes = await nodesOf(qmp)
  const disks: Disk[] = []
  const actions: Action[] = []
  for (let index = 0; index < count; index++) {
    const found = topOf(nodes, index)
    const node = found['node-name']
    const own = found['dirty-bitmaps'].filter(({ name }) => name === NEXT || name.startsWith(SINCE))
    const usable = own.every(({ inconsistent }) => !inconsistent) ? own.map(({ name }) => name) : []
    const [since, ...others] = usable.filter((name) => name !== NEXT)
    const isKnown = since !== undefined && others.length === 0
    if (isKnown && usable.includes(NEXT))
      actions.push(bitmapAction('enable', node, since), mergeAction(node, since, [NEXT]))
    for (const { name } of own)
      if (!isKnown || name === NEXT) actions.push(bitmapAction('remove', node, name))
    const bytes = found.image['virtual-size']
    const sent = found['dirty-bitmaps'].map(({ name }) => name).filter((name) => name.startsWith(SENT))
    disks.push({
      name: `disk${index}`,
      node,
      bytes,
      sent,
      top: found,
      since: isKnown ? since.slice(SINCE.length) : undefined,
    })
  }
  if (actions.length > 0) await qmp.execute('transaction', { actions })
  return disks
}

const infoSchema = z.object({
  'format-specific': z.object({
    data: z.object({
      bitmaps: z.array(z.object({ name: z.string(), flags: z.array(z.string()) })).default([]),
    }),
  }),
})

/**
 * Returns the name of the usable dirty bitmap in a stopped guest's qcow2 file, given the output of `qemu-img info`.
 * `storedDisk` reads that bitmap.
 */
export function storedBitmap(info: string): string | undefined {
  const { bitmaps } = infoSchema.parse(JSON.parse(info))['format-specific'].data
  const [only, ...others] = bitmaps.filter(({ name }) => name === NEXT || name.startsWith(SINCE))
  // The flag `in-use` means that QEMU was killed before it could store the bitmap.
  const isUsable = others.length === 0 && only?.name !== NEXT && only?.flags.includes('in-use') === false
  return isUsable ? only.name : undefined
}

/** Presents the NBD export of a stopped guest's qcow2 file as a frozen disk. */
export const storedDisk = (content: NbdExport, bitmap: string | undefined): FrozenDisk => ({
  content,
  written: (files) => extentsOf(content, DEPTH, (depth) => depth > 0 && depth <= files),
  changes: bitmap === undefined ? undefined : changesOf(content, bitmap.slice(SINCE.length)),
})
