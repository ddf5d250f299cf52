/** The contract of every host's disks (node/drivers/disks.ts). `open` opens a host without any, and one image. */
import { zstdCompressSync } from 'node:zlib'
import test, { type ExecutionContext } from 'ava'
import type { CapturedDisk, Disks as PlainDisks, Upkeep } from '../../node/drivers/disks.ts'
import type { Capture } from '../../node/drivers/driver.ts'
import type { Copies } from '../../node/drivers/pairing.ts'
import { vmSpec } from '../../node/vm/spec/spec-checks.ts'
import { writeSpec } from '../../node/vm/spec/stored-spec.ts'
import type { DiskState } from '../../protocols/disk-state.ts'
import { firstEpoch } from '../../protocols/epoch.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import { type Done, must, type Outcome } from '../../protocols/outcome.ts'
import type { Point } from '../../protocols/points.ts'
import type { ChunkNames } from '../../storage/images/chunk-names.ts'
import type { ChunkStore, ManifestStore } from '../../storage/images/chunk-store.ts'
import { chunkAt, chunkCount, type Manifest, partsOf } from '../../storage/images/manifest.ts'
import { markChunks } from '../../storage/images/mark.ts'
import { vmNumber } from '../node/drivers/qemu/machines.ts'
import { outcomeOf, type Until } from './until.ts'

type Disks = PlainDisks & { readonly capture: Capture }

export type Opened = {
  readonly disks: Disks
  readonly chunks: ChunkStore
  readonly manifests: ManifestStore
  readonly until: Until
  /** An image that is held, of at least two chunks, the second of which is not zeros. */
  readonly image: ImageId
  /** An image of which some chunks are not held. */
  readonly partial: ImageId
  /** Fills the second chunk of a disk with a byte, as a guest would. */
  write(vm: VmId, handle: unknown, byte: number): Promise<void>
  readonly copies: Copies
  /** Writes so much that a merge is due, to the first disk of the VM, or else of its copy. It has `MERGED_DISK_BYTES`. */
  writeMuch(vm: VmId, byte: number): Promise<void>
  /** Restarts the peer, with the same disks. */
  reopen(): Promise<Opened>
}

export const MERGED_DISK_BYTES = 2 * 1024 ** 2

const vm = vmNumber(1)
const WRITTEN_CHUNK = 1
const LOOKS = 3
/** A real merge runs several programs, and the machine may be busy. */
const MERGE_MS = 60_000
const COPY_ID = '01ARZ3NDEKTSV4RRFFQ69G5FAV'

class Host {
  readonly opened: Opened

  constructor(opened: Opened) {
    this.opened = opened
  }

  async value<T>(call: (disks: Disks, done: Done<T>) => void): Promise<T> {
    const outcome = await this.outcome(call)
    if (!outcome.ok) throw new Error(JSON.stringify(outcome.failure))
    return outcome.value
  }

  outcome<T>(call: (disks: Disks, done: Done<T>) => void): Promise<Outcome<T>> {
    return outcomeOf(this.opened.until, (done) => call(this.opened.disks, done))
  }

  prepare = (bytes = 0, image = this.opened.image): Promise<unknown[]> =>
    this.value((disks, done) => disks.prepare(vm, [{ image, bytes }], done))
  capture = (): Promise<CapturedDisk[]> => this.value((disks, done) => disks.capture(vm, done))

  /**
   * Merges until nothing is due. As a peer does, it deletes the discarded images that neither the VM's disks nor its copy need.
   *
   * @returns The number of merges.
   */
  async merge(vms: readonly VmId[], leaving: readonly VmId[] = []): Promise<number> {
    const { chunks, copies, disks, manifests, until } = this.opened
    const patiently: Until = (condition) => until(condition, MERGE_MS)
    const upkeep = disks.upkeep as Upkeep
    const mark = (done: Done<ChunkNames>): void => markChunks(manifests, done)
    upkeep.follow({
      mark,
      imagesByOwner: () => ({ own: disks.neededImages(vm), others: [] }),
      sourcesOf: () => ({ vms: [], named: [] }),
      discard(images) {
        const needed = [...disks.neededImages(vm), ...(copies.of(vm)?.neededImages ?? [])]
        for (const image of images) if (!needed.includes(image)) manifests.remove(image, () => {})
      },
      freeSpace: (done) => chunks.collect({ mark, liveMax: 0.9, bytesPerSecondMax: Infinity }, done),
    })
    let merges = 0
    // A disk that has grown since the last look counts as busy, so it takes two looks.
    for (let look = 0; look < LOOKS; look++)
      if (must(await outcomeOf<boolean>(patiently, (done) => upkeep.merge(vms, leaving, done)))) merges++
    return merges
  }

