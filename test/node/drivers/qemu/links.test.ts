/** `Links` with the QEMU of PATH. Run it with test/guest/qemu-10.sh too. */
import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import type { CapturedDisk } from '../../../../node/drivers/disks.ts'
import type { Moment } from '../../../../node/drivers/moment.ts'
import { nodesOf } from '../../../../node/drivers/qemu/disks/captures/dirty-bitmaps.ts'
import { freezeDisks } from '../../../../node/drivers/qemu/disks/captures/frozen-disks.ts'
import { statusOf } from '../../../../node/drivers/qemu/run-state.ts'
import type { GodwitError } from '../../../../protocols/errors.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { folderOf } from '../../../storage/folder.ts'
import { LONG, longSerial } from '../../../tier.ts'
import { eventually, linkedGuest, MIB } from './linked-guest.ts'
import { suspend } from './suspend.ts'

type Guest = Awaited<ReturnType<typeof linkedGuest>>

const BLOCK = 64 * 1024
/** Stops the guest's CPUs. */
const SHARED: Moment = { meet: (_, go) => go({ ok: true, value: undefined }) }

const codeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => 'no failure',
    (error: GodwitError) => error.failure.code,
  )

async function paired(guest: Guest, fullAt?: number) {
  const server = await guest.serve(fullAt)
  return { ...server, bytes: await guest.pair(server.address) }
}

const capture = (guest: Guest, moment?: Moment): Promise<CapturedDisk[]> =>
  toPromise((done) => guest.peer().disks.capture(guest.vm, done, moment))

async function stalls(t: ExecutionContext, guest: Guest): Promise<void> {
  await guest.enters('broken')
  const qmp = await guest.qmp()
  await eventually('a write to fail', async () => (await statusOf(qmp)) === 'io-error')
  const count = await guest.count()
  await qmp.execute('cont')
  await eventually('it to fail again', async () => (await statusOf(qmp)) === 'io-error')
  t.is(await guest.count(), count)
  t.true((await guest.copiedCount()) >= count)
}

async function recovers(t: ExecutionContext, guest: Guest): Promise<void> {
  await guest.unpair()
  t.deepEqual(guest.link(), { state: 'alone', tracks: 'one', isFenced: false })
  await guest.countsOn()
  await paired(guest)
  await guest.countsOn()
  t.deepEqual(guest.reports, [])
  await guest.tell('pause')
  await guest.compare()
}

for (const signal of ['SIGKILL', 'SIGSTOP'] as const)
  longSerial(`a guest completes no write after a ${signal} of its copy, until it is unpaired`, async (t) => {
    const guest = await linkedGuest(t)
    const { daemon, end } = await paired(guest)
    await guest.countsOn()
    await guest.io('write -q -P 7 40M 1M')
    const beganMs = performance.now()
    daemon.kill(signal)
    await guest.enters('broken')
    t.log(`${guest.link().why} after ${Math.round(performance.now() - beganMs)} ms`)
    await stalls(t, guest)
    t.is(await codeOf(guest.tell('pause')), 'BUSY')
    await guest.unpair()
    await end()
    await guest.io('write -q -P 8 50M 1M')
    await recovers(t, guest)
  })

longSerial('a copy whose server answers gets longer for a write, but not for ever', async (t) => {
  const guest = await linkedGuest(t)
  const { address, end } = await guest.serve()
  const open = new Set<Socket>()
  const relay = createServer((near) => {
    const far = connect(address.port, address.host)
    open.add(near.on('close', () => open.delete(near)))
    for (const socket of [near, far]) socket.setNoDelay().on('error', () => {})
    near.pipe(far).pipe(near)
  }).listen(0, address.host)
  t.teardown(() => {
    relay.close()
    for (const near of open) near.destroy()
  })
  await once(relay, 'listening')
  await guest.pair({ ...address, port: (relay.address() as AddressInfo).port })
  for (const near of open) near.unpipe()
  const beganMs = performance.now()
  await stalls(t, guest)
  t.is(guest.link().why, 'its copy completes no write')
  t.true(performance.now() - beganMs > 9_000)
  await end()
  await recovers(t, guest)
})

