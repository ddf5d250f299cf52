/** Advice follows the cause of a reason, whatever its sentence says. */
import test from 'ava'
import { forGossip, reasonOf } from '../../../../node/base/reasons.ts'
import { ADVICE, type AdviceTable } from '../../../../node/features/monitoring/problems/advice.ts'
import { problemsOf } from '../../../../node/features/monitoring/problems/problems.ts'
import { answerWithCauses, failureWithCauses } from '../../../../node/features/older-peers/received.ts'
import { problemOf } from '../../../../node/placement/planner/steps.ts'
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
    const vm = { copy: { ...copy, why: 'its site has no witness', cause: sent as Cause } }
    t.is(advised(answerWithCauses('vm.show', { vm }).vm), 'vm show')
  }
  const later = { code: 'later' } as unknown as Cause
  t.deepEqual(reasonOf({ code: 'USAGE', why: 'words', cause: later }), because('unknown', 'words'))
  t.deepEqual(readCause({ code: 'barred', later: 1 }), { code: 'barred' })
})

test('the causes in answers are validated on receipt', (t) => {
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
    t.deepEqual(answerWithCauses(method, answer({ cause })), answer({ cause }), method)
    t.deepEqual(answerWithCauses(method, answer({ cause: null })), answer({ cause: { code: 'unknown' } }))
    for (const odd of [null, 7, [null], { vm: 7, vms: [{ why: {} }] }])
      t.is(answerWithCauses(method, odd), odd)
  }
  const plan = { vms: [{ causes: [{ code: 'later' }] }] }
  t.like(answerWithCauses('site.recover.plan', plan), { vms: [{ causes: [{ code: 'unknown' }] }] })
})

test('the causes in errors are validated on receipt, and other errors stay as they are', (t) => {
  const later = { code: 'later' } as unknown as Cause
  const unknown = { code: 'unknown' }
  t.like(failureWithCauses({ code: 'USAGE', why: 'words', cause: later }), { cause: unknown })
  t.like(failureWithCauses({ code: 'NO_HOST', vm: 'db', reasons: [], causes: [later] }), {
    causes: [unknown],
  })
  t.like(answerWithCauses('job.show', { cause: later }), { cause: unknown })
  const other = { code: 'VOLUME_REFUSED', volume: 'data', cause: 'kept', by: 'quay' } as const
  t.is(failureWithCauses(other), other)
})

test('an overload is the same problem at any percentage', (t) => {
  for (const resource of ['cpu', 'memory', 'disk'] as const) {
    const reason = { code: 'load', host: 'quay-1', resource, percent: 74, isNow: false } as const
    t.is(problemOf(reason), problemOf({ ...reason, percent: 91, isNow: true }))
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
  const mesh = new PairMesh([3], 3)
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { protect: { rpo: 0 } }, dryRun: false })
  mesh.untilCopy('aa-1', id, 'in-sync')
  const report = (): string => JSON.stringify(mesh.context('aa-1').vms.view(id))
  t.notRegex(report(), /cause/)
  mesh.typed('aa-1', 'vm.stop', { name: id })
  mesh.run(30_000)
  t.notRegex(report(), /cause/)
})
