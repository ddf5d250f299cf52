/** What `failover` and `site-loss` answer for protected VMs, from the text of a network file. */
import test from 'ava'
import { describeFailure } from '../../../protocols/errors.ts'
import { must } from '../../../protocols/outcome.ts'
import { describePlan } from '../../../simulator/plan/describe-plan.ts'
import { parsePlan } from '../../../simulator/plan/read-plan.ts'
import { STUDY } from '../../../simulator/study/seed.ts'
import { long } from '../../tier.ts'

const ARMED = 'protect: { rpo: 0 }, failover: automatic'
const REPLICATED = 'protect: { replicas: [dc], rpo: 30 s }'

const read = (hill: string, vm: string, others = '{ name: dc }, { name: kiel }') =>
  parsePlan(
    `sites: [${others}, { name: hill, ${hill} }]\nvms: [{ name: db, sites: hill, ${vm} }]`,
    'mesh.yaml',
    () => '',
  )

function ask(question: string, ...file: Parameters<typeof read>) {
  const { plan } = must(read(...file))
  const { checks, findings, measures } = STUDY.run(
    { firstSeed: 1, seeds: 1, question, target: undefined, plan },
    1,
    () => 0,
  )
  const failed = checks.filter(({ state }) => state !== 'held')
  return { ...measures, failed, text: findings.map(({ text }) => text).join('\n') }
}

test('a file says how VMs are protected, and what its sites cannot give', (t) => {
  t.regex(
    describePlan(must(read('peers: 2, witness: DC', ARMED))),
    /hill\/db: a synchronous copy, automatic failover\n.* hill: at dc/,
  )
  t.regex(describePlan(must(read('peers: 2, witness: no', ARMED))), /two hosts need a `witness`/)
  for (const [hill, vm, why] of [
    ['witness: kile', ARMED, /did you mean kiel/],
    ['peers: 2', 'failover: automatic', /needs a synchronous copy/],
    ['peers: 2', 'protect: { rpo: 1 min }', /needs `rpo: 0`, or `replicas`/],
    ['peers: 2', 'protect: { rpo: 1 s, replicas: dc }', /must be 0, or/],
    ['peers: 2', 'protect: { replicas: [oslo] }', /no site or area is named oslo/],
  ] as const) {
    const outcome = read(hill, vm)
    t.regex(outcome.ok ? '' : describeFailure(outcome.failure), why)
  }
})

for (const hill of ['peers: 3', 'peers: 2, witness: lan', 'peers: 2, witness: dc'])
  long(`an armed VM is back by itself within 20 s, and loses nothing (${hill})`, (t) => {
    const answer = ask('failover', hill, ARMED)
    t.like(answer, { protectedLostS: 0, vmsDown: 0, failed: [] }, answer.text)
    t.true(Number(answer.protectedDownS) > 8 && Number(answer.protectedDownS) < 20, answer.text)
    t.regex(answer.text, /hill\/db: .* nothing lost\. Back on hill-\d by itself/)
  })

for (const [question, hill, others, command] of [
  ['failover', 'peers: 3', undefined, /godwit vm failover db --force/],
  ['failover', 'peers: 1', undefined, /godwit site recover hill --to dc --force/],
  ['site-loss', 'peers: 2', undefined, /godwit site recover hill --to dc --force/],
  ['site-loss', 'peers: 3', '{ name: dc }', /site recover hill --to dc --force/],
] as const)
  long(`${question}: a replica loses less than its rpo (${hill}, ${others ?? 'two other sites'})`, (t) => {
    const answer = ask(question, hill, REPLICATED, others)
    t.like(answer, { vmsDown: 0, failed: [] }, answer.text)
    t.true(Number(answer.protectedLostS) > 0 && Number(answer.protectedLostS) < 30, answer.text)
    t.is(typeof answer.healedS, 'number')
    t.regex(answer.text, command)
    t.log(answer.text)
  })

long('a VM with a synchronous copy loses less than its remote rpo with its site', (t) => {
  const answer = ask('site-loss', 'peers: 3', 'protect: { rpo: 0, replicas: dc, remoteRpo: 30 s }')
  t.true(Number(answer.protectedLostS) > 0 && Number(answer.protectedLostS) < 30, answer.text)
  t.notRegex(answer.text, /apart/)
})

long('a synchronous copy does not outlive its site', (t) => {
  const answer = ask('site-loss', 'peers: 3', ARMED)
  t.like(answer, { protectedDownS: null, vmsDown: 1, failed: [] })
  t.regex(answer.text, /hill\/db cannot come back: it has no replica at another site/)
})
