/**
 * Controls the power state of one workload of a driver program, and turns the program's reports into events.
 *
 * Invariants: only a report changes the workload's state, never the success of a command. `remove` is called only for a
 * workload that `create` has made.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { compareEpochs, printEpoch } from '../../../protocols/epoch.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { specOf, writeSpec } from '../../vm/spec/stored-spec.ts'
import { turns, within } from '../common/waits.ts'
import type { Machine, MachineConfig, MachineEvent } from '../guests.ts'
import type { Program } from './calls.ts'
import type { Note, Notes } from './notes.ts'
import { type Report, type Subject, subjectOf, type Verb } from './protocol.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'

/** The polling interval while a workload shuts down. */
const ENDING_MS = 500
/** The interval at which `stop` is repeated, because a workload that is still booting misses the request. */
const STOP_AGAIN_MS = 10_000

type Ports = {
  readonly runtime: string
  readonly program: Program
  readonly notes: Notes
  emit(event: MachineEvent): void
}

const isAlive = ({ state }: Report): boolean => state === 'running' || state === 'paused'

export class Workload {
  readonly vm: VmId
  note: Note
  machine: Machine | undefined
  /** The driver program's latest report about this workload. */
  report: Report | undefined
  readonly #ports: Ports
  readonly #inTurn = turns()
  /**
   * Reports that were requested before this time are outdated. The value is infinite while a command takes the workload
   * through intermediate states.
   */
  #knownAtMs = 0
  /** The way in which this host has asked the workload to end, if it has asked. */
  #ending: 'shutdown' | 'killed' | undefined
  #stopping: { readonly call: Promise<void>; readonly abort: AbortController } | undefined

  constructor(vm: VmId, note: Note, ports: Ports) {
    this.vm = vm
    this.note = note
    this.#ports = ports
  }

  get subject(): Subject {
    return subjectOf(this.vm, specOf(this.note))
  }

