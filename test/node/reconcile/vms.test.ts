import test from 'ava'
import type { SiteVm } from '../../../node/state/site.ts'
import { Vms } from '../../../node/reconcile/vms.ts'
import { Drivers } from '../../../node/drivers/drivers.ts'
import type { MachineEvent } from '../../../node/drivers/guests.ts'
import type { Dependencies } from '../../../node/reconcile/wanted-state.ts'
import type { Epoch } from '../../../protocols/epoch.ts'
import { SimChunkStore, SimManifestStore } from '../../../simulator/chunk-store.ts'
import { SimDisks } from '../../../simulator/disks.ts'
import { SimHypervisor } from '../../../simulator/hypervisor.ts'
import { SimStore } from '../../../simulator/store.ts'
import { SimUserData } from '../../../simulator/user-data.ts'
import { World } from '../../../simulator/world.ts'
import { key } from '../../../storage/keyspace.ts'
import { grant as grantRecord } from '../../../storage/records.ts'
import { BLANK } from '../../../storage/images/blank.ts'

const id = `harbour1-01J${'0'.repeat(22)}1`
const self = 'anna11111111111111'
const epoch: Epoch = [0, 1, 0, 1]
const spec = JSON.stringify({ name: 'web', memoryMiB: 64, disks: [{ sizeMiB: 1 }] })

/** A host with a grant that was written when the site's log was applied up to 9, and a log that is `index` entries long so far. */
function host(index: number, agreed: Partial<SiteVm>) {
  const world = new World(1)
  const stores = { chunks: new SimChunkStore(world, 'a'), manifests: new SimManifestStore(world, 'a') }
  const disks = new SimDisks(world, stores)
  stores.manifests.put(BLANK, () => {})
  const grant = grantRecord.encode({
    vm: id,
    name: 'web',
    epoch,
    terms: 'held',
    spec,
    disks: [],
    wanted: 'stopped',
    deleting: false,
    boot: '',
    index: 9,
  })
  const record: SiteVm = {
    id,
    name: 'web',
    spec,
    disks: [],
    wanted: 'running',
    kill: false,
    host: self,
    epoch,
    deleting: false,
    ...agreed,
  }
  const log = { index }
  const deps: Dependencies = {
    self,
    boot: 'boot',
    fetchEarly: () => {},
    recordOf: () => record,
    placedHere: () => [record],
    position: () => ({ generation: 0, index: log.index }),
    unproven: () => undefined,
    endedUnder: () => undefined,
    blocked: () => undefined,
    whyUnconfirmed: () => undefined,
    prepareOrigin: () => {},
    keepSnapshot: () => {},
    isHandedOver: () => false,
    hasPoint: () => false,
    marksOf: () => ({}),
    whyPaired: () => undefined,
    whyLeased: () => undefined,
    whileAlone: (_vm, _why, done) => done,
    steer: () => {},
    readyCards: (_vm, _from, done) => done(),
    hasTakenCopy: () => false,
    promoteCopy: () => {},
    isAwaited: () => false,
    isMoving: () => false,
    moveOutcome: () => undefined,
    isAbandoned: () => false,
    unmetDependency: () => undefined,
    fetch: (_images, done) => done({ ok: true, value: undefined }),
    proposeStopped: () => {},
    proposeWish: () => {},
    proposeGone: () => {},
    changed: () => {},
  }
  const hypervisor = new SimHypervisor(world, 'a', disks)
  const handlers: ((event: MachineEvent) => void)[] = []
  const listen = hypervisor.onEvent.bind(hypervisor)
  hypervisor.onEvent = (handler) => {
    handlers.push(handler)
    listen(handler)
  }
  const vms = new Vms(deps, {
    clock: world.clock(),
    store: new SimStore(world, 'a', new Map([[key('grant', id), grant]])),
    drivers: new Drivers({ qemu: { guests: hypervisor, disks } }),
    userData: new SimUserData(world),
    secrets: { fill: (_vm, _owner, stored, done) => done({ ok: true, value: stored }) },
    events: { record: () => {} },
  })
  vms.start(
    () => {},
    () => {},
  )
  world.run(5_000)
  const tell = (event: MachineEvent): void => handlers.forEach((handler) => handler(event))
  return { vms, log, tell, world, hypervisor, record }
}

test('a log that is not applied as far as it was changes no grant', (t) => {
  const { vms, log, world } = host(8, {})
  t.is(vms.grantOf(id)?.wanted, 'stopped')
  log.index = 10
  world.run(10_000)
  t.is(vms.grantOf(id)?.wanted, 'running')
  t.is(vms.grantOf(id)?.index, 10)
})

test('a higher epoch counts at once, however far the log is applied', (t) => {
  t.is(host(8, { epoch: [0, 1, 0, 2] }).vms.grantOf(id)?.wanted, 'running')
})

test('a guest that ends while it is woken is gone, though it had its new epoch already', (t) => {
  const { tell, vms } = host(8, { wanted: 'stopped' })
  const stateOf = (): string | undefined => vms.view(id)?.state
  tell({ kind: 'changed', machine: { vm: id, epoch, state: 'held' } })
  t.is(stateOf(), 'paused')
  tell({ kind: 'exited', vm: id, epoch: [0, 1, 0, 0], why: 'killed' })
  t.is(stateOf(), 'paused', 'an earlier guest')
  tell({ kind: 'exited', vm: id, epoch: [0, 1, 0, 2], why: 'killed' })
  t.not(stateOf(), 'paused')
})

test('a kill does not wait for a shutdown that the guest ignores', (t) => {
  const { hypervisor, log, record, vms, world } = host(10, {})
  t.true(vms.runs(id))
  hypervisor.hangGuest(id)
  const want = (change: Partial<SiteVm>): string | undefined => {
    Object.assign(record, change)
    log.index++
    world.run(world.nowMs + 3_000)
    return vms.view(id)?.state
  }
  t.is(want({ wanted: 'stopped' }), 'stopping')
  t.is(want({ kill: true }), 'stopped')
  t.is(want({ wanted: 'running', kill: false }), 'running')
})

test('a restart with a kill ends a restart that the guest ignores', (t) => {
  const { hypervisor, vms, world } = host(10, {})
  hypervisor.hangGuest(id)
  const outcomes: boolean[] = []
  for (const kill of [false, true]) {
    vms.power.restart(id, kill, ({ ok }) => outcomes.push(ok))
    world.run(world.nowMs + 5_000)
  }
  t.deepEqual(outcomes, [true, true])
  t.true(vms.runs(id))
})
