/** What a run has done, and its summary. */
import { type Claim, CLAIMS } from '../../../simulator/chain/claims/told.ts'
import type { WhyFalse } from './claims.ts'

class Counts extends Map<string, number> {
  add(key: string): void {
    this.set(key, (this.get(key) ?? 0) + 1)
  }

  get total(): number {
    return this.values().reduce((sum, count) => sum + count, 0)
  }

  override toString(): string {
    return [...this]
      .sort(([a], [b]) => a.localeCompare(b))
      .map(([key, count]) => `${key} ${count}`)
      .join(', ')
  }
}

export class Tally {
  /** Steps that have ended well, by name. */
  readonly operations = new Counts()
  readonly faults = new Counts()
  /** Commands that were refused for the moment and were typed again, by command and code. */
  readonly refusals = new Counts()
  /** Claims that were put to the test, by kind. */
  readonly claims = new Counts()
  /** What the commands have asked of the peers. */
  readonly methods = new Set<string>()
  merges = 0
  stepsInMerges = 0
  readsInMerges = 0
  comparisons = 0
  /** Replicas that had deltas when a step began to use them. */
  replicasWithDeltas = 0

  /** Counts a claim that was put to the test. @throws Error unless it has held. */
  judge(claim: Claim, subject: string, whyFalse: WhyFalse): void {
    this.claims.add(claim)
    if (whyFalse !== false) throw new Error(`false claim "${claim}" of ${subject}: ${whyFalse}`)
  }

  /** @param kinds The names of all steps. */
  summary(kinds: readonly string[]): string[] {
    const { comparisons, faults, merges, operations, readsInMerges, refusals, stepsInMerges } = this
    const unmet = kinds.filter((name) => !operations.has(name) && !faults.has(name))
    return [
      `${operations.total} operations: ${operations.toString()}`,
      `${faults.total} faults: ${faults.toString()}`,
      `${merges} merges; ${stepsInMerges} of ${operations.total + faults.total} steps began during one, and guests read ${readsInMerges} times during one`,
      `${comparisons} comparisons of every sector; ${this.replicasWithDeltas} replicas had deltas`,
      `claims tried: ${CLAIMS.map((claim) => `${claim} ${this.claims.get(claim) ?? 0}`).join(', ')}`,
      ...(refusals.size === 0 ? [] : [`typed again after a refusal: ${refusals.toString()}`]),
      `not met: ${unmet.join(', ') || 'nothing'}`,
    ]
  }
}
