import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { connect, createServer, type AddressInfo } from 'node:net'
import { once } from 'node:events'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test, { type ExecutionContext } from 'ava'
import { signalProcess } from '../../../../node/base/processes.ts'
import type { CopyAddress } from '../../../../node/drivers/pairing.ts'
import { openDisks } from '../../../../node/drivers/qemu/disks/disks.ts'
import { qemuImageReader } from '../../../../node/drivers/qemu/image-reader.ts'
import { machineFolder, readProcesses } from '../../../../node/drivers/common/machine-folder.ts'
import type { DiskFile } from '../../../../node/drivers/qemu/machine.ts'
import { hasSnapshots } from '../../../../node/drivers/qemu/disks/files/overlay-header.ts'
import { openCopies } from '../../../../node/drivers/qemu/pairing/copies.ts'
import { addressToward } from '../../../../node/drivers/qemu/pairing/copy-address.ts'
import { endDaemon } from '../../../../node/drivers/qemu/pairing/copy-daemon.ts'
import { vmSpec } from '../../../../node/vm/spec/spec-checks.ts'
import { writeSpec } from '../../../../node/vm/spec/stored-spec.ts'
import type { DiskState } from '../../../../protocols/disk-state.ts'
import { firstEpoch } from '../../../../protocols/epoch.ts'
import type { Point } from '../../../../protocols/points.ts'
import { openChunkStore } from '../../../../storage/files/chunks/chunk-store.ts'
import { materialise } from '../../../../storage/files/export/export.ts'
import { importImage } from '../../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import type { Manifest } from '../../../../storage/images/manifest.ts'
import { folderOf } from '../../../storage/folder.ts'
import { longSerial } from '../../../tier.ts'
import { vmNumber } from './machines.ts'
import { valueOf } from './outcome.ts'

const MIB = 1024 ** 2
const VM = vmNumber(1)
const FIRST = '01ARZ3NDEKTSV4RRFFQ6900001'
const SECOND = '01ARZ3NDEKTSV4RRFFQ6900002'
/** The byte that fills the image. */
const ORIGINAL = 1

const run = promisify(execFile)

/** A host whose store has an image, and a point with two disks of it. */
async function hostOf(t: ExecutionContext, imageBytes = MIB) {
  const folder = await folderOf(t)
  const daemon = machineFolder(join(folder, 'machines'), `${VM}.copy`)
  const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
  t.teardown(() => endDaemon(daemon, VM).then(() => chunks.close()))
  const stores = { chunks, manifests: valueOf(await openManifestStore(join(folder, 'manifests'))) }
  const path = join(folder, 'image.raw')
  await writeFile(path, Buffer.alloc(imageBytes, ORIGINAL))
  const { image } = valueOf(
    await importImage({ path, format: 'raw' }, qemuImageReader(folder), stores),
  ).manifest
  const disk = { image, bytes: 2 * imageBytes }
  const point: Point = {
    id: FIRST,
    vm: VM,
    name: 'web',
    epoch: firstEpoch(0),
    number: 1,
    atMs: 1_000,
    cause: 'pair',
    lineage: [],
    guest: 'running',
    spec: writeSpec(vmSpec.parse({ name: 'web', disks: [{ image }, { image }] })),
    disks: [disk, disk],
  }

  /** One process of its peer. */
  async function peer(ports = '24800-24999') {
    const disks = await openDisks({ folder: join(folder, 'disks'), ...stores })
    const copiesAt = await openCopies({ machines: join(folder, 'machines'), disks, ports })
    const copies = copiesAt(async () => '127.0.0.1')
    return {
      copies,
      disks,
      create: (id = FIRST) => toPromise<void>((done) => copies.create(id, point, done)),
      open: () => toPromise<CopyAddress>((done) => copies.open(VM, 'host', done)),
      settle: ({ session }: CopyAddress) => toPromise<void>((done) => copies.settle(VM, session, done)),
      close: () => toPromise<void>((done) => copies.close(VM, done)),
      promote: () => toPromise<void>((done) => copies.promote(VM, undefined, done)),
      remove: () => toPromise<void>((done) => copies.remove(VM, done)),
      files: () => toPromise<DiskFile[]>((done) => disks.prepare(VM, point.disks, done)),
    }
  }

  /** Fills the first 4 KiB of a disk as the VM's host does, and flushes. */
  async function write({ host, key, port, session }: CopyAddress, slot: number, byte: number): Promise<void> {
    await mkdir(join(folder, 'keys'), { recursive: true })
    await writeFile(join(folder, 'keys', 'keys.psk'), `godwit:${key}\n`)
    await run('qemu-io', [
      '--object',
      `tls-creds-psk,id=tls,endpoint=client,username=godwit,dir=${join(folder, 'keys')}`,
      '-c',
      `write -P ${byte} 0 4k`,
      '-c',
      'flush',
      '--image-opts',
      `driver=nbd,host=${host},port=${port},export=${session}-${slot},tls-creds=tls`,
    ])
  }

  async function firstBytes(files: readonly DiskFile[]): Promise<number[]> {
    const bytes: number[] = []
    for (const file of files) {
      await run('qemu-img', ['convert', '-f', 'qcow2', '-O', 'raw', file.path, path])
      bytes.push((await readFile(path)).readUInt8(0))
    }
    return bytes
  }

  const daemonNow = async () => (await readProcesses(daemon))?.guest ?? { pid: 0, startTime: 0 }
  return { folder, stores, point, peer, write, firstBytes, daemonNow }
}

