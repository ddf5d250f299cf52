/**
 * A running guest that moves to another QEMU while links, processes and peers fail at every step, and while its disk is written to. It
 * counts on at the source after each failure, and both disks are the same after the move.
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import type { SendOrder, Sent } from '../../../node/drivers/guest-transfer.ts'
import type { Machine } from '../../../node/drivers/guests.ts'
import { installedFirmware } from '../../../node/drivers/qemu/firmware/firmware.ts'
import { nextPlacement } from '../../../protocols/epoch.ts'
import type { Done, Outcome } from '../../../protocols/outcome.ts'
import { until } from '../../e2e/support.ts'
import { heartbeats } from '../../guest/guest.ts'
import { serialLines } from '../../node/drivers/qemu/counted.ts'
import type { Step } from '../../node/drivers/qemu/direct-streams.ts'
import { valueOf } from '../../node/drivers/qemu/outcome.ts'
import { suspend } from '../../node/drivers/qemu/suspend.ts'
import { openPair, pairs, type QemuHost, type QemuPair } from '../../node/drivers/qemu/transfer-pair.ts'

const MIB = 1024 * 1024
/** The guest's own access to its disk, for `qemu-io`. */
const DISK = '/machine/peripheral/virtio-disk0/virtio-backend'
const answer = <T>(call: (done: Done<T>) => unknown): Promise<Outcome<T>> =>
  new Promise((resolve) => void call(resolve))

async function counts({ hypervisor, machine }: QemuHost): Promise<number[]> {
  const lines = await serialLines(hypervisor, machine.vm)
  return heartbeats(lines).flatMap(({ kind, count }) => (kind === 'count' ? [count] : []))
}

async function countsOn(t: ExecutionContext, host: QemuHost): Promise<void> {
  const { length } = await counts(host)
  await until('the guest to count', async () => (await counts(host)).length >= length + 3)
  const now = await counts(host)
  t.deepEqual(
    now,
    now.map((_, index) => (now[0] ?? 0) + index),
  )
}

const move = async (
  { source, destination, images }: QemuPair,
  m: string,
  terms: Partial<SendOrder> = {},
): Promise<Outcome<{ readonly pausedMs: number }>> => {
  const order = { m, images, from: source.id, to: destination.id, ...terms }
  valueOf(await answer<unknown>((done) => destination.transfer.receive(destination.machine, order, done)))
  return answer((done) => source.transfer.send(source.machine.vm, order, () => {}, done))
}

const stateOf = async ({ hypervisor }: QemuHost): Promise<string | undefined> =>
  valueOf(await answer<Machine[]>((done) => hypervisor.inspect(done)))[0]?.state

const kill = async ({ hypervisor, machine }: QemuHost): Promise<void> =>
  valueOf(await answer<void>((done) => hypervisor.kill(machine.vm, done)))

/** Where a transfer fails: at the nth call of a step. */
const PLACES: readonly (readonly [Step, number])[] = [
  ['memory', 1],
  ['memory', 12],
  ['blocks', 1],
  ['memoryEnded', 1],
  ['finish', 1],
]

/** Runs `fault` once, before the step reaches the destination. */
function failAt(
  { migrationStreams }: QemuPair,
  [step, nth]: readonly [Step, number],
  fault: () => unknown,
): void {
  let calls = 0
  migrationStreams.before = async (now) => {
    if (now !== step || ++calls < nth) return
    migrationStreams.before = () => {}
    await fault()
  }
}

test.serial('a guest counts on after every failure, and then moves', async (t) => {
  const pair = await openPair(t)
  const { source, destination } = pair
  await countsOn(t, source)
  for (const place of PLACES) {
    const at = place.join(' ')
    failAt(pair, place, () => {
      throw new Error('the link is cut')
    })
    t.false((await move(pair, `link ${at}`)).ok, `the link fails at ${at}`)
    await countsOn(t, source)

    failAt(pair, place, () => kill(destination))
    const failure = { code: 'HYPERVISOR', why: 'QEMU at the destination was ended by SIGKILL' }
    t.like(await move(pair, `qemu ${at}`), { ok: false, failure }, at)
    await countsOn(t, source)
    t.is(await stateOf(source), 'running')
  }
  valueOf(await move(pair, 'last'))
  t.deepEqual([await stateOf(source), await stateOf(destination)], ['held', 'held'])
})