  async manifest(image: ImageId): Promise<Manifest> {
    const { manifests, until } = this.opened
    const outcome = await outcomeOf<Manifest>(until, (done) => manifests.get(image, done))
    if (!outcome.ok) throw new Error(JSON.stringify(outcome.failure))
    return outcome.value
  }
}

const hashes = (manifest: Manifest): string =>
  [...partsOf(manifest)].map((part) => part.toString('hex')).join('')

export function contract(name: string, open: (t: ExecutionContext) => Promise<Opened>): void {
  const opened = async (t: ExecutionContext): Promise<Host> => new Host(await open(t))

  test(`${name} captures an untouched disk as the image it came from`, async (t) => {
    const host = await opened(t)
    const { image, disks } = host.opened
    t.false(disks.has(vm))
    t.is(disks.madeFrom(vm), undefined)
    t.is((await host.prepare()).length, 1)
    t.true(disks.has(vm))
    t.deepEqual(disks.madeFrom(vm), [image])
    const { bytes } = await host.manifest(image)
    t.deepEqual(exactOf(await host.capture()), [{ image, bytes, newBytes: 0 }])
  })

  test(`${name} captures what was written, and stores only that`, async (t) => {
    const host = await opened(t)
    const { image } = host.opened
    const [handle] = await host.prepare()
    const [fresh] = (await host.capture()) as [CapturedDisk]
    await host.opened.write(vm, handle, 7)
    const [captured] = (await host.capture()) as [CapturedDisk]
    t.true(captured.overlayBytes > fresh.overlayBytes)
    t.not(captured.image, image)
    const base = await host.manifest(image)
    const next = await host.manifest(captured.image)
    t.is(captured.newBytes, base.chunkBytes)
    t.is(next.bytes, base.bytes)
    const before = hashes(base)
    const after = hashes(next)
    t.is(after.slice(0, 64), before.slice(0, 64))
    t.not(after.slice(64, 128), before.slice(64, 128))
    t.is(after.slice(128), before.slice(128))
    const id = chunkAt(next, WRITTEN_CHUNK) as string
    const held = await outcomeOf<boolean[]>(host.opened.until, (done) => host.opened.chunks.has([id], done))
    t.deepEqual(held, { ok: true, value: [true] })
    t.deepEqual(await host.capture(), [{ ...captured, newBytes: 0 }], 'a second capture finds it held')

    await host.opened.write(vm, handle, 0)
    const [zeroed] = (await host.capture()) as [CapturedDisk]
    t.is(chunkAt(await host.manifest(zeroed.image), WRITTEN_CHUNK), undefined, 'zeros are no chunk')
    t.is(zeroed.newBytes, 0)
  })

  test(`${name} keeps what a guest wrote, also after a restart`, async (t) => {
    let host = await opened(t)
    const [handle] = await host.prepare()
    await host.opened.write(vm, handle, 9)
    const captured = await host.capture()
    t.deepEqual(await host.prepare(), [handle])
    host = new Host(await host.opened.reopen())
    t.deepEqual(host.opened.disks.madeFrom(vm), [host.opened.image])
    t.deepEqual(await host.prepare(), [handle])
    t.like(await host.capture(), [{ ...captured[0], newBytes: 0 }])
  })

  test(`${name} keeps UEFI variables with the disks`, async (t) => {
    let host = await opened(t)
    const variables = async (): Promise<Uint8Array | undefined> =>
      host.value((disks, done: Done<Uint8Array | undefined>) => disks.variables(vm, done))
    const stored = zstdCompressSync(Buffer.alloc(540_672, 255))
    await host.prepare()
    t.is(await variables(), undefined)
    await host.value<unknown[]>((disks, done) =>
      disks.prepare(vm, [{ image: host.opened.image, bytes: 0 }], done, stored),
    )
    host = new Host(await host.opened.reopen())
    t.deepEqual(Buffer.from((await variables()) ?? []), stored)
    await host.value<void>((disks, done) => disks.remove(vm, done))
    await host.prepare()
    t.is(await variables(), undefined, 'new disks, new variables')
  })

  test(`${name} adds a disk, and keeps what was written to the others`, async (t) => {
    let host = await opened(t)
    const { image, partial } = host.opened
    const [handle] = await host.prepare()
    await host.opened.write(vm, handle, 4)
    const [written] = await host.capture()
    const prepare = (...images: string[]): Promise<Outcome<unknown[]>> =>
      host.outcome((disks, done) =>
        disks.prepare(
          vm,
          images.map((each) => ({ image: each, bytes: 0 })),
          done,
        ),
      )
    t.like(await prepare(image, partial), { failure: { code: 'CHUNK_MISSING' } })
    t.true((await prepare(partial, image)).ok)
    t.deepEqual(host.opened.disks.madeFrom(vm), [image], 'nothing is added to the disks of another state')
    t.like(await prepare(image, image), { value: { length: 2 } })
    host = new Host(await host.opened.reopen())
    t.deepEqual(host.opened.disks.madeFrom(vm), [image, image])
    t.deepEqual(
      (await host.capture()).map((disk) => disk.image),
      [written?.image, image],
    )
  })

  test(`${name} makes a disk larger than its image`, async (t) => {
    const host = await opened(t)
    const { bytes } = await host.manifest(host.opened.image)
    const larger = bytes * 3
    const [handle] = await host.prepare(larger)
    await host.opened.write(vm, handle, 5)
    const [captured] = (await host.capture()) as [CapturedDisk]
    t.is(captured.bytes, larger)
    const manifest = await host.manifest(captured.image)
    t.is(manifest.bytes, larger)
    t.is(chunkAt(manifest, chunkCount(manifest) - 1), undefined)
    t.is(captured.newBytes, manifest.chunkBytes)
  })

  test(`${name} makes disks ready in steps, and forgets them in a restart`, async (t) => {
    let host = await opened(t)
    const { image } = host.opened
    const images = [image]
    for (const byte of [4, 6]) {
      const [handle] = await host.prepare()
      await host.opened.write(vm, handle, byte)
      images.push((await host.capture())[0]?.image ?? '')
      await host.value<void>((disks, done) => disks.remove(vm, done))
    }
    const stage = (each: ImageId): Promise<void> =>
      host.value<void>((disks, done) => disks.stage(vm, [{ image: each, bytes: 0 }], done))
    const last = images.at(-1) as ImageId
    for (const each of images) await stage(each)
    t.false(host.opened.disks.has(vm))
    t.not(host.opened.disks.neededImages(vm).length, 0)
    await host.prepare(0, last)
    t.deepEqual(host.opened.disks.madeFrom(vm), [last])
    const { bytes } = await host.manifest(last)
    t.deepEqual(exactOf(await host.capture()), [{ image: last, bytes, newBytes: 0 }])
    host = new Host(await host.opened.reopen())
    t.deepEqual(host.opened.disks.madeFrom(vm), [last])
    t.like(await host.capture(), [{ image: last }])
    await host.value<void>((disks, done) => disks.remove(vm, done))

    await stage(last)
    await host.prepare(bytes * 2, image)
    t.deepEqual(host.opened.disks.madeFrom(vm), [image], 'others than those that were made ready')
    await host.value<void>((disks, done) => disks.remove(vm, done))
    await stage(last)
    await host.value<void>((disks, done) => disks.unstage(vm, done))
    t.deepEqual(host.opened.disks.neededImages(vm), [])
    await stage(last)
    host = new Host(await host.opened.reopen())
    t.deepEqual(host.opened.disks.neededImages(vm), [])
  })

  test(`${name} makes no disk of an image that is incomplete or unknown`, async (t) => {
    const host = await opened(t)
    const refused = async (image: ImageId): Promise<unknown> =>
      host.outcome((disks, done: Done<unknown[]>) => disks.prepare(vm, [{ image, bytes: 0 }], done))
    t.like(await refused(host.opened.partial), { ok: false, failure: { code: 'CHUNK_MISSING' } })
    t.like(await refused('0'.repeat(64)), { ok: false, failure: { code: 'NOT_FOUND' } })
    t.false(host.opened.disks.has(vm))
    t.is((await host.prepare()).length, 1)
  })

  test(`${name} moves disks aside for new ones, and removes them`, async (t) => {
    const host = await opened(t)
    const { image, disks } = host.opened
    const state = [{ image, bytes: (await host.manifest(image)).bytes }]
    for (let copy = 0; copy < 2; copy++) {
      const [handle] = await host.prepare()
      t.is((await host.capture())[0]?.image, image, 'a new disk')
      await host.opened.write(vm, handle, 3)
      await host.value<void>((its, done) =>
        its.archive(vm, 'before/1.2', { atMs: copy, content: state }, done),
      )
      t.false(disks.has(vm))
    }
    await host.prepare()
    await host.value<void>((its, done) => its.remove(vm, done))
    t.false(disks.has(vm))
    const kept = disks.keptCopies()
    t.deepEqual(
      kept.map(({ vm, atMs, neededImages, content }) => ({ vm, atMs, neededImages, content })),
      [0, 1].map((atMs) => ({ vm, atMs, neededImages: [image], content: state })),
    )
    t.is(new Set(kept.map((copy) => copy.name)).size, 2)
    await host.value<void>((its, done) => its.remove(vm, done))
    const next = new Host(await host.opened.reopen())
    t.false(next.opened.disks.has(vm))
    t.deepEqual(next.opened.disks.keptCopies(), kept, 'in the next life too')
    for (const copy of kept) {
      t.true((await next.value<number>((its, done) => its.keptCopyBytes(copy.name, done))) > 0)
      await next.value<void>((its, done) => its.dropKeptCopy(copy.name, done))
      await next.value<void>((its, done) => its.dropKeptCopy(copy.name, done))
    }
    t.deepEqual(next.opened.disks.keptCopies(), [])
    t.like(await next.outcome((its, done: Done<CapturedDisk[]>) => its.capture(vm, done)), { ok: false })
  })

  mergeCases(name, opened)
}

