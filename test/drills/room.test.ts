/** The room that a real VM takes on two hosts after it has moved there and back five times. */
import { execFileSync } from 'node:child_process'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { PointView } from '../../node/rpc/operations/points.ts'
import { counted, createGuest, finished, importGuest, newest } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { noise } from '../noise.ts'

const MIB = 1024 ** 2
const IMAGE_MIB = 24
/** In the VM's overlay before its first move. */
const WRITTEN_MIB = 16
const TRIPS = 5

const mesh = new Mesh()
test.after.always(() => mesh.close())

const mibIn = (folder: string): number =>
  Number.parseInt(execFileSync('du', ['-sk', folder], { encoding: 'utf8' })) / 1024

test('each move leaves a point, and no further overlay', async (t) => {
  t.timeout(900_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(crane, mast)
  await importGuest(mesh, crane, 'guest', { randomMiB: IMAGE_MIB })
  const { id } = await createGuest(mesh, crane, 'web', 'guest')
  must(await mesh.godwit(crane, ['vm', 'stop', 'web', '--kill']))
  const data = join(mesh.folder, 'data')
  writeFileSync(data, noise(WRITTEN_MIB * MIB, 7))
  const disk = join(crane.folder, 'disks', 'vms', id, 'disk0.qcow2')
  execFileSync('qemu-io', ['-c', `write -s ${data} 40M ${WRITTEN_MIB}M`, disk])
  must(await mesh.godwit(crane, ['vm', 'start', 'web']))
  const move = async (from: Peer, to: Peer): Promise<void> => {
    const last = await counted(from, id, newest(from, id) + 1)
    const { job } = await mesh.ask<{ job: string }>(from, 'vm.move', { name: id, to: to.name })
    t.like(await finished(mesh, from, job), { state: 'done', error: '' })
    await counted(to, id, last + 1)
  }
  for (let trip = 0; trip < TRIPS; trip++) {
    await move(crane, mast)
    await move(mast, crane)
  }

  const copiesOn = ({ folder }: Peer): number => readdirSync(join(folder, 'disks', 'kept')).length
  await until('superseded copies to go', () => copiesOn(crane) === 0 && copiesOn(mast) === 1, 120_000)
  const moves = async (): Promise<PointView[]> =>
    (await mesh.ask<{ points: PointView[] }>(crane, 'point.list', { name: id })).points
  await until('a point of each move', async () => (await moves()).length === 2 * TRIPS)
  for (const { folder, name } of [crane, mast]) {
    const disks = mibIn(join(folder, 'disks'))
    const store = mibIn(join(folder, 'chunks')) + mibIn(join(folder, 'manifests'))
    t.log(`${name}: ${disks.toFixed(1)} MiB of disks, ${store.toFixed(1)} MiB in the store`)
    // Its data once as files, and once in the store.
    t.true(disks < IMAGE_MIB + 1.5 * WRITTEN_MIB)
    t.true(store < IMAGE_MIB + 1.5 * WRITTEN_MIB)
  }
})