longSerial(
  'an open copy takes writes over a restart of its peer, and becomes the disks of its VM',
  async (t) => {
    const { peer, write, firstBytes, daemonNow, point } = await hostOf(t)
    const first = await peer()
    await first.create()
    const address = await first.open()
    t.notRegex(await readFile(`/proc/${(await daemonNow()).pid}/status`, 'latin1'), /^Uid:\s+0\s/m)
    await write(address, 0, 2)
    t.like(first.copies.of(VM), { id: FIRST, point, atMs: point.atMs })

    const second = await peer()
    await second.settle(address)
    const sinceMs = Date.now()
    await write(address, 1, 3)
    t.true((second.copies.of(VM)?.atMs ?? 0) >= sinceMs)
    await second.promote()
    await t.throwsAsync(write(address, 0, 4))
    t.deepEqual([second.copies.all(), second.disks.originOf(VM)], [[], FIRST])

    const third = await peer()
    t.deepEqual([third.copies.all(), third.disks.originOf(VM)], [[], FIRST])
    const files = await third.files()
    t.deepEqual(await firstBytes(files), [2, 3])
    for (const { path } of files) t.false(await hasSnapshots(path))
    await third.create(SECOND)
    await t.throwsAsync(third.promote(), { message: /disks of its own/ })
  },
)

longSerial('a copy that has not caught up becomes its last whole content, also after a crash', async (t) => {
  const { peer, write, firstBytes, daemonNow } = await hostOf(t)
  const first = await peer()
  await first.create()
  const whole = await first.open()
  await write(whole, 0, 2)
  await first.settle(whole)
  const crashed = await first.open()
  const atMs = first.copies.of(VM)?.atMs
  await write(crashed, 0, 3)
  await signalProcess(await daemonNow(), 'SIGKILL')

  const second = await peer()
  const last = await second.open()
  await write(last, 1, 4)
  await t.throwsAsync(second.settle(crashed), { message: /session/ })
  t.is(second.copies.of(VM)?.atMs, atMs)
  await second.promote()
  t.deepEqual(await firstBytes(await second.files()), [2, ORIGINAL])
})

longSerial('only the key and the names of the open session let writes in', async (t) => {
  const { peer, write, daemonNow } = await hostOf(t)
  const { create, open, close, settle } = await peer()
  await create()
  const earlier = await open()
  const address = await open()
  await t.throwsAsync(write({ ...address, key: earlier.key }, 0, 2))
  await t.throwsAsync(write({ ...address, session: earlier.session }, 0, 2))
  await t.throwsAsync(once(connect(address.port, '127.0.0.2'), 'connect'), { code: 'ECONNREFUSED' })
  await write(address, 0, 2)
  // A daemon that hangs is closed too.
  await signalProcess(await daemonNow(), 'SIGSTOP')
  await close()
  await t.throwsAsync(write(address, 0, 3))
  await t.throwsAsync(settle(address), { message: /session/ })
})

longSerial('a copy says when none of its ports is free', async (t) => {
  const { peer } = await hostOf(t)
  await using server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const { create, open } = await peer(`${port}-${port}`)
  await create()
  await t.throwsAsync(open(), { message: /no free port .* widen copyPorts/ })
})

longSerial(
  'an open copy is captured, replaced and removed, and has a complete base until then',
  async (t) => {
    // So large that a process writes its base.
    const { peer, write, folder, stores, point } = await hostOf(t, 40 * MIB)
    const base = join(folder, 'disks', 'bases', `${point.disks[0]?.image}.raw`)
    await (await peer()).create()
    t.true(existsSync(base))
    const { copies, create, open, remove } = await peer()
    t.true(existsSync(base))
    // An earlier version deletes it.
    await rm(base)
    const address = await open()
    await write(address, 0, 2)
    const [captured] = await toPromise<DiskState>((done) => copies.capture(VM, done))
    const manifest = await toPromise<Manifest>((done) => stores.manifests.get(captured?.image ?? '', done))
    valueOf(await materialise(manifest, stores.chunks, join(folder, 'captured')))
    t.deepEqual([...(await readFile(join(folder, 'captured'))).subarray(4_095, 4_097)], [2, ORIGINAL])

    await create(SECOND)
    await t.throwsAsync(write(address, 0, 3))
    t.like((await peer()).copies.all(), [{ id: SECOND }])
    t.is((await readdir(join(folder, 'disks', 'copies'))).length, 1)
    await open()
    await remove()
    for (const each of ['disks/copies', 'disks/bases', 'machines'])
      t.deepEqual(await readdir(join(folder, each)), [])
  },
)

test('a copy listens where the route to its host begins, unless the peer listens elsewhere', async (t) => {
  t.is(await addressToward('127.0.0.1', ['/ip4/0.0.0.0/tcp/4710', '/ip6/::/tcp/4710']), '127.0.0.1')
  t.is(await addressToward('127.0.0.1', ['/ip4/127.0.0.3/tcp/4710', '/ip4/127.0.0.1/tcp/4710']), '127.0.0.1')
  t.is(await addressToward('127.0.0.1', ['/ip6/::/tcp/4710', '/ip4/127.0.0.3/tcp/4710']), '127.0.0.3')
})
