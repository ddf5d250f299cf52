/**
 * Bad sectors in the files of a host's disks and of its store, beside a QEMU that writes. The host lies on Btrfs, which answers EIO for a
 * block whose checksum is wrong. It needs root.
 */
import { execFileSync } from 'node:child_process'
import {
  closeSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { imageFiles } from '../../../node/drivers/image-files.ts'
import { mergeSizesOf } from '../../../node/drivers/qemu/disks/merging/policy.ts'
import { qemuImageReader } from '../../../node/drivers/qemu/image-reader.ts'
import { must } from '../../../protocols/outcome.ts'
import { openBlockLists } from '../../../storage/files/manifests/block-list-store.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import type { Damaged, Scrubbed } from '../../../storage/images/chunk-store.ts'
import type { Extent } from '../../../storage/images/image-reader.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'
import { applied, HeldHost, KIB, MIB, type Write } from '../../node/drivers/qemu/held-host.ts'
import { vmNumber } from '../../node/drivers/qemu/machines.ts'
import { noise } from '../../noise.ts'

const BLOCK = 4 * KIB
const FIRST = noise(6 * MIB, 1)
/** Merges begin at 2 MiB, and a base with less data than that is a small one. */
const mergeSizes = mergeSizesOf(2, 1)
const VM = vmNumber(1)
const OTHER = vmNumber(2)
/** In the middle of a chunk, so that a read of the chunk returns the bytes before it without an error. */
const BAD = MIB + 8 * BLOCK
const LOST = [{ start: BAD, length: BLOCK }]
const OVER_IT: Write = { at: BAD, bytes: BLOCK, seed: 7 }
const BESIDE_IT: Write = { at: BAD + 4 * BLOCK, bytes: BLOCK, seed: 8 }
/** Enough for a merge, far from the bad sector. */
const MUCH: Write = { at: 2 * MIB, bytes: 4 * MIB, seed: 9 }
const zeroed = (content: Buffer): Buffer => applied(content, [{ at: BAD, bytes: BLOCK }])

async function setUp(t: ExecutionContext, first = FIRST) {
  t.timeout(300_000)
  const folder = mkdtempSync(join(tmpdir(), 'godwit-sectors-'))
  const run = (line: string): void => void execFileSync('sh', ['-c', line], { cwd: folder, stdio: 'pipe' })
  const hostFolder = join(folder, 'disk', 'host')
  const scratch = join(folder, 'scratch')
  run(
    'mkdir disk && truncate -s 256M disk.img && mkfs.btrfs -q -m single disk.img && mount -o loop disk.img disk',
  )
  mkdirSync(hostFolder)
  let host = await HeldHost.open(hostFolder, { scratch, mergeSizes })
  t.teardown(async () => {
    await host.close()
    run('umount --lazy disk')
    rmSync(folder, { recursive: true })
  })
  const lists = must(await openBlockLists(join(folder, 'lists')))
  const files = () => imageFiles(qemuImageReader(scratch), host, lists)
  const image = await host.import(first)
  await host.start(VM, image)
  await host.holdBases()

  const change = (path: string, bytes: Buffer, isWanted = (_at: number): boolean => true): void => {
    const content = readFileSync(path)
    const file = openSync(path, 'r+')
    t.true(content.includes(bytes))
    for (let at = content.indexOf(bytes); at >= 0; at = content.indexOf(bytes, at + 1))
      if (isWanted(at)) writeSync(file, 'rot', at)
    closeSync(file)
  }
  const breakBytes = (bytes: Buffer, isWanted?: (at: number) => boolean): void => {
    run('sync -f disk')
    change(join(folder, 'disk.img'), bytes, isWanted)
    run('find disk/host -type f -size +60k -exec dd if={} iflag=nocache count=0 status=none ";"')
  }
  return {
    host,
    hostFolder,
    breakBytes,
    image,
    /** Makes the sector unreadable that has the block at BAD of this content. In a segment, unlike in a disk, a block is not aligned. */
    breakSector: (content: Buffer, of: 'disk' | 'segment' = 'disk'): void =>
      breakBytes(content.subarray(BAD, BAD + 64), (at) => (at % BLOCK === 0) === (of === 'disk')),
    /** The base has wrong bytes, and the disk reports no error. */
    flipBytes: () =>
      change(globSync(join(hostFolder, 'disks/held/*.raw'))[0] ?? '', first.subarray(BAD, BAD + 64)),
    /** Scrubs the whole store. @returns The number of damaged chunks. */
    scrub: async (): Promise<number> => {
      const all = { bytesMax: Infinity, bytesPerSecondMax: Infinity }
      t.true((await toPromise<Scrubbed>((done) => host.chunks.scrub(all, done))).wrapped)
      return (await toPromise<Damaged>((done) => host.chunks.damaged?.(done))).chunks.length
    },
    reopen: async (): Promise<HeldHost> => {
      await host.close()
      return (host = await HeldHost.open(hostFolder, { scratch, mergeSizes }))
    },
    /** Checks an export that skips damaged blocks. */
    exportsAs: async (point: string, content: Buffer, lost: readonly Extent[]): Promise<void> => {
      const skipped = [] as Extent[]
      const path = join(folder, 'export.raw')
      const manifest = await toPromise<Manifest>((done) => host.manifests.get(point, done))
      const to = { path, format: 'raw', onSkipped: (extent: Extent) => void skipped.push(extent) } as const
      await toPromise((done) => files().export(manifest, to, () => {}, done))
      t.deepEqual(skipped, lost)
      t.true(readFileSync(path).equals(content))
    },
  }
}

test.serial('an unreadable sector of a base loses its block alone, also after a restart', async (t) => {
  const { breakSector, exportsAs, host, image, reopen, scrub } = await setUp(t)
  breakSector(FIRST)
  t.is(await scrub(), 1)
  await host.holdBases()
  await host.collect(true)
  await t.throwsAsync(host.contentOf(image))
  const later = await reopen()
  await later.collect(true)
  t.is(await scrub(), 1)
  await exportsAs(image, zeroed(FIRST), LOST)

  await later.import(FIRST)
  await later.prepare(VM, image)
  await later.holdBases()
  t.is(await scrub(), 0)
  t.true((await later.diskOf(VM, image)).equals(FIRST))
})

for (const kind of ['unreadable', 'wrong'])
  test.serial(`points whose patches replace the ${kind} block stay whole`, async (t) => {
    const { breakSector, flipBytes, host, scrub } = await setUp(t)
    await host.write(VM, [BESIDE_IT])
    const harmed = await host.point(VM)
    await host.write(VM, [OVER_IT])
    const before = await host.point(VM)
    if (kind === 'wrong') flipBytes()
    else breakSector(FIRST)
    t.is(await scrub(), 2)
    await host.collect()
    await t.throwsAsync(host.contentOf(harmed))
    t.true((await host.contentOf(before)).equals(applied(FIRST, [BESIDE_IT, OVER_IT])))
    const next = { ...BESIDE_IT, seed: 11 }
    await host.write(VM, [next])
    t.true((await host.contentOf(await host.point(VM))).equals(applied(FIRST, [next, OVER_IT])))
  })

for (const [what, writes] of Object.entries({ capture: [BESIDE_IT], merge: [BESIDE_IT, MUCH] }))
  test.serial(`a ${what} beside an unreadable sector lists it, until the guest overwrites it`, async (t) => {
    const { breakSector, exportsAs, host, image, scrub } = await setUp(t)
    host.kept.add(image)
    breakSector(FIRST)
    await host.write(VM, writes)
    t.is(await host.merge(VM), writes.length - 1)
    const point = await host.point(VM)
    await t.throwsAsync(host.contentOf(point))
    await scrub()
    await exportsAs(point, zeroed(applied(FIRST, writes)), LOST)

    // Zeros are the hard case: the unreadable block is taken for zeros, so it seems not to change.
    const later = [
      { at: BAD, bytes: BLOCK },
      { ...MUCH, seed: 10 },
    ]
    await host.qmpOf(VM)?.execute('human-monitor-command', {
      'command-line': `qemu-io -d disk/virtio-backend "write -q -P 0 ${BAD} ${BLOCK}"`,
    })
    await host.write(VM, later.slice(1))
    t.is(await host.merge(VM), 1)
    const whole = applied(FIRST, [...writes, ...later])
    t.true((await host.contentOf(await host.point(VM))).equals(whole))
    t.true((await host.diskOf(VM, image)).equals(whole))
    await host.collect(true)
    await exportsAs(point, zeroed(applied(FIRST, writes)), LOST)
    await exportsAs(image, zeroed(FIRST), LOST)
  })

test.serial('a merge finishes although its frozen overlay has an unreadable sector', async (t) => {
  const { breakSector, exportsAs, host } = await setUp(t)
  const writes = [{ at: 0, bytes: 4 * MIB, seed: 3 }]
  const content = applied(FIRST, writes)
  await host.write(VM, writes)
  const point = await host.point(VM)
  breakSector(content)
  t.is(await host.merge(VM), 1)
  await host.collect(true)
  await exportsAs(point, zeroed(content), LOST)
  await t.throwsAsync(host.contentOf(await host.point(VM)))
})

test.serial('a merge finishes although a table of its frozen overlay has an unreadable sector', async (t) => {
  const { breakBytes, host, hostFolder, scrub } = await setUp(t)
  await host.write(VM, [{ at: 0, bytes: 4 * MIB, seed: 3 }])
  const point = await host.point(VM)
  // The header has the offset of the first table, whose first entry has that of a second one.
  const overlay = readFileSync(globSync(join(hostFolder, 'disks/held/*.qcow2'))[0] ?? '')
  const table = overlay.readUInt32BE(Number(overlay.readBigUInt64BE(40)) + 4)
  breakBytes(overlay.subarray(table, table + 64))
  t.true((await scrub()) > 0)
  t.is(await host.merge(VM), 1)
  await host.collect(true)
  await t.throwsAsync(host.contentOf(point))
  t.true((await scrub()) > 0)
})

test.serial(
  'a merge finishes although the shared base that it copies has an unreadable sector',
  async (t) => {
    const { breakSector, exportsAs, host, image } = await setUp(t)
    await host.prepare(OTHER, image)
    breakSector(FIRST)
    await host.write(VM, [MUCH])
    t.is(await host.merge(VM), 1)
    const point = await host.point(VM)
    await t.throwsAsync(host.contentOf(point))
    await exportsAs(point, zeroed(applied(FIRST, [MUCH])), LOST)
  },
)

test.serial('an unreadable sector of a segment stops nothing, and the next point mends it', async (t) => {
  const { breakSector, host, image, reopen, scrub } = await setUp(t)
  const writes = [{ at: MIB, bytes: 512 * KIB, seed: 4 }]
  const content = applied(FIRST, writes)
  await host.write(VM, writes)
  const point = await host.point(VM)
  await host.kill(VM)
  breakSector(content, 'segment')
  t.is(await scrub(), 1)
  await host.collect(true)
  const later = await reopen()
  await t.throwsAsync(later.contentOf(point))
  await later.prepare(VM, image)
  t.is(await later.point(VM), point)
  t.true((await later.contentOf(point)).equals(content))
  t.is(await scrub(), 0)
})

test.serial('a new point takes an unreadable block of a small base from the store', async (t) => {
  const small = FIRST.subarray(0, 1.5 * MIB)
  const { breakSector, host } = await setUp(t, small)
  breakSector(small)
  await host.write(VM, [BESIDE_IT])
  t.true((await host.contentOf(await host.point(VM))).equals(applied(small, [BESIDE_IT])))
})
