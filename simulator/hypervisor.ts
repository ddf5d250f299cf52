/**
 * A fake of the hypervisor. Guests count up every COUNT_MS, and the count is on their disk before their serial port
 * shows it. They outlive the peer, as under a keeper, and end with the host's power. Counts are computed when read, so
 * a running guest costs no events. A guest that moves while it runs (guest-transfer.ts) is `held` in between: its count
 * stands still.
 */
import type {
  Guests,
  KeptPause,
  Machine,
  MachineConfig,
  MachineEvent,
  MachineUsage,
} from '../node/drivers/guests.ts'
import { writeSpec } from '../node/vm/spec/stored-spec.ts'
import { compareEpochs, printEpoch, type Epoch } from '../protocols/epoch.ts'
import { GodwitError } from '../protocols/errors.ts'
import type { ImageId, VmId } from '../protocols/ids.ts'
import { failed, must, ok, type Done, type Outcome } from '../protocols/outcome.ts'
import { contentAt, type Disk, type LateWrites, lengthAt, type SimDisks } from './disks.ts'
import { absentIn, bootReads, MISS_MS, nextReads, type Read, READ_MS, waitingAmong } from './early-reads.ts'
import { counterContent, COUNTER_CHUNK, countOf, serialLines, type Session } from './guest.ts'
import { outcomeOf } from './outcome-of.ts'
import type { Random } from './random.ts'
import type { World } from './world.ts'
import type { VmSpec } from '../node/vm/spec/spec.ts'
import { isContainer, CHANGES_SLOT, isImageOf } from '../node/vm/runtimes.ts'
import type { Plugs } from '../node/vm/plugging.ts'
import { diskIn, slotted } from '../node/vm/disk-slots.ts'
import type { Reason } from '../protocols/causes.ts'

export const COUNT_MS = 100
/** The number of a guest's runs whose lines the serial log keeps. The real serial log keeps 64 KiB. */
const SESSIONS_MAX = 16
/** The most lines that fit into the serial log's 64 KiB, at 32 bytes each. */
const LINES_MAX = 2_048

type Ended = Extract<MachineEvent, { kind: 'exited' }>

type Ms = { readonly min: number; readonly max: number }

export type SimTimes = {
  /**
   * The time from `start` until the guest's process exists and counts as running. It must not exceed the time of
   * `inspect`, so that `inspect` misses no guest.
   */
  readonly spawnMs: Ms
  /** The time from the start of the guest's process until the guest first increments its counter. */
  readonly bootMs: Ms
  readonly powerOffMs: Ms
  readonly killMs: Ms
  readonly inspectMs: Ms
}

const TIMES: SimTimes = {
  spawnMs: { min: 5, max: 50 },
  bootMs: { min: 200, max: 1_500 },
  powerOffMs: { min: 100, max: 2_000 },
  killMs: { min: 1, max: 40 },
  inspectMs: { min: 50, max: 200 },
}

/** A guest stalls for a `read` of a chunk that has not arrived, and is also reported as paused for `data` if that lasts. */
type Stall = 'copy' | 'fence' | 'suspend' | 'read' | 'data'

type Guest = {
  machine: MachineConfig
  readonly pid: number
  /**
   * The guest's state. An `awaiting` guest is the destination of a live move, whose memory the peer that started it has
   * yet to load.
   */
  state: 'spawning' | 'running' | 'awaiting' | 'held'
  /** The id of the move by which the guest arrived, until the guest is woken. */
  arrived: string | undefined
  /** The time at which the guest has booted and begins to increment its counter. */
  bootedMs: number
  resets?: number
  /** The value of the simulated guest's counter that was on its disk when the guest booted. */
  base: number
  hangs: boolean
  /** The time since which the guest has been paused. */
  pausedMs: number | undefined
  /** The reason why the guest is paused, or was already paused before a move stopped it for the cutover. */
  paused: KeptPause | undefined
  /**
   * The causes, other than a pause, that have stopped the guest since `stalledMs`: a synchronous copy that accepts no
   * writes, a fence, or a suspend of the host.
   */
  readonly stalls: Set<Stall>
  stalledMs: number | undefined
  /**
   * The number of the peer process that started or found the guest. A later process learns of the guest's end through
   * `inspect`.
   */
  knownTo: number
  /** The reads for which the guest has waited since `sinceMs`, after an early start. */
  waiting?:
    | { readonly reads: readonly Read[]; readonly sinceMs: number; readonly isBoot: boolean }
    | undefined
  readonly onEnd: (() => void)[]
  /** The callbacks of writes that the guest has not yet seen complete. */
  readonly unacknowledged: (() => void)[]
}

