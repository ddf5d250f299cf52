/** A second driver beside QEMU's twin, in a simulated mesh. It has guests and disks of its own, and runs the VMs named `box…`. */
import test from 'ava'
import { Drivers } from '../../../node/drivers/drivers.ts'
import { failed } from '../../../protocols/outcome.ts'
import { SimDisks } from '../../../simulator/disks.ts'
import { SimHypervisor } from '../../../simulator/hypervisor.ts'
import { Mesh } from '../mesh.ts'
import { refusalOf } from '../../refusals.ts'

type Box = { guests: SimHypervisor; disks: SimDisks; isSilent: boolean }
type Parts = 'none' | 'required' | 'with capture'

/** Restarts the host's peer with the second driver. */
function install(mesh: Mesh, name: string, parts: Parts): Box {
  const host = mesh.host(name)
  const disks = new SimDisks(mesh.world, host)
  const box = { disks, guests: new SimHypervisor(mesh.world, `${name} box`, disks), isSilent: false }
  host.driversOf = (qemu) => {
    box.guests.crash()
    box.disks = box.disks.reopen({ chunks: host.chunks, manifests: host.manifests })
    box.guests = new SimHypervisor(mesh.world, `${name} box`, box.disks, { found: box.guests })
    const inspect = box.guests.inspect.bind(box.guests)
    box.guests.inspect = (done) =>
      box.isSilent ? done(failed({ code: 'IO', path: 'box', why: 'no answer' })) : inspect(done)
    const capture = parts === 'with capture' && { capture: box.disks.capture.bind(box.disks) }
    const second = parts !== 'none' && { box: { guests: box.guests, disks: box.disks, ...capture } }
    return new Drivers(
      { qemu, ...second },
      { nameIn: (spec) => (spec.name.startsWith('box') ? 'box' : undefined) },
    )
  }
  restart(mesh, name)
  return box
}

function restart(mesh: Mesh, name: string): void {
  mesh.host(name).kill()
  mesh.host(name).start()
  mesh.run(10_000)
}

const guestsOf = ({ guests }: Box): string[] => guests.runningGuests().map(({ vm }) => vm)
const stateOf = (mesh: Mesh, vm: string): string | undefined => mesh.context('aa-1').vms.view(vm)?.state

/** Two sites of one host. `box` and `web` run on the first. */
function scene(first: Parts, second: Parts) {
  const mesh = new Mesh([1, 1])
  const here = install(mesh, 'aa-1', first)
  const there = install(mesh, 'bb-1', second)
  const web = mesh.running('web', 'aa-1')
  const created = mesh.create('box')
  const id = created.ok ? created.value.id : ''
  mesh.run(10_000)
  return { mesh, here, there, web, id }
}

test('each VM is started, found again, paused and deleted by the driver that its spec names', (t) => {
  const { here, id, mesh, web } = scene('required', 'none')
  const { disks } = mesh.host('aa-1')
  t.deepEqual([guestsOf(here), mesh.whereRuns(id), mesh.whereRuns(web)], [[id], [], ['aa-1']])
  t.deepEqual([here.disks.has(id), here.disks.has(web), disks.has(id)], [true, false, false])
  const { pid } = here.guests.host.guests.get(id) ?? {}
  restart(mesh, 'aa-1')
  t.deepEqual([stateOf(mesh, id), here.guests.host.guests.get(id)?.pid], ['running', pid])
  mesh.value('aa-1', 'vm.pause', { name: 'box' })
  t.deepEqual([stateOf(mesh, id), stateOf(mesh, web)], ['paused', 'running'])
  t.like(mesh.answer('aa-1', 'vm.logs', { name: 'box', lines: 1 }), { failure: { code: 'UNSUPPORTED' } })
  t.true(mesh.answer('aa-1', 'vm.logs', { name: 'web', lines: 1 }).ok)
  mesh.value('aa-1', 'vm.delete', { name: 'box' })
  t.deepEqual([guestsOf(here), here.disks.has(id), [...here.guests.host.folders]], [[], true, []])
  mesh.value('aa-1', 'vm.purge', { name: 'box' })
  t.deepEqual([guestsOf(here), here.disks.has(id), [...here.guests.host.folders]], [[], false, []])
  t.deepEqual(mesh.whereRuns(web), ['aa-1'])
})

test('with a capture and no live transfer it moves cold, with its data, and leaves a kept copy', (t) => {
  const { here, id, mesh, there } = scene('with capture', 'required')
  const before = here.guests.runningGuests()[0]?.count ?? Infinity
  t.like(mesh.answer('aa-1', 'vm.move', { name: 'box', to: 'bb-1', mode: 'live' }), {
    failure: { code: 'MOVE_REFUSED' },
  })
  mesh.value('aa-1', 'vm.move', { name: 'box', to: 'bb-1', mode: 'auto' })
  mesh.until('it runs there', () => guestsOf(there).includes(id))
  t.true(before > 0 && (there.guests.runningGuests()[0]?.count ?? 0) >= before)
  t.deepEqual(mesh.host('bb-1').disks.neededImages(id), [])
  mesh.run(5_000)
  const { ports, retention } = mesh.context('aa-1')
  const [copy] = ports.drivers.disks.keptCopies()
  t.deepEqual([guestsOf(here), here.disks.keptCopies()], [[], [copy]])
  t.deepEqual(retention.references().get(copy?.content[0]?.image ?? ''), [{ kind: 'kept', name: id }])
})

for (const [first, second, why] of [
  ['required', 'required', /its driver cannot capture/],
  ['with capture', 'none', /does not know driver box/],
] as const)
  test(`a move from a driver with parts "${first}" to "${second}" is refused`, (t) => {
    const { here, id, mesh } = scene(first, second)
    const outcome = mesh.answer('aa-1', 'vm.move', { name: 'box', to: 'bb-1', mode: 'auto' })
    t.regex(refusalOf(outcome), why)
    t.deepEqual(guestsOf(here), [id])
  })

test('a host that lacks the driver does not start the VM with another', (t) => {
  const { id, mesh } = scene('none', 'none')
  t.deepEqual(mesh.whereRuns(id), [])
  t.regex(mesh.context('aa-1').vms.view(id)?.why ?? '', /driver box/)
})

test('while one driver cannot list its guests, its VMs are unknown, and those of the other are not', (t) => {
  const { here, id, mesh, web } = scene('required', 'none')
  here.isSilent = true
  restart(mesh, 'aa-1')
  t.deepEqual([stateOf(mesh, id), stateOf(mesh, web)], ['unknown', 'running'])
  t.regex(mesh.context('aa-1').vms.view(id)?.why ?? '', /no answer/)
  mesh.value('aa-1', 'vm.pause', { name: 'web' })
  here.isSilent = false
  mesh.run(10_000)
  t.deepEqual([stateOf(mesh, id), stateOf(mesh, web), guestsOf(here)], ['running', 'paused', [id]])
})
