/** Which layout a new VM gets, and where VMs may go that need more than the first release has. */
import test from 'ava'
import { specNamed } from '../../../../simulator/operators.ts'
import { spelled } from '../../../../protocols/wording/phrases.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import type { Abilities } from '../../../../protocols/telemetry/messages.ts'
import type { Host } from '../../../../node/placement/filters.ts'
import { withMachine } from '../../../../node/placement/new-machine.ts'
import { newSpec } from '../../../../node/vm/spec/spec-checks.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { Mesh } from '../../mesh.ts'

const ALL: Abilities = { machines: [1, 2], uefi: true, v2: true, bridges: ['br0'], vlans: [] }

/** Hosts publish what they have from now on; those of an older version publish nothing. */
function publish(mesh: Mesh, has: Readonly<Record<string, Partial<Abilities> | undefined>>): void {
  for (const [name, own] of Object.entries(has)) mesh.host(name).abilities = own && { ...ALL, ...own }
  mesh.run(6_000)
}

const create = (mesh: Mesh, more: object = {}): Outcome<{ id: string; host: string }> =>
  mesh.answer('aa-2', 'vm.create', {
    spec: { ...specNamed('web'), cpuModel: undefined, ...more },
    start: true,
    dryRun: false,
  })

const layoutOf = (mesh: Mesh, created: Outcome<{ id: string }>): number | undefined => {
  const vm = created.ok ? mesh.context('aa-1').agreement.site.state.vms[created.value.id] : undefined
  return vm && specOf(vm).machine
}

const said = (outcome: Outcome<unknown>): string =>
  outcome.ok ? 'ok' : JSON.stringify(spelled(outcome.failure))

test('a new VM gets layout 2 once every host of its site has it', (t) => {
  const mesh = new Mesh()
  publish(mesh, { 'aa-1': {} })
  t.is(layoutOf(mesh, create(mesh)), undefined)
  publish(mesh, { 'aa-2': {} })
  const created = create(mesh, { name: 'db' })
  t.is(layoutOf(mesh, created), 2, said(created))
})

test('a new VM gets layout 3 and a CPU with AES where all hosts of its site have them, and keeps what it names', (t) => {
  const mesh = new Mesh()
  const third = { machines: [1, 2, 3], cpuLevels: ['x86-64-v2', 'x86-64-v2-aes'] }
  const machineOf = (name: string, more: object = {}): unknown => {
    const created = create(mesh, { name, ...more })
    const vm = created.ok ? mesh.context('aa-1').agreement.site.state.vms[created.value.id] : undefined
    return vm === undefined ? said(created) : [specOf(vm).machine, specOf(vm).cpuModel]
  }
  publish(mesh, { 'aa-1': third, 'aa-2': {} })
  t.deepEqual(machineOf('mixed'), [2, 'qemu64'])
  t.deepEqual(machineOf('level', { cpuModel: 'x86-64-v2-aes' }), [3, 'x86-64-v2-aes'])
  publish(mesh, { 'aa-2': { ...third, cpuLevels: ['x86-64-v2'] } })
  t.deepEqual(machineOf('no-aes'), [3, 'qemu64'])
  publish(mesh, { 'aa-2': third })
  t.deepEqual(machineOf('plain'), [3, 'x86-64-v2-aes'])
  t.deepEqual(machineOf('named', { cpuModel: 'qemu64' }), [3, 'qemu64'])
  t.deepEqual(machineOf('second', { machine: 2 }), [2, 'qemu64'])
  t.regex(String(machineOf('high', { cpuModel: 'x86-64-v3' })), /below x86-64-v3: it can give x86-64-v2-aes/)
})

test('a witness has no say in the layout of a new VM', (t) => {
  const abilities = { ...ALL, machines: [1, 2, 3], cpuLevels: ['x86-64-v2-aes'] }
  const host = { capacity: { driver: 'kvm' }, published: { abilities } } as Host
  const spec = newSpec.parse({ name: 'web', disks: [{ image: 'debian' }] })
  const witness = { capacity: { driver: 'none' }, published: { abilities: ALL } } as Host
  t.like(withMachine(spec, [host, witness]), { machine: 3, cpuModel: 'x86-64-v2-aes' })
})

test('a new VM gets layout 5 once all hosts have it', (t) => {
  const mesh = new Mesh()
  publish(mesh, { 'aa-1': { machines: [1, 2, 3, 4, 5] }, 'aa-2': { machines: [1, 2, 3, 4] } })
  t.is(layoutOf(mesh, create(mesh)), 4)
  publish(mesh, { 'aa-2': { machines: [1, 2, 3, 4, 5] } })
  t.is(layoutOf(mesh, create(mesh, { name: 'db' })), 5)
})

test('a VM that names layout 2, or needs a drive, is placed where that is', (t) => {
  const mesh = new Mesh()
  publish(mesh, { 'aa-2': {} })
  t.like(create(mesh, { machine: 2 }), { value: { host: 'aa-2' } })
  const drive = create(mesh, { name: 'shop', boot: 'cdrom' })
  t.like(drive, { value: { host: 'aa-2' } })
  t.is(layoutOf(mesh, drive), 2)
  const uefi = create(mesh, { name: 'db', machine: 2, nics: [{ kind: 'bridge', bridge: 'br7' }] })
  t.regex(said(uefi), /aa-1","why":"has not announced that it knows machine of the spec/)
  t.regex(said(uefi), /aa-2","why":"has no bridge br7/)
})

test('the destination of a move refuses a VM that it cannot run, before a byte is sent', (t) => {
  const mesh = new Mesh()
  publish(mesh, { 'aa-1': {}, 'aa-2': { bridges: [] }, 'bb-1': { bridges: [] }, 'bb-2': { bridges: [] } })
  const created = create(mesh, { nics: [{ kind: 'bridge', bridge: 'br0' }] })
  t.like(created, { value: { host: 'aa-1' } }, said(created))
  mesh.until('web runs', () => created.ok && mesh.whereRuns(created.value.id).length > 0)
  for (const to of ['aa-2', 'bb-1', 'bb', 'auto'])
    t.regex(said(mesh.answer('aa-1', 'vm.move', { name: 'web', to })), /(aa|bb)-\d.*has no bridge br0/)
})