const qmpOf = async ({ hypervisor, machine }: QemuHost) =>
  (await (await hypervisor.guestOf(machine.vm))!.access())!.qmp

test.serial('a failure has the last lines of a QEMU that cannot load the guest', async (t) => {
  const pair = await openPair(t)
  const { source, destination } = pair
  const machine = { ...destination.machine, spec: { ...destination.machine.spec, memoryMiB: 256 } }
  const moved = await move({ ...pair, destination: { ...destination, machine } }, 'one')
  t.regex(JSON.stringify(moved), /QEMU at the destination has ended: .*pc\.ram.*load of migration failed/)
  await countsOn(t, source)

  failAt(pair, ['memory', 3], () => kill(source))
  t.like(await move(pair, 'two'), { failure: { why: 'QEMU at the source was ended by SIGKILL' } })
})

for (const paused of ['operator', 'asleep'] as const)
  test.serial(`a guest keeps its pause (${paused}) after every failure, and there and back`, async (t) => {
    const pair = await openPair(t)
    const { source, destination } = pair
    const { vm, epoch } = source.machine
    const inspect = async ({ hypervisor }: QemuHost): Promise<Machine[]> =>
      valueOf(await answer<Machine[]>((done) => hypervisor.inspect(done)))
    await countsOn(t, source)
    if (paused === 'asleep') await suspend(source.hypervisor, vm)
    else valueOf(await answer<void>((done) => source.hypervisor.pause(vm, done)))
    await until('it is paused', async () => (await inspect(source))[0]?.paused === paused)
    const events: string[] = []
    ;(await qmpOf(source)).onEvent(({ name }) => events.push(name))
    const terms = { paused: () => t.fail('the move has not paused it') }
    for (const place of PLACES.filter(([step]) => step !== 'blocks')) {
      failAt(pair, place, () => {
        events.length = 0
        throw new Error('the link is cut')
      })
      t.false((await move(pair, place.join(' '), terms)).ok)
      t.like(await inspect(source), [{ state: 'paused', paused }])
      t.false(events.includes('RESUME'), place.join(' '))
    }
    await kill(destination)
    // A QEMU that is killed leaves a record of changes that is of no use. A move begins a new one with each capture.
    const disk = destination.machine.disks[0]?.path ?? ''
    execFileSync('qemu-img', ['bitmap', '--remove', '--add', disk, `godwit-since-${pair.images[0]}`])
    t.is(valueOf(await move(pair, 'there', terms)).pausedMs, 0)
    await kill(source)
    valueOf(
      await answer<Machine>((done) => destination.hypervisor.wake(vm, nextPlacement(epoch), done, paused)),
    )
    t.is(
      valueOf(await move({ ...pair, source: destination, destination: source }, 'back', terms)).pausedMs,
      0,
    )
    t.like(await inspect(destination), [{ state: 'held', paused }])
    await kill(destination)
    const next = nextPlacement(nextPlacement(epoch))
    valueOf(await answer<Machine>((done) => source.hypervisor.wake(vm, next, done, paused)))
    const { length } = await counts(source)
    valueOf(await answer<void>((done) => source.hypervisor.resume(vm, done)))
    await until('it goes on', async () => (await counts(source)).length > length + 2)
  })

/** Has QEMU pause the guest with more memory left than its socket takes. @returns When its events came. */
async function pauseEarly(
  { source, migrationStreams }: QemuPair,
  eachPiece: () => Promise<void>,
): Promise<Map<string, number>> {
  const qmp = await qmpOf(source)
  const times = new Map<string, number>()
  qmp.onEvent(({ name }) => times.set(name, performance.now()))
  let isHurried = false
  migrationStreams.before = async (step) => {
    if (step !== 'memory') return
    if (!isHurried) await qmp.execute('migrate-set-parameters', { 'downtime-limit': 2_000_000 })
    isHurried = true
    await (times.has('STOP') ? eachPiece() : sleep(100))
  }
  return times
}

