/**
 * Judges load by hindsight: adds up the recorded loads of a host's VMs, and asks how much would have been above the
 * threshold. That needs no forecast, and separates VMs that peak together. It counts the amount of overload and not its
 * duration: fewer overloaded hours are easiest to get by piling all busy VMs on one host.
 */
import type { Host, Piece } from './pieces.ts'
import type { Policy } from './policy.ts'
import type { Load, Snapshot } from './snapshot.ts'
import type { Reason } from './steps.ts'
import type { Search, Work } from './work.ts'

const HOUR_MS = 3_600_000
/** Sustained load is assumed to continue for this long. */
const AHEAD_HOURS = 2
/** Recorded load of this age counts half. */
const HALF_LIFE_HOURS = 12
/** The extra weight of load above a host's whole capacity, because such load slows the guests down. */
const UNMET_EXTRA = 6
/** An hour of overload is an hour in which a host is this share of its capacity above the threshold. */
const OVERLOAD_SHARE = 0.2
/** The number of load values that take as long to process as one evaluation, the planner's unit of work. */
const VALUES_PER_EVALUATION = 16

const CAPACITIES: Readonly<Record<keyof Load, (host: Host['given'], policy: Policy) => number>> = {
  cpu: ({ capacity }) => capacity.cpus,
  memory: ({ capacity }) => capacity.memoryMiB,
  disk: (_, policy) => policy.diskBytesPerSecond,
}

/** A time series of load. `lasting` is the load that was sustained for the policy's `lastsMs`. */
type Line = { readonly values: Float32Array; readonly peak: number; readonly lasting: number }
type HostLine = Line & { readonly version: number; excess?: number }
type Strain = Extract<Reason, { code: 'load' }>

/**
 * The load on one resource (CPU, memory or disk). The load series of hosts and of pieces (VMs, or sets of VMs that move
 * together) are summed when they are first needed.
 */
class Resource {
  readonly name: keyof Load
  readonly #policy: Policy
  readonly #work: Work
  /** The weight of each recorded load value, in hours. Older values weigh less. */
  readonly #weights: Float32Array
  /**
   * The weight of sustained load, in hours. Sustained load also stands in for the part of a day that the recorded
   * values do not cover.
   */
  readonly #aheadHours: number
  readonly #lastingSteps: number
  readonly #none: Line
  readonly #pieces = new Map<Piece, Line>()
  readonly #hosts = new Map<Host, HostLine>()

  constructor(
    name: keyof Load,
    policy: Policy,
    work: Work,
    { stepMs, steps }: { stepMs: number; steps: number },
  ) {
    this.name = name
    this.#policy = policy
    this.#work = work
    this.#weights = new Float32Array(steps)
    const fading = 0.5 ** (stepMs / HOUR_MS / HALF_LIFE_HOURS)
    for (let at = steps - 1, hours = stepMs / HOUR_MS; at >= 0; at--, hours *= fading)
      this.#weights[at] = hours
    const unknownHours =
      (HALF_LIFE_HOURS / Math.LN2) * Math.max(0, fading ** steps - 0.5 ** (24 / HALF_LIFE_HOURS))
    this.#aheadHours = AHEAD_HOURS + unknownHours
    this.#lastingSteps = Math.max(1, Math.ceil(policy.lastsMs / stepMs))
    this.#none = { values: new Float32Array(steps), peak: 0, lasting: 0 }
  }

