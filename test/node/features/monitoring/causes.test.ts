/** Advice follows the cause of a reason, whatever its sentence says, and whichever release has sent it. */
import test from 'ava'
import { forGossip, reasonOf } from '../../../../node/base/reasons.ts'
import { ADVICE, type AdviceTable } from '../../../../node/features/monitoring/problems/advice.ts'
import { problemsOf } from '../../../../node/features/monitoring/problems/problems.ts'
import {
  answerWithCauses,
  failureWithCauses,
  reportWithCauses,
} from '../../../../node/features/older-peers/received.ts'
import { problemOf, reasonText } from '../../../../node/placement/planner/steps.ts'
import {
  causeOfSentence,
  causesOfHosts,
  problemOfNotice,
} from '../../../../node/features/older-peers/sentences.ts'
import { factsOf } from '../../../../node/observation/own-reports.ts'
import type { VmView } from '../../../../node/rpc/views.ts'
import { because, type Cause, readCause } from '../../../../protocols/causes.ts'
import { must } from '../../../../protocols/outcome.ts'
import type { Digest } from '../../../../protocols/telemetry/messages.ts'
import { PairMesh } from '../failover/support.ts'
import { known, vmWith } from './examples.ts'
import { formed } from './shops.ts'

const copy = { state: 'in-sync', at: 'b', since: '2026-11-21T11:00:00.000Z' } as const
const advised = (change: Partial<VmView>): string =>
  problemsOf(known(vmWith(change)))[0]
    ?.next.slice(1, 3)
    .join(' ') ?? ''

test('a code without advice, or without its parameters, fails the type check', (t) => {
  const { barred, ...others } = ADVICE
  // @ts-expect-error The code `barred` has no row.
  const missing: AdviceTable = others
  // @ts-expect-error The row of `barred` has no advice.
  const empty: AdviceTable = { ...others, barred: {} }
  // @ts-expect-error The code needs the name of the awaited VM.
  because('awaits-vm', 'it waits')
  t.deepEqual({ ...missing, ...empty, barred } satisfies AdviceTable, ADVICE)
})

test('the sentence beside a cause does not change the advice', (t) => {
  t.is(advised({ state: 'stopped', ...because('barred', 'any words') }), 'vm set')
  t.is(advised({ state: 'stopped', ...because('other', 'it is barred from starting') }), 'vm start')
})

test('a long reason ends between words, and keeps its advice', (t) => {
  const reason = forGossip(because('sealed', 'incomprehensible '.repeat(40)))
  t.regex(reason.why, / incomprehensible…$/)
  t.is(advised({ copy: { ...copy, ...reason } }), 'vm seal')
  const sealed = reasonOf({ code: 'SEALED', vm: 'v'.repeat(63), site: 's'.repeat(63), why: 'site' })
  t.deepEqual(forGossip(sealed), sealed)
})

test('a cause of a later version, or a damaged one, costs no protection', (t) => {
  for (const sent of [
    { code: 'later', more: [1] },
    { code: 'constructor' },
    { code: 'awaits-vm' },
    7,
    null,
  ]) {
    t.deepEqual(readCause(sent), { code: 'unknown' })
    t.is(advised({ copy: { ...copy, why: 'its site has no witness', cause: sent as Cause } }), 'vm show')
  }
  const later = { code: 'later' } as unknown as Cause
  t.deepEqual(reasonOf({ code: 'USAGE', why: 'words', cause: later }), because('unknown', 'words'))
  t.deepEqual(readCause({ code: 'barred', later: 1 }), { code: 'barred' })
})

test('the sentences of released peers have their causes', (t) => {
  const cases: Record<string, Cause | undefined> = {
    'its watchdog has fired': { code: 'paused', by: 'watchdog' },
    'b cannot start it yet: a does not have image 0123abcd…': { code: 'no-image', image: '0123abcd' },
    'no host can hold its copy: b is lost; c has a full disk': { code: 'disk-full', host: 'c' },
    'no host can hold its copy: b 512 MiB of disk wanted, 0 of 9 free': { code: 'no-standby' },
    'b has no room to run it': { code: 'no-room' },
    'w is drained, and has no vote': { code: 'drained', host: 'w' },
    'site a is limited, and this concerns site b (a replica)': { code: 'site-limited', site: 'a', at: 'b' },
    'autostart is off': undefined,
  }
  for (const [why, cause] of Object.entries(cases)) t.deepEqual(causeOfSentence(why), cause, why)
  const refusal =
    'no host can run db: a: does not meet "disk = ssd": it has no label disk; b: has no bridge x, only y z'
  t.deepEqual(causesOfHosts(refusal), [
    { code: 'no-label', label: 'disk', value: 'ssd', host: 'a' },
    { code: 'no-bridge', bridge: 'x', other: 'y', host: 'b' },
  ])
})

