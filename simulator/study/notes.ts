/** Collects a question's results while one seed runs: figures, a timeline, and findings for the reader. */
import type { MeasureKey } from './measures.ts'
import type { StudyResult } from './result.ts'
import type { World } from '../world.ts'

/**
 * A conclusion for the reader. Findings of different seeds count as the same if they have the same `key`, although
 * details in the text may differ.
 */
export type Finding = { readonly key: string; readonly text: string }

export class Notes {
  readonly measures: Partial<Record<MeasureKey, number | null>> = {}
  readonly moments: { readonly atS: number; readonly text: string }[] = []
  readonly findings: Finding[] = []
  readonly series: StudyResult['series'][number][] = []
  readonly #world: Pick<World, 'nowMs'>
  readonly #startMs: number

  constructor(world: Pick<World, 'nowMs'>) {
    this.#world = world
    this.#startMs = world.nowMs
  }

  /** Records a duration, converted to seconds. `ms` is `undefined` if the awaited event did not happen. */
  time(key: MeasureKey, ms: number | undefined): void {
    this.measures[key] = ms === undefined ? null : Math.round(ms / 10) / 100
  }

  figure(key: MeasureKey, value: number): void {
    this.measures[key] = value
  }

  moment(text: string): void {
    this.moments.push({ atS: Math.round((this.#world.nowMs - this.#startMs) / 100) / 10, text })
  }

  finding(text: string, key = text): void {
    this.findings.push({ key, text })
  }

  all(): Pick<Notes, 'findings' | 'measures' | 'moments' | 'series'> {
    const { findings, measures, moments, series } = this
    return { findings, measures, moments, series }
  }
}
