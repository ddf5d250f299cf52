/** Updates of a real guest beside what else a site does to it. The guest counts on its first disk, so that is the data disk. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { FleetSite } from '../../node/rpc/operations/fleet-sites.ts'
import type { PointView } from '../../node/rpc/operations/points.ts'
import { counted, importGuest, newest, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, until } from '../e2e/support.ts'
import { useQemu10 } from '../guest/qemu-10.ts'

useQemu10()
const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a system disk is replaced and comes back, across a live move, a kill, a restore and a synchronous copy', async (t) => {
  t.timeout(900_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const spar = await mesh.peer('spar', 'harbour', { driver: 'tcg' })
  await mesh.form(crane, spar)
  await importGuest(mesh, crane, 'guest')
  const typed = async (line: string): Promise<string> => must(await mesh.godwit(spar, line.split(' '))).out
  for (const name of ['one', 'two', 'six']) {
    writeFileSync(join(mesh.folder, name), Buffer.alloc(1024 ** 2, name))
    await typed(`image import ${name} ${join(mesh.folder, name)} --format raw`)
  }
  const files = join(mesh.folder, 'files')
  mkdirSync(files)
  writeFileSync(join(files, 'shops.csv'), 'name\nharbour\n')
  const apply = (image: string, checks: string[] = []): Promise<string> => {
    const cloudInit = { userData: `#cloud-config\nhostname: ${image}\n` }
    const vm = { memory: '32MiB', disks: [{ image: 'guest' }, { image, replace: true }], cloudInit }
    const fleet = { fleet: 'till', sites: 'shops.csv', vm, update: { checks, deadline: '10s', bake: '1s' } }
    writeFileSync(join(files, 'till.yaml'), JSON.stringify(fleet))
    return typed(`apply -f ${files}`)
  }
  const shows = (what: string, holds: (site: FleetSite) => boolean) =>
    until(
      what,
      () => mesh.ask<FleetSite>(spar, 'fleet.site', { name: 'till' }).then(holds, () => false),
      180_000,
    )
  const runs = async (number: number): Promise<void> => {
    await shows(`revision ${number}`, ({ revision, state }) => revision === number && state === 'current')
    await until(
      'the end of the rollout',
      async () => !(await typed('fleet history till')).includes('candidate'),
    )
  }
  let exports = 0
  let count = 0
  const host = async () => ((await vmNamed(mesh, spar, 'till'))?.host === 'crane' ? crane : spar)
  const has = async (image: string): Promise<void> => {
    const folder = join(mesh.folder, `export${exports++}`)
    await typed(`vm export till ${folder} --format raw`)
    t.is(readFileSync(join(folder, 'disk1.raw')).toString('latin1', 0, 3), image)
    t.regex(await typed('vm show till --user-data'), new RegExp(`hostname: "?${image}`))
    const peer = await host()
    const { id = '' } = (await vmNamed(mesh, spar, 'till')) ?? {}
    t.true(count === 0 || newest(peer, id) >= count, 'its data disk has stayed')
    count = await counted(peer, id, count + 50)
  }
  const move = async () =>
    typed(`vm move till --to ${(await host()) === crane ? 'spar' : 'crane'} --mode live`)

  await apply('one')
  await runs(1)
  await has('one')
  await move()
  await typed('vm set till --memory 48MiB --add-disk 2MiB')
  await apply('two')
  const killed = await host()
  await shows('the update', ({ vms }) => vms[0]?.revision === 2)
  await mesh.end(killed, 'SIGKILL')
  await mesh.up(killed)
  await runs(2)
  await move()
  await has('two')

  await apply('six', ['false'])
  await shows('the failure', ({ failed }) => failed !== '')
  await runs(2)
  await has('two')
  t.regex(await typed('fleet show till'), /memoryMiB +48 +files: 32/)

  const { items } = JSON.parse(await typed('vm snapshot list till --json')) as { items: PointView[] }
  const snapshot = items.find(({ description }) => description === 'before revision 2')?.snapshot
  await typed(`vm snapshot restore till ${snapshot} --yes`)
  count = 0
  await has('one')

  const inSync = () =>
    until('its copy', async () => (await vmNamed(mesh, spar, 'till'))?.copy?.state === 'in-sync', 120_000)
  await typed('vm protect till --rpo 0')
  await inSync()
  await apply('six')
  await runs(4)
  await inSync()
  await move()
  await has('six')
  t.regex(await typed('fleet show till'), /^state: +current$/m)
})