test.serial(
  'a warm move ends well after a pause of more than a minute, and reports progress in it',
  async (t) => {
    const pair = await openPair(t, pairs.isDirect ? { memoryMiB: 256 } : {})
    const { source, destination, images } = pair
    await countsOn(t, source)
    const isLong = (): boolean => performance.now() - (times.get('STOP') ?? Infinity) > 62_000
    // The link is slow, but the sender must see progress at least every 10 s. In the direct stream it sees progress only after about a
    // megabyte has been read, so the delays there are much shorter.
    const times = await pauseEarly(pair, () => sleep(isLong() ? 0 : pairs.isDirect ? 20 : 8_000))
    const order = { m: 'one', images, from: source.id, to: destination.id, isWarm: true }
    valueOf(await answer<unknown>((done) => destination.transfer.receive(destination.machine, order, done)))
    const reported = new Set<number>()
    const progress = ({ memoryBytes }: { memoryBytes: number }): void =>
      void (times.has('STOP') && reported.add(memoryBytes))
    const { pausedMs } = valueOf(
      await answer<Sent>((done) => source.transfer.send(source.machine.vm, order, progress, done)),
    )
    t.true(pausedMs > 60_000 && reported.size > 5, `${pausedMs} ms, ${reported.size} reports`)
  },
)

test.serial('a pause ends at its limit while QEMU holds its global lock, and is reported', async (t) => {
  const pair = await openPair(t)
  const { source } = pair
  await countsOn(t, source)
  const times = await pauseEarly(pair, () => new Promise(() => {}))
  const pauses: number[] = []
  const moved = await move(pair, 'one', { isWarm: true, pauseMsMax: 1_000, paused: (ms) => pauses.push(ms) })
  t.like(moved, {
    ok: false,
    failure: { code: 'TIMEOUT', what: `the pause of ${source.machine.name}`, afterMs: 1_000 },
  })
  const [ms = 0, ...others] = pauses
  t.true(ms >= 990 && ms < 2_500 && others.length === 0, pauses.join())
  t.true(Math.abs((times.get('RESUME') ?? 0) - (times.get('STOP') ?? 0) - ms) < 300)
  await countsOn(t, source)
})

test.serial(
  'space that the guest discards during a move is not read, and is zeros at both ends',
  async (t) => {
    const pair = await openPair(t)
    const { source, destination, migrationStreams } = pair
    await countsOn(t, source)
    const qmp = await qmpOf(source)
    const io = async (line: string): Promise<void> =>
      assert.equal(
        await qmp.execute('human-monitor-command', { 'command-line': `qemu-io -d ${DISK} "${line}"` }),
        '',
      )
    await io(`write -q -P 7 ${3 * MIB} ${MIB}`)
    failAt(pair, ['memory', 2], () => io(`discard -q ${2 * MIB} ${30 * MIB}`))
    valueOf(await move(pair, 'one'))
    t.true(migrationStreams.sentBytes < 8 * MIB, `${migrationStreams.sentBytes} bytes`)
    await kill(source)
    await kill(destination)
    const disks = [source, destination].map(({ machine }) => machine.disks[0]?.path ?? '')
    t.regex(execFileSync('qemu-img', ['compare', ...disks], { encoding: 'utf8' }), /identical/)
  },
)

test.serial('a guest that is paused while the link stands still counts on after 10 s', async (t) => {
  const pair = await openPair(t)
  const { source } = pair
  await countsOn(t, source)
  failAt(pair, ['memoryEnded', 1], () => new Promise(() => {}))
  const moved = await move(pair, 'still')
  t.like(moved, { ok: false, failure: { code: 'TIMEOUT', afterMs: 10_000 } })
  await countsOn(t, source)
})

