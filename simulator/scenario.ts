/**
 * A scenario, and a run of one seed of it. A seed fails when an invariant does not hold after an event or at the end,
 * or when an event throws.
 */
import { World } from './world.ts'

export type Scenario = {
  readonly name: string
  /** One line for `--help`. */
  readonly summary: string
  readonly virtualMs: number
  /** Default number of peers. */
  readonly peers: number
  /** Situations that the scenario is about. A batch of seeds must have reached each at least once. */
  readonly moments: readonly string[]
  /**
   * Sets up the world and schedules the events. `cpuMs` is for the report alone.
   * @returns The conditions that must hold.
   */
  run(world: World, peers: number, moment: (name: string) => void, cpuMs: () => number): ScenarioResult
}

export type ScenarioResult = {
  /** The virtual length of this seed's run, if it differs from the scenario's length. */
  readonly virtualMs?: number
  /**
   * Runs after every event.
   * @throws Violation
   */
  check?(): void
  /**
   * Runs after the last event.
   * @throws Violation
   */
  end?(): void
  /** Figures for the report. */
  counts?(): Readonly<Record<string, number>>
}

/** An invariant that did not hold. `rule` names it, and the message says what was observed. */
export class Violation extends Error {
  override readonly name = 'Violation'
  readonly rule: string

  constructor(rule: string, what: string) {
    super(`${rule}: ${what}`)
    this.rule = rule
  }
}

export type SeedReport = {
  readonly scenario: string
  readonly peers: number
  readonly seed: number
  readonly ok: boolean
  /** The failure in one line. */
  readonly why: string
  /** When the run ended, in virtual ms. */
  readonly atMs: number
  readonly events: number
  readonly hash: string
  /** How often the run reached each situation in the scenario's `moments`, including situations that it never reached. */
  readonly moments: Readonly<Record<string, number>>
  readonly counts: Readonly<Record<string, number>>
  readonly cpuMs: number
  /** The newest lines of the simulation's trace, for a seed that failed. */
  readonly trace: readonly string[]
}

/** The number of trace lines in the report of a failure. */
const TRACE_LINES = 60

type Seed = { readonly seed: number; readonly peers: number; readonly virtualMs?: number }

/**
 * Runs one seed of a scenario.
 * @param cpuMs Returns the CPU time that this thread has used so far. A simulation reads no real clock itself.
 */
export function runSeed(
  scenario: Scenario,
  { seed, peers, virtualMs }: Seed,
  cpuMs: () => number,
): SeedReport {
  const before = cpuMs()
  const world = new World(seed)
  const moments: Record<string, number> = Object.fromEntries(scenario.moments.map((name) => [name, 0]))
  const moment = (name: string): void => {
    const reached = moments[name]
    if (reached === undefined) throw new Error(`${name} is not in the list of moments of ${scenario.name}`)
    moments[name] = reached + 1
    if (reached === 0) world.record(`moment: ${name}`)
  }
  let why = ''
  let result: ScenarioResult = {}
  try {
    result = scenario.run(world, peers, moment, cpuMs)
    world.run(virtualMs ?? result.virtualMs ?? scenario.virtualMs, result.check?.bind(result))
    result.end?.()
  } catch (error) {
    why = error instanceof Violation ? error.message : `exception: ${stackOf(error)}`
    world.record(`failed: ${why.split('\n')[0]}`)
  }
  return {
    scenario: scenario.name,
    peers,
    seed,
    ok: why === '',
    why,
    atMs: Math.round(world.nowMs),
    events: world.steps,
    hash: world.hash(),
    moments,
    counts: result.counts?.() ?? {},
    cpuMs: Math.round(cpuMs() - before),
    trace: why === '' ? [] : world.trace.slice(-TRACE_LINES),
  }
}

export const stackOf = (error: unknown): string =>
  error instanceof Error ? (error.stack ?? error.message).split('\n').slice(0, 6).join('\n') : String(error)
