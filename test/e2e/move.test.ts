/** The one test of `npm test` with real peers: a guest in QEMU writes until its disk is merged, and then moves to another site. */
import test from 'ava'
import { ORDERS } from '../guest/boot-sector.ts'
import { watchMerges } from '../lab/merges.ts'
import { counted, createGuest, guestsOn, importGuest, newest, printed, vmNamed } from './guests.ts'
import { Mesh, must, until } from './support.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a VM whose disk was merged moves to another site, and counts on there', async (t) => {
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(crane, mast)
  await importGuest(mesh, crane, 'guest', { obeys: true })
  const { id } = await createGuest(mesh, crane, 'counter', 'guest')

  const unmerged = await watchMerges(id, [crane])
  must(await mesh.godwit(crane, ['vm', 'console', 'counter'], { input: ORDERS.write }))
  await until('crane to merge the disk', async () => (await unmerged()).length === 0)

  const before = newest(crane, id)
  must(await mesh.godwit(crane, ['vm', 'move', 'counter', '--to', 'hill']))
  await counted(mast, id, before + 2)

  t.true((printed(mast, id)[0]?.count ?? -1) >= before, 'the count has gone back')
  t.like(await vmNamed(mesh, mast, 'counter'), { id, site: 'hill', host: 'mast', state: 'running' })
  t.is((await guestsOn(crane)).length, 0)
  t.is((await guestsOn(mast)).length, 1)
})
