/** A standby or the holder of a replica that is called ready can start the VM, and needs no other peer for that. */
import { randomBytes } from 'node:crypto'
import test from 'ava'
import type { RecoveryPlan } from '../../../../node/rpc/operations/lost-site.ts'
import type { VmView } from '../../../../node/rpc/views.ts'
import { seal } from '../../../../node/vm/user-data/envelope.ts'
import { withSealed } from '../../../../node/vm/user-data/sealed-user-data.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { simSealingKeys } from '../../../../simulator/user-data.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'
import { BRIDGE } from '../../../pairs/stage.ts'
import { PairMesh } from './support.ts'

const BRIDGED = { nics: [{ kind: 'bridge', bridge: BRIDGE }] }
const CLOSED = /cannot start it: QEMU may not join bridge/
const ARMED = { failover: 'automatic', protect: { rpo: '0', replicas: ['aa-2'] } }
const replicaAt = (holder: string) => ({ protect: { replicas: [holder], rpo: '15s' } })

class Scene extends PairMesh {
  constructor(...sites: (readonly [name: string, peers: number])[]) {
    super(sites.map(([name, peers]) => ({ name, peers })))
    this.equip(ABILITIES)
    this.run(15_000)
  }

  /** Runs the VM web on aa-1. */
  web(more: object): string {
    return this.launch('web', more, 'aa-1', 'aa-1')
  }

  /** User data with a secret that only aa-1 can open. */
  secrets(): object {
    const { id } = this.host('aa-1').terms
    const values = new Map([['pay', 'sesame']])
    const audience = { site: 'aa', project: 'default' }
    const envelope = seal(values, audience, [simSealingKeys(id).of(id)], () => randomBytes(32))
    return { cloudInit: { userData: withSealed('#cloud-config\npassword: "${secret.pay}"\n', envelope) } }
  }

  /** Cuts the power of aa-1, and waits until these peers count it as lost. */
  lose(...at: string[]): void {
    this.host('aa-1').cutPower()
    const isLost = ({ hostState }: VmView): boolean => hostState === 'unreachable' || hostState === 'lost'
    for (const peer of at)
      for (
        let seconds = 0;
        seconds < 90 && !this.value<VmView[]>(peer, 'vm.list', {}).some(isLost);
        seconds++
      )
        this.run(1_000)
  }

  plan(drill: boolean): RecoveryPlan['vms'] {
    const plan = this.typed<RecoveryPlan>('bb-1', 'site.recover.plan', { name: 'aa', to: 'bb', drill })
    if (!plan.ok) throw new Error(JSON.stringify(plan))
    return plan.value.vms
  }
}

test('a VM is armed only while its standby passes the check of a real start', (t) => {
  const mesh = new Scene(['aa', 3])
  const id = mesh.web({ ...BRIDGED, ...ARMED })
  mesh.untilCopy('aa-1', id, 'armed')
  mesh.host('aa-2').closedBridges = [BRIDGE]
  mesh.untilCopy('aa-1', id, 'in-sync', 10_000)
  t.regex(mesh.copy('aa-1', id)?.why ?? '', CLOSED)
  mesh.host('aa-2').closedBridges = []
  mesh.untilCopy('aa-1', id, 'armed')
  mesh.host('aa-1').closedBridges = [BRIDGE]
  mesh.value('aa-1', 'vm.create', { spec: { ...specNamed('db'), ...BRIDGED }, host: 'aa-1', start: true })
  mesh.run(3_000)
  const db = mesh.value<VmView[]>('aa-1', 'vm.list', {}).find(({ name }) => name === 'db')
  t.regex(db?.why ?? '', /QEMU may not join bridge/)
})

test('a standby fetches user data again that it has lost', (t) => {
  const mesh = new Scene(['aa', 3])
  const id = mesh.web({ ...mesh.secrets(), ...ARMED })
  mesh.untilCopy('aa-1', id, 'armed')
  const files = mesh.host('aa-2').node?.context.ports.userData
  files?.remove(id, () => {})
  mesh.run(15_000)
  mesh.host('aa-1').cutPower()
  mesh.until('the standby runs it', () => mesh.whereRuns(id).includes('aa-2'))
  const [guest] = mesh.host('aa-2').hypervisor.host.guests.values()
  t.regex(guest?.machine.spec.cloudInit?.userData ?? '', /sesame/)
})

