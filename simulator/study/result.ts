/** The answer to one question of `godwit sim`, with everything that a report needs. JSON: it is written as study.json. */

export type StudyResult = {
  readonly format: 1
  /** The name of the question that `godwit sim` answered, such as 'backbone-cut'. */
  readonly question: string
  /** The question in words, such as 'What happens when the backbone fails?' */
  readonly title: string
  /** The shared uplink, site or image that the question is about, if the operator named one. */
  readonly target?: string
  readonly version: string
  readonly commit: string
  /** The input as it was read: mesh.yaml and its CSV. */
  readonly files: readonly { readonly name: string; readonly text: string }[]
  readonly network: { readonly sites: number; readonly peers: number; readonly vms: number }
  readonly firstSeed: number
  /** The number of seeds that finished. It is less than `wanted` if the run was ended early. */
  readonly seeds: number
  readonly wanted: number
  readonly virtualSeconds: number
  readonly cpuSeconds: number
  /** The measured figures, the most important first. */
  readonly measures: readonly Measure[]
  /**
   * Conclusions for the reader, such as which side keeps the majority and why, each with the number of seeds that
   * agree.
   */
  readonly findings: readonly { readonly text: string; readonly seeds: number }[]
  /** The outcome of each invariant check, with its reason. A check that was not made is never reported as `held`. */
  readonly checks: readonly Check[]
  /** The seed whose first measure is the median. `moments` and `series` come from this seed. */
  readonly shownSeed: number
  readonly moments: readonly { readonly atS: number; readonly text: string }[]
  readonly series: readonly Series[]
}

type Check = {
  readonly name: string
  readonly state: 'held' | 'failed' | 'not checked'
  readonly why: string
}

export type Measure = {
  /** The identifier of the measure. Never rename a key, because programs read it. */
  readonly key: string
  /** The description in reports, such as 'until the mesh has a leader'. */
  readonly label: string
  readonly unit: 's' | 'kbit/s' | 'MB' | '%' | ''
  readonly better: 'less' | 'more' | 'neither'
  /** One value for each seed. `null` means that the awaited event did not happen before the end of the run. */
  readonly values: readonly (number | null)[]
}

/** A value over time, such as the traffic on the uplink of one site. */
type Series = {
  readonly group: string
  readonly name: string
  readonly unit: string
  readonly stepS: number
  readonly values: readonly (number | null)[]
}

/**
 * Returns the median over the seeds, taking the worse of two middle values. `null` means that the awaited event did not
 * happen in that seed.
 */
export const medianOf = (measure: Measure): number | null =>
  worstLast(measure)[Math.floor(measure.values.length / 2)] ?? null

export const worstOf = (measure: Measure): number | null => worstLast(measure).at(-1) ?? null

/** Returns the values from best to worst. `null`, an event that did not happen, is worse than every number. */
function worstLast({ better, values }: Measure): (number | null)[] {
  const sign = better === 'more' ? -1 : 1
  return values.toSorted((a, b) => (a === null ? 1 : b === null ? -1 : sign * (a - b)))
}
