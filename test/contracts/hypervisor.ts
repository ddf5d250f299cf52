/** The contract of every hypervisor (node/drivers/guests.ts). `open` opens one without guests. */
import test, { type ExecutionContext } from 'ava'
import type { Guests, Machine, MachineConfig, MachineEvent } from '../../node/drivers/guests.ts'
import { firstEpoch, nextPlacement } from '../../protocols/epoch.ts'
import type { VmId } from '../../protocols/ids.ts'
import type { Done, Outcome } from '../../protocols/outcome.ts'
import { heartbeats, type Heartbeat } from '../guest/guest.ts'
import { outcomeOf, type Until } from './until.ts'

export type Opened = {
  readonly hypervisor: Guests
  readonly until: Until
  /** A VM with a fresh disk whose guest counts from 0 and answers the power button. */
  machine(): Promise<MachineConfig>
  serialLog(vm: VmId, done: Done<string[]>): void
  /** Kills the guest's process, without the hypervisor. */
  crashGuest(vm: VmId): Promise<void>
  /** Makes the guest suspend itself. */
  suspendGuest(vm: VmId): Promise<void>
  /** Crashes the peer; its guests continue to run. */
  end(): Promise<void>
  /** Starts the peer again on the same host. */
  reopen(): Promise<Opened>
}

const GRACE_MS = 10_000

type Ended = Extract<MachineEvent, { kind: 'exited' }>

class Host {
  readonly opened: Opened
  readonly events: Ended[] = []
  readonly changes: Machine[] = []
  readonly #t: ExecutionContext

  constructor(t: ExecutionContext, opened: Opened) {
    this.#t = t
    this.opened = opened
    opened.hypervisor.onEvent((event) => {
      if (event.kind === 'exited') this.events.push(event)
      else if (event.kind === 'changed') this.changes.push(event.machine)
    })
  }

  outcome<T>(call: (hypervisor: Guests, done: Done<T>) => void): Promise<Outcome<T>> {
    return outcomeOf(this.opened.until, (done) => call(this.opened.hypervisor, done))
  }

  async value<T>(call: (hypervisor: Guests, done: Done<T>) => void): Promise<T> {
    const outcome = await this.outcome(call)
    if (!outcome.ok) throw new Error(JSON.stringify(outcome.failure))
    return outcome.value
  }

  start = (machine: MachineConfig): Promise<Machine> => this.value((it, done) => it.start(machine, done))
  inspect = (): Promise<Machine[]> => this.value((it, done) => it.inspect(done))
  powerOff = (vm: VmId): Promise<void> => this.value((it, done) => it.powerOff(vm, GRACE_MS, done))
  kill = (vm: VmId): Promise<void> => this.value((it, done) => it.kill(vm, done))

  async said(vm: VmId): Promise<Heartbeat[]> {
    return heartbeats(await this.value((_, done) => this.opened.serialLog(vm, done)))
  }

  /** Waits until the guest has counted to `least`; returns its output. */
  async counted(vm: VmId, least: number): Promise<Heartbeat[]> {
    let said: Heartbeat[] = []
    // Each read waits for its answer, so the number of reads is bounded: about 15 s, in real or virtual time.
    for (let look = 0; look < 1_000; look++) {
      said = await this.said(vm)
      if (said.some(({ kind, count }) => kind === 'count' && count >= least)) return said
      const before = said.length
      await this.opened.until(() => true, 1)
      if (said.length === before) await this.#moment()
    }
    this.#t.fail(`${vm} did not count to ${least}: ${JSON.stringify(said.slice(-3))}`)
    return said
  }

  /** Lets about 15 ms of the host's time pass. */
  #moment(): Promise<void> {
    let looks = 0
    return this.opened.until(() => ++looks > 10, 1_000)
  }
}

/** Counts never decrease, over all boots in a log. */
function neverBack(t: ExecutionContext, said: readonly Heartbeat[]): void {
  for (const [at, { count }] of said.entries()) {
    const before = said[at - 1]?.count ?? 0
    t.true(count >= before, `${count} after ${before}`)
  }
}

