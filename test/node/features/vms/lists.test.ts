/** Lists say the same at every peer, whatever gossip leaves out. */
import test from 'ava'
import type {
  CutView,
  PeerView,
  RoundTripView,
  SiteView,
  StatusView,
  VmView,
} from '../../../../node/rpc/views.ts'
import { DIGEST_VMS_MAX, SAMPLE_VMS_MAX } from '../../../../protocols/limits.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { Mesh } from '../../mesh.ts'

const SITES = [
  { name: 'aa', peers: 2 },
  { name: 'bb', peers: 1 },
]
const VMS = DIGEST_VMS_MAX + 20

test('every peer lists every VM, with its state and its host', (t) => {
  const mesh = new Mesh(SITES, 1, 64)
  // The leader places all of them on the host that is reachable.
  mesh.value('aa-1', 'peer.drain', { name: 'aa-2', undo: false, dryRun: false })
  for (let n = 0; n < VMS; n++) {
    const spec = { ...specNamed(`vm-${n}`), memoryMiB: 16 }
    mesh.value('aa-1', 'vm.create', { spec, start: n === VMS - 1, dryRun: false })
  }
  mesh.run(12_000)
  const list = (host: string): VmView[] => mesh.value(host, 'vm.list', { whole: true })
  for (const host of ['aa-1', 'aa-2', 'bb-1']) {
    const vms = list(host)
    t.is(vms.length, VMS, host)
    t.true(vms.every(({ host: on, site }) => on === 'aa-1' && site === 'aa'))
    t.is(vms.filter(({ state }) => state === 'stopped').length, VMS - 1, host)
    t.true(vms.every(({ stale, hostState }) => !stale && hostState === 'alive'))
    const found = mesh.value<{ vm: VmView }>(host, 'vm.show', { name: `aa/vm-${VMS - 1}` })
    t.is(found.vm.state, 'running')
  }
  t.true(VMS > SAMPLE_VMS_MAX)
})

test('a peer of another site shows its VMs, CPUs and memory; one that has never reported says so', (t) => {
  const mesh = new Mesh(SITES)
  mesh.running('web', 'aa-1')
  mesh.run(12_000)
  const peers = (): PeerView[] => mesh.value('bb-1', 'peer.list', {})
  const near = mesh.value<PeerView[]>('aa-2', 'peer.list', {}).find(({ name }) => name === 'aa-1')
  const far = peers().find(({ name }) => name === 'aa-1')
  for (const key of ['cpus', 'memoryMiB', 'vms', 'driver', 'version', 'cpuLoad', 'memoryUsed'] as const)
    t.deepEqual(far?.[key], near?.[key], key)
  t.like(far, { vms: 1, cpus: 8, memoryMiB: 16_384, reported: true, stale: false })
  const sites = mesh.value<SiteView[]>('bb-1', 'site.list', {})
  t.like(
    sites.find(({ name }) => name === 'aa'),
    { vms: 1, vmsRunning: 1, reported: true },
  )
  t.like(mesh.value<StatusView>('bb-1', 'status', {}), { vms: 1, vmsRunning: 1, peers: 3 })

  // Asked of any peer, the leader of the mesh answers.
  for (const name of ['aa-1', 'bb-1'])
    t.like(mesh.value<CutView[]>(name, 'raft.cuts', {})[0], {
      failure: 'site aa',
      lost: 2,
      voters: 3,
      stops: true,
    })

  // The nearest of both pairs of peers, in whole tenths.
  const [between, ...more] = mesh.value<RoundTripView[]>('aa-2', 'round-trips', {})
  const known = ['aa-1', 'aa-2'].map((name) => peers().find((peer) => peer.name === name)?.rttMs ?? NaN)
  t.like(between, { from: 'aa', to: 'bb', ms: Math.round(10 * Math.min(...known)) / 10 })
  t.deepEqual(more, [])
})
