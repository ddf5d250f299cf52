/** Disks that are made ready for VMs that still run elsewhere: what is written for them, and how long the last step takes. */
import { execFile } from 'node:child_process'
import { open, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test, { type ExecutionContext } from 'ava'
import { openDisks, type QemuDisks } from '../../node/drivers/qemu/disks/disks.ts'
import { qemuImageReader } from '../../node/drivers/qemu/image-reader.ts'
import type { DiskFile } from '../../node/drivers/qemu/machine.ts'
import type { Done } from '../../protocols/outcome.ts'
import { openChunkStore } from '../../storage/files/chunks/chunk-store.ts'
import { materialise } from '../../storage/files/export/export.ts'
import { importImage } from '../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../storage/images/answer-promise.ts'
import { differenceOf } from '../../storage/files/export/image-difference.ts'
import type { ManifestStore } from '../../storage/images/chunk-store.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { markChunks } from '../../storage/images/mark.ts'
import { until } from '../e2e/support.ts'
import { vmNumber } from '../node/drivers/qemu/machines.ts'
import { valueOf } from '../node/drivers/qemu/outcome.ts'
import { folderOf } from '../storage/folder.ts'

const KIB = 1024
const MIB = 1024 * KIB
const GIB = 1024 * MIB
const run = promisify(execFile)

type Host = {
  readonly folder: string
  readonly disks: QemuDisks
  readonly manifests: ManifestStore
  readonly image: (...writes: readonly string[]) => Promise<Manifest>
  readonly isSame: (handle: DiskFile | undefined, manifest: Manifest) => Promise<unknown>
}

async function hostIn(t: ExecutionContext, bytes: number): Promise<Host> {
  const folder = await folderOf(t)
  const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
  t.teardown(() => chunks.close())
  const manifests = valueOf(await openManifestStore(join(folder, 'manifests')))
  const stores = { chunks, manifests }
  const path = join(folder, 'disk.raw')
  const file = await open(path, 'w')
  await file.truncate(bytes)
  await file.close()
  return {
    folder,
    manifests,
    disks: await openDisks({ folder: join(folder, 'disks'), ...stores }),
    /** The image of one disk, after further writes to it. */
    async image(...writes) {
      await run('qemu-io', ['-f', 'raw', ...writes.flatMap((each) => ['-c', each]), path])
      return valueOf(await importImage({ path, format: 'raw' }, qemuImageReader(folder), stores)).manifest
    },
    async isSame(handle, manifest) {
      const file = join(folder, `${manifest.image}.raw`)
      valueOf(await materialise(manifest, chunks, file))
      return run('qemu-img', ['compare', '-f', 'qcow2', '-F', 'raw', handle?.path ?? '', file])
    },
  }
}

const sourceOf = ({ image }: Manifest) => [{ image, bytes: 0 }]
const stage = (disks: QemuDisks, n: number, manifest: Manifest): Promise<void> =>
  toPromise<void>((done) => disks.stage(vmNumber(n), sourceOf(manifest), done))
const prepare = (disks: QemuDisks, n: number, manifest: Manifest): Promise<DiskFile[]> =>
  toPromise((done: Done<DiskFile[]>) => disks.prepare(vmNumber(n), sourceOf(manifest), done))

test.serial('VMs that come from one image share its base, and each has what it wrote', async (t) => {
  const { disks, folder, image, isSame, manifests } = await hostIn(t, 48 * MIB + 512)
  const base = await image('write -q -P 1 0 24M')
  const first = await image('write -q -P 2 1M 4k', 'write -q -z 2M 512k', 'write -q -P 3 40M 64k')
  const last = await image('write -q -P 4 1M 8k', `write -q -P 5 48M 512`)
  const other = await image('write -q -P 6 8M 1M')
  t.deepEqual(await differenceOf(base, first, 9), [4, 8, 9, 160])
  t.is(await differenceOf(base, first, 3), undefined)
  // Only the base of an image with a name may serve another VM.
  disks.upkeep?.follow({
    sourcesOf: () => ({ vms: [], named: [base.image] }),
    imagesByOwner: () => ({ own: [], others: [] }),
    mark: (done) => markChunks(manifests, done),
    discard: () => {},
    freeSpace: (done) => done(),
  })

  for (const each of [base, first, last]) await stage(disks, 1, each)
  const [one] = await prepare(disks, 1, last)
  await stage(disks, 2, other)
  const [two] = await prepare(disks, 2, other)
  t.deepEqual(await readdir(join(folder, 'disks', 'bases')), [`${base.image}.raw`])
  await t.notThrowsAsync(isSame(one, last))
  await t.notThrowsAsync(isSame(two, other))
  const taken = async (handle: DiskFile | undefined): Promise<number> =>
    (await stat(handle?.path ?? '')).blocks * 512
  const oneBytes = await taken(one)
  const twoBytes = await taken(two)
  t.true(oneBytes < MIB && twoBytes < 2 * MIB, `${oneBytes} and ${twoBytes} bytes`)
  t.deepEqual(disks.madeFrom(vmNumber(1)), [last.image])
  t.deepEqual(disks.neededImages(vmNumber(1)), [base.image])
})

const OLD = ['write -q -P 1 0 40M']
const NEW = ['write -q -P 2 1M 4k', 'write -q -P 3 44M 1M']

/** A host that has an older image of a disk, and the manifest of a newer one whose base it has begun to write. */
async function hostThatForesees(t: ExecutionContext) {
  const source = await hostIn(t, 48 * MIB)
  const host = await hostIn(t, 48 * MIB)
  const wanted = await source.image(...OLD, ...NEW)
  await host.image(...OLD)
  await toPromise<void>((done) => host.manifests.put(wanted, done))
  const bases = join(host.folder, 'disks', 'bases')
  const files = async (): Promise<string[]> =>
    (await readdir(bases)).filter((name) => !name.includes('.sock'))
  host.disks.foresee?.(vmNumber(1), sourceOf(wanted))
  await until('the chunks that are here to be written', async () => {
    const [partial] = await files()
    return partial !== undefined && (await stat(join(bases, partial))).blocks * 512 >= 39.75 * MIB
  })
  const inodes = async (): Promise<number[]> =>
    Promise.all((await files()).map(async (name) => (await stat(join(bases, name))).ino))
  return { ...host, wanted, files, inodes }
}

test.serial('a base is begun while its image is fetched, and finished when that is here', async (t) => {
  const { disks, files, image, inodes, isSame, wanted } = await hostThatForesees(t)
  const begun = await inodes()
  t.deepEqual(disks.neededImages(vmNumber(1)), [])
  await image(...NEW)
  await stage(disks, 1, wanted)
  const [handle] = await prepare(disks, 1, wanted)
  await until('the base', async () => (await files()).includes(`${wanted.image}.raw`))
  t.deepEqual(await inodes(), begun)
  await t.notThrowsAsync(isSame(handle, wanted))
  await toPromise<void>((done) => disks.remove(vmNumber(1), done))
})

test.serial('a base that was begun is deleted with its move, and never passes for a whole one', async (t) => {
  const { disks, files, wanted } = await hostThatForesees(t)
  await t.throwsAsync(stage(disks, 2, wanted), { message: /chunk/ })
  await toPromise<void>((done) => disks.unstage(vmNumber(1), done))
  t.deepEqual(await files(), [])
})

test.serial('the size of a disk hardly changes how long its last step takes', async (t) => {
  const sizes = await Promise.all(
    // The middle of both disks lies beyond the tables that an overlay gets in advance, so both last steps have to add one.
    [8 * GIB, 800 * GIB].map(async (bytes) => {
      const { disks, image, isSame } = await hostIn(t, bytes)
      const base = await image('write -q -P 1 0 16M')
      const first = await image(`write -q -P 2 ${bytes - GIB} 4M`)
      const last = await image(`write -q -P 3 ${bytes / 2} 64k`)
      return { disks, base, first, last, isSame, taken: [] as number[] }
    }),
  )
  // In turn, so that whatever else this machine does slows both down.
  for (let n = 1; n <= 12; n++)
    for (const { disks, base, first, last, isSame, taken } of sizes) {
      await stage(disks, n, base)
      await stage(disks, n, first)
      const startMs = performance.now()
      await stage(disks, n, last)
      const [handle] = await prepare(disks, n, last)
      taken.push(performance.now() - startMs)
      if (n === 1) await t.notThrowsAsync(isSame(handle, last))
    }
  const [small = 0, large = 0] = sizes.map(({ taken }) => Math.min(...taken))
  t.log(`8 GiB: ${small.toFixed(0)} ms, 800 GiB: ${large.toFixed(0)} ms`)
  t.true(large < 1.2 * small, `${large} ms after ${small} ms`)
})
