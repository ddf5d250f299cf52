/** What is read of the disks of a guest to store them again: all of them at one moment, and only what has changed. */
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test from 'ava'
import { openDisks, type QemuDisks } from '../../node/drivers/qemu/disks/disks.ts'
import { freezeDisks, type RunningGuest } from '../../node/drivers/qemu/disks/captures/frozen-disks.ts'
import { openHypervisor, type QemuHypervisor } from '../../node/drivers/qemu/hypervisor.ts'
import { qemuImageReader } from '../../node/drivers/qemu/image-reader.ts'
import type { DiskFile } from '../../node/drivers/qemu/machine.ts'
import type { CapturedDisk } from '../../node/drivers/disks.ts'
import type { Machine } from '../../node/drivers/guests.ts'
import { failed } from '../../protocols/outcome.ts'
import { openChunkStore } from '../../storage/files/chunks/chunk-store.ts'
import { materialise } from '../../storage/files/export/export.ts'
import { importImage } from '../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../storage/images/answer-promise.ts'
import type { ChunkStore } from '../../storage/images/chunk-store.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { buildGuestImage, readCounter } from '../guest/guest.ts'
import { countedTo } from '../node/drivers/qemu/counted.ts'
import { freshVms, machineConfig } from '../node/drivers/qemu/machines.ts'
import { failureOf, valueOf } from '../node/drivers/qemu/outcome.ts'
import { folderOf } from '../storage/folder.ts'

const MIB = 1024 ** 2
const CHUNK = 256 * 1024
const run = promisify(execFile)

/** The store, with the number of chunks that were hashed and looked up, and a fault. */
function watched(chunks: ChunkStore): { lookedUp: number; isBroken: boolean; has: ChunkStore['has'] } {
  const watch = {
    lookedUp: 0,
    isBroken: false,
    has: ((ids, done) => {
      watch.lookedUp += ids.length
      if (watch.isBroken)
        return void setImmediate(done, failed({ code: 'IO', path: '/chunks', why: 'broken' }))
      chunks.has(ids, done)
    }) as ChunkStore['has'],
  }
  return watch
}

