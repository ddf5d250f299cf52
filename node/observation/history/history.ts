/**
 * Keeps the load history of this host and its VMs: reads the counters every 10 s, and performs the effects of rings.ts
 * on the store. A disk that cannot be written costs history, and nothing else.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import { TREND_DAYS } from '../../../protocols/limits.ts'
import type { HistoryStore } from '../../../storage/history-store.ts'
import type { Events } from '../../base/events/event-log.ts'
import { attempt, type Routine, Runner, waitFor } from '../../base/routine.ts'
import type { HostFacts } from './host-facts.ts'
import type { Guests, MachineUsage } from '../../drivers/guests.ts'
import { type Block, decodeBlock, encodeBlock } from './block.ts'
import { fullInMs, growthOf } from './disk-trend.ts'
import { partsOf, type Points, PointsReader, type Query } from './points.ts'
import { type Counted, valuesBetween, type VmCounters } from './rates.ts'
import {
  blocksToResume,
  type Effect,
  flush,
  isElsewhere,
  newRings,
  openBlock,
  record,
  resume,
  type Rings,
} from './rings.ts'
import { floorTo, HOST, type Subject, type Tier, TIERS, type Values } from '../../rpc/history-tiers.ts'
import { type HostedVm, UsageLedger, usedIn } from './usage.ts'

type Ports = {
  readonly clock: Clock
  readonly events: Events
  readonly host: Pick<HostFacts, 'counters'>
  readonly drivers: { readonly guests: Pick<Guests, 'usage'> }
  /** The store for the load history of this host and its VMs. Without a store, no history is kept. */
  readonly loadHistory?: HistoryStore
}
type Dependencies = {
  readonly peerName: string
  /** Returns the size of a VM of this host, or undefined for any other VM. */
  size(vm: string): { readonly cpus: number; readonly memoryMiB: number } | undefined
  /** Returns the VMs that the site's log assigns to this host. */
  hosted?(): readonly HostedVm[]
  /** Returns the present time by most peers' clocks, under which the VMs' usage is booked. */
  meshTimeMs(): number
}

export type DiskHistory = {
  /** The share of the disk that was in use on each of the last days before today, the newest last. */
  readonly daily: readonly number[]
  /** The growth in bytes a day, or undefined while the history is too short. */
  readonly growthBytes: number | undefined
  /** The wall time at which the disk will be full. */
  readonly fullAtMs: number | undefined
}

const [{ stepMs: READ_MS }, { stepMs: TREND_MS }, { stepMs: HOUR_MS, blockMs: DAY_MS }] = TIERS
/** The longest gap between two readings from which a rate is computed. */
const PAUSE_MS = 60_000
/**
 * The number of stored blocks of load history that are read in one batch: up to 40 KB for 50 VMs. Other work runs
 * between batches.
 */
const BLOCKS_AT_ONCE = 32

export class LoadHistory {
  readonly usage: UsageLedger | undefined
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #runner: Runner
  readonly #rings: Rings
  #counted: Counted | undefined
  #latest: { readonly atMs: number; readonly values: ReadonlyMap<Subject, Values> } | undefined
  #disk: DiskHistory | undefined
  #trendMs = Number.NEGATIVE_INFINITY
  #isWritable = true