/** The state that outlives the peer. */
type Host = {
  readonly guests: Map<VmId, Guest>
  readonly logs: Map<VmId, Session[]>
  readonly epochs: Map<VmId, Epoch>
  /** VMs whose machines have left files here, such as logs. */
  readonly folders: Set<VmId>
  /** The events that have not been reported to any peer process yet. */
  readonly untold: MachineEvent[]
  /** The number of the newest peer process. `listener` receives that process's events while it runs. */
  life: number
  listener: ((event: MachineEvent) => void) | undefined
  pids: number
  /** How often a guest has been paused for data. */
  starved: number
  readonly onEnd: ((vm: VmId, why: Ended['why']) => void)[]
  /** Passes a guest's writes on to its synchronous copy, or stalls the guest. */
  mirror: (vm: VmId) => void
  /** Returns the reason why this host cannot give a guest what its spec asks for, if there is a reason. */
  whyUnfit: (machine: MachineConfig) => Reason | undefined
}

const newHost = (): Host => ({
  guests: new Map(),
  logs: new Map(),
  epochs: new Map(),
  folders: new Set(),
  untold: [],
  life: 0,
  listener: undefined,
  pids: 1_000,
  starved: 0,
  onEnd: [],
  mirror: () => {},
  whyUnfit: () => undefined,
})

export type RunningGuest = {
  readonly host: string
  readonly vm: VmId
  readonly epoch: Epoch
  readonly count: number
}

export class SimHypervisor implements Guests {
  readonly accelerator = 'sim'
  /** While set, every start fails with HYPERVISOR and this text. */
  refuse: string | undefined
  readonly #world: World
  readonly #name: string
  readonly #disks: SimDisks
  readonly #times: SimTimes
  readonly #random: Random
  readonly #host: Host
  readonly #life: number
  readonly #handlers: ((event: MachineEvent) => void)[] = []
  #dead = false

  constructor(
    world: World,
    name: string,
    disks: SimDisks,
    options: { readonly times?: Partial<SimTimes>; readonly found?: SimHypervisor } = {},
  ) {
    this.#world = world
    this.#name = name
    this.#disks = disks
    this.#times = { ...TIMES, ...options.times }
    this.#host = options.found?.host ?? newHost()
    this.#life = ++this.#host.life
    this.#host.listener = (event) => this.#handlers.forEach((handler) => handler(event))
    this.#random = world.random(`hypervisor ${name} ${this.#life}`)
  }

  get host(): Host {
    return this.#host
  }

