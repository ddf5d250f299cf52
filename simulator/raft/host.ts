/**
 * A simulated host: one process with a clock, one disk, and a member of each of its groups. It can be down (a crash
 * keeps synced writes and a prefix of the rest), or suspended, which delays everything, and its clock can run fast,
 * slow, or jump. Ticks are counted and not scheduled: the host wakes when one of its members has something to do.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { Member } from './member.ts'
import type { RaftDisk } from './disk.ts'
import type { Timeline } from './timeline.ts'

/** The wall time at which simulations start, a day in 2027. */
const EPOCH_MS = 1_800_000_000_000
/** The most messages that can wait in the sockets of a suspended process. */
const INBOX_MAX = 1_024

export class Host {
  readonly number: number
  readonly disk: RaftDisk
  /** The host's members, keyed by the name of their group. */
  readonly members = new Map<string, Member>()
  up = true
  paused = false
  /** A counter that each crash raises, so that callbacks of the crashed process are dropped. */
  life = 0
  /** The offset of the host's wall clock from true time. */
  wallOffsetMs = 0
  /**
   * The version that the host runs: 0 for the current version, 1 for the previous version (version.ts). A change takes
   * effect at a restart.
   */
  version: 0 | 1 = 0
  preVote = true
  readonly #timeline: Timeline
  readonly #tickUs: number
  /** The speed of the host's clock relative to true time. */
  #rate = 1
  #countedTicks = 0
  #countedAtUs: number
  #wakeUs = Infinity
  #inbox: (() => void)[] = []

  constructor(number: number, timeline: Timeline, disk: RaftDisk, tickUs: number, phaseUs: number) {
    this.number = number
    this.disk = disk
    this.#timeline = timeline
    this.#tickUs = tickUs
    this.#countedAtUs = -phaseUs
  }

  /** Returns the clock that the host's members read. */
  get clock(): Clock {
    return {
      nowMs: () => this.#timeline.nowUs / 1_000,
      wallMs: () => this.wallMs,
      after: (delayMs, run) => {
        let open = true
        this.#timeline.after(delayMs * 1_000, () => open && run())
        return { cancel: () => void (open = false) }
      },
    }
  }

  /** Returns the time on the host's wall clock. */
  get wallMs(): number {
    return EPOCH_MS + Math.floor(this.#timeline.nowUs / 1_000 + this.wallOffsetMs)
  }

  get ticks(): number {
    return (
      this.#countedTicks +
      Math.floor(((this.#timeline.nowUs - this.#countedAtUs) * this.#rate) / this.#tickUs + 1e-9)
    )
  }

  /** The clock runs at `rate` from now on. */
  setRate(rate: number): void {
    this.#recount()
    this.#rate = rate
    this.#tickSoon()
  }

  /** The clock jumps by `ticks`, and everything that was due in between is due now. */
  jump(ticks: number): void {
    this.#recount()
    this.#countedTicks += ticks
    this.#tickSoon()
  }

  /** Wakes `member` when one of its timers is due. */
  wakeFor(member: Member): void {
    const ticks = member.dueInTicks()
    if (ticks === Infinity) return
    const { nowUs } = this.#timeline
    const sinceUs = ((nowUs - this.#countedAtUs) * this.#rate) % this.#tickUs
    const atUs = nowUs + Math.ceil((Math.max(1, ticks) * this.#tickUs - sinceUs) / this.#rate)
    if (atUs < this.#wakeUs) this.#wakeAt(atUs)
  }

  pause(): void {
    this.paused = true
  }

  /**
   * Resumes a suspended process.
   * @param counts Whether the clock kept running during the suspension.
   */
  resume(counts: boolean): void {
    if (!this.paused) return
    this.paused = false
    if (!counts) {
      const ticks = Math.max(...[...this.members.values()].map(({ toldTicks }) => toldTicks), 0)
      this.#recount()
      this.#countedTicks = Math.max(ticks + 1, 0)
    }
    for (const run of this.#inbox.splice(0)) {
      if (this.paused || !this.up) return
      run()
    }
    this.#tickSoon()
  }

  /** Calls `run` now or, if the process is suspended, when it resumes. The call is dropped if the process ends first. */
  whenAwake(run: () => void): void {
    if (!this.up) return
    if (!this.paused) return run()
    if (this.#inbox.length < INBOX_MAX) this.#inbox.push(run)
  }

  /**
   * Cuts the host's power.
   * @returns How many writes were lost.
   */
  crash(tear: boolean): number {
    this.up = false
    this.paused = false
    this.life++
    this.#inbox = []
    this.#wakeUs = Infinity
    return this.disk.crash(tear)
  }

  started(): void {
    this.up = true
    this.#tickSoon()
  }

  #recount(): void {
    const { ticks } = this
    const { nowUs } = this.#timeline
    // The part of the current tick that has already elapsed is carried over to the new count.
    const restUs = ((nowUs - this.#countedAtUs) * this.#rate) % this.#tickUs
    this.#countedTicks = ticks
    this.#countedAtUs = nowUs - restUs / this.#rate
  }

  #tickSoon(): void {
    this.#wakeAt(this.#timeline.nowUs)
  }

  #wakeAt(atUs: number): void {
    const { life } = this
    this.#wakeUs = atUs
    this.#timeline.after(atUs - this.#timeline.nowUs, () => {
      if (life !== this.life || this.#wakeUs !== atUs) return
      this.#wakeUs = Infinity
      this.whenAwake(() => {
        for (const member of this.members.values()) if (this.up) member.tick()
        for (const member of this.members.values()) if (this.up) this.wakeFor(member)
      })
    })
  }
}
