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
/** NBD context that tells which file holds an extent: 0 none, 1 the topmost one. */
export const DEPTH = 'qemu:allocation-depth'
/** A job ends once the writes that it copies are done. */
const JOB_MS = 30_000

/** The QEMU of a running guest. */
export type RunningGuest = {
  readonly qmp: Qmp
  /** Where QEMU may listen for this process. */
  readonly socket: string
  /** QEMU has one NBD server, so one operation at a time reads the disks. Returns what ends it. @throws GodwitError BUSY */
  readonly use: (by: string) => () => void
  /** Lets QEMU open a file, by default for writing, under the path that `open` gets. */
  readonly lend: (path: string, open: (path: string) => Promise<unknown>, how?: Lending) => Promise<void>
  /** Runs a change of the files under its disks. Without it nothing else changes its nodes. @throws GodwitError BUSY */
  readonly whileSteady?: (work: () => Promise<void>) => Promise<void>
  /** Where QEMU may connect to this process. */
  readonly memorySocket: string
  readonly name: string
  readonly engine: Engine | undefined
  /** A move or a shutdown of the guest calls `preempt` first, until the returned function is called. */
  readonly yields: (preempt: Preempt) => () => void
  /** As in ../../hold.ts. */
  readonly hold: (turn: Turn, work: () => Promise<void>) => Promise<Taken>
}

export type FrozenDisk = {
  readonly content: NbdExport
  /** Blocks that have changed since an earlier image; undefined when there is none. */
  readonly changes: { readonly since: ImageId; readonly extents: Extents } | undefined
  /** Blocks that have changed since the previous point of a series. */
  readonly sincePoint?: (Pick<PointBitmap, 'pointsSinceFreeze'> & { readonly extents: Extents }) | undefined
  /** Blocks that are in so many of the disk's topmost files. */
  readonly written: (files: number) => Extents
}

export type FrozenDisks = {
  readonly disks: readonly FrozenDisk[]
  /** The disks had the content of these images: the next `freeze` tells what has changed since. A disk without one stays with its earlier image. */
  keep(images: readonly (ImageId | undefined)[]): Promise<void>
  /** Ends the access to the disks. */
  close(): Promise<void>
}

const jobsSchema = z.array(z.object({ id: z.string() }))

type Disk = {
  /** From which the names of other nodes are made. */
  readonly name: string
  readonly node: string
  readonly bytes: number
  readonly since: ImageId | undefined
  /** Names of its bitmaps that begin with SENT. */
  readonly sent: readonly string[]
  readonly top: DiskNode
}

type Terms = {
  readonly count: number
  /** For the temporary files; deleted by `close`. */
  readonly folder: string
  /** `keep` also keeps the changes since the image that a move has sent. */
  readonly isBesideMove?: boolean
  readonly series?: Series | undefined
  /** Tells for each disk whether it has a frozen overlay whose image is not made yet. */
  readonly areSealing?: readonly boolean[]
  /** Calls `fix`, which sets the moment, once all else is prepared. */
  readonly around?: (fix: () => Promise<void>) => Promise<void>
}

export async function freezeDisks(
  { qmp, socket, use, lend }: RunningGuest,
  { count, folder, isBesideMove = false, series, areSealing = [], around = (fix) => fix() }: Terms,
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
      // 1 is the copy, 2 the overlay under it.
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
/** The node above a disk that copies its blocks. The guest writes through it. */
export const filterOf = (disk: string): string => `${disk}-filter`
const IS_COPY = /^disk\d+-frozen$/

/** The file that gets the old content of blocks that the guest overwrites. What it does not have is read from the disk. */
async function addCopy(
  { qmp, lend }: Pick<RunningGuest, 'qmp' | 'lend'>,
  { name, node, bytes }: Disk,
  path: string,
): Promise<void> {
  await createScratch(path, bytes)
  // It is useless after a crash, and a guest's write would wait for each flush.
  const copy = { driver: 'qcow2', 'node-name': copyOf(name), backing: node, cache: { 'no-flush': true } }
  await lend(path, (filename) => qmp.execute('blockdev-add', { ...copy, file: { driver: 'file', filename } }))
}

/** The bitmaps first: a write between the two steps is in the image then, and counts as a change since. */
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

/** The first point after a round of a move copies `since`. The move's next round deletes the copy, and so does a point after the move. */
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

/** What a bitmap says, with the image that is part of its name. */
const changesOf = (content: NbdExport, since: ImageId): FrozenDisk['changes'] => ({
  since,
  extents: changedIn(content, SINCE + since),
})

/**
 * Ends what `freeze` has begun, except for the bitmaps. If the peer is killed, the backup job keeps running, and copies every
 * overwritten block until the guest stops.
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

/** Undoes a `freeze` that was not kept, and deletes bitmaps that QEMU could not store, as after a power cut. */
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

/** The bitmap in the qcow2 file of a guest that is off, from what `qemu-img info` prints. Read it with `storedDisk`. */
export function storedBitmap(info: string): string | undefined {
  const { bitmaps } = infoSchema.parse(JSON.parse(info))['format-specific'].data
  const [only, ...others] = bitmaps.filter(({ name }) => name === NEXT || name.startsWith(SINCE))
  // `in-use`: QEMU was killed, and could not store it.
  const isUsable = others.length === 0 && only?.name !== NEXT && only?.flags.includes('in-use') === false
  return isUsable ? only.name : undefined
}

/** The disk of a guest that is off, as a server of its qcow2 file shows it. */
export const storedDisk = (content: NbdExport, bitmap: string | undefined): FrozenDisk => ({
  content,
  written: (files) => extentsOf(content, DEPTH, (depth) => depth > 0 && depth <= files),
  changes: bitmap === undefined ? undefined : changesOf(content, bitmap.slice(SINCE.length)),
})
