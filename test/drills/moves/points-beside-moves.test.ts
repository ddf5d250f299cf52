/** Recovery points and the rounds of a live move share QEMU's NBD server and its record of changed blocks. */
import { join } from 'node:path'
import test from 'ava'
import type { CapturedDisk } from '../../../node/drivers/disks.ts'
import type { Machine } from '../../../node/drivers/guests.ts'
import type { Moment } from '../../../node/drivers/moment.ts'
import { nodesOf } from '../../../node/drivers/qemu/disks/captures/dirty-bitmaps.ts'
import { openDisks } from '../../../node/drivers/qemu/disks/disks.ts'
import { openHypervisor } from '../../../node/drivers/qemu/hypervisor.ts'
import { qemuImageReader } from '../../../node/drivers/qemu/image-reader.ts'
import type { DiskFile } from '../../../node/drivers/qemu/machine.ts'
import { restoreBitmaps, trackChanges } from '../../../node/drivers/qemu/transfer/changed-blocks.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import { importImage } from '../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { openContent } from '../../../storage/files/export/image-content.ts'
import { buildGuestImage } from '../../guest/guest.ts'
import { countedTo } from '../../node/drivers/qemu/counted.ts'
import { freshVms, machineConfig } from '../../node/drivers/qemu/machines.ts'
import { failureOf, valueOf } from '../../node/drivers/qemu/outcome.ts'
import { folderOf } from '../../storage/folder.ts'

const MIB = 1024 ** 2

test('a move sends what was written since its last round, whatever points were made, and waits for none', async (t) => {
  t.timeout(300_000)
  const folder = await folderOf(t)
  const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
  t.teardown(() => chunks.close())
  const stores = { chunks, manifests: valueOf(await openManifestStore(join(folder, 'manifests'))) }
  const path = join(folder, 'guest.raw')
  await buildGuestImage(path, { bytes: 64 * MIB, randomBytes: 0, seed: 1 })
  const { manifest } = valueOf(await importImage({ path, format: 'raw' }, qemuImageReader(folder), stores))
  const vm = freshVms()(1)
  const hypervisor = await openHypervisor({ folder: join(folder, 'machines'), accelerator: 'tcg' })
  t.teardown(async () => {
    await toPromise<void>((done) => hypervisor.kill(vm, done))
    await hypervisor.close()
  })
  const { runningGuest } = hypervisor
  const disks = await openDisks({ folder: join(folder, 'disks'), runningGuest, ...stores })
  const sources = [0, 1].map(() => ({ image: manifest.image, bytes: 0 }))
  const handles = await toPromise<DiskFile[]>((done) => disks.prepare(vm, sources, done))
  const spec = { machine: 3, disks: [{ image: 'guest' }, { image: 'guest' }] }
  await toPromise<Machine>((done) => hypervisor.start(machineConfig({ vm, disks: handles, spec }), done))
  await countedTo(hypervisor, vm, 2)
  const guest = await hypervisor.needed(vm, 'moved')
  const qmp = await guest.process.connected()

  /** As the guest would: 4 KiB of that number, at so many MiB of its second disk. */
  const write = async (mib: number): Promise<void> => {
    const line = `qemu-io -d virtio-disk1/virtio-backend "write -q -P ${mib} ${mib}M 4k"`
    t.is(await qmp.execute('human-monitor-command', { 'command-line': line }), '')
  }
  const capture = async (moment?: Moment): Promise<string[]> =>
    (await toPromise<CapturedDisk[]>((done) => disks.capture(vm, done, moment))).map(({ image }) => image)
  const writtenIn = async ([, image = '']: string[]): Promise<number[]> => {
    const content = await openContent(stores, image)
    const all = await Promise.all([40, 41, 42, 43, 44].map((mib) => content.read(mib * MIB, 1)))
    return all.flatMap((byte) => (byte[0] ? [byte[0]] : []))
  }
  /** A point that does not end by itself, with the guest stopped. */
  const stuckPoint = async (): Promise<{ ended: Promise<Outcome<unknown>> }> => {
    const held = Promise.withResolvers<void>()
    const meet: Moment['meet'] = (stage, go) =>
      stage === 'held' ? held.resolve() : go({ ok: true, value: undefined })
    const ended = new Promise<Outcome<unknown>>((done) =>
      disks.capture(vm, done, { isBesideMove: true, meet }),
    )
    await held.promise
    t.like(await qmp.execute('query-status'), { status: 'paused' })
    return { ended }
  }

  await write(40)
  const beforeRound = await stuckPoint()
  const round = await capture()
  t.like(failureOf(await beforeRound.ended), { code: 'BUSY', by: 'its move' })
  await write(41)
  await capture({ isBesideMove: true })
  await write(42)
  t.deepEqual(await writtenIn(await capture({ isBesideMove: true })), [40, 41, 42])
  await write(43)
  const beforeMemory = await stuckPoint()
  const leaving = await guest.leave()
  t.like(failureOf(await beforeMemory.ended), { code: 'BUSY', by: 'its move' })
  t.like(await qmp.execute('query-status'), { status: 'running' })

  const sent = new Set<number>()
  const note = async (disk: number, position: number): Promise<void> =>
    void (disk === 1 && sent.add(Math.floor(position / MIB)))
  const socket = guest.folder.socket('nbd')
  const changes = await trackChanges({ qmp, socket }, round, { blocks: note, zeros: note })
  await changes.round()
  t.deepEqual(
    [...sent].sort((a, b) => a - b),
    [41, 42, 43],
  )

  // The move is cancelled.
  await write(44)
  await changes.close()
  await restoreBitmaps(qmp)
  leaving.free()
  await leaving.ended()
  const last = await capture({})
  t.deepEqual(await writtenIn(last), [40, 41, 42, 43, 44])
  const bitmaps = (await nodesOf(qmp)).flatMap((node) => node['dirty-bitmaps'].map(({ name }) => name))
  t.deepEqual(bitmaps.toSorted(), last.map((image) => `godwit-since-${image}`).toSorted())
})
