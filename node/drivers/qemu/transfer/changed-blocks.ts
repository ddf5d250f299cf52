/**
 * Reads, in rounds, the blocks of a running guest's disks that have changed since its images. QEMU tracks writes in a
 * bitmap for each round:
 *
 *   track ──▶ round 0: since the images ──▶ round 1: during round 0 ──▶ … ──▶ the last round, of a paused guest
 *
 * A block that changes while it is read belongs to the next round too, so only the last round has to be exact. It costs
 * the paused guest one request for each disk, because the next round is always prepared: its bitmap is exported while
 * the guest writes. QEMU refuses to export a bitmap in use together with its disk, which is writable. So the bitmap is
 * exported with an empty read-only disk in its place.
 *
 * When QEMU hands a disk over it writes the bitmaps that are stored with it, and waits for the disk several times. So
 * during a transfer the changes since the image (../disks/captures/frozen-disks.ts) are tracked only in memory.
 */
import type { OutgoingStream } from '../../../../migration/live/migration-stream.ts'
import { GodwitError } from '../../../../protocols/errors.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import type { ChangedExtent } from '../../../../storage/images/image-reader.ts'
import type { NbdExport } from '../../../../storage/nbd/client.ts'
import { type OpenNode, startNbdServer } from '../nbd-server.ts'
import { ALLOCATION, markZeros } from '../disks/captures/zeros.ts'
import {
  type Action,
  bitmapAction,
  changedIn,
  contextOf,
  mergeAction,
  nodesOf,
  topsAmong,
} from '../disks/captures/dirty-bitmaps.ts'
import { SENT, SINCE } from '../disks/captures/frozen-disks.ts'
import { nextEvent, type Qmp } from '../qmp.ts'

const ROUND = 'godwit-moving-'
/**
 * The name prefix of the in-memory bitmap that replaces `godwit-since-<image>` during a transfer. The image id follows
 * the prefix.
 */
const KEPT = 'godwit-kept-'
/** The name prefix of the empty read-only nodes with which the bitmaps are exported. */
const EMPTY = 'moving-'
/**
 * The granularity of the bitmaps, which is the smallest write that guests make. A bitmap takes 32 KiB for each GiB of
 * disk.
 */
const BLOCK_BYTES = 4096
const PIECE_BYTES = 256 * 1024
/** The most pieces of a disk that are read ahead of the link, which is 8 MiB. */
const AHEAD_PIECES_MAX = 32

type Sink = Pick<OutgoingStream, 'blocks' | 'zeros'>

type Disk = {
  readonly index: number
  readonly node: string
  readonly content: NbdExport
}
/**
 * The names of a disk's bitmaps before the transfer. `first` has the changes since the image that was sent, which may
 * be older than the image of the latest recovery point.
 */
type Bitmaps = { readonly first: string; readonly all: readonly string[] }
/** The dirty bitmap of one disk for one round, with the NBD export through which it is read. */
type Changes = { readonly disk: Disk; readonly bitmap: string; readonly status: NbdExport }

/**
 * Begins to track the disk changes since `images`, and returns the object that sends them to `sink` in rounds.
 * @param socket The path at which QEMU's NBD server may listen for the peer.
 */
export async function trackChanges(
  { qmp, socket }: { readonly qmp: Qmp; readonly socket: string },
  images: readonly ImageId[],
  sink: Sink,
): Promise<Pick<Rounds, 'round' | 'lastRound' | 'close'>> {
  await restoreBitmaps(qmp)
  const tops = topsAmong(await nodesOf(qmp))
  const rounds = new Rounds(qmp, await startNbdServer(qmp, socket), sink)
  const bitmaps: Bitmaps[] = []
  try {
    for (const [index, image] of images.entries()) {
      const disk = tops.get(index)
      const all = (disk?.['dirty-bitmaps'] ?? []).filter((each) => !each.inconsistent).map(({ name }) => name)
      const first = [SINCE + image, SENT + image].find((name) => all.includes(name))
      if (disk === undefined || first === undefined)
        throw new GodwitError({
          code: 'NOT_FOUND',
          what: `record of changes of disk ${index} since image`,
          name: image,
        })
      bitmaps.push({ first, all })
      await rounds.add(index, disk['node-name'], disk.image['virtual-size'])
    }
    await rounds.begin(bitmaps)
  } catch (error) {
    await rounds.close()
    throw error
  }
  return rounds
}

/** Undoes `trackChanges` and restores the persistent bitmaps, for a guest that stays on this host. */
export async function restoreBitmaps(qmp: Qmp): Promise<void> {
  await forgetRounds(qmp)
  await change(qmp, (node, kept, others) => {
    if (!kept.startsWith(KEPT)) return []
    const name = SINCE + kept.slice(KEPT.length)
    const restore = [bitmapAction('add', node, name, { persistent: true }), mergeAction(node, name, [kept])]
    // The in-memory dirty bitmap from the transfer is obsolete if a newer image already has a persistent bitmap.
    const isOld = others.some((other) => other.startsWith(SINCE))
    return [...(isOld ? [] : restore), bitmapAction('remove', node, kept)]
  })
}

async function forgetRounds(qmp: Qmp): Promise<void> {
  await change(qmp, (node, name) => (name.startsWith(ROUND) ? [bitmapAction('remove', node, name)] : []))
  for (const { 'node-name': name } of await nodesOf(qmp))
    if (name.startsWith(EMPTY)) await qmp.execute('blockdev-del', { 'node-name': name })
}

