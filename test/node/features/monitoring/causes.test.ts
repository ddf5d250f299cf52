/** Advice follows the cause of a reason, whatever its sentence says, and whichever release has sent it. */
import test from 'ava'
import { forGossip, reasonOf } from '../../../../node/base/reasons.ts'
import { ADVICE, type AdviceTable } from '../../../../node/features/monitoring/problems/advice.ts'
import { problemsOf } from '../../../../node/features/monitoring/problems/problems.ts'
import { causeIn, causesOfHosts } from '../../../../node/features/older-peers/sentences.ts'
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
  const cases: Record<string, Cause> = {
    'its watchdog has fired': { code: 'paused', by: 'watchdog' },
    'b cannot start it yet: a does not have image 0123abcd…': { code: 'no-image', image: '0123abcd' },
    'no host can hold its copy: b is lost; c has a full disk': { code: 'disk-full', host: 'c' },
    'no host can hold its copy: b 512 MiB of disk wanted, 0 of 9 free': { code: 'no-standby' },
    'b has no room to run it': { code: 'no-room' },
    'w is drained, and has no vote': { code: 'drained', host: 'w' },
    'site a is limited, and this concerns site b (a replica)': { code: 'site-limited', site: 'a', at: 'b' },
    'the spec of web has changed since it was read, so nothing was changed': { code: 'spec-outdated' },
    'autostart is off': { code: 'other' },
  }
  for (const [why, cause] of Object.entries(cases)) t.deepEqual(causeIn({ why }), cause, why)
  const refusal =
    'no host can run db: a: does not meet "disk = ssd": it has no label disk; b: has no bridge x, only y z'
  t.deepEqual(causesOfHosts(undefined, refusal), [
    { code: 'no-label', label: 'disk', value: 'ssd', host: 'a' },
    { code: 'no-bridge', bridge: 'x', other: 'y', host: 'b' },
  ])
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