  inspect(done: Done<Machine[]>): void {
    this.#later(this.#times.inspectMs, done, () => {
      for (const event of this.#host.untold.splice(0)) this.#host.listener?.(event)
      for (const guest of this.#host.guests.values())
        if (guest.state === 'awaiting' && guest.knownTo !== this.#life) this.#end(guest, 'killed')
      for (const guest of this.#host.guests.values()) {
        const isNew = guest.knownTo !== this.#life
        guest.knownTo = this.#life
        if (isNew && guest.state === 'running') this.#readOn(guest)
      }
      return [...this.#host.guests.values()].map(describe).sort((a, b) => (a.vm < b.vm ? -1 : 1))
    })
  }

  start(machine: MachineConfig, done: Done<Machine>): void {
    const { vm, epoch, name } = machine
    const newest = this.#host.epochs.get(vm)
    if (this.#host.guests.has(vm)) return this.#fail(done, illegal(name, 'started'))
    if (newest !== undefined && compareEpochs(newest, epoch) > 0) {
      const terms = { expected: printEpoch(newest), found: printEpoch(epoch) }
      return this.#fail(done, new GodwitError({ code: 'STALE', what: `the epoch of ${name}`, ...terms }))
    }
    const reason = this.refuse === undefined ? this.#host.whyUnfit(machine) : { why: this.refuse }
    if (reason !== undefined)
      return this.#fail(done, new GodwitError({ code: 'HYPERVISOR', vm: name, ...reason }))
    const guest = this.#newGuest(machine, 'spawning')
    this.#host.epochs.set(vm, epoch)
    this.#disks.countOn(vm, countingSlot(machine.spec))
    this.#disks.hold(vm, () => this.#flush(guest))
    // The guest boots even if the peer crashes meanwhile, as it would under a real keeper. Only the answer needs the
    // peer.
    this.#world.after(this.#ms(this.#times.spawnMs), () => {
      if (this.#host.guests.get(vm) !== guest) return this.#fail(done, gone(name))
      this.#boot(guest)
      if (!this.#dead) done(ok(describe(guest)))
    })
  }

  #newGuest(machine: MachineConfig, state: Guest['state'], arrived?: string): Guest {
    const guest: Guest = {
      machine,
      pid: ++this.#host.pids,
      state,
      arrived,
      bootedMs: Infinity,
      base: 0,
      hangs: false,
      pausedMs: undefined,
      paused: undefined,
      stalls: new Set(),
      stalledMs: undefined,
      knownTo: this.#life,
      onEnd: [],
      unacknowledged: [],
    }
    this.#host.guests.set(machine.vm, guest)
    this.#host.folders.add(machine.vm)
    return guest
  }

  #boot(guest: Guest): void {
    const { epoch, vm } = guest.machine
    guest.state = 'running'
    this.#disks.arrived(vm)
    this.#startCounting(guest)
    this.#readOn(guest)
    this.#world.record(`${this.#name}: ${vm} runs under ${printEpoch(epoch)}, count=${guest.base}`)
  }

  /** Lets a guest read the chunks that its disks lack, until they lack none (early-reads.ts). */
  #readOn(guest: Guest): void {
    const { vm } = guest.machine
    if (this.#dead || this.#host.guests.get(vm) !== guest) return
    const { nowMs } = this.#world
    const isBoot = guest.waiting?.isBoot ?? bootReads(this.#disks.shelf.vms.get(vm) ?? []).length > 0
    const disks = this.#disks.arrived(vm)
    const reads = waitingAmong(guest.waiting?.reads ?? nextReads(disks, this.#random), this.#disks.incomplete)
    guest.waiting =
      reads.length === 0 ? undefined : { reads, sinceMs: guest.waiting?.sinceMs ?? nowMs, isBoot }
    if (isBoot && reads.length === 0) {
      guest.base = countOf(this.#disks.readChunk(vm, COUNTER_CHUNK))
      Object.assign(this.#host.logs.get(vm)?.at(-1) ?? {}, { from: guest.base, to: guest.base })
    }
    this.stall(vm, 'read', reads.length > 0)
    this.stall(vm, 'data', nowMs - (guest.waiting?.sinceMs ?? nowMs) >= MISS_MS)
    if (absentIn(disks).length > 0) this.#world.after(READ_MS, () => this.#readOn(guest))
  }

  #startCounting(guest: Guest): void {
    const { vm } = guest.machine
    this.#world.changes++
    guest.bootedMs = this.#world.nowMs + this.#ms(this.#times.bootMs)
    guest.base = countOf(this.#disks.readChunk(vm, COUNTER_CHUNK))
    const sessions = this.#host.logs.get(vm) ?? []
    sessions.push({ from: guest.base, to: guest.base, off: false })
    this.#host.logs.set(vm, sessions.slice(-SESSIONS_MAX))
  }

  powerOff(vm: VmId, graceMs: number, done: Done<void>): void {
    const guest = this.#host.guests.get(vm)
    if (guest === undefined) return this.#later({ min: 0, max: 0 }, done, () => undefined)
    let answered = false
    const answer = (outcome: Outcome<void>): void => {
      if (answered || this.#dead) return
      answered = true
      done(outcome)
    }
    const what = `the power-off of ${guest.machine.name}`
    this.#world.after(graceMs, () => answer(failed({ code: 'TIMEOUT', what, afterMs: graceMs })))
    guest.onEnd.push(() => answer(ok(undefined)))
    if (guest.state !== 'held') this.#continue(guest)
    if (guest.hangs || guest.state === 'held') return
    // A booting guest shuts down after its boot, because the real driver keeps pressing the power button.
    const boots = guest.state === 'spawning' ? this.#times.bootMs.max : guest.bootedMs - this.#world.nowMs
    this.#world.after(Math.max(0, boots) + this.#ms(this.#times.powerOffMs), () => {
      if (this.#host.guests.get(vm) === guest && !guest.hangs) this.#end(guest, 'shutdown')
    })
  }

  kill(vm: VmId, done: Done<void>): void {
    const guest = this.#host.guests.get(vm)
    if (guest === undefined) return this.#later({ min: 0, max: 0 }, done, () => undefined)
    this.#later(this.#times.killMs, done, () => {
      if (this.#host.guests.get(vm) === guest) this.#end(guest, 'killed')
    })
  }

  pause(vm: VmId, done: Done<void>): void {
    this.#command(vm, 'paused', done, (guest) => this.#pause(guest, 'operator'))
  }

  #pause(guest: Guest, paused: KeptPause): void {
    if (guest.paused === paused) return
    guest.paused = paused
    guest.pausedMs ??= this.#world.nowMs
    this.#tell(guest, { kind: 'changed', machine: describe(guest) })
  }

  resume(vm: VmId, done: Done<void>): void {
    this.#command(vm, 'resumed', done, (guest) => this.#continue(guest))
  }

  wake(vm: VmId, epoch: Epoch, done: Done<Machine>, paused?: KeptPause): void {
    this.#later({ min: 1, max: 5 }, done, () => {
      const guest = this.#host.guests.get(vm)
      if (guest?.state !== 'held')
        throw new GodwitError({
          code: 'ILLEGAL_STATE',
          vm,
          state: guest?.state ?? 'stopped',
          wanted: 'woken',
        })
      guest.machine = { ...guest.machine, epoch }
      this.#host.epochs.set(vm, epoch)
      this.#goOn(guest, paused ?? (guest.paused === 'asleep' ? 'asleep' : undefined))
      this.#world.record(`${this.#name}: ${vm} goes on under ${printEpoch(epoch)}, count=${guest.base}`)
      return describe(guest)
    })
  }

  #goOn(guest: Guest, paused: KeptPause | undefined): void {
    const { vm } = guest.machine
    this.#world.changes++
    guest.base = this.#count(guest)
    this.#acknowledge(guest)
    Object.assign(guest, {
      state: 'running',
      arrived: undefined,
      paused,
      pausedMs: paused === undefined ? undefined : this.#world.nowMs,
      bootedMs: this.#world.nowMs,
    })
    const sessions = this.#host.logs.get(vm) ?? []
    sessions.push({ from: guest.base, to: guest.base, off: false })
    this.#host.logs.set(vm, sessions.slice(-SESSIONS_MAX))
  }

  plug(vm: VmId, { changes, spec }: Plugs, done: Done<Machine>): void {
    const guest = this.#host.guests.get(vm)
    const stopped = new GodwitError({
      code: 'ILLEGAL_STATE',
      vm: spec.name,
      state: 'stopped',
      wanted: 'changed',
    })
    if (guest?.state !== 'running') return this.#fail(done, stopped)
    this.#disks.changeOpen(vm, changes, (changed) =>
      this.#later({ min: 1, max: 2 }, done, () => {
        must(changed)
        if (this.#host.guests.get(vm) !== guest) throw stopped
        this.#refuseUnfit({ ...guest.machine, spec })
        guest.machine = { ...guest.machine, spec }
        return describe(guest)
      }),
    )
  }

  #refuseUnfit(machine: MachineConfig): void {
    const reason = this.#host.whyUnfit(machine)
    if (reason !== undefined) throw new GodwitError({ code: 'HYPERVISOR', vm: machine.name, ...reason })
  }

  // Methods for programs that run in guests

  /**
   * Writes and syncs one chunk, padded with zeros. A write that is never acknowledged may still be on the disk.
   * @returns False if the guest does not run now, or cannot write there. Nothing is written then.
   */
  write(vm: VmId, slot: number, chunk: number, content: Uint8Array, acknowledged: () => void): boolean {
    const guest = this.#host.guests.get(vm)
    const disk = this.#diskOf(vm, slot)
    if (guest === undefined || disk === undefined || !isExecuting(guest)) return false
    if (isReadOnly(guest.machine.spec, slot) || lengthAt(disk, chunk) === 0) return false
    if (this.#disks.shelf.readOnly !== undefined) return false
    if (this.#disks.shelf.isFull && !disk.written.has(chunk)) return false
    const whole = Buffer.alloc(lengthAt(disk, chunk))
    whole.set(content)
    disk.written.set(chunk, whole)
    this.#host.mirror(vm)
    guest.unacknowledged.push(acknowledged)
    this.#acknowledge(guest)
    return true
  }

  /** Reads a chunk as the guest sees it. Returns undefined if there is no such guest, disk or chunk. */
  read(vm: VmId, slot: number, chunk: number): Uint8Array | undefined {
    const disk = this.#diskOf(vm, slot)
    return disk && contentAt(disk, chunk)
  }

  #diskOf(vm: VmId, slot: number): Disk | undefined {
    const guest = this.#host.guests.get(vm)
    if (guest === undefined || guest.state === 'awaiting') return undefined
    return diskIn(guest.machine.spec, slot) && this.#disks.shelf.vms.get(vm)?.[slot]
  }

  /** Acknowledges a guest's pending writes. A stalled or paused guest sees its writes complete only when it runs again. */
  #acknowledge(guest: Guest): void {
    if (guest.unacknowledged.length === 0) return
    this.#world.after(0, () => {
      if (this.#host.guests.get(guest.machine.vm) !== guest || !isExecuting(guest)) return
      for (const acknowledged of guest.unacknowledged.splice(0)) acknowledged()
    })
  }

  // Methods for live moves (guest-transfer.ts)

  /**
   * Starts a machine that waits for the memory of a moving guest. A machine from an earlier attempt that was never
   * woken is killed.
   */
  receive(machine: MachineConfig, m: string, done: Done<void>): void {
    this.#later(this.#times.spawnMs, done, () => {
      const earlier = this.#host.guests.get(machine.vm)
      if (earlier !== undefined && earlier.arrived === undefined) throw illegal(machine.name, 'received')
      if (earlier !== undefined) this.#end(earlier, 'killed')
      this.#refuseUnfit(machine)
      const guest = this.#newGuest(machine, 'awaiting', m)
      this.#disks.countOn(machine.vm, countingSlot(machine.spec))
      this.#disks.hold(machine.vm, () => this.#flush(guest))
    })
  }

  awaits(vm: VmId, m: string): boolean {
    const guest = this.#host.guests.get(vm)
    return !this.#dead && guest?.state === 'awaiting' && guest.arrived === m
  }

  writesSince(vm: VmId, images: readonly ImageId[]): LateWrites {
    return this.#disks.writesSince(vm, images)
  }

  /**
   * Loads an arriving guest's counter and last disk writes, and keeps the guest paused (`held`).
   * @returns Whether a machine was waiting for the guest.
   */
  load(vm: VmId, m: string, count: number, late: LateWrites): boolean {
    const guest = this.#host.guests.get(vm)
    if (guest === undefined || !this.awaits(vm, m)) return false
    Object.assign(guest, { state: 'held', base: count })
    this.#disks.applyWrites(vm, late)
    const bytes = this.#disks.chunkLength(vm, COUNTER_CHUNK)
    this.#disks.writeChunk(vm, COUNTER_CHUNK, counterContent(count, bytes))
    this.#tell(guest, { kind: 'changed', machine: describe(guest) })
    return true
  }

  /**
   * Stops the guest's CPUs for its move.
   * @returns The value of the simulated guest's counter, or undefined if the guest is not running.
   */
  hold(vm: VmId): number | undefined {
    const guest = this.#host.guests.get(vm)
    if (this.#dead || guest?.state !== 'running') return undefined
    this.#world.changes++
    guest.pausedMs ??= this.#world.nowMs
    this.#stopCounting(guest, false)
    guest.state = 'held'
    return this.#count(guest)
  }

  /**
   * Ends a live migration at the source. With `isHeld`, the guest stays paused with its memory because the destination
   * has it too. Otherwise the guest returns to its earlier state.
   */
  settle(vm: VmId, isHeld: boolean): void {
    const guest = this.#host.guests.get(vm)
    if (this.#dead || guest?.state !== 'held') return
    if (!isHeld) this.#goOn(guest, guest.paused)
    this.#tell(guest, { kind: 'changed', machine: describe(guest) })
  }

  /** Names the present boot of a guest, or returns undefined if the VM has no guest. */
  bootOf(vm: VmId): string | undefined {
    const guest = this.host.guests.get(vm)
    return guest && `${guest.pid} ${guest.resets ?? 0}`
  }

  reset(vm: VmId, done: Done<void>): void {
    this.#command(vm, 'reset', done, (guest) => {
      if (guest.paused === 'asleep') this.#continue(guest)
      guest.unacknowledged.length = 0
      this.#stopCounting(guest, false)
      this.#startCounting(guest)
      guest.resets = (guest.resets ?? 0) + 1
      this.#world.record(`${this.#name}: ${vm} is reset`)
    })
  }

  #command(vm: VmId, wanted: string, done: Done<void>, run: (guest: Guest) => void): void {
    this.#later({ min: 1, max: 2 }, done, () => {
      const guest = this.#host.guests.get(vm)
      if (guest?.state !== 'running')
        throw new GodwitError({ code: 'ILLEGAL_STATE', vm, state: 'stopped', wanted })
      run(guest)
    })
  }

  #continue(guest: Guest): void {
    if (guest.pausedMs === undefined) return
    this.#keepingCount(guest, () => (guest.pausedMs = undefined))
    guest.paused = undefined
    this.#tell(guest, { kind: 'changed', machine: describe(guest) })
  }

  /** Applies a change to a guest's pause or stall, such that the guest continues counting from where it stopped. */
  #keepingCount(guest: Guest, change: () => void): void {
    const beforeMs = this.#countedMs(guest)
    change()
    guest.bootedMs += this.#countedMs(guest) - beforeMs
    this.#acknowledge(guest)
  }

  // Methods for synchronous copies (pairing.ts)

  stall(vm: VmId, by: Stall, isStalled: boolean): void {
    const guest = this.#host.guests.get(vm)
    if (guest === undefined || guest.stalls.has(by) === isStalled) return
    if (isStalled) guest.stalls.add(by)
    else guest.stalls.delete(by)
    const sinceMs = guest.stalls.size === 0 ? undefined : (guest.stalledMs ?? this.#world.nowMs)
    this.#keepingCount(guest, () => (guest.stalledMs = sinceMs))
    if (by === 'copy' || by === 'read') return
    this.#world.changes++
    if (by === 'suspend') return
    if (by === 'data' && isStalled) this.#host.starved++
    const [begins, ends] = by === 'data' ? ['waits for data', 'has its data'] : ['is frozen', 'is thawed']
    this.#world.record(`${this.#name}: ${vm} ${isStalled ? begins : ends}`)
    this.#tell(guest, { kind: 'changed', machine: describe(guest) })
  }

  isFrozen(vm: VmId): boolean {
    return this.#host.guests.get(vm)?.stalls.has('fence') === true
  }

  /** Returns whether the current peer process has started or found the guest. */
  knows(vm: VmId): boolean {
    return this.#host.guests.get(vm)?.knownTo === this.#life
  }

  countOf(vm: VmId): number {
    const guest = this.#host.guests.get(vm)
    return guest === undefined ? 0 : this.#count(guest)
  }

  onEvent(handler: (event: MachineEvent) => void): void {
    this.#handlers.push(handler)
  }

  serialLog(vm: VmId, lines: number, done: Done<string[]>): void {
    this.#later({ min: 1, max: 2 }, done, () => this.#lines(vm, Math.min(lines, LINES_MAX)))
  }

  usage(done: Done<MachineUsage[]>): void {
    this.#later({ min: 1, max: 2 }, done, () =>
      [...this.#host.guests.values()].map((guest) => {
        const counts = this.#count(guest) - guest.base
        return {
          vm: guest.machine.vm,
          cpuSeconds: (counts * COUNT_MS) / 20_000,
          memoryBytes: (guest.machine.spec.reserve ?? guest.machine.spec).memoryMiB * 1024 ** 2,
          diskReadBytes: 512,
          diskWrittenBytes: counts * 512,
        }
      }),
    )
  }

  forget(vm: VmId, done: Done<void>): void {
    this.#later({ min: 1, max: 2 }, done, () => {
      const guest = this.#host.guests.get(vm)
      if (guest !== undefined) throw illegal(guest.machine.name, 'forgotten')
      this.#host.logs.delete(vm)
      this.#host.epochs.delete(vm)
      this.#host.folders.delete(vm)
    })
  }

  // Methods for checkers and fault injection

  /** The guests whose processes run now, whatever the peers believe. */
  runningGuests(): RunningGuest[] {
    return [...this.#host.guests.values()]
      .filter(({ stalls, state }) => state === 'running' && !stalls.has('fence') && !stalls.has('suspend'))
      .map((guest) => {
        const { vm, epoch } = guest.machine
        return { host: this.#name, vm, epoch, count: this.#count(guest) }
      })
  }

  /** Ends the guest's process. */
  crashGuest(vm: VmId): void {
    const guest = this.#host.guests.get(vm)
    if (guest !== undefined) this.#end(guest, 'crashed')
  }

  /** The guest shuts itself down. */
  shutDownGuest(vm: VmId): void {
    const guest = this.#host.guests.get(vm)
    if (guest !== undefined) this.#end(guest, 'shutdown')
  }

  /** The guest suspends itself. */
  suspendGuest(vm: VmId): void {
    const guest = this.#host.guests.get(vm)
    if (guest?.state === 'running' && guest.paused === undefined) this.#pause(guest, 'asleep')
  }

  /** The guest ignores the power button from now on. */
  hangGuest(vm: VmId): void {
    const guest = this.#host.guests.get(vm)
    if (guest !== undefined) guest.hangs = true
  }

  /** The peer's process ends now. Its guests continue. */
  crash(): void {
    this.#dead = true
    if (this.#host.life === this.#life) this.#host.listener = undefined
  }

  /** The host loses power: the peer and the guests end. */
  powerCut(): void {
    this.crash()
    for (const guest of this.#host.guests.values()) this.#end(guest, 'killed')
  }

  /** Returns the same host's hypervisor for the peer's next process. */
  reopen(disks: SimDisks): SimHypervisor {
    this.crash()
    return new SimHypervisor(this.#world, this.#name, disks, { times: this.#times, found: this })
  }

  #count(guest: Guest): number {
    return guest.base + Math.max(0, Math.floor((this.#countedMs(guest) - guest.bootedMs) / COUNT_MS))
  }

  #countedMs({ pausedMs = Infinity, stalledMs = Infinity }: Guest): number {
    return Math.min(pausedMs, stalledMs, this.#world.nowMs)
  }

  #end(guest: Guest, why: Ended['why']): void {
    const { vm, epoch } = guest.machine
    const count = this.#count(guest)
    this.#host.guests.delete(vm)
    this.#world.changes++
    if (guest.state === 'running') this.#stopCounting(guest, why === 'shutdown')
    this.#disks.release(vm)
    this.#world.record(`${this.#name}: ${vm} ended (${why}) under ${printEpoch(epoch)}, count=${count}`)
    this.#tell(guest, { kind: 'exited', vm, epoch, why })
    for (const run of [...this.#host.onEnd, ...guest.onEnd]) run(vm, why)
  }

  /** Writes the final value of the simulated guest's counter to its disk and its serial log. */
  #stopCounting(guest: Guest, off: boolean): void {
    const { vm } = guest.machine
    const count = this.#count(guest)
    const session = this.#host.logs.get(vm)?.at(-1)
    if (session !== undefined) Object.assign(session, { to: count, off })
    this.#flush(guest)
  }

  /** Writes the current value of the simulated guest's counter to its disk, so that the disk matches the serial log. */
  #flush(guest: Guest): void {
    const { vm } = guest.machine
    const count = this.#count(guest)
    const bytes = this.#disks.chunkLength(vm, COUNTER_CHUNK)
    if (bytes > 0 && count > guest.base)
      this.#disks.writeChunk(vm, COUNTER_CHUNK, counterContent(count, bytes))
  }

  /**
   * Reports an event to the current peer process if that process knows the guest, and otherwise to the next caller of
   * `inspect`.
   */
  #tell(guest: Guest, event: MachineEvent): void {
    if (this.#host.listener !== undefined && guest.knownTo === this.#host.life) this.#host.listener(event)
    else this.#host.untold.push(event)
  }

  #lines(vm: VmId, most: number): string[] {
    const guest = this.#host.guests.get(vm)
    const sessions = this.#host.logs.get(vm) ?? []
    const count = guest?.state === 'running' ? this.#count(guest) : undefined
    return serialLines(sessions, most, {
      count,
      booting: guest !== undefined && guest.bootedMs > this.#world.nowMs,
    })
  }

  #ms({ min, max }: Ms): number {
    return min + this.#random() * (max - min)
  }

  #fail<T>(done: Done<T>, error: GodwitError): void {
    this.#later({ min: 1, max: 2 }, done, () => {
      throw error
    })
  }

  #later<T>(ms: Ms, done: Done<T>, run: () => T): void {
    this.#world.after(this.#ms(ms), () => {
      if (!this.#dead) done(outcomeOf(run))
    })
  }
}

