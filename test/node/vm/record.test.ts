/** Adds a field to the VM's record before any shape is built, as a developer would, and follows it through the mesh. */
import test from 'ava'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import { optional, since, text } from '../../../protocols/shape.ts'
import { recordOf, VM_RECORD, type VmRecord } from '../../../protocols/vm-record.ts'

Object.assign(VM_RECORD, { owner: since(FEATURE_LEVEL, optional(text(16))) })
const { Mesh } = await import('../mesh.ts')

const mesh = new Mesh()
const model = mesh.vm('aa-1', mesh.running('model', 'aa-1'))!
const vm = `${model.id.slice(0, -4)}ZZZZ`
const record = {
  name: 'web',
  spec: model.spec.replace('model', 'web'),
  wanted: 'running',
  owner: 'ada',
} as VmRecord

/** The record in the log of the host's site, and in the host's grant. */
function recordsOn(host: string): unknown[] {
  mesh.until(`web runs on ${host}`, () => mesh.whereRuns(vm).join() === host)
  mesh.until('its site has it', () => mesh.vm(host, vm)?.host === mesh.host(host).terms.id, 60_000)
  return [mesh.vm(host, vm), mesh.context(host).vms.grantOf(vm)].map((each) => each && recordOf(each))
}

test.serial('a new VM has every field of its record', (t) => {
  const create = { kind: 'vm-create', ...record, vm, disks: model.disks, host: model.host } as const
  mesh.context('aa-1').agreement.proposeSite(create, () => {})
  t.deepEqual(recordsOn('aa-1'), [record, record])
})

test.serial('a move inside the site keeps them', (t) => {
  mesh.movesTo('aa-1', 'web', 'aa-2')
  t.deepEqual(recordsOn('aa-2'), [record, record])
})

test.serial('a move to another site keeps them, and so does a recovery from before its arrival', (t) => {
  const host = mesh.host('bb-1')
  mesh.value('bb-1', 'raft.snapshot.save', { group: 'site/bb', path: 'before' })
  mesh.movesTo('aa-2', 'web', 'bb-2')
  t.deepEqual(recordsOn('bb-2'), [record, record])
  t.deepEqual(recordOf(mesh.handOver('aa-1', vm)!), record)

  // After a second move the mesh's log names another host, so only the grant can bring the VM back.
  mesh.movesTo('bb-2', 'web', 'bb-1')
  host.kill()
  host.restoreGroup([...host.snapshots.values()][0]!, () => host.start())
  mesh.until('bb-1 has the old log', () => host.node?.context.agreement.site.state.recovery !== undefined)
  t.deepEqual(recordsOn('bb-1'), [record, record])
  t.true(mesh.context('bb-1').agreement.site.state.vms[vm]?.ended === undefined, 'the record was made anew')
})
