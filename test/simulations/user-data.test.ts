/** User data of a VM: its guest boots with it, it moves with the VM, and no other host can read it. */
import test from 'ava'
import { specOf } from '../../node/vm/spec/stored-spec.ts'
import { WITHHELD } from '../../node/vm/user-data/withheld-user-data.ts'
import { specNamed } from '../../simulator/operators.ts'
import { Mesh } from '../node/mesh.ts'

const SECRET = '#cloud-config\npassword: hunter2'
const spec = { ...specNamed('web'), cloudInit: { userData: SECRET } }

/** Hosts whose logs or records contain the user data. */
const readable = (mesh: Mesh): string[] =>
  mesh.cluster.hosts
    .filter((host) => [...host.backup().values()].some((value) => Buffer.from(value).includes('hunter2')))
    .map(({ terms }) => terms.name)
const holders = (mesh: Mesh): string[] =>
  mesh.cluster.hosts.filter(({ userData }) => userData.size > 0).map(({ terms }) => terms.name)
const startedWith = (mesh: Mesh, vm: string): (string | undefined)[] =>
  mesh.whereRuns(vm).map((on) => {
    const guest = mesh.host(on).hypervisor.host.guests.get(vm)
    return guest?.machine.spec.cloudInit?.userData
  })

test('user data moves with its VM, and is deleted with it', (t) => {
  const mesh = new Mesh()
  const { id } = mesh.value<{ id: string }>('aa-2', 'vm.create', { spec, start: true, dryRun: false })
  mesh.until('it runs', () => mesh.whereRuns(id).length > 0)
  for (const to of ['bb-1', 'bb-2', 'aa-1']) {
    const [from = ''] = mesh.whereRuns(id)
    if (from !== to) mesh.movesTo(from, 'web', to)
    mesh.run(5_000)
    t.deepEqual(mesh.whereRuns(id), [to])
    t.deepEqual(startedWith(mesh, id), [SECRET])
    t.deepEqual(holders(mesh), [to])
    t.deepEqual(readable(mesh), [])
  }
  t.like(mesh.answer('aa-2', 'vm.show', { name: 'web' }), {
    value: { spec: { cloudInit: { userData: WITHHELD } } },
  })
  t.deepEqual(mesh.answer('aa-2', 'vm.user-data', { name: 'web' }), { ok: true, value: { userData: SECRET } })
  t.like(mesh.answer('bb-1', 'vm.user-data', { name: 'aa/web' }), {
    ok: false,
    failure: { code: 'FORBIDDEN' },
  })
  mesh.value('aa-1', 'vm.delete', { name: 'web', purge: true })
  mesh.until('nobody keeps it', () => holders(mesh).length === 0)
})

test("user data that an older version wrote into the logs moves to the host, and leaves the logs' states", (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const { agreement, config } = mesh.context('aa-1')
  const old = `${config.identity.site}-01JQ0000000000000000000000`
  const { disks } = mesh.vm('aa-1', id) ?? { disks: [] }
  const text = JSON.stringify({ ...spec, name: 'old' })
  const terms = { spec: text, disks, host: config.identity.peer, wanted: 'running' } as const
  agreement.proposeSite({ kind: 'vm-create', vm: old, name: 'old', ...terms }, () => {})
  const withheld = (vm: { spec: string } | undefined): boolean =>
    vm !== undefined && specOf(vm).cloudInit?.userData === WITHHELD
  mesh.until('it is withheld', () => withheld(mesh.vm('aa-2', old)))
  mesh.until('also in the grant', () => withheld(mesh.context('aa-1').vms.grantOf(old)))
  mesh.value('aa-1', 'vm.stop', { name: 'old', kill: true })
  mesh.value('aa-1', 'vm.start', { name: 'old' })
  t.deepEqual(startedWith(mesh, old), [SECRET])
})

test('a spec without its withheld user data creates no VM', (t) => {
  const mesh = new Mesh()
  const shown = { ...spec, cloudInit: { userData: WITHHELD } }
  const outcome = mesh.answer('aa-1', 'vm.create', { spec: shown, start: true, dryRun: false })
  t.like(outcome, { ok: false, failure: { code: 'USAGE' } })
})
