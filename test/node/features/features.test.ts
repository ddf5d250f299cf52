import test from 'ava'
import { featureFor, type FeatureRow, FEATURES } from '../../../node/features/features.ts'
import { loadAtOnce } from '../../../simulator/features.ts'
import { REQUEST_NAMES } from '../../../node/rpc/request-permissions.ts'

const rows = Object.entries<FeatureRow>(FEATURES)

test('each request loads the feature that has its handler', (t) => {
  t.deepEqual(
    REQUEST_NAMES.filter((method) => featureFor(method) === undefined),
    [],
  )
  for (const [name, row] of rows) {
    const routed = REQUEST_NAMES.filter((method) => featureFor(method) === row)
    t.deepEqual(Object.keys(loadAtOnce(row.load).FEATURE.handlers).sort(), routed.sort(), name)
  }
})

test('a feature with loops says when it is used', (t) => {
  for (const [name, { isUsed, load }] of rows)
    t.is(isUsed !== undefined, loadAtOnce(load).FEATURE.loops !== undefined, name)
})

test('a feature names the kinds of jobs that it resumes', (t) => {
  for (const [name, { load, resumes = [] }] of rows)
    t.deepEqual(Object.keys(loadAtOnce(load).FEATURE.interruptedJobs ?? {}), resumes, name)
})
