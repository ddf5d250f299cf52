import { readFile, rm } from 'node:fs/promises'
import { uptime } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { isAlive, isStopped, signalProcess } from '../../../../node/base/processes.ts'
import type { Machine, MachineEvent } from '../../../../node/drivers/guests.ts'
import { openHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import { openFences } from '../../../../node/drivers/qemu/pairing/fence.ts'
import { poll } from '../../../../node/drivers/common/waits.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { buildGuestImage } from '../../../guest/guest.ts'
import { folderOf } from '../../../storage/folder.ts'
import { longSerial } from '../../../tier.ts'
import { freshVms, machineConfig } from './machines.ts'

const WAIT_MS = 10_000
const FROZEN = { state: 'paused', paused: 'fenced' }
const vmOf = freshVms()
let guestCount = 0

const nowMs = (): number => uptime() * 1_000

/** One process of a peer. */
async function peerOn(t: ExecutionContext, folder: string, vm: string) {
  const guests = await openHypervisor({ folder, accelerator: 'tcg' })
  t.teardown(() => guests.close())
  const fences = openFences(guests)
  const events: MachineEvent[] = []
  guests.onEvent((event) => events.push(event))
  const newest = (): string | undefined => {
    const event = events.at(-1)
    return event?.kind === 'changed' ? (event.machine.paused ?? event.machine.state) : event?.kind
  }
  return {
    guests,
    fences,
    fence: (untilMs?: number) => toPromise<void>((done) => fences.fence(vm, untilMs, done)),
    inspect: () => toPromise<Machine[]>((done) => guests.inspect(done)),
    reports: (wanted: string) => poll(WAIT_MS, () => newest() === wanted),
  }
}

async function started(t: ExecutionContext) {
  const folder = await folderOf(t)
  const vm = vmOf(++guestCount)
  const path = join(folder, 'disk.raw')
  await buildGuestImage(path, { bytes: 4 * 1024 ** 2, randomBytes: 0, seed: 1 })
  const peer = await peerOn(t, folder, vm)
  const start = async () => {
    const machine = machineConfig({ vm, disks: [{ path, format: 'raw' }] })
    await toPromise<Machine>((done) => peer.guests.start(machine, done))
    const { processes } = await peer.guests.needed(vm, 'tested')
    t.teardown(() => signalProcess(processes.guest, 'SIGKILL'))
    return processes
  }
  return { peer, vm, start, ...(await start()), home: join(folder, vm), again: () => peerOn(t, folder, vm) }
}

longSerial(
  'a guest is frozen when its time is over, and thawed by a later time or a lifted fence',
  async (t) => {
    const { peer, vm, guest } = await started(t)
    t.false(peer.fences.isFenced(vm))
    const untilMs = nowMs() + 1_000
    await peer.fence(untilMs)
    t.true(peer.fences.isFenced(vm))
    t.true(await poll(WAIT_MS, () => isStopped(guest)))
    t.true(nowMs() >= untilMs - 10 && nowMs() < untilMs + 500, `${nowMs() - untilMs} ms after its time`)
    t.true(await peer.reports('fenced'))

    await peer.fence(nowMs() + 60_000)
    t.false(await isStopped(guest))
    t.true(await peer.reports('running'))
    // As after a suspend: the time is over long before the watcher has expected it.
    await peer.fence(0)
    t.like(await peer.inspect(), [FROZEN])
    await signalProcess(guest, 'SIGCONT')
    t.true(await poll(WAIT_MS, () => isStopped(guest)))

    await Promise.all([peer.fence(), peer.fence(0), peer.fence()])
    t.false(peer.fences.isFenced(vm))
    t.like(await peer.inspect(), [{ state: 'running' }])
  },
)

longSerial('a later peer finds a frozen guest at once, and takes charge of it at its thaw', async (t) => {
  const { peer, vm, again } = await started(t)
  await peer.guests.close()
  const next = await again()
  await next.fence(0)
  const sinceMs = performance.now()
  t.like(await next.inspect(), [FROZEN])
  t.true(performance.now() - sinceMs < 1_000)
  t.true(next.fences.isFenced(vm))
  await next.fence(nowMs() + 60_000)
  t.true(await next.reports('running'))
  await toPromise<void>((done) => next.guests.pause(vm, done))
  t.true(await next.reports('operator'))
})

longSerial('a frozen guest can be killed, and the next one has no fence', async (t) => {
  const { peer, vm, start, home } = await started(t)
  await peer.fence(0)
  await toPromise<void>((done) => peer.guests.kill(vm, done))
  t.is(await readFile(join(home, 'exit'), 'utf8'), '137\n')
  await start()
  t.false(peer.fences.isFenced(vm))
  t.like(await peer.inspect(), [{ state: 'running' }])
})

longSerial('a guest does not outlive the watcher of its fence', async (t) => {
  const { peer, guest, home } = await started(t)
  await peer.fence(nowMs() + 60_000)
  const [pid = 0, startTime = 0] = (await readFile(join(home, 'watcher'), 'utf8')).split(' ').map(Number)
  await signalProcess({ pid, startTime }, 'SIGKILL')
  t.true(await peer.reports('exited'))
  t.false(await isAlive(guest))
})

longSerial('the keeper of an earlier version gets no signal, and its guest no fence', async (t) => {
  const { peer, vm, again, home } = await started(t)
  t.is(peer.fences.whyUnable(vm), undefined)
  await peer.guests.close()
  await rm(join(home, 'keeper'))
  const next = await again()
  await t.throwsAsync(next.fence(0), { message: /earlier version/ })
  await next.fence()
  t.like(await next.inspect(), [{ state: 'running' }])
  t.regex(next.fences.whyUnable(vm)?.why ?? '', /earlier version/)
})