  capacity(host: Host): number {
    return CAPACITIES[this.name](host.given, this.#policy) || 1
  }

  /**
   * Returns the host's load above the threshold times its hours, with the piece (a VM, or VMs that move together)
   * `plus` added and the piece `minus` removed.
   */
  excess(host: Host, plus?: Piece, minus?: Piece): number {
    const own = this.ofHost(host)
    if (plus === undefined && minus === undefined)
      return (own.excess ??= this.#above(host, own, this.#none, this.#none))
    return this.#above(host, own, this.#ofPiece(plus), this.#ofPiece(minus))
  }

  ofHost(host: Host): HostLine {
    const known = this.#hosts.get(host)
    if (known?.version === host.version) return known
    const line = { ...this.#added(host.pieces.map((piece) => this.#ofPiece(piece))), version: host.version }
    this.#hosts.set(host, line)
    return line
  }

  #above(host: Host, own: Line, plus: Line, minus: Line): number {
    const capacity = this.capacity(host)
    const limit = this.#policy.moveAbove * capacity
    this.#work.add(2)
    if (own.peak + plus.peak <= limit) return 0
    const weights = this.#weights
    const base = own.values
    const more = plus.values
    const less = minus.values
    let excess = this.#aheadHours * counted(own.lasting + plus.lasting - minus.lasting, limit, capacity)
    for (let at = 0; at < weights.length; at++) {
      const load = (base[at] as number) + (more[at] as number) - (less[at] as number)
      if (load > limit) excess += counted(load, limit, capacity) * (weights[at] as number)
    }
    this.#work.add(Math.ceil(weights.length / VALUES_PER_EVALUATION))
    return excess
  }

  #ofPiece(piece: Piece | undefined): Line {
    if (piece === undefined) return this.#none
    let line = this.#pieces.get(piece)
    if (line !== undefined) return line
    const lines = piece.vms.map(({ load }) => this.#ofValues(load?.[this.name]))
    line = lines.length === 1 ? (lines[0] as Line) : this.#added(lines)
    this.#pieces.set(piece, line)
    return line
  }

  #ofValues(all: Float32Array | undefined): Line {
    const steps = this.#weights.length
    const recent = this.#lastingSteps
    if (all === undefined || all.length < steps) return this.#none
    const values = all.length === steps ? all : all.subarray(-steps)
    // The sustained load is the lower quartile of the recent values, so that a short dip does not end it.
    const lasting =
      steps < recent ? 0 : (values.slice(-recent).sort()[Math.floor((recent - 1) / 4)] as number)
    return { values, peak: peakOf(values), lasting }
  }

  #added(lines: readonly Line[]): Line {
    const values = new Float32Array(this.#weights.length)
    let lasting = 0
    for (const { values: more, lasting: held } of lines) {
      for (let at = 0; at < values.length; at++) values[at] = (values[at] as number) + (more[at] as number)
      lasting += held
    }
    this.#work.add(Math.ceil((2 * (1 + lines.length) * values.length) / VALUES_PER_EVALUATION))
    return { values, peak: peakOf(values), lasting }
  }
}

const counted = (load: number, limit: number, capacity: number): number =>
  Math.max(0, load - limit) + UNMET_EXTRA * Math.max(0, load - Math.max(limit, capacity))

function peakOf(values: Float32Array): number {
  let peak = 0
  for (let at = 0; at < values.length; at++) if ((values[at] as number) > peak) peak = values[at] as number
  return peak
}

/** The rounding noise in hours of overload. Sums of 32-bit floats differ this much depending on their order. */
export const NOISE_HOURS = 1e-3

/** Measures the load on all resources in hours of overload. Without recorded load, every result is 0. */
export class Loads {
  /** The length of the recorded load that is considered. */
  readonly spanMs: number
  readonly #resources: readonly Resource[]
  readonly #work: Work

  constructor(snapshot: Snapshot, policy: Policy, work: Work) {
    const { stepMs = 0, vms } = snapshot
    const steps = stepMs === 0 ? 0 : Math.min(stepsOf(snapshot), Math.ceil(policy.windowMs / stepMs))
    this.spanMs = steps * stepMs
    this.#work = work
    this.#resources = (Object.keys(CAPACITIES) as (keyof Load)[])
      .filter((name) => steps > 0 && vms.some(({ load }) => load?.[name] !== undefined))
      .map((name) => new Resource(name, policy, work, { stepMs, steps }))
  }

  /** Sums the load series of all hosts in advance, so that no later call takes long. */
  *prepare(hosts: readonly Host[]): Search {
    for (const resource of this.#resources)
      for (const host of hosts) {
        resource.excess(host)
        if (this.#work.isPauseDue()) yield
      }
  }

  hours(host: Host, plus?: Piece, minus?: Piece): number {
    let hours = 0
    for (const each of this.#resources) hours += each.excess(host, plus, minus) / each.capacity(host)
    return hours / OVERLOAD_SHARE
  }

  /**
   * Returns the hours of overload that a piece (a VM, or VMs that move together) would add to a host, or that it causes
   * on its present host.
   */
  harm(piece: Piece, host: Host): number {
    return piece.host === host
      ? this.hours(host) - this.hours(host, undefined, piece)
      : this.hours(host, piece) - this.hours(host)
  }

  /**
   * Returns the hours of overload that a move or swap saves. The result is negative if any resource gets worse, so that
   * two resources never send a VM back and forth.
   */
  relief(piece: Piece, to: Host, back?: Piece): number {
    const from = piece.host as Host
    let hours = 0
    for (const each of this.#resources) {
      const saved =
        each.excess(from) + each.excess(to) - each.excess(from, back, piece) - each.excess(to, piece, back)
      const part = saved / each.capacity(from) / OVERLOAD_SHARE
      if (part < -NOISE_HOURS) return part
      hours += Math.max(0, part)
    }
    return hours
  }

  /** Returns the most loaded resource of a host, by sustained load or by peak load. */
  strain(host: Host, by: 'lasting' | 'peak'): Strain {
    let worst: Strain = {
      code: 'load',
      host: host.given.name,
      resource: 'cpu',
      percent: 0,
      isNow: by === 'lasting',
    }
    for (const each of this.#resources) {
      const percent = Math.round((100 * each.ofHost(host)[by]) / each.capacity(host))
      if (percent > worst.percent) worst = { ...worst, resource: each.name, percent }
    }
    return worst
  }
}

/** Returns the number of values in each load series of the planner's snapshot of a site. */
export function stepsOf({ vms }: Snapshot): number {
  for (const { load } of vms) {
    const series = load?.cpu ?? load?.memory ?? load?.disk
    if (series !== undefined) return series.length
  }
  return 0
}