test('captures of a running guest read what has changed since the last, also after a restart', async (t) => {
  const folder = await folderOf(t)
  const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
  t.teardown(() => chunks.close())
  const manifests = valueOf(await openManifestStore(join(folder, 'manifests')))
  const path = join(folder, 'guest.raw')
  await buildGuestImage(path, { bytes: 64 * MIB + 512, randomBytes: 4 * MIB, seed: 1 })
  const stores = { chunks, manifests }
  const { image } = valueOf(
    await importImage({ path, format: 'raw' }, qemuImageReader(folder), stores),
  ).manifest
  const watch = watched(chunks)
  const observed = new Proxy(chunks, {
    get: (its, key) => {
      if (key === 'has') return watch.has
      const value: unknown = Reflect.get(its, key)
      return typeof value === 'function' ? value.bind(its) : value
    },
  })

  const vm = freshVms()(1)
  let hypervisor: QemuHypervisor
  let disks: QemuDisks
  const open = async (): Promise<void> => {
    hypervisor = await openHypervisor({ folder: join(folder, 'machines'), accelerator: 'tcg' })
    const { runningGuest } = hypervisor
    disks = await openDisks({ folder: join(folder, 'disks'), runningGuest, chunks: observed, manifests })
    await toPromise<Machine[]>((done) => hypervisor.inspect(done))
  }
  await open()
  t.teardown(async () => {
    await new Promise<void>((resolve) => hypervisor.kill(vm, () => resolve()))
    await hypervisor.close()
  })
  const sources = [0, 1, 2].map(() => ({ image, bytes: 0 }))
  const disc = { image: 'guest', media: 'cdrom' }
  const spec = { machine: 3, disks: [{ image: 'guest' }, { image: 'guest' }, disc] }
  const start = async (): Promise<void> => {
    const handles = await toPromise<DiskFile[]>((done) => disks.prepare(vm, sources, done))
    await toPromise<Machine>((done) => hypervisor.start(machineConfig({ vm, disks: handles, spec }), done))
  }
  const capture = async (): Promise<{ images: string[]; read: number }> => {
    watch.lookedUp = 0
    const captured = await toPromise<CapturedDisk[]>((done) => disks.capture(vm, done))
    return { images: captured.map((each) => each.image), read: watch.lookedUp }
  }
  /** As the guest would, through its second disk. */
  const write = async (command: string): Promise<void> => {
    const guest = await hypervisor.runningGuest(vm)
    const line = `qemu-io -d virtio-disk1/virtio-backend "${command}"`
    t.is(await guest?.qmp.execute('human-monitor-command', { 'command-line': line }), '')
  }
  const contentOf = async (each: string | undefined): Promise<string> => {
    const file = join(folder, 'content.raw')
    await rm(file, { force: true })
    const manifest = await toPromise<Manifest>((done) => manifests.get(each ?? '', done))
    valueOf(await materialise(manifest, chunks, file))
    return file
  }

  await start()
  await countedTo(hypervisor!, vm, 2)
  for (let n = 0; n < 8; n++) await write(`write -q -P ${n + 20} ${30 * MIB + n * CHUNK} ${CHUNK}`)
  const first = await capture()
  t.is(first.read, 9, 'the count on one disk, and what was written to the other')
  t.true((await readCounter(await contentOf(first.images[0]))) >= 2)

  await write(`write -q -P 8 40M 4k`)
  await write(`discard -q 30M ${2 * CHUNK}`)
  watch.isBroken = true
  t.is(failureOf(await new Promise((resolve) => disks.capture(vm, resolve))).code, 'IO')
  watch.isBroken = false
  // A peer that is killed in the middle of a capture leaves all of this to the next one.
  const guest = await hypervisor!.runningGuest(vm)
  await freezeDisks(guest as RunningGuest, { count: 3, folder: join(folder, 'left') })
  await write(`write -q -P 12 40M 4k`)
  await hypervisor!.close()
  await open()
  t.deepEqual(await (await hypervisor!.runningGuest(vm))?.qmp.execute('query-jobs'), [], 'nothing goes on')
  const second = await capture()
  t.true(second.read <= 2, `a chunk of each disk, not ${second.read}`)
  const written = await contentOf(second.images[1])
  await run('qemu-io', ['-f', 'raw', '-c', 'read -q -P 0 30M 512k', '-c', 'read -q -P 12 40M 4k', written])
  await run('qemu-io', ['-f', 'raw', '-c', `read -q -P 24 31M ${CHUNK}`, written])

  await write(`write -q -P 9 50M 4k`)
  await toPromise<void>((done) => hypervisor.powerOff(vm, 10_000, done))
  const off = await capture()
  t.true(off.read <= 2, `a chunk of each disk, not ${off.read}`)
  for (const [index, each] of off.images.entries()) {
    const disk = join(folder, 'disks', 'vms', vm, `disk${index}.qcow2`)
    await t.notThrowsAsync(
      run('qemu-img', ['compare', '-f', 'qcow2', '-F', 'raw', disk, await contentOf(each)]),
    )
  }

  // A guest that was killed has left a bitmap that misses its last writes.
  await start()
  await countedTo(hypervisor!, vm, 1)
  await write(`write -q -P 10 55M 4k`)
  await toPromise<void>((done) => hypervisor.kill(vm, done))
  const killed = await capture()
  t.true(killed.read >= 6, 'all that is in the overlay')
  const disk = join(folder, 'disks', 'vms', vm, 'disk1.qcow2')
  await t.notThrowsAsync(
    run('qemu-img', ['compare', '-f', 'qcow2', '-F', 'raw', disk, await contentOf(killed.images[1])]),
  )
  await start()
  await countedTo(hypervisor!, vm, 1)
  t.true((await capture()).read >= 6)
  t.true((await capture()).read <= 1)
})