test('the answers and reports of released peers get their causes on receipt', (t) => {
  const why = 'disk full'
  const cause = { code: 'paused', by: 'disk-full' }
  const answers: Record<string, (more: object) => unknown> = {
    'vm.list': (more) => [{ copy: { why, ...more } }],
    'vm.show': (more) => ({ vm: { why, ...more, unprotected: { why, ...more } } }),
    'vm.page': (more) => ({ vms: [{ backupFault: { why, ...more } }] }),
    'vm.explain': (more) => [{ refusal: '' }, { refusal: why, ...more }],
    'fleet.status': (more) => ({ sites: [{ why, ...more }] }),
    'backup.tend': (more) => ({ backup: why, ...more }),
    'failover.start-check': (more) => ({ lacks: why, ...more }),
    'pair.prepare': (more) => ({ fault: why, ...more }),
  }
  for (const [method, answer] of Object.entries(answers)) {
    t.deepEqual(answerWithCauses(method, answer({})), answer({ cause }), method)
    t.deepEqual(answerWithCauses(method, answer({ cause: null })), answer({ cause: { code: 'unknown' } }))
    for (const odd of [null, 7, [null], { vm: 7, vms: [{ why: {} }] }])
      t.is(answerWithCauses(method, odd), odd)
  }
  const digest = { hosts: [{ poolFault: { why } }] }
  t.like(reportWithCauses(digest), { hosts: [{ poolFault: { cause } }] })
  t.deepEqual(digest.hosts, [{ poolFault: { why } }])
  const plan = { vms: [{ why: 'no host can run db: a: is draining' }] }
  t.like(answerWithCauses('site.recover.plan', plan), { vms: [{ causes: [{ code: 'drained', host: 'a' }] }] })
})

test('the errors of released peers get their causes on receipt, and other errors stay as they are', (t) => {
  const why = 'the spec of web has changed since it was read, so nothing was changed'
  t.like(failureWithCauses('vm.set', { code: 'USAGE', why }), { cause: { code: 'spec-outdated' } })
  const reasons = [{ host: 'a', why: 'is draining' }]
  const refusal = failureWithCauses('vm.failover.plan', { code: 'NO_HOST', vm: 'db', reasons })
  t.like(refusal, { causes: [{ code: 'drained', host: 'a' }] })
  const job = { code: 'MOVE_REFUSED', error: 'web cannot move: no peer of that site is connected' }
  t.like(answerWithCauses('job.show', job), { cause: { code: 'site-unreachable' } })
  const other = { code: 'USAGE', why: 'cambridge is lost' } as const
  t.is(failureWithCauses('vm.set', other), other)
})

test('an overload is the same problem at any percentage, also in the notice of a released leader', (t) => {
  for (const resource of ['cpu', 'memory', 'disk'] as const)
    for (const isNow of [true, false]) {
      const reason = { code: 'load', host: 'quay-1', resource, percent: 74, isNow } as const
      t.is(problemOfNotice(reasonText(reason)), problemOf({ ...reason, percent: 91, isNow: true }))
      t.not(problemOf(reason), problemOf({ ...reason, host: 'quay-2' }))
    }
})

test('other sites learn at once of another lasting cause, and of other words only for a general cause', (t) => {
  const facts = (state: string, cause: Cause, why = 'words'): string =>
    factsOf({ vms: [{ state, why, cause }] } as Digest)
  t.not(facts('failed', { code: 'sealed' }), facts('failed', { code: 'other' }))
  for (const code of ['other', 'host-lacks'] as const) {
    t.not(facts('failed', { code }), facts('failed', { code }, 'more'))
    t.is(facts('failed', { code }, 'attempt 9'), facts('failed', { code }, 'attempt 10'))
    t.is(facts('starting', { code }), facts('starting', { code }, 'more'))
  }
  t.is(facts('starting', { code: 'sealed' }), facts('starting', { code: 'other' }))
  t.is(
    facts('failed', { code: 'no-image', image: 'a' }),
    facts('failed', { code: 'no-image', image: 'b' }, 'more'),
  )
})

test('a cause reaches another site beside its sentence', (t) => {
  const { ask, host, pass } = formed()
  host.hypervisor.host.whyUnfit = () => because('sealed', 'any words')
  ask('vm.restart', { name: 'till', kill: true })
  pass(30_000)
  t.like(must(ask('vm.list', {}, 'office-1')), [because('sealed', 'any words')])
})

test('the reports of VMs that are as wanted carry no cause', (t) => {
  const mesh = new PairMesh([{ name: 'aa', peers: 3 }], 3)
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { protect: { rpo: 0 } }, dryRun: false })
  mesh.untilCopy('aa-1', id, 'in-sync')
  const report = (): string => JSON.stringify(mesh.context('aa-1').vms.view(id))
  t.notRegex(report(), /cause/)
  mesh.typed('aa-1', 'vm.stop', { name: id })
  mesh.run(30_000)
  t.notRegex(report(), /cause/)
})

test('peers of all sites know the cause of a VM whose host reports only a sentence', (t) => {
  const mesh = new PairMesh(
    [
      { name: 'aa', peers: 1 },
      { name: 'bb', peers: 1 },
    ],
    3,
  )
  const id = mesh.running('web', 'aa-1')
  const { vms } = mesh.context('aa-1')
  const epoch = vms.view(id)?.epoch
  vms.view = () => ({ state: 'paused', why: 'disk full', epoch })
  mesh.run(60_000)
  const vm = { cause: { code: 'paused', by: 'disk-full' } }
  t.like(mesh.value('bb-1', 'vm.list', {}), [vm])
  t.like(mesh.value('bb-1', 'vm.show', { name: id }), { vm })
})
