/** Rules in a simulated mesh: no command breaks one, wherever it is typed. */
import test from 'ava'
import { snapshotting } from '../../../node/features/placement/site-snapshot.ts'
import { plan } from '../../../node/placement/planner/plan.ts'
import { DEFAULT_POLICY } from '../../../node/placement/planner/policy.ts'
import { finish } from '../../../node/placement/planner/work.ts'
import type { Answer } from '../../../node/rpc/operations.ts'
import type { Rules } from '../../../node/vm/placement-rules.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { specNamed } from '../../../simulator/operators.ts'
import { Mesh } from '../mesh.ts'
import { codeOf, refusalOf } from '../../refusals.ts'

const mesh = new Mesh([3, 2])
mesh.ask('bb-1', 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
const ids = new Map<string, string>()

const order = (name: string, placement: Rules, host?: string, more: object = {}): object => ({
  spec: { ...specNamed(name), placement, ...more },
  start: true,
  dryRun: false,
  ...(host && { host }),
})
function create(name: string, placement: Rules, host?: string, more: object = {}): string {
  const made = mesh.value<Answer<'vm.create'>>('aa-2', 'vm.create', order(name, placement, host, more))
  ids.set(name, made.id)
  mesh.until(`${name} runs`, () => at(name) !== '')
  return made.host
}
const at = (...names: string[]): string => names.flatMap((name) => mesh.whereRuns(ids.get(name) ?? '')).join()
const move = (name: string, to: string): string =>
  refusalOf(mesh.answer('aa-2', 'vm.move', { name, to, mode: 'cold' }))
const set = (name: string, placement: object): Outcome<Answer<'vm.set'>> =>
  mesh.answer('aa-2', 'vm.set', { name, changes: { placement }, dryRun: false })
const label = (name: string, labels: object, remove: string[] = []): Answer<'peer.label'> =>
  mesh.value('bb-2', 'peer.label', { name, set: labels, remove, dryRun: false })
const broken = (): string[] =>
  mesh.problems('aa-1').flatMap(({ title }) => (title.includes('of placement') ? [title] : []))

/** The errors of its steps. */
function moveAll(names: string[], to: string, isEager = false): string {
  const { job: name } = mesh.value<{ job: string }>('aa-2', 'vm.move-batch', {
    names,
    to,
    mode: 'cold',
    isEager,
  })
  const ended = () => mesh.context('aa-2').agreement.site.state.plans?.[name]
  mesh.until('the moves end', () => ended()?.endedMs !== undefined, 120_000)
  return (
    ended()
      ?.steps.map(({ error }) => error ?? '')
      .join('') ?? ''
  )
}

test.afterEach.always(() => {
  for (const peer of ['aa-1', 'bb-1'])
    for (const name of Object.keys(mesh.context(peer).agreement.site.state.vms))
      mesh.answer(peer, 'vm.delete', { name, force: false })
})

test.serial('labels count at once, and a rule that they break is reported and planned away', (t) => {
  t.regex(
    refusalOf(mesh.answer('aa-1', 'vm.create', order('web', { require: ['disk = ssd'] }))),
    /"disk = ssd": it has no label disk/,
  )
  label('aa-3', { disk: 'ssd' })
  t.is(create('web', { require: ['disk = ssd', 'site in [aa, cc]', 'rtt(bb) < 2s'] }), 'aa-3')
  t.regex(move('web', 'aa-1'), /"disk = ssd"/)
  label('aa-2', { disk: 'ssd' })
  t.regex(label('aa-3', {}, ['disk']).warnings.join(), /web breaks a rule/)
  t.deepEqual(broken(), ['web breaks a rule of placement'])
  t.like(plan(finish(snapshotting(mesh.context('aa-1'))), DEFAULT_POLICY).steps, [
    { goal: 'rules', to: mesh.host('aa-2').terms.id },
  ])
  mesh.run(3_000)
  t.like(mesh.value('bb-1', 'vm.explain', { name: 'web' }), [
    { host: 'aa-2', isChosen: true },
    { host: 'aa-1', score: null },
    { host: 'aa-3', isPresent: true, refusal: 'does not meet "disk = ssd": it has no label disk' },
  ])
})

test.serial('preferences choose among the hosts, and refuse none', (t) => {
  for (const name of ['a', 'b'])
    t.is(create(name, { prefer: [{ if: 'host = aa-2' }], together: [{ group: 'g', weight: 60 }] }), 'aa-2')
  t.is(create('c', { together: [{ group: 'g', weight: 60 }] }), 'aa-2')
  t.is(create('d', { prefer: [{ if: 'host != aa-2', weight: -50 }] }), 'aa-2')
  t.is(create('e', { together: [{ group: 'g', weight: 60 }] }, 'aa-1'), 'aa-1')
})

test.serial('a new rule is accepted if a move could keep it; a round trip makes no VM move', (t) => {
  create('a', { together: [{ group: 'g' }], require: ['host != aa-3'] }, 'aa-1')
  create('b', {}, 'aa-1')
  t.regex(refusalOf(set('b', { require: ['gpu'] })), /no host meets "gpu"/)
  t.regex(
    refusalOf(set('b', { together: [{ group: 'g' }], require: ['host = aa-3'] })),
    /"host = aa-3" of b and "host != aa-3" of a/,
  )
  for (const clause of ['host = aa-2', 'site = bb', 'rtt(bb) < 0ms'])
    t.regex(JSON.stringify(set('b', { require: [clause] })), /"warnings":\["b breaks a rule/)
  t.is(broken().length, 1)
  t.deepEqual(plan(finish(snapshotting(mesh.context('aa-1'))), DEFAULT_POLICY), { steps: [], unmet: [] })
  t.like(set('b', { require: null }), { value: { atOnce: ['placement'], atNextStart: [] } })
  t.false(mesh.vm('aa-2', ids.get('b') ?? '')?.spec.includes('placement'))
})

test.serial('of four VMs that are created at once to be apart, three get a host each', (t) => {
  const asked = [1, 2, 3, 4].map((n) =>
    mesh.ask<{ host: string }>('aa-2', 'vm.create', order(`db${n}`, { apart: [{ group: 'db' }] })),
  )
  mesh.until('all are answered', () => asked.flat().length === 4)
  t.deepEqual(
    asked
      .flat()
      .map((each) => (each.ok ? each.value.host : each.failure.code))
      .toSorted(),
    ['NO_HOST', 'aa-1', 'aa-2', 'aa-3'],
  )
})

test.serial('moves at the same moment keep VMs apart, also at another site', (t) => {
  create('a', { apart: [{ group: 'g' }] }, 'aa-1')
  create('b', { apart: [{ group: 'g' }] }, 'aa-2')
  for (const name of ['a', 'b']) mesh.ask('aa-3', 'vm.move', { name, to: 'aa-3', mode: 'cold' })
  mesh.run(15_000)
  t.true(['aa-3,aa-2', 'aa-1,aa-3'].includes(at('a', 'b')))
  t.is(moveAll(['a', 'b'], 'bb', true), '')
  t.deepEqual(at('a', 'b').split(',').toSorted(), ['bb-1', 'bb-2'])
})

test.serial('a group moves as a whole, and only to a host that takes all of it', (t) => {
  const together = [{ group: 'shop' }, { group: 'shop', by: 'site' }]
  create('a', { together, prefer: [{ if: 'host = aa-2' }] }, 'aa-1')
  t.is(create('b', { together, require: ['host != aa-2'] }), 'aa-1')
  t.true(mesh.answer('aa-1', 'vm.forecast', { name: 'b', to: 'aa-3', mode: 'cold', along: ['a'] }).ok)
  for (const to of ['aa-3', 'auto', 'bb']) t.regex(move('a', to), /"together shop by host"/)
  t.regex(moveAll(['a', 'b'], 'aa-2'), /cannot take b too/)
  t.is(moveAll(['a', 'b'], 'auto'), '')
  t.is(at('a', 'b'), 'aa-3,aa-3')
  t.is(moveAll(['a', 'b'], 'bb', true), '')
  t.regex(at('a', 'b'), /^(bb-\d),\1$/)
  t.regex(refusalOf(mesh.answer('aa-1', 'vm.create', order('c', { together }))), /"together shop by site"/)
})

test.serial('a group that may leave its site does so as a whole', (t) => {
  const rules = { together: [{ group: 'g' }], require: ['host not in [aa-2, aa-3]'], otherSites: true }
  for (const name of ['a', 'b']) create(name, rules)
  t.not(move('a', 'auto'), 'ok')
  t.is(moveAll(['a', 'b'], 'auto'), '')
  t.regex(at('a', 'b'), /^(bb-\d),\1$/)
})

test.serial('a group by a label goes only to a place with a host for each member', (t) => {
  for (const [host, rack] of Object.entries({ 'aa-1': '1', 'aa-2': '2', 'aa-3': '2', 'bb-1': '3' }))
    label(host, { rack })
  const rules = { together: [{ group: 'g', by: 'rack' }], apart: [{ group: 'g' }] }
  create('a', rules, 'aa-2')
  t.is(create('b', rules), 'aa-3')
  t.regex(moveAll(['a', 'b'], 'bb'), /cannot take b too/)
  label('bb-2', { rack: '3' })
  t.is(moveAll(['a', 'b'], 'bb'), '')
})

test.serial('rules by site hold across sites, and a site without the mesh adds no member', (t) => {
  const rules = { apart: [{ group: 'dns', by: 'site' }] }
  create('a', rules)
  t.regex(refusalOf(mesh.answer('aa-2', 'vm.create', order('b', rules))), /"apart dns by site"/)
  t.is(codeOf(mesh.answer('bb-2', 'vm.create', order('b', rules))), 'ok')
  t.regex(move('a', 'bb'), /"apart dns by site"/)
  mesh.value('bb-2', 'vm.delete', { name: 'b', force: false })
  t.is(codeOf(mesh.answer('bb-2', 'vm.create', order('b', rules))), 'ok')
  for (const host of mesh.cluster.hostsOf('aa')) host.kill()
  mesh.run(5_000)
  t.regex(
    refusalOf(mesh.answer('bb-2', 'vm.create', order('c', { apart: [{ group: 'ntp', by: 'site' }] }))),
    /mesh/,
  )
  t.is(codeOf(mesh.answer('bb-2', 'vm.create', order('c', { apart: [{ group: 'ntp' }] }))), 'ok')
  for (const host of mesh.cluster.hostsOf('aa')) host.start()
  mesh.run(15_000)
  t.like(label('aa-2', {}).labels, { disk: 'ssd' })
})