/** One after the other: eight starts of QEMU at once take longer than a test waits, on two busy cores. */
export function contract(name: string, open: (t: ExecutionContext) => Promise<Opened>): void {
  const opened = async (t: ExecutionContext): Promise<Host> => new Host(t, await open(t))

  test.serial(`${name} has no guests at first, and reports a stop of none at once`, async (t) => {
    const host = await opened(t)
    const { vm } = await host.opened.machine()
    t.deepEqual(await host.inspect(), [])
    t.deepEqual(await host.value((it, done) => it.usage(done)), [])
    t.deepEqual(await host.said(vm), [])
    await host.powerOff(vm)
    await host.kill(vm)
    await host.value<void>((it, done) => it.forget(vm, done))
    t.deepEqual(host.events, [])
  })

  test.serial(`${name} runs a guest once, under its epoch, until it is powered off`, async (t) => {
    const host = await opened(t)
    const machine = await host.opened.machine()
    const { vm, epoch } = machine
    const started = await host.start(machine)
    t.like(started, { vm, epoch, state: 'running' })
    t.deepEqual(await host.inspect(), [started])
    const again = { ok: false, failure: { code: 'ILLEGAL_STATE', state: 'running' } }
    t.like(await host.outcome((it, done: Done<Machine>) => it.start(machine, done)), again)
    t.like(await host.outcome((it, done: Done<void>) => it.forget(vm, done)), again)

    t.deepEqual((await host.counted(vm, 2))[0], { kind: 'boot', count: 0 })
    const [usage, ...others] = await host.value((it, done: Done<{ vm: VmId; memoryBytes: number }[]>) =>
      it.usage(done),
    )
    t.is(usage?.vm, vm)
    t.true((usage?.memoryBytes ?? 0) > 0)
    t.is(others.length, 0)

    let told = -1
    await host.value<void>((it, done) =>
      it.powerOff(vm, GRACE_MS, (outcome) => {
        told = host.events.length
        done(outcome)
      }),
    )
    t.is(told, 1, 'exited is told before the power-off is answered')
    t.deepEqual(host.events, [{ kind: 'exited', vm, epoch, why: 'shutdown' }])
    t.deepEqual(await host.inspect(), [])
    t.is((await host.said(vm)).at(-1)?.kind, 'off')
    await host.value<void>((it, done) => it.forget(vm, done))
    t.deepEqual(await host.said(vm), [])
  })

  test.serial(`${name} keeps the counters of a guest over power-offs and kills`, async (t) => {
    const host = await opened(t)
    const machine = await host.opened.machine()
    const { vm } = machine
    await host.start(machine)
    const first = (await host.counted(vm, 2)).at(-1)?.count ?? 0
    await host.powerOff(vm)
    const epoch = nextPlacement(firstEpoch(0))
    await host.start({ ...machine, epoch })
    const second = (await host.counted(vm, first + 2)).at(-1)?.count ?? 0
    await host.kill(vm)
    await host.start({ ...machine, epoch })
    neverBack(t, await host.counted(vm, second + 1))
    await host.kill(vm)
    const ends = host.events.map(({ why }) => why)
    t.deepEqual(ends, ['shutdown', 'killed', 'killed'])

    const older = await host.outcome((it, done: Done<Machine>) => it.start(machine, done))
    t.like(older, { ok: false, failure: { code: 'STALE' } })
  })

  test.serial(`${name} reports in time that a guest does not power off, and later that it did`, async (t) => {
    const host = await opened(t)
    const machine = await host.opened.machine()
    await host.start(machine)
    await host.counted(machine.vm, 1)
    const outcome = await host.outcome((it, done: Done<void>) => it.powerOff(machine.vm, 0, done))
    t.like(outcome, { ok: false, failure: { code: 'TIMEOUT', afterMs: 0 } })
    await host.powerOff(machine.vm)
    t.is(host.events.length, 1)
  })

  test.serial(`${name} reports a guest that stops by itself`, async (t) => {
    const host = await opened(t)
    const machine = await host.opened.machine()
    const { vm, epoch } = machine
    await host.start(machine)
    await host.counted(vm, 1)
    await host.opened.crashGuest(vm)
    await host.opened.until(() => host.events.length > 0, 5_000)
    t.like(host.events, [{ kind: 'exited', vm, epoch, why: 'crashed' }])
    t.deepEqual(await host.inspect(), [])
    await host.start(machine)
    neverBack(t, await host.counted(vm, 1))
    await host.kill(vm)
  })

  test.serial(`${name} pauses a guest until it is resumed, also over a restart of the peer`, async (t) => {
    const before = await opened(t)
    const machine = await before.opened.machine()
    const { vm } = machine
    const power = (host: Host, verb: 'pause' | 'resume' | 'reset'): Promise<void> =>
      host.value((it, done) => it[verb](vm, done))
    const off = await before.outcome((it, done: Done<void>) => it.pause(vm, done))
    t.like(off, { ok: false, failure: { code: 'ILLEGAL_STATE' } })
    await before.start(machine)
    await before.counted(vm, 1)
    await power(before, 'pause')
    await power(before, 'pause')
    t.like(before.changes, [{ vm, state: 'paused', paused: 'operator' }])
    const count = (await before.said(vm)).at(-1)?.count ?? 0
    await before.opened.end()

    const after = new Host(t, await before.opened.reopen())
    t.like(await after.inspect(), [{ vm, state: 'paused', paused: 'operator' }])
    t.is((await after.said(vm)).at(-1)?.count, count)
    await power(after, 'resume')
    t.like(after.changes, [{ vm, state: 'running' }])
    await after.counted(vm, count + 1)
    await power(after, 'reset')
    await after.opened.until(() => true, 1)
    const said = await after.counted(vm, count + 2)
    neverBack(t, said)
    await power(after, 'pause')
    await after.powerOff(vm)
    t.like(after.events, [{ vm, why: 'shutdown' }], 'a paused guest goes on to shut down')
    t.is((await after.said(vm)).filter(({ kind }) => kind === 'boot').length, 2)
  })

  test.serial(`${name} reports a guest that is asleep, wakes it, and shuts it down`, async (t) => {
    const before = await opened(t)
    const machine = await before.opened.machine()
    const { vm } = machine
    const suspend = async (host: Host): Promise<void> => {
      await host.opened.suspendGuest(vm)
      await host.opened.until(() => host.changes.at(-1)?.paused === 'asleep', 5_000)
    }
    await before.start(machine)
    await before.counted(vm, 1)
    await suspend(before)
    await before.opened.end()

    const after = new Host(t, await before.opened.reopen())
    t.like(await after.inspect(), [{ vm, state: 'paused', paused: 'asleep' }])
    const count = (await after.said(vm)).at(-1)?.count ?? 0
    await after.value<void>((it, done) => it.resume(vm, done))
    t.like(after.changes, [{ vm, state: 'running' }])
    await after.counted(vm, count + 2)
    await suspend(after)
    await after.powerOff(vm)
    t.like(after.events, [{ vm, why: 'shutdown' }])
  })

  test.serial(`${name} leaves guests running when the peer stops, and finds them again`, async (t) => {
    const before = await opened(t)
    const machines = [await before.opened.machine(), await before.opened.machine()]
    const [stays, goes] = machines.map(({ vm }) => vm) as [VmId, VmId]
    for (const machine of machines) await before.start(machine)
    const running = await before.inspect()
    const count = (await before.counted(stays, 1)).at(-1)?.count ?? 0
    await before.opened.end()
    await before.opened.crashGuest(goes)

    const after = new Host(t, await before.opened.reopen())
    const found = await after.inspect()
    t.deepEqual(
      after.events.map(({ vm, why }) => ({ vm, why })),
      [{ vm: goes, why: 'crashed' }],
    )
    t.deepEqual(
      found,
      running.filter(({ vm }) => vm === stays),
    )
    t.deepEqual(before.events, [])
    t.is((await after.counted(stays, count + 2)).filter(({ kind }) => kind === 'boot').length, 1)
    const again = await after.outcome((it, done: Done<Machine>) =>
      it.start(machines[0] as MachineConfig, done),
    )
    t.like(again, { ok: false, failure: { code: 'ILLEGAL_STATE' } })
    await after.powerOff(stays)
    t.is(after.events.at(-1)?.why, 'shutdown')
    t.deepEqual(await after.inspect(), [])
    t.is(after.events.length, 2, 'an end is told once')
  })
}