longSerial('a full copy is no full disk, also for the next process of the peer', async (t) => {
  const guest = await linkedGuest(t)
  await paired(guest, 40 * MIB)
  await guest.io('write -q -P 7 40M 4k')
  await stalls(t, guest)
  t.is(guest.link().why, 'the disk of its copy is full')
  t.like(await guest.restartPeer(), { state: 'running' })
  await stalls(t, guest)
  await guest.unpair()
  // The catch-up fails at the same block, and leaves it noted.
  await t.throwsAsync(paired(guest, 40 * MIB), { message: /the disk of its copy is full/ })
  await recovers(t, guest)
})

const withMounts =
  LONG && spawnSync('unshare', ['--mount', 'true']).status === 0 ? test.serial : test.serial.skip

withMounts('a guest whose own disk is full stays paired, and goes on when there is room', async (t) => {
  const folder = await folderOf(t)
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=3m', 'godwit-test', folder])
  t.teardown(() => void execFileSync('umount', ['--lazy', folder]))
  const guest = await linkedGuest(t, { busy: 'disk', disksAt: folder })
  await paired(guest)
  await guest.io('write -q -P 7 20M 4M')
  await eventually('its pause', () => guest.reports.at(-1) === 'disk-full')
  execFileSync('mount', ['-o', 'remount,size=128m', folder])
  await guest.countsOn()
  t.like(guest.link(), { state: 'paired' })
  t.deepEqual(guest.reports, ['disk-full', 'running'])
})

longSerial('a paused guest stays paused, and the death of its copy is noticed without a write', async (t) => {
  const guest = await linkedGuest(t)
  await guest.tell('pause')
  for (const signal of ['SIGKILL', 'SIGSTOP'] as const) {
    const { daemon, end } = await paired(guest)
    await guest.compare()
    daemon.kill(signal)
    await guest.enters('broken')
    await guest.unpair()
    await end()
  }
  t.is(await statusOf(await guest.qmp()), 'paused')
  t.deepEqual(guest.reports, ['operator'])
})

longSerial('a guest that is asleep stays so, and wakes up paired', async (t) => {
  const guest = await linkedGuest(t, { machine: 2 })
  await suspend(guest.peer().guests, guest.vm)
  await eventually('its sleep', () => guest.reports.length > 0)
  await paired(guest)
  await guest.unpair()
  await paired(guest)
  t.is(await statusOf(await guest.qmp()), 'suspended')
  t.deepEqual(guest.reports, ['asleep'])
  await guest.tell('resume')
  await guest.countsOn()
  await guest.tell('pause')
  await guest.compare()
})

longSerial('a guest with a disk as earlier versions plug it gets no copy', async (t) => {
  const guest = await linkedGuest(t, { machine: 2 })
  const qmp = await guest.qmp()
  await qmp.execute('blockdev-add', { driver: 'null-co', 'node-name': 'old' })
  await qmp.execute('device_add', {
    driver: 'virtio-blk-pci',
    id: 'virtio-disk3',
    bus: 'disk-port2',
    drive: 'old',
  })
  await guest.restartPeer()
  t.regex(guest.link().whyUnable?.why ?? '', /earlier version/)
  await t.throwsAsync(paired(guest), { message: /earlier version/ })
})

longSerial('a catch-up sends what has changed since the copy was last flushed, once', async (t) => {
  const guest = await linkedGuest(t)
  const { end } = await paired(guest)
  await guest.io('write -q -P 7 20M 16M')
  await eventually('the write to be forgotten', async () => {
    const disk = (await nodesOf(await guest.qmp())).find((node) => node['node-name'] === 'disk1')
    return disk?.['dirty-bitmaps'].every(({ count }) => count === 0) === true
  })
  await end()
  await guest.unpair()
  await guest.io('write -q -P 8 50M 4M')
  await guest.io('write -q -z 20M 1M')
  t.is((await paired(guest)).bytes, 5 * MIB + BLOCK)
  await guest.tell('pause')
  await guest.compare()
})

longSerial('a busy guest catches up, and captures begin and end in every state of its link', async (t) => {
  const guest = await linkedGuest(t, { busy: 'disk' })
  await guest.io('write -q -P 7 20M 60M')
  const [{ daemon, end }] = await Promise.all([
    paired(guest),
    capture(guest).then(() => capture(guest, SHARED)),
  ])
  await capture(guest, SHARED)
  daemon.kill('SIGSTOP')
  await capture(guest, SHARED)
  await guest.enters('broken')
  const access = await guest.peer().guests.runningGuest(guest.vm)
  if (access === undefined) return t.fail('it has ended')
  const frozen = await freezeDisks(access, { count: 3, folder: `${await folderOf(t)}/frozen` })
  await guest.unpair()
  await end()
  await guest.countsOn()
  await paired(guest)
  await guest.io('write -q -P 9 20M 4k')
  const byte = new Uint8Array(1)
  await frozen.disks[1]?.content.read(20 * MIB, byte)
  t.is(byte[0], 7)
  await frozen.close()
  await recovers(t, guest)
})