function mergeCases(name: string, opened: (t: ExecutionContext) => Promise<Host>): void {
  /** A host whose VM has written much. */
  async function written(t: ExecutionContext): Promise<Host> {
    const host = await opened(t)
    await host.prepare(MERGED_DISK_BYTES)
    await host.opened.writeMuch(vm, 2)
    return host
  }

  test(`${name} needs the image of its content after a merge, and no longer the one it was made from`, async (t) => {
    let host = await written(t)
    const { disks, image, manifests } = host.opened
    t.deepEqual([disks.neededImages(vm), disks.outgrown?.(vm)], [[image], []])
    const [{ image: content }] = (await host.capture()) as [CapturedDisk]
    t.is(await host.merge([vm]), 1)
    t.false(manifests.has(image), 'the host has discarded it')

    host = new Host(await host.opened.reopen())
    const merged = host.opened.disks
    t.deepEqual(merged.neededImages(vm), [content])
    t.deepEqual(new Set(merged.outgrown?.(vm)), new Set([image]))
    t.true(merged.hasMovedOn?.(vm))
    t.deepEqual(merged.madeFrom(vm), [image])
    t.deepEqual(merged.stateOf(vm), [{ image, bytes: MERGED_DISK_BYTES }])
    t.is((await host.prepare(MERGED_DISK_BYTES)).length, 1, 'a start does not need the discarded image')
    t.like(await host.capture(), [{ image: content, newBytes: 0 }])
  })

  test(`${name} discards the image of a merge at the next one, and captures nothing without the newest`, async (t) => {
    const host = await written(t)
    const { disks, manifests, until } = host.opened
    await host.merge([vm])
    const [first = ''] = disks.neededImages(vm)
    await host.opened.writeMuch(vm, 3)
    t.is(await host.merge([vm]), 1)
    const [second = ''] = disks.neededImages(vm)
    t.deepEqual([manifests.has(first), manifests.has(second)], [false, true])
    t.like(await host.capture(), [{ image: second }])
    await outcomeOf<void>(until, (done) => manifests.remove(second, done))
    t.like(await host.outcome((its, done: Done<CapturedDisk[]>) => its.capture(vm, done)), {
      failure: { code: 'NOT_FOUND' },
    })
  })

  test(`${name} merges no disk that is unwritten, not asked for, or about to leave`, async (t) => {
    const host = await opened(t)
    const { disks, image } = host.opened
    await host.prepare(MERGED_DISK_BYTES)
    t.is(await host.merge([vm]), 0)
    t.false(disks.hasMovedOn?.(vm))
    await host.opened.writeMuch(vm, 2)
    t.deepEqual([await host.merge([]), await host.merge([vm], [vm])], [0, 0])
    t.deepEqual(disks.neededImages(vm), [image])
  })

  test(`${name} keeps a label through a merge and a restart, and drops it with its disk`, async (t) => {
    let host = await written(t)
    const labels = [{ fleet: 'till', revision: 3, renewal: '' }]
    t.deepEqual(host.opened.disks.labelsOf(vm), [undefined])
    await host.value<void>((its, done) => its.label(vm, labels, done))
    t.is(await host.merge([vm]), 1)
    host = new Host(await host.opened.reopen())
    t.deepEqual(host.opened.disks.labelsOf(vm), labels)
    const [{ image }] = (await host.capture()) as [CapturedDisk]
    await host.value<void>((its, done) =>
      its.change(vm, [{ slot: 0, image, bytes: MERGED_DISK_BYTES }], done),
    )
    t.deepEqual(host.opened.disks.labelsOf(vm), [undefined])
  })

  test(`${name} outgrows both the image of a replaced disk and the one that it stands for`, async (t) => {
    const host = await opened(t)
    const { disks, image } = host.opened
    const [handle] = await host.prepare()
    await host.opened.write(vm, handle, 4)
    const [{ image: other }] = (await host.capture()) as [CapturedDisk]
    await host.value<void>((its, done) =>
      its.change(vm, [{ slot: 0, image: other, bytes: MERGED_DISK_BYTES }], done),
    )
    await host.prepare()
    await host.opened.writeMuch(vm, 2)
    t.is(await host.merge([vm]), 1)
    t.deepEqual(disks.outgrown?.(vm).toSorted(), [image, other].toSorted())
    t.deepEqual(disks.madeFrom(vm), [image])
  })

  test(`${name} keeps a copy of merged disks, which needs the image of their content`, async (t) => {
    let host = await written(t)
    await host.merge([vm])
    const neededImages = host.opened.disks.neededImages(vm)
    await host.value<void>((disks, done) => disks.archive(vm, 'moved', { atMs: 1, content: [] }, done))
    host = new Host(await host.opened.reopen())
    const [kept] = host.opened.disks.keptCopies()
    t.deepEqual(kept?.neededImages, neededImages)
    t.like(await host.outcome((disks, done) => disks.captureKept(kept?.name ?? '', done)), {
      value: { disks: [{ image: neededImages[0] }] },
    })
  })

  test(`${name} merges a synchronous copy, which becomes the VM's disks without the image of its point`, async (t) => {
    let host = await opened(t)
    const { copies, image, manifests } = host.opened
    await host.value<void>((_, done) => copies.create(COPY_ID, pointOf(image), done))
    t.like(copies.of(vm), { neededImages: [image] })
    t.deepEqual(copies.of(vm)?.outgrown, [])
    await host.opened.writeMuch(vm, 2)
    const [content] = await host.value<DiskState>((_, done) => copies.capture(vm, done))
    t.is(await host.merge([]), 1)
    t.false(manifests.has(image), 'the host has discarded it')

    host = new Host(await host.opened.reopen())
    const { copies: reopened, disks } = host.opened
    t.deepEqual(reopened.of(vm)?.neededImages, [content?.image])
    t.deepEqual(new Set(reopened.of(vm)?.outgrown), new Set([image]))
    await host.value<void>((_, done) => reopened.promote(vm, undefined, done))
    t.deepEqual(disks.madeFrom(vm), [image])
    t.deepEqual(disks.neededImages(vm), [content?.image])
    t.deepEqual(new Set(disks.outgrown?.(vm)), new Set([image]))
    t.is((await host.prepare(MERGED_DISK_BYTES)).length, 1)
    t.like(await host.capture(), [{ image: content?.image }])
  })
}

const pointOf = (image: ImageId): Point => ({
  id: COPY_ID,
  vm,
  name: 'web',
  epoch: firstEpoch(0),
  number: 1,
  atMs: 1_000,
  cause: 'pair',
  lineage: [],
  guest: 'running',
  spec: writeSpec(vmSpec.parse({ name: 'web', disks: [{ image }] })),
  disks: [{ image, bytes: MERGED_DISK_BYTES }],
})

/** Without the size of the overlay, which differs between implementations. */
const exactOf = (disks: readonly CapturedDisk[]) =>
  disks.map(({ image, bytes, newBytes }) => ({ image, bytes, newBytes }))
