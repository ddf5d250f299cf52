/** What `status`, `vm list` and the metrics say of synchronous copies while hosts fail. */
import test from 'ava'
import { conditionsOf } from '../../../../node/observation/alerts/conditions.ts'
import { sightOf } from '../../../../node/cluster/peers/restart-turn.ts'
import { describeCopy } from '../../../../node/vm/protection/copy-advice.ts'
import { specOf, writeSpec } from '../../../../node/vm/spec/stored-spec.ts'
import type { SiteVm } from '../../../../node/state/site.ts'
import type { PeerView, StatusView, VmView } from '../../../../node/rpc/views.ts'
import { long } from '../../../tier.ts'
import { PairMesh } from './support.ts'

const status = (mesh: PairMesh, at: string): StatusView => mesh.value<StatusView>(at, 'status', {})
const kinds = (mesh: PairMesh, at: string): string[] => status(mesh, at).problems.map(({ kind }) => kind)
const copyAt = (mesh: PairMesh, at: string): VmView['copy'] =>
  mesh.value<VmView[]>(at, 'vm.list', {})[0]?.copy

/** Asks once a second, because an answer costs more than the world's steps. @returns The time until it holds. */
function after(mesh: PairMesh, holds: () => boolean): number {
  for (let ms = 0; ms < 120_000; ms += 1_000, mesh.run(1_000)) if (holds()) return ms
  throw new Error(`not within two minutes: ${String(holds)}`)
}

test('a healthy pair and a stopped VM are no problem, and a lost standby is one', (t) => {
  const mesh = new PairMesh([3], 3)
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  after(mesh, () => copyAt(mesh, 'aa-3')?.state === 'armed')
  t.deepEqual(kinds(mesh, 'aa-3'), [])
  t.deepEqual(status(mesh, 'aa-3').survival?.lines, [
    'Site aa keeps its majority after any one failure.',
    'Without aa-1: web fails over.',
    'Without aa-2 or aa-3: no VM stops.',
    'Room: the VMs of any one host fit on the others.',
  ])
  const { memoryMiB } = mesh.value<VmView[]>('aa-3', 'vm.list', {})[0] ?? {}
  t.like(mesh.value<PeerView>('aa-3', 'peer.show', { name: 'aa-2' }), { memoryReservedMiB: memoryMiB })
  mesh.host('aa-2').cutPower()
  t.true(after(mesh, () => kinds(mesh, 'aa-1').includes('unsynced-copy')) >= 10_000)
  const vms = mesh.value<VmView[]>('aa-1', 'vm.list', {})
  const limits = { diskFullDays: 3, vmStarts: 3, lostMinutes: 5, clockMinutes: 2 }
  t.like(conditionsOf({ nowMs: 0, site: 'aa', peers: [], starts: [], vms }, limits), [
    { rule: 'copy-out-of-sync', subject: 'aa/web' },
  ])
  mesh.typed('aa-1', 'vm.stop', { name: id })
  after(mesh, () => kinds(mesh, 'aa-1').join() === 'silent-host')
})

long('the other sites learn that a VM is armed, and its own that it is about to be taken over', (t) => {
  const sites = [
    { name: 'aa', peers: 3 },
    { name: 'bb', peers: 1 },
  ]
  const mesh = new PairMesh(sites, 3)
  mesh.paired('web', 'aa-1', 'aa-2')
  after(mesh, () => copyAt(mesh, 'bb-1')?.state === 'armed')
  t.deepEqual(copyAt(mesh, 'bb-1'), { state: 'armed', at: 'aa-2', why: '', isAutomatic: true })
  const page = mesh.value<{ vms: VmView[] }>('aa-3', 'vm.page', { of: 'site', after: '' })
  t.like(page.vms[0]?.copy, { state: 'armed' })
  mesh.host('aa-1').cutPower()
  after(mesh, () => kinds(mesh, 'aa-3').includes('silent-host'))
  t.regex(
    status(mesh, 'aa-3').problems[0]?.text ?? '',
    /web is armed: aa-2 takes it over in a few seconds\.$/,
  )
  after(mesh, () => kinds(mesh, 'aa-3').includes('taken-over'))
})