test.serial('a guest counts on after its peer is killed at any step of a move', async (t) => {
  const pair = await openPair(t)
  const { destination } = pair
  let { source } = pair
  await countsOn(t, source)
  for (const place of PLACES) {
    const restarted = Promise.withResolvers<QemuHost>()
    failAt(pair, place, () => {
      source.restart().then(restarted.resolve, restarted.reject)
      // What the old peer would send now is lost.
      return new Promise(() => {})
    })
    void move({ ...pair, source }, place.join(' '))
    source = await restarted.promise
    const state = await stateOf(source)
    t.log(`killed at ${place.join(' ')}: ${state}`)
    const { vm, epoch } = source.machine
    if (state === 'held') valueOf(await answer<Machine>((done) => source.hypervisor.wake(vm, epoch, done)))
    await countsOn(t, source)
    await kill(destination)
  }
})

/** Writes to the guest's disk as the guest would, while its memory crosses. QEMU cannot pause it before it has sent the rest. */
function writeMeanwhile(
  { migrationStreams }: QemuPair,
  { hypervisor, machine }: QemuHost,
  seed: number,
): void {
  let pieces = 0
  let byte = seed
  migrationStreams.before = async (step) => {
    if (step !== 'memory' || ++pieces < 3 || pieces > 8) return
    const running = await hypervisor.runningGuest(machine.vm)
    const until = performance.now() + 500
    while (performance.now() < until) {
      byte = (byte % 250) + 1
      const at = (2 + (byte % 24)) * MIB + 4096 * (byte % 7)
      const length = 4096 * (1 + (byte % 40))
      const line = `qemu-io -d ${DISK} "write -q -P ${byte} ${at} ${length}"`
      const said = await running?.qmp.execute('human-monitor-command', { 'command-line': line })
      assert.equal(said, '')
    }
  }
}

test.serial(
  'the disks are the same after a move and the way back, whatever was written meanwhile',
  async (t) => {
    const pair = await openPair(t)
    const { source, destination } = pair
    const { vm, epoch } = source.machine
    await countsOn(t, source)
    writeMeanwhile(pair, source, 1)
    valueOf(await move(pair, 'there'))
    await kill(source)
    valueOf(await answer<Machine>((done) => destination.hypervisor.wake(vm, nextPlacement(epoch), done)))
    writeMeanwhile(pair, destination, 100)
    valueOf(await move({ ...pair, source: destination, destination: source }, 'back'))
    await kill(source)
    await kill(destination)
    const disks = [source, destination].map(({ machine }) => machine.disks[0]?.path ?? '')
    t.regex(execFileSync('qemu-img', ['compare', ...disks], { encoding: 'utf8' }), /identical/)
  },
)

const MACHINES = {
  'of the first layout': { machine: 1, nics: [{ kind: 'user' }] },
  'of the second layout': { machine: 2, nics: [{ kind: 'user' }] },
  'with every device': {
    cpus: 2,
    memoryMiB: 128,
    disks: [{ image: 'guest' }, { image: 'data' }, { image: 'disc', media: 'cdrom' }],
    nics: [{ kind: 'user' }, { kind: 'user' }],
    cloudInit: { userData: '#cloud-config\n' },
  },
  'with UEFI': { firmware: 'uefi', memoryMiB: 128 },
}

/** Of the package ovmf. */
const hasFirmware = installedFirmware() !== undefined
for (const [name, spec] of Object.entries(MACHINES))
  (hasFirmware || !('firmware' in spec) ? test.serial : test.serial.skip)(
    `a machine ${name} moves`,
    async (t) => {
      const pair = await openPair(t, spec)
      const { source, destination } = pair
      const { vm, epoch } = source.machine
      const isBios = !('firmware' in spec)
      if (isBios) await countsOn(t, source)
      valueOf(await move(pair, 'one'))
      await kill(source)
      valueOf(await answer<Machine>((done) => destination.hypervisor.wake(vm, epoch, done)))
      t.is(await stateOf(destination), 'running')
      if (isBios) await countsOn(t, destination)
    },
  )
