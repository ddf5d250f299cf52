/** Each question, asked once of a network of three sites. */
import test from 'ava'
import type { MeshPlan } from '../../../simulator/plan/mesh-plan.ts'
import { measuresOf } from '../../../simulator/study/question.ts'
import { QUESTIONS } from '../../../simulator/study/questions.ts'
import { Scene } from '../../../simulator/study/scene.ts'
import { type SeedAnswer, STUDY, type StudyJob } from '../../../simulator/study/seed.ts'
import { long } from '../../tier.ts'

const site = { area: '', peers: 1, upMbit: 10, downMbit: 50, cpus: 4, memoryMiB: 4_096 }
const PLAN: MeshPlan = {
  name: 'three',
  sites: ['oslo', 'bergen', 'lima'].map((name) => ({ ...site, name })),
  roundTripMs: [
    [0, 8, 180],
    [8, 0, 180],
    [180, 180, 0],
  ],
  jitter: 0.1,
  loss: [
    [0, 0, 0.01],
    [0, 0, 0.01],
    [0.01, 0.01, 0],
  ],
  lines: [{ name: 'cable', sites: ['lima'], alone: false }],
  images: [{ name: 'till', bytes: 16 * 2 ** 20, site: 'oslo' }],
  vms: [
    { name: 'till', site: 'oslo', memoryMiB: 512, image: 'till' },
    { name: 'till', site: 'lima', memoryMiB: 512, image: 'till' },
  ],
  events: [
    { atMs: 60_000, forMs: 600_000, kind: 'cut', target: 'cable' },
    { atMs: 700_000, forMs: 60_000, kind: 'power', target: 'lima' },
    { atMs: 800_000, forMs: undefined, kind: 'restart', target: 'bergen/1' },
    { atMs: 900_000, forMs: undefined, kind: 'pull', target: 'till' },
    { atMs: 1_000_000, forMs: undefined, kind: 'move', target: 'oslo/till', to: 'bergen' },
  ],
}

function ask(question: string, plan = PLAN, target?: string): SeedAnswer {
  const job: StudyJob = { firstSeed: 1, seeds: 1, question, target, plan }
  return STUDY.run(job, 1, () => 0)
}

for (const question of QUESTIONS)
  test(`${question.name}: every measure has a value, and every check held`, (t) => {
    const answer = ask(question.name)
    t.deepEqual(
      measuresOf(question, PLAN).filter((key) => typeof answer.measures[key] !== 'number'),
      [],
    )
    t.deepEqual(
      [...new Set(answer.checks.map(({ state }) => state))],
      ['run' in question ? 'held' : 'not checked'],
    )
    t.true(answer.findings.length > 0)
    // Series are traffic, and the planner alone sends none.
    t.is(answer.series.length, question.name === 'balance' ? 0 : 6)
    t.log(answer.measures, ...answer.findings.map(({ text }) => text))
  })

test('balance parts two VMs that are busy together, and finds the site that lacks room', (t) => {
  const vm = { site: 'oslo', memoryMiB: 1_500, image: '', cpus: 4, load: 0, busy: { from: 480, until: 720 } }
  const vms = [0.9, 0, 0.9].map((peak, at) => ({ ...vm, name: `vm-${at}`, peak }))
  const { measures } = ask('balance', { ...PLAN, sites: [{ ...site, name: 'oslo', peers: 2 }], vms })
  t.like(measures, { hostsWithoutSpare: 2, overloadHours: 12, moves: 1, hostsAsleep: 0 })
  t.true(Number(measures.balancedOverloadHours) < 1)
})

const apart = (roundTripMs: number): MeshPlan => ({
  ...PLAN,
  roundTripMs: PLAN.roundTripMs.map((row) => row.map((ms) => (ms === 0 ? 0 : roundTripMs))),
  loss: PLAN.loss.map((row) => row.map(() => 0)),
})

test('failover takes as long as the links make it, not as long as in a new mesh', (t) => {
  const [near, far] = [10, 300].map((ms) => ask('failover', apart(ms), 'leader').measures.leaderS ?? NaN)
  t.true(Number(near) <= 0.4, `${near} s`)
  t.true(Number(far) >= 1 && Number(far) <= 2, `${far} s`)
})

long('a formed mesh has the timing that it would find by itself within minutes', (t) => {
  const [fitted, found] = [['mesh' as const], []].map((groups) => {
    const scene = new Scene(apart(120), 1)
    scene.form(groups)
    // Each of three descents takes 128 heartbeats of a resting leader.
    if (groups.length === 0) scene.run(540_000)
    return scene.cluster.leader('mesh')?.node?.context.agreement.mesh.timing?.electionTicks ?? NaN
  })
  t.true(Math.abs(Number(fitted) / Number(found) - 1) <= 0.1, `${fitted} and ${found} ticks`)
})

function withLine(onLine: number, others: number): MeshPlan {
  const names = Array.from({ length: onLine + others }, (_, n) => `s${n}`)
  // The sites on the line are nearest to all, so that they would be the best voters.
  const ms = (a: number, b: number): number =>
    a === b ? 0 : 10 + 10 * [a, b].filter((n) => n >= onLine).length
  return {
    ...PLAN,
    sites: names.map((name) => ({ ...site, name })),
    roundTripMs: names.map((_, a) => names.map((__, b) => ms(a, b))),
    loss: names.map(() => names.map(() => 0)),
    lines: [{ name: 'telco', sites: names.slice(0, onLine), alone: true }],
    images: [],
    vms: [],
    events: [],
  }
}

test('a shared line gets no majority of the voters, and where it must have one the answer says so', (t) => {
  const stops = ({ findings }: SeedAnswer): boolean =>
    findings.some(({ text }) => text.includes('while telco fails'))
  const spread = ask('backbone-cut', withLine(5, 4))
  t.false(stops(spread))
  t.is(typeof spread.measures.leaderS, 'number')
  t.true(stops(ask('failover', withLine(4, 1))))
})