async function change(
  qmp: Qmp,
  actionsFor: (node: string, bitmap: string, all: readonly string[]) => Action[],
): Promise<void> {
  const actions = (await nodesOf(qmp)).flatMap((node) => {
    const names = node['dirty-bitmaps'].map(({ name }) => name)
    return names.flatMap((name) => actionsFor(node['node-name'], name, names))
  })
  if (actions.length > 0) await qmp.execute('transaction', { actions })
}

class Rounds {
  readonly #qmp: Qmp
  readonly #open: OpenNode
  readonly #sink: Sink
  readonly #disks: Disk[] = []
  #number = 0
  /** The bitmaps that currently record the guest's writes. */
  #current: readonly Changes[] = []
  #running: Promise<void> = Promise.resolve()

  constructor(qmp: Qmp, open: OpenNode, sink: Sink) {
    this.#qmp = qmp
    this.#open = open
    this.#sink = sink
  }

  async add(index: number, node: string, bytes: number): Promise<void> {
    const empty = { driver: 'null-co', 'node-name': EMPTY + node, size: bytes, 'read-only': true }
    await this.#qmp.execute('blockdev-add', empty)
    this.#disks.push({ index, node, content: await this.#open(node, node, [ALLOCATION], {}) })
  }

  async begin(bitmaps: readonly Bitmaps[]): Promise<void> {
    const bitmap = `${ROUND}0`
    this.#current = await this.#note(bitmap, ({ index, node }) => {
      const { all, first } = bitmaps[index] as Bitmaps
      const setAside = (name: string): Action[] => {
        if (name.startsWith(SENT)) return [bitmapAction('remove', node, name)]
        if (!name.startsWith(SINCE)) return []
        const kept = KEPT + name.slice(SINCE.length)
        return [
          bitmapAction('add', node, kept),
          mergeAction(node, kept, [name]),
          bitmapAction('remove', node, name),
        ]
      }
      return [mergeAction(node, bitmap, [first]), ...all.flatMap(setAside)]
    })
  }

  async #note(bitmap: string, more: (disk: Disk) => readonly Action[] = () => []): Promise<Changes[]> {
    const actions = this.#disks.flatMap((disk) => [
      bitmapAction('add', disk.node, bitmap, { granularity: BLOCK_BYTES }),
      ...more(disk),
    ])
    await this.#qmp.execute('transaction', { actions })
    const changes = this.#disks.map(async (disk) => {
      const { node } = disk
      const bitmaps = [{ node, name: bitmap }]
      const status = await this.#open(EMPTY + node, `${node}-${bitmap}`, [contextOf(bitmap)], { bitmaps })
      return { disk, bitmap, status }
    })
    return Promise.all(changes)
  }

  /** Sends the blocks that have changed since the last round. */
  round(): Promise<void> {
    this.#running = this.#round()
    return this.#running
  }

  async #round(): Promise<void> {
    const ending = this.#current
    this.#current = await this.#note(ROUND + ++this.#number)
    for (const each of ending) await this.#pass(each, await changedExtents(each))
    for (const { status } of ending) await status.close()
    for (const { disk, bitmap } of ending) await this.#deleteExport(`${disk.node}-${bitmap}`)
    const actions = ending.map(({ disk: { node }, bitmap: name }) => bitmapAction('remove', node, name))
    await this.#qmp.execute('transaction', { actions })
  }

  /** Deletes an NBD export, and resolves when QEMU has released the export's bitmap. */
  async #deleteExport(id: string): Promise<void> {
    const deleted = nextEvent(this.#qmp, 'BLOCK_EXPORT_DELETED', { id })
    await this.#qmp.execute('block-export-del', { id, mode: 'hard' })
    await Promise.race([deleted, this.#qmp.closed])
  }

  /** Sends the final changes. The guest must be paused. */
  async lastRound(): Promise<void> {
    // A round of copying changed disk blocks that is in progress must finish, because the blocks that it has not read
    // yet are in no other dirty bitmap.
    await this.#running
    await Promise.all(this.#current.map(async (each) => this.#pass(each, await changedExtents(each))))
  }

  /**
   * Reads a disk's changed extents and sends them in order. Many reads are in flight while the link takes the earlier
   * pieces.
   */
  async #pass({ disk: { index, content } }: Changes, changed: readonly ChangedExtent[]): Promise<void> {
    for (const { start, length, isZeros } of changed)
      if (isZeros) await this.#sink.zeros(index, start, length)
    const ahead: Promise<void>[] = []
    for (const { start, length } of piecesOf(changed.filter(({ isZeros }) => !isZeros))) {
      const piece = new Uint8Array(length)
      const passed = Promise.all([content.read(start, piece), ahead.at(-1)]).then(() =>
        this.#sink.blocks(index, start, piece),
      )
      // The promise is awaited below. Until then this handler prevents an unhandled rejection.
      passed.catch(() => {})
      if (ahead.push(passed) >= AHEAD_PIECES_MAX) await ahead.shift()
    }
    await ahead.at(-1)
  }

  /** Ends the access to the disks. */
  async close(): Promise<void> {
    await this.#running.catch(() => {})
    for (const { content } of this.#disks) await content.close()
    for (const { status } of this.#current) await status.close()
    await this.#qmp.execute('nbd-server-stop')
    await forgetRounds(this.#qmp)
  }
}

async function changedExtents({ disk, status, bitmap }: Changes): Promise<ChangedExtent[]> {
  const changed: ChangedExtent[] = []
  await markZeros(disk.content, changedIn(status, bitmap))((extent) => changed.push(extent))
  return changed
}

function* piecesOf(extents: readonly ChangedExtent[]): Generator<ChangedExtent> {
  for (const { start, length } of extents)
    for (let done = 0; done < length; done += PIECE_BYTES)
      yield { start: start + done, length: Math.min(PIECE_BYTES, length - done) }
}
