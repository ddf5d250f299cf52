/** Synchronous copies in a site that a released version has run. Real processes. `npm run test:upgrade`. */
import { createGuest, importGuest, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, until } from '../e2e/support.ts'
import { launcherOf, SECOND } from './released.ts'
import { longSerial } from '../tier.ts'

longSerial('a guest that a released version has started is armed after its next start', async (t) => {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const launcher = launcherOf(SECOND)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', launcher })
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', launcher })
  const buoy = await mesh.peer('buoy', 'harbour', { launcher })
  await mesh.form(crane, quay, buoy)
  await importGuest(mesh, crane, 'guest')
  await createGuest(mesh, crane, 'web', 'guest')
  const run = (line: string) => mesh.godwit(crane, [...line.split(' '), '--json'])
  const protect = 'vm protect web --rpo 0 --failover automatic --detach'
  const copy = async () => (await vmNamed(mesh, crane, 'web'))?.copy

  await mesh.upgradeAll()
  await until('the new level', async () => (await run(protect)).code === 0)
  await until('its reason', async () => (await copy())?.why.includes('earlier version') === true)
  t.like(await copy(), { state: 'out-of-sync' })

  must(await run('vm restart web'))
  await until('the VM to be armed', async () => (await copy())?.state === 'armed')
})
