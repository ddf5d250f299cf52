/**
 * Disks that a move made: VMs that come from one image share its base, and the first release starts them, and moves them on, after a
 * rollback.
 */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { JobView, VmView } from '../../node/rpc/views.ts'
import { counted, createGuest, finished, importGuest, newest } from '../e2e/guests.ts'
import { Mesh, type Peer, until } from '../e2e/support.ts'
import { FIRST, launcherOf } from './released.ts'

const long = process.env['GODWIT_LONG'] === '1' ? test.serial : test.serial.skip
const MIB = 1024 ** 2

const bytesOf = (path: string): number => statSync(path).blocks * 512
const basesOn = ({ folder }: Peer): string[] => {
  const bases = join(folder, 'disks', 'bases')
  return readdirSync(bases)
    .filter((name) => name.endsWith('.raw') || name.endsWith('.writing'))
    .map((name) => join(bases, name))
}

long('two VMs of one image move to a host, and the first release goes on with their disks', async (t) => {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  // While there is a peer of the first release, the groups agree on nothing that it does not know, and others can go back to it.
  const quay = await mesh.peer('quay', 'hill', { driver: 'none', launcher: launcherOf(FIRST) })
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(quay, crane, mast)
  await importGuest(mesh, crane, 'guest', { randomMiB: 40 })
  const move = async (name: string, from: Peer, to: Peer, more: object): Promise<JobView> => {
    const { job } = await mesh.ask<{ job: string }>(from, 'vm.move', { name, to: to.name, ...more })
    const view = await finished(mesh, from, job)
    t.is(view.state, 'done', view.error)
    return view
  }
  const vms: VmView[] = []
  for (const name of ['one', 'two']) {
    const vm = await createGuest(mesh, crane, name, 'guest')
    vms.push(vm)
    const last = await counted(crane, vm.id, 5)
    const { standstillMs } = await move(name, crane, mast, { mode: 'cold' })
    await counted(mast, vm.id, last + 1)
    const disk = join(mast.folder, 'disks', 'vms', vm.id, 'disk0.qcow2')
    t.log(`${name}: off for ${standstillMs} ms, its disk takes ${bytesOf(disk)} bytes`)
    t.true(bytesOf(disk) < 2 * MIB)
  }
  t.is(basesOn(mast).length, 1)
  t.log(`the base takes ${bytesOf(basesOn(mast)[0] ?? '')} bytes`)

  await mesh.end(mast, 'SIGTERM')
  mast.launcher = launcherOf(FIRST)
  await mesh.up(mast)
  const [one, two] = vms as [VmView, VmView]
  await until(
    'it to be stopped',
    async () => (await mesh.try(mast, 'vm.stop', { name: 'one', kill: true })).ok,
  )
  const last = newest(mast, one.id)
  await until('it to start', async () => (await mesh.try(mast, 'vm.start', { name: 'one' })).ok)
  await counted(mast, one.id, last + 1)
  const before = newest(mast, two.id)
  await move('two', mast, crane, {})
  await counted(crane, two.id, before + 1)
  await counted(mast, one.id, last + 2)
})