test('a forced takeover passes over a holder that cannot start the VM, and changes nothing without a host that can', (t) => {
  const mesh = new Scene(['aa', 3])
  const id = mesh.web({ ...BRIDGED, ...replicaAt('aa-2') })
  mesh.run(15_000)
  for (const name of ['aa-2', 'aa-3']) mesh.host(name).closedBridges = [BRIDGE]
  mesh.lose('aa-2', 'aa-3')
  const refused = mesh.typed('aa-2', 'vm.failover', { name: 'web', force: true })
  t.like(refused, { failure: { code: 'NO_HOST' } })
  t.regex(JSON.stringify(refused), CLOSED)
  mesh.host('aa-3').closedBridges = []
  t.like(mesh.done('aa-2', 'vm.failover', { name: 'web', force: true }), { id, on: 'aa-3' })
})

test('a forced takeover from a standby names the VM that has its port, and works once that VM is stopped', (t) => {
  const mesh = new Scene(['aa', 3])
  const nics = [{ kind: 'user', forwards: ['8443:443'] }]
  const id = mesh.web({ ...ARMED, failover: 'manual', nics })
  mesh.untilCopy('aa-1', id, 'in-sync')
  mesh.value('aa-1', 'vm.create', { spec: { ...specNamed('rival'), nics }, host: 'aa-2', start: true })
  mesh.lose('aa-2', 'aa-3')
  const refused = mesh.typed('aa-2', 'vm.failover', { name: 'web', force: true })
  t.regex(JSON.stringify(refused), /godwit vm stop aa\/rival frees the port/)
  mesh.value('aa-2', 'vm.stop', { name: 'aa/rival' })
  t.like(mesh.done('aa-2', 'vm.failover', { name: 'web', force: true }), { id, on: 'aa-2' })
})

test('a forced takeover from a standby does not ask for a bridge that the VM had when the copy was made', (t) => {
  const mesh = new Scene(['aa', 3])
  const id = mesh.web({ ...BRIDGED, ...ARMED, failover: 'manual' })
  mesh.untilCopy('aa-1', id, 'in-sync')
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { nics: [] }, dryRun: false })
  mesh.host('aa-2').closedBridges = [BRIDGE]
  mesh.run(3_000)
  mesh.lose('aa-2', 'aa-3')
  t.like(mesh.done('aa-2', 'vm.failover', { name: 'web', force: true }), { id, on: 'aa-2' })
})

test('the holder of a replica opens secrets that were sealed for the lost host alone', (t) => {
  const mesh = new Scene(['aa', 3])
  const id = mesh.web({ ...mesh.secrets(), ...replicaAt('aa-2') })
  mesh.run(15_000)
  mesh.lose('aa-2', 'aa-3')
  t.like(mesh.done('aa-2', 'vm.failover', { name: 'web', force: true }), { id, on: 'aa-2' })
  const [guest] = mesh.host('aa-2').hypervisor.host.guests.values()
  t.regex(guest?.machine.spec.cloudInit?.userData ?? '', /sesame/)
})

test('the recovery of a site plans with the hosts that can start a VM', (t) => {
  const mesh = new Scene(['aa', 1], ['bb', 2])
  mesh.web({ ...BRIDGED, ...replicaAt('bb-1') })
  mesh.run(15_000)
  t.like(mesh.plan(true), [{ state: 'ready', to: 'bb-1' }])
  mesh.host('bb-1').closedBridges = [BRIDGE]
  t.like(mesh.plan(true), [{ state: 'ready', to: 'bb-2' }])
  mesh.host('bb-2').closedBridges = [BRIDGE]
  const [vm] = mesh.plan(true)
  t.is(vm?.state, 'impossible')
  t.regex(vm?.why ?? '', CLOSED)
})

test('secrets that are not sealed for the recovering site fail its drill, and are named in the real plan', (t) => {
  const mesh = new Scene(['aa', 1], ['bb', 1], ['cc', 1])
  mesh.web({ ...mesh.secrets(), ...replicaAt('bb-1') })
  mesh.run(15_000)
  t.like(mesh.plan(true), [{ state: 'impossible' }])
  mesh.host('aa-1').cutPower()
  mesh.run(90_000)
  const [vm] = mesh.plan(false)
  t.is(vm?.state, 'ready')
  t.regex(vm?.why ?? '', /godwit vm seal/)
})

test('a VM does not move to a host that would refuse to start it', (t) => {
  const mesh = new Scene(['aa', 2])
  mesh.web(BRIDGED)
  mesh.host('aa-2').closedBridges = [BRIDGE]
  const moved = mesh.typed<{ job: string }>('aa-1', 'vm.move', { name: 'web', to: 'aa-2', mode: 'cold' })
  mesh.run(5_000)
  t.regex(JSON.stringify(moved.ok ? mesh.job('aa-1', moved.value.job) : moved), /QEMU may not join bridge/)
})
