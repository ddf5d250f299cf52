/**
 * Wraps a driver for the contract tests (cases.ts). It offers the driver's calls as promises, and collects its events
 * and its guests' output.
 */
import assert from 'node:assert/strict'
import type { VmId } from '../../../protocols/ids.ts'
import { type Done, must, type Outcome } from '../../../protocols/outcome.ts'
import type { Guests, Machine, MachineConfig, MachineEvent } from '../guests.ts'

export type Heartbeat = { readonly kind: 'boot' | 'count' | 'off'; readonly count: number }

/**
 * An ability that a driver or its guests may lack. `crash` is telling a crash from a shutdown. `counter` means that the
 * guests print heartbeats.
 */
export type Ability = 'pause' | 'reset' | 'load' | 'crash' | 'suspend' | 'counter' | 'second guest'

export type Opened = {
  readonly hypervisor: Guests
  readonly lacks?: readonly Ability[]
  /** The time that a guest gets to shut down. */
  readonly graceMs?: number
  /** Waits until `condition` is true, and rejects after `ms` of real or virtual time. */
  readonly until: (condition: () => boolean, ms: number) => Promise<void>
  /** Creates a VM with a fresh disk whose guest counts from 0 and answers the power button. */
  machine(): Promise<MachineConfig>
  serialLog(vm: VmId, done: Done<string[]>): void
  /** Kills the guest's process without going through the driver. */
  crashGuest(vm: VmId): Promise<void>
  /** Makes the guest suspend itself. */
  suspendGuest?(vm: VmId): Promise<void>
  /** Crashes the peer; its guests continue to run. */
  end(): Promise<void>
  /** Starts the peer again on the same host. */
  reopen(): Promise<Opened>
}

const ANSWER_MS = 10_000

/** Parses the guest's heartbeats from its serial log. Other lines, such as the BIOS's, are left out. */
export function heartbeats(lines: readonly string[]): Heartbeat[] {
  return lines.flatMap((line) => {
    const said = /^godwit-guest (?:(boot|off) )?count=(\d+)$/.exec(line.trimEnd())
    return said === null ? [] : [{ kind: (said[1] ?? 'count') as Heartbeat['kind'], count: Number(said[2]) }]
  })
}

/**
 * Calls a method of a port, and returns its outcome. Asserts that the method answers exactly once, and not
 * synchronously.
 */
export async function outcomeOf<T>(
  until: Opened['until'],
  call: (done: Done<T>) => void,
): Promise<Outcome<T>> {
  const answers: Outcome<T>[] = []
  call((outcome) => answers.push(outcome))
  assert.equal(answers.length, 0, 'answered before the call returned')
  await until(() => answers.length > 0, ANSWER_MS)
  assert.equal(answers.length, 1, 'answered twice')
  return answers[0] as Outcome<T>
}

export class Host {
  readonly opened: Opened
  readonly graceMs: number
  readonly events: Extract<MachineEvent, { kind: 'exited' }>[] = []
  readonly changes: Machine[] = []

  constructor(opened: Opened) {
    this.opened = opened
    this.graceMs = opened.graceMs ?? ANSWER_MS
    opened.hypervisor.onEvent((event) => {
      if (event.kind === 'exited') this.events.push(event)
      else if (event.kind === 'changed') this.changes.push(event.machine)
    })
  }

  has = (ability: Ability): boolean => this.opened.lacks?.includes(ability) !== true

  outcome<T>(call: (hypervisor: Guests, done: Done<T>) => void): Promise<Outcome<T>> {
    return outcomeOf(this.opened.until, (done) => call(this.opened.hypervisor, done))
  }

  async value<T>(call: (hypervisor: Guests, done: Done<T>) => void): Promise<T> {
    return must(await this.outcome(call))
  }

  start = (machine: MachineConfig): Promise<Machine> => this.value((it, done) => it.start(machine, done))
  inspect = (): Promise<Machine[]> => this.value((it, done) => it.inspect(done))
  powerOff = (vm: VmId): Promise<void> => this.value((it, done) => it.powerOff(vm, this.graceMs, done))
  kill = (vm: VmId): Promise<void> => this.value((it, done) => it.kill(vm, done))

  async said(vm: VmId): Promise<Heartbeat[]> {
    return heartbeats(await this.value((_, done) => this.opened.serialLog(vm, done)))
  }

  /** Asserts a value from the guest's heartbeats, unless this driver's guests print none. */
  heard(actual: unknown, expected: unknown): void {
    if (this.has('counter')) assert.deepEqual(actual, expected)
  }

  /** Waits until the guest has counted to `least`; returns its output. */
  async counted(vm: VmId, least: number): Promise<Heartbeat[]> {
    let said: Heartbeat[] = []
    // The wait for the guest's output is bounded by the number of reads, because each read waits for its answer. All
    // reads take about 15 s of real or virtual time.
    for (let look = 0; look < 1_000; look++) {
      said = await this.said(vm)
      if (!this.has('counter') || said.some(({ kind, count }) => kind === 'count' && count >= least))
        return said
      await this.#moment()
    }
    return assert.fail(`${vm} did not count to ${least}: ${JSON.stringify(said.slice(-3))}`)
  }

  /** Lets about 15 ms of the host's time pass. */
  #moment(): Promise<void> {
    let looks = 0
    return this.opened.until(() => ++looks > 10, 1_000)
  }
}