  constructor(ports: Ports, deps: Dependencies) {
    this.#ports = ports
    this.#deps = deps
    this.#runner = new Runner(ports.clock)
    this.usage = ports.loadHistory && new UsageLedger(ports.loadHistory)
    const keys = ports.loadHistory?.keys ?? []
    this.#rings = newRings(({ name }) =>
      keys.filter((key) => key.startsWith(`${name}/`)).map((key) => Number(key.slice(name.length + 1))),
    )
  }

  start(): void {
    if (this.#runner.isStopped || this.#ports.loadHistory === undefined) return
    this.#runner.run(this.#read())
    this.#next()
  }

  /**
   * Stops reading the load counters, and writes the unsaved values of the load history. The store is closed only after
   * all writes.
   */
  stop(): void {
    if (this.#runner.isStopped) return
    this.#runner.stop()
    this.#perform(flush(this.#rings))
    this.usage?.flush()
  }

  /** Returns the values of the latest 10 s interval, with their age. */
  latest(): { readonly ageMs: number; readonly values: ReadonlyMap<Subject, Values> } | undefined {
    const { clock } = this.#ports
    return this.#latest && { values: this.#latest.values, ageMs: clock.nowMs() - this.#latest.atMs }
  }

  /** Returns the last counters that were read for the VMs that run here. */
  counters(): ReadonlyMap<Subject, VmCounters> {
    return this.#counted?.vms ?? new Map()
  }

  disk(): DiskHistory | undefined {
    return this.#disk
  }

  *points(query: Query): Routine<Points> {
    const reader = new PointsReader(query)
    const parts = partsOf(this.#rings, query)
    while (parts.length > 0) {
      const blocks = yield* this.#blocks(parts.splice(0, BLOCKS_AT_ONCE))
      for (const { block, tier } of blocks) reader.take(tier, block)
    }
    return reader.result()
  }

  /**
   * Schedules the next reading of the load counters for a multiple of READ_MS on the wall clock, so that each step of
   * the load history has one reading. A timer that fired a little early does not cause a second reading at once.
   */
  #next(): void {
    const leftMs = READ_MS - (this.#ports.clock.wallMs() % READ_MS)
    this.#runner.after(leftMs < READ_MS / 2 ? leftMs + READ_MS : leftMs, () => {
      this.#runner.run(this.#read())
      this.#next()
    })
  }

  *#read(): Routine {
    const { clock, drivers, host } = this.#ports
    const usage = yield* attempt(waitFor<MachineUsage[]>((done) => drivers.guests.usage(done)))
    const vms = (usage.ok ? usage.value : []).flatMap((each) => {
      const size = this.#deps.size(each.vm)
      return size === undefined ? [] : [[each.vm, { ...each, ...size }] as const]
    })
    const isRecent = clock.nowMs() - (this.#counted?.atMs ?? 0) < PAUSE_MS
    const before = isRecent ? this.#counted : undefined
    const now = { atMs: clock.nowMs(), host: host.counters(), vms: new Map(vms) }
    this.#counted = now
    const values = valuesBetween(before, now)
    // The first reading gives no rates, nor does the first reading after the machine was suspended.
    if (before === undefined) return
    this.#latest = { atMs: now.atMs, values }
    const atMs = clock.wallMs() - READ_MS / 2
    const hosted = this.#deps.hosted?.() ?? []
    this.usage?.add(
      this.#deps.meshTimeMs() - READ_MS / 2,
      hosted.map((vm) => usedIn(now.atMs - before.atMs, vm, now.vms.get(vm.id), values.get(vm.id))),
    )
    // After a restart or a jump of the clock, blocks of the load history for this time may already be on disk, so they
    // are read first.
    if (isElsewhere(this.#rings, atMs)) {
      const stored = yield* attempt(this.#blocks(blocksToResume(this.#rings, atMs)))
      this.#perform(resume(this.#rings, atMs, stored.ok ? stored.value : []))
    }
    this.#perform(record(this.#rings, atMs, values))
    yield* this.#updateTrend(now)
  }

  *#blocks(
    parts: readonly { readonly tier: Tier; readonly startMs: number }[],
  ): Routine<{ tier: Tier; block: Block }[]> {
    const { loadHistory: history } = this.#ports
    if (history === undefined || parts.length === 0) return []
    const keys = parts.map(({ startMs, tier }) => keyOf(tier, startMs))
    const stored = yield* waitFor<readonly (Uint8Array | undefined)[]>((done) => history.read(keys, done))
    return parts.flatMap(({ startMs, tier }, at) => {
      const open = openBlock(this.#rings, tier)
      const value = stored[at]
      const block = open?.startMs === startMs ? open : value && decodeBlock(tier, value)
      return block === undefined ? [] : [{ tier, block }]
    })
  }

  #perform(effects: readonly Effect[]): void {
    if (effects.length === 0) return
    this.#ports.loadHistory?.write(changesOf(effects), (outcome) => {
      const { events } = this.#ports
      const { peerName: peer } = this.#deps
      if (!outcome.ok && this.#isWritable)
        events.record('history-unwritable', { peer, why: describeFailure(outcome.failure) })
      if (outcome.ok && !this.#isWritable) events.record('history-writable', { peer })
      this.#isWritable = outcome.ok
    })
  }

  *#updateTrend({ atMs, host: { diskFreeBytes, diskTotalBytes } }: Counted): Routine {
    if (atMs - this.#trendMs < TREND_MS || diskTotalBytes === 0) return
    this.#trendMs = atMs
    const wallMs = this.#ports.clock.wallMs()
    const endMs = floorTo(wallMs, READ_MS)
    const days = yield* this.#diskUsed(endMs, DAY_MS, TREND_DAYS)
    const trends = [
      { used: yield* this.#diskUsed(endMs, HOUR_MS, 7 * 24), stepMs: HOUR_MS },
      { used: yield* this.#diskUsed(endMs, TREND_MS, 72), stepMs: TREND_MS },
    ]
    const growth = trends.map(growthOf).find((each) => each !== undefined)
    const inMs = fullInMs(diskFreeBytes, trends)
    this.#disk = {
      daily: Array.from(days.subarray(0, -1)).flatMap((each) =>
        Number.isNaN(each) ? [] : [each / diskTotalBytes],
      ),
      growthBytes: growth && growth.perMs * DAY_MS,
      fullAtMs: inMs && wallMs + inMs,
    }
  }

  *#diskUsed(endMs: number, stepMs: number, points: number): Routine<Float64Array> {
    const read = yield* attempt(this.points({ endMs, stepMs, points, subject: HOST, measures: ['diskUsed'] }))
    return (read.ok ? read.value.get(HOST)?.diskUsed : undefined) ?? new Float64Array()
  }
}

export const changesOf = (effects: readonly Effect[]): Parameters<HistoryStore['write']>[0] =>
  effects.map((effect) =>
    effect.kind === 'put'
      ? { key: keyOf(effect.tier, effect.block.startMs), value: encodeBlock(effect.block) }
      : { key: keyOf(effect.tier, effect.startMs), value: undefined },
  )

/** Returns the store key of a block of the load history. The time is padded, so that keys sort by time. */
const keyOf = ({ name }: Tier, startMs: number): string => `${name}/${String(startMs).padStart(16, '0')}`
