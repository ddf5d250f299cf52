/** `vm set` and `vm rename`: what changes at once, what at the next start, and what is refused. */
import test from 'ava'
import { spelled } from '../../../../protocols/wording/phrases.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import type { VmView } from '../../../../node/rpc/views.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import type { VmSpec } from '../../../../node/vm/spec/spec.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'
import { Mesh } from '../../mesh.ts'
import { codeOf } from '../../../refusals.ts'

const create = (mesh: Mesh, name: string, more: object = {}): void => {
  mesh.value('aa-1', 'vm.create', { spec: { ...specNamed(name), ...more }, start: true, dryRun: false })
}
const specNow = (mesh: Mesh, name: string): VmSpec | undefined => {
  const vm = Object.values(mesh.context('aa-1').agreement.site.state.vms).find((each) => each.name === name)
  return vm && specOf(vm)
}
const set = (mesh: Mesh, name: string, changes: object, dryRun = false): Outcome<object> =>
  mesh.answer('aa-2', 'vm.set', { name, changes, dryRun })
const said = (outcome: Outcome<unknown>): string =>
  outcome.ok ? 'ok' : JSON.stringify(spelled(outcome.failure))

test('a changed spec is committed, and the answer says which parts the guest gets at its next start', (t) => {
  const mesh = new Mesh()
  create(mesh, 'web')
  mesh.run(3_000)
  t.like(set(mesh, 'web', { cpus: 2, memory: '64MiB', autostart: false }), {
    value: { name: 'web', state: 'running', atOnce: ['autostart'], atNextStart: ['cpus', 'memoryMiB'] },
  })
  t.like(specNow(mesh, 'web'), { cpus: 2, memoryMiB: 64, autostart: false })
  t.like(mesh.value('aa-1', 'vm.addresses', { name: 'web' }), { atNextStart: ['cpus', 'memoryMiB'] })
  t.like(set(mesh, 'web', { cpus: 3 }, true), { ok: true })
  t.is(specNow(mesh, 'web')?.cpus, 2)
  mesh.until('the host has the new spec', () =>
    ['aa-1', 'aa-2'].some((at) =>
      mesh
        .context(at)
        .vms.grants()
        .some(({ spec }) => specOf({ spec }).cpus === 2),
    ),
  )
})

test('a guest is reached at the forwards that it runs with, until its next start', (t) => {
  const mesh = new Mesh()
  mesh.equip(ABILITIES)
  mesh.run(15_000)
  create(mesh, 'web', { nics: [{ kind: 'user', forwards: ['2222:22'] }] })
  mesh.run(3_000)
  t.like(set(mesh, 'web', { nics: [{ kind: 'user', forwards: ['2223:22'] }] }), { ok: true })
  mesh.run(1_000)
  t.like(mesh.value('aa-1', 'vm.addresses', { name: 'web' }), {
    forwards: [{ port: 2222 }],
    atNextStart: ['nics'],
  })
  mesh.value('aa-1', 'vm.restart', { name: 'web', kill: true })
  t.like(mesh.value('aa-1', 'vm.addresses', { name: 'web' }), { forwards: [{ port: 2223 }] })
})

test('a VM gets another name, also in the specs of VMs that depend on it', (t) => {
  const mesh = new Mesh()
  create(mesh, 'db')
  create(mesh, 'web', { dependsOn: ['db'] })
  t.like(set(mesh, 'db', { name: 'data' }), { ok: true, value: { name: 'data', atOnce: ['name'] } })
  t.deepEqual(specNow(mesh, 'web')?.dependsOn, ['data'])
  t.is(codeOf(set(mesh, 'data', { name: 'web' })), 'NAME_TAKEN')
})

test('a rename is refused while a VM that depends on it moves, and no command in flight brings the old name back', (t) => {
  const mesh = new Mesh()
  create(mesh, 'db')
  create(mesh, 'web', { dependsOn: ['db'] })
  mesh.run(3_000)
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.until('it is marked', () => mesh.value<VmView[]>('aa-1', 'vm.list', {}).some((vm) => vm.job === job))
  t.regex(said(set(mesh, 'db', { name: 'data' })), /BUSY.*web, which depends on it, is under move/)
  t.truthy(specNow(mesh, 'db'))

  create(mesh, 'app', { dependsOn: ['db'] })
  mesh.until('it has left', () => specNow(mesh, 'web') === undefined)
  const answers = [
    mesh.ask('aa-1', 'vm.set', { name: 'db', changes: { name: 'data' } }),
    mesh.ask('aa-1', 'vm.set', { name: 'app', changes: { autostart: false } }),
    mesh.ask('aa-1', 'vm.create', { spec: { ...specNamed('late'), dependsOn: ['db'] }, start: false }),
  ]
  mesh.run(3_000)
  t.like(answers.flat(), [{ ok: true }, { ok: true }, { failure: { code: 'NOT_FOUND', name: 'db' } }])
  t.like(specNow(mesh, 'app'), { dependsOn: ['data'], autostart: false })
  t.is(codeOf(set(mesh, 'app', { dependsOn: ['db'] })), 'NOT_FOUND')
})

test('a rename whose leader dies has changed all specs or none, and does not claim that nothing happened', (t) => {
  const mesh = new Mesh([3], 3)
  create(mesh, 'db')
  for (const name of ['web', 'app']) create(mesh, name, { dependsOn: ['db'] })
  const leader = mesh.cluster.leader('site')?.terms.name ?? ''
  const other = leader === 'aa-2' ? 'aa-3' : 'aa-2'
  const specs = (at: string): VmSpec[] => Object.values(mesh.context(at).agreement.site.state.vms).map(specOf)
  const answers = mesh.ask(other, 'vm.set', { name: 'db', changes: { name: 'data' } })
  mesh.until('the leader has applied it', () => specs(leader).some(({ name }) => name === 'data'))
  mesh.host(leader).cutPower()
  mesh.run(15_000)
  t.regex(said(answers[0] as Outcome<unknown>), /^ok$|OUTCOME_UNKNOWN/)
  t.deepEqual(
    specs(other).map(({ name, dependsOn }) => dependsOn[0] ?? name),
    ['data', 'data', 'data'],
  )
})

test('what no host could run, and what a VM keeps, is refused with its key', (t) => {
  const mesh = new Mesh()
  create(mesh, 'web')
  t.regex(said(set(mesh, 'web', { cpus: 0 })), /USAGE.*cpus: must be at least 1/)
  t.regex(said(set(mesh, 'web', { memory: '1PB' })), /USAGE.*memory: a size is/)
  t.regex(said(set(mesh, 'web', { disks: [] })), /USAGE.*disks: a VM needs at least one disk/)
  t.regex(
    said(set(mesh, 'web', { failover: 'automatic' })),
    /USAGE.*automatic failover needs a synchronous copy/,
  )
  t.is(codeOf(set(mesh, 'web', { memory: '4TiB' })), 'NO_HOST')
  // The simulated host publishes no abilities, like one of the first release.
  t.regex(said(set(mesh, 'web', { machine: 2 })), /NO_HOST.*machine of the spec/)
  t.is(specNow(mesh, 'web')?.machine, undefined)
})
