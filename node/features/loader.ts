/** Loads the features that this peer uses, and hands their loops to the runner. */
import { type Routine, waitFor } from '../base/routine.ts'
import { type Feature, memory } from '../toolkit/feature.ts'
import type { Loop } from '../toolkit/loops.ts'
import type { Context } from './context.ts'
import { type FeatureRow, FEATURES } from './features.ts'

const loadedAt = memory(() => new Map<FeatureRow, Feature<Context>>())

export function* loadFeature(context: Context, row: FeatureRow): Routine<Feature<Context>> {
  const loaded = loadedAt(context)
  const known = loaded.get(row)
  if (known !== undefined) return known
  const { FEATURE } = yield* waitFor<{ FEATURE: Feature<Context> }>((done) =>
    context.ports.load(row.load, done),
  )
  // Several requests may have loaded the feature at the same time, and its loops must be added only once.
  if (!loaded.has(row)) context.loops.add(FEATURE.loops ?? [])
  loaded.set(row, FEATURE)
  return FEATURE
}

const ROWS = Object.entries<FeatureRow>(FEATURES)

export const FEATURE_LOADING: Loop<Context> = {
  name: 'feature-loading',
  on: 'every-peer',
  due: (context) =>
    ROWS.filter(([, row]) => !loadedAt(context).has(row) && row.isUsed?.(context)).map(([name]) => name),
  delayMs: 0,
  retryMs: 5_000,
  *run(context, name) {
    yield* loadFeature(context, FEATURES[name as keyof typeof FEATURES])
  },
}
