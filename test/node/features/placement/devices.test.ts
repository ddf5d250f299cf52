/** No device is given out twice, and each refusal has its reason. test/drills/devices.test.ts has real devices. */
import test from 'ava'
import { overlap, parseDevice } from '../../../../node/base/config/device-address.ts'
import { UNPLUGGED } from '../../../../node/drivers/common/host-offers.ts'
import { choose, NO_IOMMU } from '../../../../node/drivers/qemu/devices/choice.ts'
import { type Answer, type Method, OPERATIONS } from '../../../../node/rpc/operations.ts'
import { applySite } from '../../../../node/state/site-machine.ts'
import { changeSpec } from '../../../../node/vm/spec/changed-spec.ts'
import { vmSpec } from '../../../../node/vm/spec/spec-checks.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { long } from '../../../tier.ts'
import { Mesh } from '../../mesh.ts'
import { refusalOf } from '../../../refusals.ts'

const PRINTER = 'usb:04b8:0202'
const ABLE = { machines: [1], uefi: false, v2: false, bridges: [], vlans: [] }

const till = (name: string, host?: string, more = {}) => ({
  spec: vmSpec.parse({ ...specNamed(name), devices: ['printer'], ...more }),
  ...(host && { host }),
})

function shops(peers: number, ...withPrinter: string[]) {
  const mesh = new Mesh([peers, 1])
  for (const name of withPrinter) {
    mesh.host(name).devices['printer'] = PRINTER
    mesh.host(name).abilities = ABLE
  }
  mesh.run(4_000)
  return {
    mesh,
    refusal: (method: Method, params: object): string => refusalOf(mesh.typed('aa-1', method, params)),
    holders: () =>
      mesh.value<Answer<'device.list'>>('bb-1', 'device.list', {}).devices.map(({ holder }) => holder),
    does: (method: Method, params: object): void => {
      mesh.value('aa-1', method, OPERATIONS[method].params.parse(params) as object)
      mesh.run(6_000)
    },
  }
}

test('addresses, and the devices that they mean', (t) => {
  for (const text of ['04b8:0202', 'usb:4b8:202', 'usb:1-', 'pci:01:00', 'pci:01:00.0+../x'])
    t.is(parseDevice(text), undefined)
  t.true(overlap('usb:04B8:0202', `${PRINTER}:A`) && overlap('pci:0000:01:00.1', 'pci:01:00.0+01:00.1'))
  t.false(overlap(`${PRINTER}:A`, `${PRINTER}:B`) || overlap('usb:1-1', 'usb:1-1.2'))
  const usb = ['A', 'B'].map((serial, at) => ({ id: '04b8:0202', serial, port: `1-${at + 1}`, node: serial }))
  const pci = ['7', '7', ''].map((group, at) => ({ address: `0000:01:00.${at}`, group }))
  const chosen = (text: string) => choose(text, { one: 'usb:1-1', two: `${PRINTER}:A` }, { pci, usb })
  t.is(chosen(`${PRINTER}:B`).usb, usb[1])
  t.is(chosen('pci:01:00.1+01:00.0').pci?.length, 2)
  for (const [text, reason] of Object.entries({
    [PRINTER]: 'several devices',
    'usb:1-1': 'several names',
    'usb:1-3': UNPLUGGED,
    'pci:01:00.0': 'all of pci:01:00.0+01:00.1',
    'pci:01:00.2': NO_IOMMU,
    'pci:02:00.0': 'no PCI device',
  }))
    t.true(chosen(text).why?.includes(reason), text)
})

test('specs that cannot have devices', (t) => {
  const spec = till('till').spec
  t.regex(refusalOf(changeSpec(spec, { failover: 'automatic' })), /godwit vm failover/)
  const shared = vmSpec.parse({ ...spec, runtime: 'container', disks: [{ image: 'app' }, { sizeMiB: 64 }] })
  t.like(shared, { devices: undefined, container: { devices: spec.devices } })
})

