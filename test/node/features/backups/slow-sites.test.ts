/** An office writes the backups of its shops, of which some are on slow lines. */
import test from 'ava'
import { simGuestImage } from '../../../../simulator/guest.ts'
import { TypedMesh } from '../../typed-mesh.ts'

const MINUTE = 60_000

/** Site aa is the office, and bb a fast shop with the VM till. Each further site is a slow shop with two large VMs. */
async function office(slow: readonly string[], placeOf: (site: string) => string): Promise<TypedMesh> {
  const mesh = new TypedMesh([1, 1, ...slow.map(() => 1)])
  await mesh.type('vm create till --site bb --image base')
  for (const [at, site] of slow.entries()) {
    for (const [index, vm] of ['one', 'two'].entries()) {
      const size = { bytes: 128 * 65_536, chunkBytes: 65_536, dataChunks: 100 }
      mesh.cluster.images.set(`/${site}-${vm}`, simGuestImage({ ...size, seed: 10 + 2 * at + index }))
      await mesh.type(`image import ${vm} /${site}-${vm} --format raw`, `${site}-1`)
      await mesh.type(`vm create ${vm} --image ${vm} --no-start`, `${site}-1`)
    }
    mesh.cluster.network.links.setUplink(site, 0.4, 10)
  }
  for (const site of slow)
    await mesh.type(`vm backup ${site}/one ${site}/two --to ${placeOf(site)} --every 1m`)
  mesh.until('the slow backups run', () => running(mesh).length === 2 * slow.length, MINUTE)
  return mesh
}

const running = (mesh: TypedMesh) =>
  mesh
    .context('aa-1')
    .jobs.list()
    .filter(({ state, subject }) => state === 'running' && subject !== 'till')

const countOf = (mesh: TypedMesh, name: string): number =>
  mesh.cluster.places.backupsIn('/nas').filter(({ point }) => point.name === name).length

test('the first backups of a slow shop delay no backup of another shop', async (t) => {
  const mesh = await office(['cc'], () => '/nas')
  await mesh.type('vm backup bb/till --to /nas --every 1m')
  mesh.run(3 * MINUTE)
  t.is(countOf(mesh, 'till'), 3)
  t.is(running(mesh).length, 2)
  mesh.cluster.network.links.setUplink('cc', 100)
  mesh.until('the slow shop has its backups', () => countOf(mesh, 'one') * countOf(mesh, 'two') > 0, MINUTE)
})

test('slow shops with repositories of their own delay no further repository', async (t) => {
  const mesh = await office(['cc', 'dd', 'ee', 'ff'], (site) => `/${site}`)
  await mesh.type('vm backup bb/till --to /nas --every 1m')
  mesh.run(2 * MINUTE)
  t.is(countOf(mesh, 'till'), 2)
  t.is(
    new Set(running(mesh).map(({ result }) => result['vmSite'])).size,
    4,
    'all slow shops are still sending',
  )
})

test('a repository is written by two first backups at a time, and every VM gets its turn', async (t) => {
  const mesh = new TypedMesh([1, 1, 1, 1])
  const port = mesh.context('aa-1').ports.backups!
  const save = port.save.bind(port)
  const writing = { now: 0, most: 0 }
  port.save = (place, order, task, done) => {
    writing.most = Math.max(writing.most, ++writing.now)
    mesh.world.after(10_000, () =>
      save(place, order, task, (outcome) => {
        writing.now--
        done(outcome)
      }),
    )
  }
  const vms = ['bb', 'cc', 'dd'].flatMap((site) => ['x', 'y', 'z'].map((name) => `${site}/${name}`))
  for (const vm of vms)
    await mesh.type(`vm create ${vm.slice(3)} --site ${vm.slice(0, 2)} --image base --no-start`)
  await mesh.type(`vm backup ${vms.join(' ')} --to /nas --every 1h`)
  mesh.until('all have a backup', () => mesh.cluster.places.backupsIn('/nas').length === 9, MINUTE)
  t.is(writing.most, 2)
})