const isExecuting = ({ pausedMs, stalls, state }: Guest): boolean =>
  state === 'running' && pausedMs === undefined && stalls.size === 0

const isReadOnly = (spec: VmSpec, slot: number): boolean =>
  diskIn(spec, slot)?.media === 'cdrom' || isImageOf(spec, diskIn(spec, slot) ?? { slot })

const describe = (guest: Guest): Machine => {
  const { machine, pid } = guest
  const { vm, epoch, spec } = machine
  return { vm, epoch, ...stateOf(guest), pid, spec: writeSpec(spec) }
}

function stateOf({ arrived, paused, stalls, state }: Guest): Pick<Machine, 'state' | 'paused' | 'arrived'> {
  if (state === 'held' || state === 'awaiting')
    return arrived === undefined ? { state: 'held', ...(paused && { paused }) } : { state: 'held', arrived }
  if (stalls.has('fence')) return { state: 'paused', paused: 'fenced' }
  if (stalls.has('data') && paused === undefined) return { state: 'paused', paused: 'no-data' }
  return paused === undefined ? { state: 'running' } : { state: 'paused', paused }
}

const gone = (vm: string): GodwitError =>
  new GodwitError({ code: 'HYPERVISOR', vm, why: 'it ended while it started' })

const illegal = (vm: string, wanted: string): GodwitError =>
  new GodwitError({ code: 'ILLEGAL_STATE', vm, state: 'running', wanted })

/**
 * Returns the slot of the disk to which a guest writes its counter. For a container it is not slot 0, because a
 * container never writes to its image.
 */
const countingSlot = (spec: VmSpec): number =>
  isContainer(spec) ? (slotted(spec).find(({ mount }) => mount !== undefined)?.slot ?? CHANGES_SLOT) : 0
