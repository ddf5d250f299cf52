/** Which VM a restore of a backup gives back, and in which state. */
import test from 'ava'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { VmView } from '../../../../node/rpc/views.ts'
import { TypedMesh } from '../../typed-mesh.ts'

class Sites extends TypedMesh {
  constructor() {
    super([1, 2])
    this.running('db', 'aa-1')
  }

  /** Returns the id of a new backup. */
  async backUp(name: string): Promise<string> {
    await this.type(`vm backup ${name} --to /nas --plain`)
    return this.value<Answer<'backup.list'>>('aa-1', 'backup.list', { path: '/nas' }).backups.at(-1)?.id ?? ''
  }

  /** Makes a stopped fork of db, as a failover does, and backs it up. Returns the id of that backup. */
  async fork(name: string, at: string): Promise<string> {
    this.run(5_000)
    const { id, spec } = Object.values(this.context('aa-1').agreement.site.state.vms)[0] ?? {
      id: '',
      spec: '',
    }
    await this.type('vm snapshot create aa/db')
    const point = this.context('aa-1').points.holdings.of(id).at(-1)?.point
    this.value(at, 'vm.create-from', {
      spec: JSON.stringify({ ...(JSON.parse(spec) as object), name }),
      disks: point?.disks,
      host: this.host(at).terms.id,
      start: false,
      origin: { id: point?.id, lineage: [] },
      twinOf: id,
    })
    this.run(20_000)
    return this.backUp(`${at.slice(0, 2)}/${name}`)
  }

  async remove(name: string): Promise<void> {
    await this.type(`vm delete ${name} --yes`)
    this.run(15_000)
  }

  /** Returns the id of the backup that the command restores. */
  async restored(words: string): Promise<string> {
    const printed = await this.type(`backup restore /nas ${words} --yes -o json`)
    return /"point": *"(\w+)"/.exec(printed)?.[1] ?? printed
  }

  states(): string[] {
    this.run(15_000)
    return this.value<VmView[]>('aa-1', 'vm.list', {}).map(
      ({ name, site, state }) => `${site}/${name} ${state}`,
    )
  }
}

test("a deleted fork's newer backup is neither restored nor pruned in place of the VM's own", async (t) => {
  const mesh = new Sites()
  const own = await mesh.backUp('db')
  const ofFork = await mesh.fork('trial', 'aa-1')
  await mesh.backUp('trial')
  await mesh.remove('trial')
  t.is(await mesh.restored('db'), own)
  t.is(await mesh.restored('db --at 1s'), own)
  await mesh.type('backup prune /nas db --keep 1s --yes')
  t.regex(await mesh.type('backup list /nas -o json'), new RegExp(ofFork))

  // The VM that comes back has no backup under its new id, and the fork is older than that id.
  await mesh.remove('db')
  t.is(await mesh.restored('db'), own)
  t.is(await mesh.restored('db'), own)
  t.is(await mesh.restored(`db --point ${ofFork}`), ofFork)
})

test('a VM without backups does not get those of its deleted fork of the same name', async (t) => {
  const mesh = new Sites()
  await mesh.fork('db', 'bb-1')
  await mesh.remove('bb/db')
  t.regex(await mesh.type('backup restore /nas db --plain --yes', 'bb-1', 2), /name one by its id/)
})

test('a restore of all VMs does not choose between a VM and its fork', async (t) => {
  const mesh = new Sites()
  await mesh.backUp('db')
  await mesh.fork('db', 'bb-1')
  await mesh.remove('bb/db')
  await mesh.type('backup restore /nas --all --yes')
  await mesh.remove('aa/db')
  t.regex(await mesh.type('backup restore /nas --all --yes', 'aa-1', 2), /aa\/db.*bb\/db are one machine/)
  t.deepEqual(mesh.states(), [])
  await mesh.type('backup restore /nas --all --site aa --yes')
  t.deepEqual(mesh.states(), ['aa/db running'])
})

test('a VM that is gone comes back running or stopped, as it was', async (t) => {
  const mesh = new Sites()
  mesh.running('old', 'aa-1')
  await mesh.type('vm stop old')
  for (const name of ['db', 'old']) {
    await mesh.backUp(name)
    await mesh.remove(name)
  }
  await mesh.type('backup restore /nas --all --yes')
  t.deepEqual(mesh.states(), ['aa/db running', 'aa/old stopped'])
  await mesh.remove('old')
  t.regex(await mesh.type('backup restore /nas old --to bb --yes'), /stopped/)
  await mesh.type('backup restore /nas db --as look --yes')
  t.deepEqual(mesh.states().toSorted(), ['aa/db running', 'aa/look running', 'bb/old stopped'])
})

test("a bare name means this site's deleted VM, not its namesake at another site", async (t) => {
  const mesh = new Sites()
  const own = await mesh.backUp('db')
  await mesh.type('vm create db --site bb --image base --yes')
  mesh.run(15_000)
  await mesh.backUp('bb/db')
  await mesh.remove('db')
  t.regex(await mesh.type('vm set db --cpus 2'), /`godwit vm restart bb\/db`/)
  t.is(await mesh.restored('db'), own)
  t.deepEqual(mesh.states().toSorted(), ['aa/db running', 'bb/db running'])
})
