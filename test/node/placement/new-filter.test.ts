/** Adds a filter as a developer would, by one row: it holds for every way to place a VM, and no state machine runs it. */
import test from 'ava'
import { FILTERS } from '../../../node/placement/filters.ts'
import { SITE } from '../../../node/state/site-machine.ts'
import { specOf } from '../../../node/vm/spec/stored-spec.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { specNamed } from '../../../simulator/operators.ts'
import { Mesh } from '../mesh.ts'

const mesh = new Mesh([3, 1])
const one = mesh.running('db-1', 'aa-1')
mesh.running('db-2', 'aa-2')
mesh.running('db-9', 'bb-1')
mesh.running('web', 'aa-1')

const WHY = 'has a database already'
const isDatabase = (vm: { spec: string }): boolean => specOf(vm).name.startsWith('db-')
;(FILTERS as (typeof FILTERS)[number][]).push({
  name: 'apart',
  refuse: ({ vms }, { spec }) => (spec && isDatabase({ spec }) && vms.some(isDatabase) ? WHY : undefined),
})

const isRefused = (outcome: Outcome<unknown>): boolean =>
  !outcome.ok && JSON.stringify(outcome.failure).includes(WHY)
const vm = mesh.vm('aa-1', one)!

test.serial('a new VM gets the host that passes it', (t) => {
  const params = { spec: specNamed('db-3'), start: true, dryRun: true }
  // It has the most memory committed, so it would be chosen last.
  mesh.running('big', 'aa-3')
  mesh.value('aa-1', 'vm.set', { name: 'big', changes: { memoryMiB: 8_192 }, dryRun: false })
  t.like(mesh.value('aa-2', 'vm.create', params), { host: 'aa-3' })
})

test.serial('it refuses a move inside the site and to another one, a reservation, and a change', (t) => {
  for (const to of ['aa-2', 'bb'])
    t.true(isRefused(mesh.answer('aa-1', 'vm.move', { name: 'db-1', to, mode: 'cold' })), to)
  const { name, spec, epoch } = vm
  const reserve = { m: '01JQ0000000000000000000000', vm: one, name, spec, epoch, host: null, bytes: 0 }
  const answers: Outcome<unknown>[] = []
  mesh
    .context('aa-1')
    .rpc.call(mesh.host('bb-1').terms.id, 'move.reserve', reserve, (outcome) => answers.push(outcome))
  mesh.until('bb answers', () => answers.length > 0)
  t.true(answers.every(isRefused))
  t.true(isRefused(mesh.answer('aa-1', 'vm.set', { name: 'web', changes: { name: 'db-4' }, dryRun: false })))
  t.true(mesh.answer('aa-1', 'vm.set', { name: 'db-1', changes: { cpus: 2 }, dryRun: false }).ok)
})

test.serial('an entry of a peer without the filter is applied all the same', (t) => {
  const state = structuredClone(mesh.context('aa-1').agreement.site.state)
  const spec = JSON.stringify(specNamed('db-5'))
  t.true(
    SITE.apply(state, { ...vm, kind: 'vm-create', vm: `${one.slice(0, -4)}ZZZZ`, name: 'db-5', spec }).ok,
  )
})

test.serial('a drain, which names only the site, takes the host that passes it', (t) => {
  mesh.value('aa-1', 'peer.drain', { name: 'aa-1', undo: false })
  mesh.movesTo('aa-1', 'db-1', 'aa')
  t.deepEqual(mesh.whereRuns(one), ['aa-3'])
})
