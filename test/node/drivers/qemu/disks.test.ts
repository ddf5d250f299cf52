import { execFile, execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { mkdir, readdir, rename, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { zstdCompressSync } from 'node:zlib'
import test, { type ExecutionContext } from 'ava'
import type { CapturedDisk } from '../../../../node/drivers/disks.ts'
import type { Machine } from '../../../../node/drivers/guests.ts'
import { captureDisks } from '../../../../node/drivers/qemu/disks/captures/disk-captures.ts'
import { openDisks, type QemuDisks } from '../../../../node/drivers/qemu/disks/disks.ts'
import { launchBase } from '../../../../node/drivers/qemu/disks/files/base-launch.ts'
import { diskPath } from '../../../../node/drivers/qemu/disks/files/overlays.ts'
import { mergeSizesOf } from '../../../../node/drivers/qemu/disks/merging/policy.ts'
import { installedFirmware } from '../../../../node/drivers/qemu/firmware/firmware.ts'
import { qemuImageReader } from '../../../../node/drivers/qemu/image-reader.ts'
import { openHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import type { DiskFile } from '../../../../node/drivers/qemu/machine.ts'
import { openCopies } from '../../../../node/drivers/qemu/pairing/copies.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import { type FileChunkStore, openChunkStore } from '../../../../storage/files/chunks/chunk-store.ts'
import { materialise } from '../../../../storage/files/export/export.ts'
import { importImage, type Stores } from '../../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { ChunkNames } from '../../../../storage/images/chunk-names.ts'
import { buildManifest, chunkAt, type Manifest } from '../../../../storage/images/manifest.ts'
import { contract, MERGED_DISK_BYTES, type Opened } from '../../../contracts/disks.ts'
import { realUntil } from '../../../contracts/until.ts'
import { buildGuestImage, heartbeats, readCounter } from '../../../guest/guest.ts'
import { folderOf } from '../../../storage/folder.ts'
import { countedTo, serialLines } from './counted.ts'
import { machineConfig, vmNumber } from './machines.ts'
import { failureOf, valueOf } from './outcome.ts'

const KIB = 1024
const MIB = 1024 * KIB

type FileStores = Stores & { readonly chunks: FileChunkStore }

async function storesIn(t: ExecutionContext, folder: string): Promise<FileStores> {
  const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
  t.teardown(() => chunks.close())
  return { chunks, manifests: valueOf(await openManifestStore(join(folder, 'manifests'))) }
}

async function importGuest(
  folder: string,
  stores: Stores,
  bytes: number,
  randomBytes: number,
): Promise<Manifest> {
  const path = join(folder, 'guest.raw')
  await buildGuestImage(path, { bytes, randomBytes, seed: 1 })
  return valueOf(await importImage({ path, format: 'raw' }, qemuImageReader(folder), stores)).manifest
}

/** `image` has three chunks, the second with content and the last short. The only chunk of `partial` is not stored. */
async function imagesIn(folder: string, stores: Stores): Promise<{ image: string; partial: string }> {
  const path = join(folder, 'small.raw')
  execFileSync('qemu-img', ['create', '-q', '-f', 'raw', path, '520K'])
  execFileSync('qemu-io', ['-f', 'raw', '-c', 'write -q -P 1 256k 200k', path])
  const { manifest } = valueOf(await importImage({ path, format: 'raw' }, qemuImageReader(folder), stores))
  const missing = buildManifest(256 * KIB, 256 * KIB, Buffer.alloc(32, 5))
  await toPromise<void>((done) => stores.manifests.put(missing, done))
  return { image: manifest.image, partial: missing.image }
}

const MERGE_SIZES = { ...mergeSizesOf(), afterBytes: MIB }

/** All tests of this file start their worker threads and programs at once, so one call may wait for all the others. */
const SHARED_MS = 90_000

type Setup = { folder: string; stores: FileStores; image: string; partial: string }

async function openOn({ folder, stores, image, partial }: Setup): Promise<Opened> {
  const disks = await openDisks({ folder: join(folder, 'disks'), mergeSizes: MERGE_SIZES, ...stores })
  const copiesAt = await openCopies({ machines: join(folder, 'machines'), disks, ports: '24800-24999' })
  return {
    disks,
    copies: copiesAt(async () => '127.0.0.1'),
    ...stores,
    image,
    partial,
    until: (condition, ms) => realUntil(condition, Math.max(ms, SHARED_MS)),
    write: async (_vm, { path }, byte) =>
      void execFileSync('qemu-io', ['-f', 'qcow2', '-c', `write -q -P ${byte} 256k 256k`, path]),
    async writeMuch(vm, byte) {
      const home = disks.has(vm)
        ? join(folder, 'disks', 'vms', vm)
        : disks.copies.folder(disks.copies.names()[0] ?? '')
      const write = `write -q -P ${byte} 0 ${MERGED_DISK_BYTES}`
      await promisify(execFile)('qemu-io', ['-f', 'qcow2', '-c', write, diskPath(home, 0)])
    },
    reopen: () => openOn({ folder, stores, image, partial }),
  }
}

contract('the disks on QEMU', async (t) => {
  const folder = await folderOf(t)
  const stores = await storesIn(t, folder)
  return openOn({ folder, stores, ...(await imagesIn(folder, stores)) })
})

const prepareOn = (disks: QemuDisks, vm: string, image: string): Promise<DiskFile[]> =>
  toPromise((done: Done<DiskFile[]>) => disks.prepare(vm, [{ image, bytes: 0 }], done))

test('two VMs share a base, which is deleted with the last of them', async (t) => {
  const folder = await folderOf(t)
  const stores = await storesIn(t, folder)
  const { image } = await imagesIn(folder, stores)
  const disks = await openDisks({ folder: join(folder, 'disks'), ...stores })
  const bases = (): Promise<string[]> => readdir(join(folder, 'disks', 'bases'))
  await Promise.all([1, 2].map((n) => prepareOn(disks, vmNumber(n), image)))
  t.deepEqual(await bases(), [`${image}.raw`])
  await toPromise<void>((done) => disks.remove(vmNumber(1), done))
  t.deepEqual(await bases(), [`${image}.raw`])
  await toPromise<void>((done) => disks.remove(vmNumber(2), done))
  t.deepEqual(await bases(), [])
})

test('another folder at the path of the disks is used only once it is accepted', async (t) => {
  const data = await folderOf(t)
  const stores = await storesIn(t, data)
  const { image } = await imagesIn(data, stores)
  const folder = join(data, 'disks')
  const vm = vmNumber(1)
  const open = (): Promise<QemuDisks> => openDisks({ folder, ...stores })
  const refusal = { message: /delete .*disks\.id/ }
  await prepareOn(await open(), vm, image)
  for (const file of ['disks.id', 'disks/id']) await rm(join(data, file))
  t.true((await open()).has(vm), 'a folder of an earlier version has no id')

  await rename(folder, join(data, 'old'))
  const unmounted = await open()
  t.is(unmounted.unknownFolder?.(), folder)
  const state = [{ image, bytes: 0 }]
  await t.throwsAsync(prepareOn(unmounted, vm, image), refusal)
  await t.throwsAsync(
    toPromise<void>((done) => unmounted.stage(vm, state, done)),
    refusal,
  )
  await t.throwsAsync(
    unmounted.copies.make(`${vm}.1`, { state, origin: 'copy', fill: async () => {} }),
    refusal,
  )
  t.deepEqual(await readdir(join(folder, 'vms')), [])

  await rm(join(data, 'disks.id'))
  const accepted = await open()
  await prepareOn(accepted, vm, image)
  await rename(folder, join(data, 'new'))
  await rename(join(data, 'old'), folder)
  await t.throwsAsync(prepareOn(accepted, vm, image), refusal, 'the old disk returns while the peer runs')
  t.false((await open()).has(vm))
  t.deepEqual(await readdir(join(folder, 'bases')), [`${image}.raw`])
})

test('a base on which a crash has left no disk is deleted at the next start', async (t) => {
  const folder = await folderOf(t)
  const stores = await storesIn(t, folder)
  const { image } = await imagesIn(folder, stores)
  const bases = (): Promise<string[]> => readdir(join(folder, 'disks', 'bases'))
  const disks = await openDisks({ folder: join(folder, 'disks'), ...stores })
  await toPromise<void>((done) => disks.stage(vmNumber(1), [{ image, bytes: 0 }], done))
  t.deepEqual(await bases(), [`${image}.raw`])
  const next = await openDisks({ folder: join(folder, 'disks'), ...stores })
  t.deepEqual(await bases(), [])
  await prepareOn(next, vmNumber(2), image)
  await openDisks({ folder: join(folder, 'disks'), ...stores })
  t.deepEqual(await bases(), [`${image}.raw`], 'a disk is based on it')
})

test('an interrupted capture is cleaned up, and a capture works in a folder with a long path', async (t) => {
  const folder = join(await folderOf(t), 'long'.repeat(30))
  await mkdir(folder)
  const stores = await storesIn(t, folder)
  const { image } = await imagesIn(folder, stores)
  const vms = join(folder, 'disks', 'vms')
  await mkdir(join(vms, 'nbd.partial-killed'), { recursive: true })
  const disks = await openDisks({ folder: join(folder, 'disks'), ...stores })
  t.deepEqual(await readdir(vms), [])
  await prepareOn(disks, vmNumber(1), image)
  const [captured] = await toPromise<CapturedDisk[]>((done) => disks.capture(vmNumber(1), done))
  t.is(captured?.newBytes, 0)
  t.deepEqual(await readdir(vms), [vmNumber(1)])
})

// A move in one process: a guest counts on an overlay, its disk is captured as an image, and the image is written out
// again with the count in it. While the guest runs, its disks cannot be read or removed.
test('the captured disk of a stopped guest has everything that the guest wrote', async (t) => {
  const folder = await folderOf(t)
  const stores = await storesIn(t, folder)
  const { image } = await importGuest(folder, stores, 32 * MIB, 4 * MIB)
  const disks = await openDisks({ folder: join(folder, 'disks'), ...stores })
  const hypervisor = await openHypervisor({ folder: join(folder, 'machines'), accelerator: 'tcg' })
  t.teardown(() => hypervisor.close())
  const vm = vmNumber(7)
  t.teardown(() => new Promise<void>((resolve) => hypervisor.kill(vm, () => resolve())))
  const config = machineConfig({ vm, disks: await prepareOn(disks, vm, image) })
  await toPromise<Machine>((done) => hypervisor.start(config, done))
  await countedTo(hypervisor, vm, 3)
  for (const call of ['capture', 'remove'] as const) {
    const refused = await new Promise<unknown>((resolve) =>
      disks[call](vm, (outcome) => resolve(failureOf(outcome).code)),
    )
    t.is(refused, 'ILLEGAL_STATE', call)
  }
  await toPromise<void>((done) => hypervisor.powerOff(vm, 10_000, done))
  const off = heartbeats(await serialLines(hypervisor, vm)).at(-1)

  const [captured] = await toPromise<CapturedDisk[]>((done) => disks.capture(vm, done))
  t.is(captured?.newBytes, 256 * KIB, 'counting changes one chunk')
  const elsewhere = join(folder, 'elsewhere.raw')
  const manifest = await toPromise<Manifest>((done) => stores.manifests.get(captured?.image ?? '', done))
  valueOf(await materialise(manifest, stores.chunks, elsewhere))
  t.is(await readCounter(elsewhere), off?.count ?? -1)
  t.true((await stat(elsewhere)).blocks * 512 < 8 * MIB, 'the file stays sparse')
})

/** What a process has open; nothing once it has ended. */
function openFilesOf(pid: string | number): string[] {
  try {
    return readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`))
  } catch {
    return []
  }
}

/**
 * The processes that write bases in the folder. Only the children of this process are looked at. The tests poll this in the event loop
 * that starts the writers, and a look at every process of a busy machine would leave that loop a few turns a second.
 */
const writersIn = (folder: string): number[] =>
  readFileSync(`/proc/self/task/${process.pid}/children`, 'latin1')
    .split(' ')
    .filter((pid) => openFilesOf(pid).some((path) => path.startsWith(folder)))
    .filter((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('base-process'))
    .map(Number)

test('a guest starts before its base is written, and survives the process that writes it', async (t) => {
  const folder = await folderOf(t)
  const stores = await storesIn(t, folder)
  const { image } = await importGuest(folder, stores, 300 * MIB + 512, 96 * MIB)
  const vm = vmNumber(8)
  // The writer must be killed before it is done. If it finishes first, on a busy machine, the scene is set up again in a new folder.
  const killWriter = async (attempt: number) => {
    const bases = join(folder, `disks-${attempt}`, 'bases')
    const disks = await openDisks({ folder: dirname(bases), ...stores })
    const [disk] = await prepareOn(disks, vm, image)
    const writers = writersIn(bases)
    for (const each of writers) process.kill(each, 'SIGKILL')
    // A rename that has begun is finished in spite of the signal, by a thread that may outlive the process's first one.
    await realUntil(() => writers.every((pid) => !existsSync(`/proc/${pid}`)), 10_000)
    const { socket = '', base = '' } = disk?.served ?? {}
    return { disks, disk, bases, socket, base, writers, isLate: existsSync(base) }
  }
  let killed = await killWriter(1)
  for (let attempt = 2; killed.isLate && attempt <= 5; attempt++) killed = await killWriter(attempt)
  const { disks, disk, bases, socket, base, writers, isLate } = killed
  t.false(isLate)
  t.is(writers.length, 1)

  const hypervisor = await openHypervisor({ folder: join(folder, 'machines'), accelerator: 'tcg' })
  t.teardown(() => hypervisor.close())
  t.teardown(() => new Promise<void>((resolve) => hypervisor.kill(vm, () => resolve())))
  await realUntil(() => writersIn(bases).some((pid) => !writers.includes(pid)), 30_000)
  const config = machineConfig({ vm, disks: disk === undefined ? [] : [disk] })
  const { pid = 0 } = await toPromise<Machine>((done) => hypervisor.start(config, done))
  const isSame = (path: string): Promise<unknown> =>
    promisify(execFile)('qemu-img', ['compare', '-f', 'raw', '-F', 'raw', path, join(folder, 'guest.raw')])
  await t.notThrowsAsync(isSame(`nbd+unix:///?socket=${socket}`))
  await countedTo(hypervisor, vm, 1)

  await realUntil(() => openFilesOf(pid).includes(base), 20_000)
  await t.notThrowsAsync(isSame(base))
  for (const each of writersIn(bases)) process.kill(each, 'SIGKILL')
  await countedTo(hypervisor, vm, 3)
  t.deepEqual((await prepareOn(disks, vm, image))[0]?.served, undefined)
  t.deepEqual((await readdir(bases)).length, 2, 'the file, and a socket that nobody serves')
})

const withFirmware = installedFirmware() !== undefined ? test : test.skip

withFirmware('the UEFI variables of a guest are kept with its disks, not with its machine', async (t) => {
  const folder = await folderOf(t)
  const stores = await storesIn(t, folder)
  const { image } = await imagesIn(folder, stores)
  const disks = await openDisks({ folder: join(folder, 'disks'), ...stores })
  const hypervisor = await openHypervisor({ folder: join(folder, 'machines'), accelerator: 'tcg' })
  t.teardown(() => hypervisor.close())
  const vm = vmNumber(9)
  const kill = (): Promise<void> => toPromise<void>((done) => hypervisor.kill(vm, done))
  t.teardown(kill)
  const start = async (): Promise<void> => {
    const config = machineConfig({ vm, disks: await prepareOn(disks, vm, image) })
    const spec = { ...config.spec, firmware: 'uefi' as const }
    await toPromise<Machine>((done) => hypervisor.start({ ...config, spec }, done))
  }
  const variables = (): Promise<Uint8Array | undefined> =>
    toPromise<Uint8Array | undefined>((done) => disks.variables(vm, done))
  await start()
  await kill()
  const changed = zstdCompressSync(Buffer.alloc(540_672, 1))
  t.not((await variables())?.length, undefined)
  await toPromise<DiskFile[]>((done) => disks.prepare(vm, [{ image, bytes: 0 }], done, changed))
  await toPromise<void>((done) => hypervisor.forget(vm, done))
  t.deepEqual(await variables(), changed)
})

test('a base is written although garbage collection deletes a segment after its chunks were looked up', async (t) => {
  const folder = await folderOf(t)
  const stores = await storesIn(t, folder)
  const { chunks } = stores
  // Both images are in one segment. The chunks of the first are garbage, so a collection moves those of the second.
  await imagesIn(folder, stores)
  const path = join(folder, 'large.raw')
  await writeFile(path, Buffer.alloc(257 * MIB, 7))
  const { manifest } = valueOf(await importImage({ path, format: 'raw' }, qemuImageReader(folder), stores))
  const used = new ChunkNames()
  used.add(chunkAt(manifest, 0) ?? '')
  // The writers of other tests inherit the files of this test's store, so only the folder of bases tells them apart.
  const bases = join(folder, 'disks', 'bases')
  const lookUp = chunks.places.bind(chunks)
  chunks.places = async (ids) => {
    // The image takes two lookups. The second lasts until the process has failed on the result of the first.
    chunks.places = async (rest) => {
      chunks.places = lookUp
      await realUntil(() => writersIn(bases).length === 0, 10_000)
      await sleep(20)
      return lookUp(rest)
    }
    const places = await lookUp(ids)
    const collection = {
      mark: (done: Done<ChunkNames>) => done(ok(used)),
      liveMax: 1,
      bytesPerSecondMax: Infinity,
    }
    await toPromise((done) => chunks.collect(collection, done))
    t.notDeepEqual(await lookUp(ids), places)
    return places
  }
  const mergeSizes = { ...MERGE_SIZES, smallBaseBytes: 0 }
  const disks = await openDisks({ folder: join(folder, 'disks'), mergeSizes, ...stores })
  t.teardown(() => writersIn(bases).forEach((pid) => process.kill(pid, 'SIGKILL')))
  await prepareOn(disks, vmNumber(1), manifest.image)
  const base = join(bases, `${manifest.image}.raw`)
  await realUntil(() => existsSync(base), 20_000)
  execFileSync('qemu-img', ['compare', '-f', 'raw', '-F', 'raw', base, path])
})

// A cancelled move ends the process that its destination has started early.
test('a writer that is killed before it has read its orders does not end the peer', async (t) => {
  const folder = await folderOf(t)
  const stores = await storesIn(t, folder)
  const manifest = await importGuest(folder, stores, 8 * MIB, 4 * MIB)
  const path = join(folder, 'base.raw')
  const files = { path, partial: `${path}.writing`, socket: join(folder, 'base.sock') }
  const { chunks } = stores
  const lookUp = chunks.places.bind(chunks)
  const lookedUp = Promise.withResolvers<void>()
  chunks.places = (ids) => lookUp(ids).finally(lookedUp.resolve)
  const writer = await launchBase(manifest, chunks, { ...files, isAhead: true, isServed: async () => false })
  await lookedUp.promise
  // This is time to send the places, and too little for Node to start.
  await sleep(10)
  writer.kill()
  await t.throwsAsync(writer.started(), { message: /a process ended/ })
})

test('a capture ends when its store hangs or the reserve of the file system is reached, and frees the disk for the next one', async (t) => {
  const folder = await folderOf(t)
  const stores = await storesIn(t, folder)
  const { image } = await imagesIn(folder, stores)
  const disks = await openDisks({ folder: join(folder, 'disks'), ...stores })
  const vm = vmNumber(1)
  const bytes = 520 * KIB
  const [{ path } = { path: '' }] = await toPromise<DiskFile[]>((done) =>
    disks.prepare(vm, [{ image, bytes }], done),
  )
  const hanging = { ...stores, manifests: { ...stores.manifests, get: () => {} } }
  const place = { vm, folder, stores: hanging, stallMs: 50 }
  await t.throwsAsync(captureDisks(undefined, [{ path, image, bytes, socket: undefined }], place), {
    message: /storing the next part of .*disk0/,
  })
  t.like(await toPromise<CapturedDisk[]>((done) => disks.capture(vm, done)), [{ image }])
  execFileSync('qemu-io', ['-f', 'qcow2', '-c', 'write -q -P 2 0 4k', path])
  const reserved = { vm, folder, stores, reserve: { path: folder, share: 1 } }
  await t.throwsAsync(captureDisks(undefined, [{ path, image, bytes, socket: undefined }], reserved), {
    message: /is full|no space/i,
  })
})