test('two creates at once, a pending change, and moves', (t) => {
  const { does, holders, mesh, refusal } = shops(2, 'aa-1', 'bb-1')
  const both = ['till', 'rival'].map((name) => mesh.ask('aa-2', 'vm.create', till(name)))
  mesh.run(5_000)
  t.is(both.flat().filter(({ ok }) => ok).length, 1)
  const name = holders()[0]
  const state = structuredClone(mesh.context('aa-1').agreement.site.state)
  for (const { epoch, host, spec } of Object.values(state.vms))
    t.regex(
      refusalOf(applySite(state, { kind: 'reserve', m: 'm', vm: 'v', name: 'far', epoch, host, spec })),
      /has given device/,
    )

  t.regex(refusal('vm.move', { name, to: 'aa-2' }), /no device named printer/)
  does('vm.set', { name, changes: { devices: [] } })
  t.regex(refusal('vm.create', till('next')), /keeps it until/)
  t.regex(refusal('vm.move', { name, to: 'aa-2', mode: 'live' }), /cannot leave its host/)
  t.regex(refusal('vm.snapshot', { name, memory: true }), /cannot be saved/)
  does('vm.stop', { name, kill: true })
  does('vm.create', till('next'))
  t.regex(refusal('vm.set', { name, changes: { devices: ['printer'] } }), /to next/)
  does('vm.move', { name: 'next', to: 'bb' })
  mesh.until('it has left', () => holders()[0] === null)
  t.deepEqual(holders(), [null, 'next'])
})

long('copies, restores, a printer that is off, and a silent site', (t) => {
  const { does, holders, mesh, refusal } = shops(2, 'aa-1')
  does('vm.create', till('till'))
  does('vm.snapshot', { name: 'till', snapshot: 'with' })
  does('vm.copy', { name: 'till', as: 'copy' })
  mesh.host('aa-1').abilities = { ...ABLE, deviceFaults: [{ device: 'printer', why: UNPLUGGED }] }
  mesh.run(15_000)
  t.like(mesh.value('aa-2', 'vm.show', { name: 'till' }), { vm: { deviceFault: { why: UNPLUGGED } } })
  mesh.run(30_000)
  t.like(mesh.problems('bb-1'), [{ kind: 'missing-device' }])
  does('vm.set', { name: 'till', changes: { cpus: 2 } })
  does('vm.set', { name: 'till', changes: { devices: null } })
  does('vm.restore', { name: 'till', point: 'with' })
  t.deepEqual([holders(), mesh.guests().length], [[null], 2])
  t.regex(refusal('vm.create', till('next')), /unplugged/)
  mesh.host('bb-1').kill()
  t.like(mesh.value('aa-2', 'device.list', {}), { devices: [{ state: 'unavailable' }], silent: ['bb'] })
})

long('two drains share one free printer, and a failover needs one', (t) => {
  const { does, holders, mesh, refusal } = shops(4, 'aa-2', 'aa-3', 'aa-4')
  does('vm.create', till('one', 'aa-2', { protect: { rpo: 0 } }))
  does('vm.create', till('two', 'aa-3', { protect: { rpo: 0 } }))
  for (const name of ['aa-2', 'aa-3'])
    mesh.ask('aa-1', 'peer.drain', { name, moveTo: 'aa', undo: false, dryRun: false })
  mesh.run(40_000)
  const moved = holders()[2]
  t.deepEqual(holders(), moved === 'one' ? [null, 'two', 'one'] : ['one', null, 'two'])
  mesh.host('aa-4').kill()
  mesh.run(90_000)
  t.regex(refusal('vm.failover', { name: moved, to: 'aa-1', force: true }), /no device named printer/)
  does('vm.set', { name: moved, changes: { devices: null } })
  t.is(holders()[2], moved)
  does('vm.failover', { name: moved, force: true })
  t.is(holders()[2], null)
})
