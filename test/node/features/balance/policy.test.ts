/** The pure parts of balancing: the file of a policy, joined load, and the order of steps. */
import test from 'ava'
import {
  addHost,
  addVm,
  carriedOver,
  isMeasured,
  lengthOf,
  loadOf,
  unreadFrom,
} from '../../../../node/observation/history/site-load.ts'
import { nextActions, whyInVain } from '../../../../node/features/moves/plans/plan-rule.ts'
import { DEFAULT_POLICY } from '../../../../node/placement/planner/policy.ts'
import { finish } from '../../../../node/placement/planner/work.ts'
import { jobSteps } from '../../../../node/placement/policy/advice.ts'
import { parsePolicy } from '../../../../node/placement/policy/policy-text.ts'
import {
  isOpen,
  resolved,
  type SitePolicy,
  spelledOut,
} from '../../../../node/placement/policy/site-policy.ts'
import type { Plan } from '../../../../node/state/plans.ts'
import { must } from '../../../../protocols/outcome.ts'
import { POLICY_EXAMPLE } from '../../../docs/policy-page.ts'

const read = (text: string): SitePolicy => resolved(must(parsePolicy(text, 'policy.yaml')))

test("the defaults are the planner's, also when they are written out", (t) => {
  t.deepEqual(read('{}').planner, DEFAULT_POLICY)
  t.deepEqual(read(JSON.stringify(spelledOut(read('{}')))), read('{}'))
})

test('values are read as people write them, and others follow', (t) => {
  for (const share of ['50%', '50 %', '50', '0.5'])
    t.like(read(`thresholds.move: ${share}`).planner, { noticeAbove: 0.5, moveAbove: 0.5 })
  t.like(read('lasts: 30s\nsleep: yes'), {
    stepMs: 10_000,
    planner: { windowMs: 2_880_000, sleepAfterMs: 120_000 },
  })
  t.like(read('lasts: 30s\nsleep: on\nsleepAfter: 24h'), {
    stepMs: 300_000,
    planner: { windowMs: 86_400_000 },
  })
})

test('a mistake is refused with its key', (t) => {
  for (const [text = '', key] of [
    ['', 'document'],
    ['mode: manual', 'mode'],
    ['lasts: 10', 'lasts'],
    ['thresholds: { notice: 90%, move: 80% }', 'thresholds'],
    ['hours: cheapest', 'hours'],
    ['prices: { unit: EUR, hourly: [0,25] }', 'prices.hourly'],
  ])
    t.like(parsePolicy(text, ''), { failure: { key } }, text)
})

test('hours cross midnight, or follow the prices', (t) => {
  const open = (text: string): number[] =>
    [...Array(24).keys()].filter((hour) => isOpen(read(text), () => ({ day: 0, minute: hour * 60 })))
  t.deepEqual(open('hours: 22:00-02:00'), [0, 1, 22, 23])
  t.true(open(POLICY_EXAMPLE).includes(3) && !open(POLICY_EXAMPLE).includes(18))
})

test("a moved VM's load is joined, and outlives the sleep of its earlier host", (t) => {
  const stretch = { endMs: 100_000, stepMs: 10_000, points: 6 }
  const size = { cpus: 2, memoryMiB: 100 }
  const first = finish(carriedOver(undefined, stretch, () => true))
  addHost(first, 'old', 3, 6, { memory: [null, 1, 1] })
  addVm(first, 'web', size, 3, { cpu: [null, 25, 50], steal: [null, 25, 50], memory: [null, 1, 1] })
  const next = finish(carriedOver(first, { ...stretch, endMs: 110_000 }, () => true))
  addHost(next, 'new', 4, 6, { memory: [1, 1] })
  addVm(next, 'web', size, 4, { cpu: [0, 75], memory: [1, 1] })
  t.deepEqual(loadOf(next, 'web', lengthOf(next)).cpu, Float32Array.of(1, 2, 1.5))
  t.deepEqual(
    [unreadFrom(next, 'old'), isMeasured(next, 'old', 112_000), isMeasured(next, 'new', 112_000)],
    [4, false, true],
  )
})

test('steps run one at a time, and fall with those whose room they need', (t) => {
  const move = (name: string, from: string, to: string) => ({
    kind: 'move',
    subject: name,
    name,
    from,
    to,
    goal: 'load',
    why: name,
    gain: 1,
    costBytes: 1,
  })
  const plan = {
    kind: 'rebalance',
    isEager: true,
    steps: jobSteps([move('a', '1', '2'), move('b', '3', '1'), move('c', '4', '2')]),
  } as Plan
  Object.assign(plan.steps[0] ?? {}, { state: 'running' })
  t.deepEqual([...nextActions(plan, [])], [[0, 'follow']])
  Object.assign(plan.steps[0] ?? {}, { state: 'failed' })
  t.deepEqual(
    [whyInVain(plan, 1), whyInVain(plan, 2)],
    ['it needs the move of a, which did not succeed', undefined],
  )
})
