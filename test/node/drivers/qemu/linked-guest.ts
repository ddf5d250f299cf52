/** A counting guest with two disks and a disc, its `Links`, and a storage daemon that stands in for the standby. */
import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { ExecutionContext } from 'ava'
import type { Machine } from '../../../../node/drivers/guests.ts'
import type { CopyAddress, Link } from '../../../../node/drivers/pairing.ts'
import { openDisks } from '../../../../node/drivers/qemu/disks/disks.ts'
import { openHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import { qemuImageReader } from '../../../../node/drivers/qemu/image-reader.ts'
import type { DiskFile } from '../../../../node/drivers/qemu/machine.ts'
import { openFences } from '../../../../node/drivers/qemu/pairing/fence.ts'
import { openLinks } from '../../../../node/drivers/qemu/pairing/links.ts'
import { poll } from '../../../../node/drivers/common/waits.ts'
import { exists } from '../../../../storage/files/system/durable.ts'
import { openChunkStore } from '../../../../storage/files/chunks/chunk-store.ts'
import { importImage } from '../../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import type { Busy } from '../../../guest/boot-sector.ts'
import { buildGuestImage, heartbeats, readCounter } from '../../../guest/guest.ts'
import { folderOf } from '../../../storage/folder.ts'
import { countedTo, serialLines } from './counted.ts'
import { freshVms, machineConfig } from './machines.ts'
import { valueOf } from './outcome.ts'
import { freePort } from '../../../free-port.ts'

export const MIB = 1024 ** 2
const WAIT_MS = 30_000
const SLOTS = [0, 1]
const SPEC = {
  disks: [{ image: 'guest' }, { image: 'guest' }, { image: 'guest', media: 'cdrom' }],
}
const vmOf = freshVms()
let guestCount = 0

const qemuImg = (...args: string[]) => promisify(execFile)('qemu-img', args)

export const eventually = async (what: string, holds: () => boolean | Promise<boolean>): Promise<void> =>
  assert(await poll(WAIT_MS, holds), `waited for ${what}`)

/** `disksAt`: the folder of its disks. `machine`: its layout. */
type LinkedGuestOptions = { readonly busy?: Busy; readonly disksAt?: string; readonly machine?: number }

export async function linkedGuest(
  t: ExecutionContext,
  { busy, disksAt, machine = 3 }: LinkedGuestOptions = {},
) {
  t.timeout(300_000)
  const folder = await folderOf(t)
  const vm = vmOf(++guestCount)
  const diskFolder = disksAt ?? join(folder, 'disks')
  const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
  t.teardown(() => chunks.close())
  const stores = { chunks, manifests: valueOf(await openManifestStore(join(folder, 'manifests'))) }
  const path = join(folder, 'guest.raw')
  await buildGuestImage(path, { bytes: 96 * MIB, randomBytes: 0, seed: 1, ...(busy && { busy }) })
  const { manifest } = valueOf(await importImage({ path, format: 'raw' }, qemuImageReader(folder), stores))
  const copyOf = (slot: number): string => join(folder, `copy${slot}.raw`)
  /** Every state that the guest was reported in, and its end. */
  const reports: string[] = []

  const openPeer = async () => {
    const guests = await openHypervisor({ folder: join(folder, 'machines'), accelerator: 'tcg' })
    guests.onEvent((event) =>
      reports.push(event.kind === 'changed' ? (event.machine.paused ?? event.machine.state) : event.kind),
    )
    const disks = await openDisks({
      folder: diskFolder,
      runningGuest: guests.runningGuest,
      ...stores,
    })
    const fences = openFences(guests)
    return { guests, disks, fences, links: openLinks(guests, fences) }
  }
  let peer = await openPeer()
  let files: DiskFile[] = []
  t.teardown(async () => {
    await self.tell('kill')
    await peer.guests.close()
  })

  const self = {
    vm,
    reports,
    peer: () => peer,
    link: (): Link => peer.links.of(vm) ?? assert.fail('no link'),
    enters: (state: Link['state']) => eventually(state, () => self.link().state === state),
    track: (copy: string) => toPromise<void>((done) => peer.links.track(vm, copy, done)),
    pair: (address: CopyAddress) => toPromise<number>((done) => peer.links.pair(vm, address, done)),
    unpair: () => toPromise<void>((done) => peer.links.unpair(vm, done)),
    tell: (command: 'kill' | 'pause' | 'reset' | 'resume') =>
      toPromise<void>((done) => peer.guests[command](vm, done)),
    powerOff: () => toPromise<void>((done) => peer.guests.powerOff(vm, WAIT_MS, done)),
    qmp: async () => (await peer.guests.needed(vm, 'tested')).process.connected(),
    count: async () => heartbeats(await serialLines(peer.guests, vm)).at(-1)?.count ?? 0,
    countsOn: async () => void (await countedTo(peer.guests, vm, (await self.count()) + 3)),
    copiedCount: () => readCounter(copyOf(0)),
    serve: (fullAt?: number) => serve(t, folder, copyOf, fullAt),

    async start(): Promise<void> {
      const sources = SPEC.disks.map(() => ({ image: manifest.image, bytes: 0 }))
      files = await toPromise<DiskFile[]>((done) => peer.disks.prepare(vm, sources, done))
      await toPromise<Machine>((done) =>
        peer.guests.start(machineConfig({ vm, disks: files, spec: { ...SPEC, machine } }), done),
      )
      await self.countsOn()
    },

    /** Returns the guest as the next process of the peer finds it. */
    async restartPeer(meanwhile = async (): Promise<void> => {}): Promise<Machine | undefined> {
      await peer.guests.close()
      await meanwhile()
      peer = await openPeer()
      return (await toPromise<Machine[]>((done) => peer.guests.inspect(done)))[0]
    },

    /** As the guest would, to its second disk. */
    async io(command: string): Promise<void> {
      const line = `qemu-io -d virtio-disk1/virtio-backend "${command}"`
      assert.equal(await (await self.qmp()).execute('human-monitor-command', { 'command-line': line }), '')
    },

    /** Of a guest that is paused or off. @throws Error that names the first difference. */
    async compare(): Promise<void> {
      for (const slot of SLOTS)
        await qemuImg('compare', '-U', '-F', 'raw', files[slot]?.path ?? '', copyOf(slot))
    },
  }
  await self.start()
  // The copy gets the guest's disks as they are from then on, as it would with its point.
  await self.track('one')
  await self.tell('pause')
  await eventually('the base', () => exists(join(diskFolder, 'bases', `${manifest.image}.raw`)))
  for (const slot of SLOTS) await qemuImg('convert', '-U', files[slot]?.path ?? '', copyOf(slot))
  await self.tell('resume')
  reports.length = 0
  return self
}

type Server = {
  readonly address: CopyAddress
  readonly daemon: ChildProcess
  readonly end: () => Promise<void>
}

/** @param fullAt The byte of the second disk at which a write finds no room. */
async function serve(
  t: ExecutionContext,
  folder: string,
  copyOf: (slot: number) => string,
  fullAt?: number,
): Promise<Server> {
  const session = randomBytes(8).toString('hex')
  const key = randomBytes(32).toString('hex')
  const address = { host: '127.0.0.1', port: await freePort(), session, key }
  const dir = join(folder, session)
  await mkdir(dir)
  await writeFile(join(dir, 'keys.psk'), `godwit:${key}\n`)
  const nodeOf = (slot: number): object => {
    const file = { driver: 'file', filename: copyOf(slot), locking: 'off' }
    if (slot === 0 || fullAt === undefined) return file
    const rule = { event: 'none', iotype: 'write', errno: 28, sector: fullAt / 512 }
    return { driver: 'blkdebug', image: file, 'inject-error': [rule] }
  }
  const args = [
    ['--object', `tls-creds-psk,id=key,endpoint=server,dir=${dir}`],
    ['--nbd-server', `addr.type=inet,addr.host=${address.host},addr.port=${address.port},tls-creds=key`],
    ...SLOTS.flatMap((slot) => [
      ['--blockdev', JSON.stringify({ ...nodeOf(slot), 'node-name': `disk${slot}` })],
      ['--export', `nbd,id=copy${slot},node-name=disk${slot},name=${session}-${slot},writable=on`],
    ]),
    ['--pidfile', join(dir, 'pid')],
  ]
  const daemon = spawn('qemu-storage-daemon', args.flat(), { stdio: 'ignore' })
  const ended = once(daemon, 'exit')
  const end = async (): Promise<void> => void (daemon.kill('SIGKILL'), await ended)
  t.teardown(end)
  await eventually('the daemon', () => exists(join(dir, 'pid')))
  return { address, daemon, end }
}