  /** Applies the driver program's report about the workload's state, and sends the event that follows from it. */
  async see(report: Report, askedAtMs: number): Promise<void> {
    if (askedAtMs < this.#knownAtMs) return
    const { machine: before, report: last, vm } = this
    this.#knownAtMs = askedAtMs
    this.report = report
    if (report.state === 'unknown') return
    if (isAlive(report)) {
      if (before?.state === report.state) return
      this.machine = this.#machineIn(report)
      this.#ports.emit({ kind: before === undefined ? 'found' : 'changed', machine: this.machine })
      return this.#noteAlive(true)
    }
    // A workload that reboots is off for a moment. Mistaking that for a shutdown would keep the workload off, so an
    // unexpected end must be reported twice.
    const mayReboot = before !== undefined && this.#ending === undefined && last?.state !== report.state
    if (mayReboot || !this.note.isAlive) return
    // Two more cases count as a crash. A workload that ended while the peer was down may have lost power with the host.
    // An adopted workload that has vanished may have been moved, which its next start will report.
    const isLost = report.state === 'crashed' || (report.state === 'absent' && !this.note.isMade)
    const why = this.#ending ?? (before === undefined || isLost ? 'crashed' : 'shutdown')
    this.machine = this.#ending = undefined
    const noted = this.#noteAlive(false)
    const detail = `runtime ${this.#ports.runtime}: ${report.why || report.state}`
    this.#ports.emit({
      kind: 'exited',
      vm,
      epoch: this.note.epoch,
      why,
      ...(why === 'crashed' && { detail }),
    })
    return noted
  }

  /** Starts the workload, creating it if necessary. A workload that already runs is adopted. */
  start({ epoch, spec }: MachineConfig): Promise<Machine> {
    return this.#unobserved(async () => {
      this.refuseIfAlive('started')
      if (compareEpochs(epoch, this.note.epoch) < 0) {
        const expected = printEpoch(epoch)
        const found = printEpoch(this.note.epoch)
        throw new GodwitError({ code: 'STALE', what: `the epoch of ${spec.name}`, expected, found })
      }
      await this.#stopping?.call.catch(() => {})
      await this.#resize(spec)
      // The workload's record is written first, so that a full disk fails the start before anything is created.
      await this.#write({ epoch, spec: writeSpec(spec) })
      let report = await this.#ask()
      if (report.state === 'absent') {
        await this.#order('create')
        await this.#write({ isMade: true })
      }
      if (!isAlive(report)) report = await this.#order('start').then(() => this.#ask())
      if (!isAlive(report)) throw this.#unchanged('start', report)
      this.report = report
      this.#ending = undefined
      await this.#noteAlive(true)
      return (this.machine = this.#machineIn(report))
    })
  }

  async powerOff(graceMs: number): Promise<void> {
    if (this.machine === undefined) return
    this.#ending ??= 'shutdown'
    let isOver = false
    const goesOn = (): boolean => this.#ending !== undefined && !isOver
    const isAwaited = (): boolean => this.#ending === 'shutdown'
    await within(`the shutdown of ${this.subject.name}`, graceMs, async () => {
      if (this.machine?.state === 'paused') await this.change('resume')
      for (let againAtMs = 0; goesOn();) {
        const isDue = isAwaited() && performance.now() >= againAtMs
        if (isDue) againAtMs = performance.now() + STOP_AGAIN_MS
        await this.#lookAfter(isDue ? this.#stop() : sleep(ENDING_MS), isAwaited)
      }
    }).finally(() => (isOver = true))
  }

  kill(): Promise<void> {
    return this.#inTurn(async () => {
      if (this.machine === undefined) return
      this.#ending = 'killed'
      this.#stopping?.abort.abort()
      try {
        const report = await this.#lookAfter(this.#order('kill'), () => this.machine !== undefined)
        if (isAlive(report)) throw this.#unchanged('kill', report)
      } finally {
        // If the kill has failed, a shutdown that is still awaited continues.
        if (this.machine !== undefined) this.#ending = 'shutdown'
      }
    })
  }

  async change(verb: 'pause' | 'resume' | 'reset'): Promise<void> {
    const wanted = verb === 'pause' ? 'paused' : 'running'
    if (verb === 'reset') await this.change('resume')
    else if (this.machine?.state === wanted) return
    const report = await this.#lookAfter(
      this.#unobserved(() => this.#order(verb)),
      () => true,
    )
    if (report.state !== wanted) throw this.#unchanged(verb, report)
  }

  /**
   * Has the program move the workload to the peer `to`. Reports are ignored until the caller disposes of the result.
   * Otherwise this host would restart the workload before the site has recorded the new host.
   */
  migrate(spec: VmSpec, to: string): Promise<Disposable> {
    const moved = Promise.withResolvers<Disposable>()
    const noted = Promise.withResolvers<void>()
    this.#unobserved(async () => {
      if (!(await this.#can('migrate'))) throw this.#failure('it cannot move workloads')
      await this.#resize(spec)
      await this.#order('migrate', undefined, { to })
      const report = await this.#ask()
      if (report.state !== 'absent') throw this.#unchanged('migrate', report)
      await this.#write({ isMade: false })
      moved.resolve({ [Symbol.dispose]: noted.resolve })
      await noted.promise
      this.#ending = 'killed'
      this.#knownAtMs = 0
      await this.see(report, 0)
    }).catch(moved.reject)
    return moved.promise
  }

  remove(): Promise<void> {
    return this.#unobserved(async () => {
      if (!this.note.isMade) return
      this.refuseIfAlive('deleted')
      let report = await this.#ask()
      if (report.state !== 'absent') report = await this.#order('remove').then(() => this.#ask())
      if (report.state !== 'absent') throw this.#unchanged('remove', report)
      await this.#write({ isMade: false })
    })
  }

  /** Stops tracking the workload without stopping it, and ends any wait for its shutdown. */
  release(): void {
    this.machine = this.#ending = undefined
  }

  refuseIfAlive(wanted: string): void {
    if (this.machine !== undefined)
      throw new GodwitError({
        code: 'ILLEGAL_STATE',
        vm: this.subject.name,
        state: this.machine.state,
        wanted,
      })
  }

  /**
   * Applies a new CPU count or memory size. Only values that differ from the recorded spec are applied, because an
   * adopted workload has a size of its own.
   */
  async #resize(spec: VmSpec): Promise<void> {
    const changed = (['cpus', 'memoryMiB'] as const).filter((key) => spec[key] !== specOf(this.note)[key])
    if (changed.length === 0 || !(await this.#can('resize')) || (await this.#ask()).state === 'absent') return
    await this.#order('resize', undefined, { ...subjectOf(this.vm, spec), changed })
  }

  async #can(verb: Verb): Promise<boolean> {
    const { can, lacks } = await this.#ports.program.describe()
    if (lacks) throw this.#failure(lacks)
    return can.includes(verb)
  }

  /**
   * Calls the program's `stop` outside the workload's queue of commands. The call may last as long as the shutdown, and
   * a kill must not wait for it.
   */
  #stop(): Promise<void> {
    const abort = new AbortController()
    this.#stopping ??= {
      abort,
      call: this.#order('stop', abort.signal).finally(() => (this.#stopping = undefined)),
    }
    return this.#stopping.call
  }

  /**
   * Waits for a command, then inspects the workload. A command also fails when the workload has just ended, so its
   * error is thrown only if `matters` still returns true after the inspection.
   */
  async #lookAfter(call: Promise<void>, matters: () => boolean): Promise<Report> {
    await call.catch(() => {})
    const askedAtMs = performance.now()
    const report = await this.#ask()
    await this.see(report, askedAtMs)
    if (matters()) await call
    return report
  }

  #unobserved<T>(work: () => Promise<T>): Promise<T> {
    return this.#inTurn(() => {
      this.#knownAtMs = Infinity
      return work().finally(() => (this.#knownAtMs = performance.now()))
    })
  }

  async #ask(): Promise<Report> {
    const [report] = (await this.#ports.program.inspect([this.subject])) as [Report]
    if (report.state !== 'unknown') return report
    this.report = report
    throw this.#failure(report.why ?? 'its state is unknown')
  }

  async #order(verb: Verb, signal?: AbortSignal, more: Partial<Subject> = {}): Promise<void> {
    await this.#ports.program
      .order(verb, { ...this.subject, ...more }, signal)
      .catch(({ message }: Error) => {
        throw this.#failure(message)
      })
  }

  #machineIn({ state }: Report): Machine {
    const machine = { vm: this.vm, epoch: this.note.epoch, spec: this.note.spec }
    return state === 'paused' ? { ...machine, state, paused: 'operator' } : { ...machine, state: 'running' }
  }

  /**
   * Records whether the workload runs. A failed write is ignored: at worst, the peer reports an exit twice or not at
   * all after its restart.
   */
  async #noteAlive(is: boolean): Promise<void> {
    if (this.note.isAlive !== is) await this.#write({ isAlive: is }).catch(() => {})
  }

  #write(changes: Partial<Note>): Promise<void> {
    this.note = { ...this.note, ...changes }
    return this.#ports.notes.write(this.vm, this.note)
  }

  #unchanged(verb: Verb, { state, why }: Report): GodwitError {
    return this.#failure(`after ${verb}, inspect reports it as ${state}${why ? `: ${why}` : ''}`)
  }

  #failure(why: string): GodwitError {
    return new GodwitError({
      code: 'HYPERVISOR',
      vm: this.subject.name,
      why: `runtime ${this.#ports.runtime}: ${why}`,
    })
  }
}