long('a VM that waits for a majority is a problem with a way out, also after a boot', (t) => {
  const mesh = new PairMesh([3], 3)
  mesh.paired('web', 'aa-1', 'aa-2')
  for (const name of ['aa-2', 'aa-3']) mesh.host(name).cutPower()
  for (const isBooted of [false, true]) {
    if (isBooted) mesh.reboot('aa-1')
    mesh.run(40_000)
    const { problems, survival } = status(mesh, 'aa-1')
    t.deepEqual(
      problems.filter(({ level }) => level === 'act').map(({ kind }) => kind),
      ['undecided-site', 'silent-host', 'waiting-vm'],
    )
    t.like(problems[2], { on: 'aa-1', next: ['godwit', 'vm', 'start', 'aa/web', '--force'] })
    t.like(survival, { hasMajority: false })
  }
})

long('a key that a released version stored is shown without effect, and blocks no change', (t) => {
  const mesh = new PairMesh([3], 3)
  const id = mesh.running('web', 'aa-1')
  const spec = writeSpec({ ...specOf(mesh.vm('aa-1', id) as SiteVm), failover: 'automatic' })
  mesh.context('aa-1').agreement.proposeSite({ kind: 'vm-spec', vm: id, name: 'web', spec }, () => {})
  after(mesh, () => copyAt(mesh, 'aa-2') !== undefined)
  t.regex(copyAt(mesh, 'aa-2')?.why ?? '', /no effect without rpo 0/)
  t.true(mesh.typed('aa-2', 'vm.set', { name: 'web', changes: { cpus: 2 } }).ok)
  t.deepEqual(kinds(mesh, 'aa-2'), [])
})

long('no peer restarts while a copy of its site catches up', (t) => {
  const mesh = new PairMesh([3], 3)
  const id = mesh.running('web', 'aa-1')
  const obstacles = (): readonly string[] => {
    const vms = mesh.value<VmView[]>('aa-1', 'vm.list', {})
    return sightOf({ status: status(mesh, 'aa-1'), peers: [], health: [], jobs: [], vms }).obstacles
  }
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { protect: { rpo: 0 } }, dryRun: false })
  mesh.untilCopy('aa-1', id, 'catching-up')
  t.deepEqual(obstacles(), ['the copy of web is catching up'])
  mesh.untilCopy('aa-1', id, 'in-sync')
  t.deepEqual(obstacles(), [])
})

long('a standby whose log cannot be written is named as the reason, and is replaced', (t) => {
  const mesh = new PairMesh([3], 3)
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  mesh.host('aa-2').store.full = true
  mesh.value('aa-1', 'vm.restart', { name: 'web', kill: true })
  after(mesh, () => kinds(mesh, 'aa-1').includes('unsynced-copy'))
  t.regex(mesh.copy('aa-1', id)?.why ?? '', /^aa-2 cannot write to its disk/)
  mesh.untilCopy('aa-1', id, 'in-sync', 360_000)
  t.is(mesh.copy('aa-1', id)?.at, 'aa-3')
})

test('a VM is said to wait only once its disarming has lasted', (t) => {
  const copy = { state: 'disarming', at: 'b', why: 'it needs b' } as const
  t.is(describeCopy(copy), 'being disarmed: it needs b')
  t.is(describeCopy({ ...copy, since: '2026-11-21T11:00:00.000Z' }), 'waits: it needs b')
})

test('a copy is not said twice to be catching up', (t) => {
  const copy = {
    state: 'catching-up',
    at: 'b',
    why: 'its copy is catching up',
    cause: { code: 'catching-up' },
  } as const
  t.is(describeCopy(copy), 'catching up on b')
  t.is(describeCopy({ state: 'catching-up', at: 'b', why: 'a timeout' }), 'catching up on b: a timeout')
})

long('a VM is not armed while the disk of its standby is full', (t) => {
  const mesh = new PairMesh([3], 3)
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  const { host } = mesh.context('aa-2').ports
  const sample = host.sample.bind(host)
  const well = host.sample()
  host.sample = () => ({ ...well, diskFreeBytes: 0 })
  mesh.untilCopy('aa-1', id, 'in-sync')
  t.is(mesh.copy('aa-1', id)?.why, 'aa-2 has a full disk')
  host.sample = sample
  mesh.untilCopy('aa-1', id, 'armed')
})
