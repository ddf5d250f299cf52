/** VMs whose disks a move of the first release made start and move on after the upgrade. Real processes. `npm run test:upgrade`. */
import type { VmView } from '../../node/rpc/views.ts'
import { counted, createGuest, finished, importGuest, newest } from '../e2e/guests.ts'
import { Mesh, type Peer, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { FIRST, launcherOf } from './released.ts'

longSerial('two VMs of one image that the first release has moved go on with their disks', async (t) => {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const older = { driver: 'tcg', launcher: launcherOf(FIRST) } as const
  const crane = await mesh.peer('crane', 'harbour', older)
  const mast = await mesh.peer('mast', 'hill', older)
  await mesh.form(crane, mast)
  await importGuest(mesh, crane, 'guest')
  const move = async ({ id, name }: VmView, from: Peer, to: Peer): Promise<void> => {
    const last = await counted(from, id, 3)
    const { job } = await mesh.ask<{ job: string }>(from, 'vm.move', { name, to: to.name })
    t.like(await finished(mesh, from, job), { state: 'done', error: '' })
    await counted(to, id, last + 1)
  }
  const one = await createGuest(mesh, crane, 'one', 'guest')
  const two = await createGuest(mesh, crane, 'two', 'guest')
  for (const vm of [one, two]) await move(vm, crane, mast)

  await mesh.upgradeAll()
  await until(
    'one to be stopped',
    async () => (await mesh.try(mast, 'vm.stop', { name: 'one', kill: true })).ok,
  )
  const last = newest(mast, one.id)
  await mesh.ask(mast, 'vm.start', { name: 'one' })
  await counted(mast, one.id, last + 1)
  await move(two, mast, crane)
})