longSerial('a catch-up ends when it is unpaired, or cannot reach its copy', async (t) => {
  const guest = await linkedGuest(t)
  const { address, daemon, end } = await guest.serve()
  t.is(await codeOf(guest.pair({ ...address, key: '00'.repeat(32) })), 'HYPERVISOR')
  const cancelled = codeOf(guest.pair(address))
  await guest.unpair()
  t.is(await cancelled, 'CANCELLED')
  await guest.io('write -q -P 7 20M 60M')
  const qmp = await guest.qmp()
  const stop = qmp.onEvent(({ name }) => name === 'JOB_STATUS_CHANGE' && daemon.kill('SIGSTOP'))
  await t.throwsAsync(guest.pair(address), { message: /does not answer/ })
  stop()
  t.is(guest.link().state, 'alone')
  await guest.countsOn()
  await end()
  await t.throwsAsync(guest.pair(address), { message: /is closed/ })
  await recovers(t, guest)
})

longSerial('the next process of the peer finds a pair, and one whose copy has begun to hang', async (t) => {
  const guest = await linkedGuest(t)
  const { daemon, end } = await paired(guest)
  await guest.restartPeer()
  t.deepEqual(guest.link(), { state: 'paired', tracks: 'one', isFenced: false })
  await guest.countsOn()
  t.like(await guest.restartPeer(async () => void daemon.kill('SIGSTOP')), { state: 'running' })
  await stalls(t, guest)
  await end()
  await recovers(t, guest)
})

for (const event of ['STOP', 'JOB_STATUS_CHANGE'])
  longSerial(`a catch-up whose peer ends at QEMU's ${event} is broken`, async (t) => {
    const guest = await linkedGuest(t)
    const { address, end } = await guest.serve()
    const qmp = await guest.qmp()
    qmp.onEvent(({ name }) => name === event && void guest.peer().guests.close())
    await t.throwsAsync(guest.pair(address))
    t.like(await guest.restartPeer(), { state: 'running' })
    t.is(guest.link().state, 'broken')
    await end()
    await recovers(t, guest)
  })

longSerial('a guest whose copy hangs is reset, shut down and killed', async (t) => {
  const guest = await linkedGuest(t)
  const first = await paired(guest)
  first.daemon.kill('SIGSTOP')
  await stalls(t, guest)
  await guest.tell('reset')
  await guest.unpair()
  await first.end()
  await guest.countsOn()
  t.deepEqual(guest.reports, [])

  const second = await paired(guest)
  second.daemon.kill('SIGSTOP')
  await Promise.all([
    guest.powerOff(),
    guest
      .enters('broken')
      .then(guest.unpair)
      .catch(() => {}),
  ])
  await second.end()
  await guest.start()
  t.is(guest.link().tracks, 'one')
  const third = await paired(guest)
  await guest.tell('pause')
  await guest.compare()
  await guest.tell('resume')
  third.daemon.kill('SIGSTOP')
  await guest.tell('kill')
  await guest.start()
  t.deepEqual(guest.link(), { state: 'alone', tracks: undefined, isFenced: false })
  t.is(await codeOf(paired(guest)), 'ILLEGAL_STATE')
})

longSerial('the changes are unknown after a disk has grown or a disc was replaced', async (t) => {
  const guest = await linkedGuest(t)
  const { disks } = guest.peer()
  const image = disks.stateOf(guest.vm)?.[0]?.image ?? ''
  for (const change of [
    { slot: 1, bytes: 100 * MIB },
    { slot: 2, bytes: 0, image },
  ]) {
    await guest.track(`before-${change.slot}`)
    t.is(guest.link().tracks, `before-${change.slot}`)
    await guest.powerOff()
    await toPromise<void>((done) => disks.change(guest.vm, [change], done))
    await guest.start()
    t.is(guest.link().tracks, undefined)
  }
})
