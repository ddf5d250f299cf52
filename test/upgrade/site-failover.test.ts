/** The holder of a replica that a release has made arms its VM for the loss of its site. Real processes. */
import { createGuest, importGuest, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { FIFTH, FOURTH, launcherOf } from './released.ts'

longSerial('a VM whose replica 0.2.0 has made is armed after the upgrade', async (t) => {
  t.timeout(600_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const launcher = launcherOf(FOURTH)
  const old = await mesh.peer('old', 'hill', { driver: 'tcg', launcher })
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', launcher })
  const buoy = await mesh.peer('buoy', 'vale', { driver: 'none', launcher })
  await mesh.form(old, crane, buoy)
  const type = (line: string) => mesh.godwit(crane, line.split(' '), { limitMs: 180_000 })
  await importGuest(mesh, crane, 'guest')
  await createGuest(mesh, crane, 'web', 'guest')
  must(await type('vm protect web --replica hill --rpo 30s'))
  await until('a replica', async () => (await vmNamed(mesh, crane, 'web'))?.safeAt !== undefined, 120_000)

  const arm = 'vm protect web --failover site --detach'
  await mesh.upgradeAll()
  await until('the level to rise', async () => (await type(arm)).code === 0, 120_000)
  must(await type('wait web --for armed --timeout 2m'))
  t.like((await vmNamed(mesh, crane, 'web'))?.siteFailover, { state: 'armed', at: 'hill/old' })
})

longSerial('a holder of 0.3.0 arms a VM, and keeps its `failover: site` in a takeover', async (t) => {
  t.timeout(600_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const old = await mesh.peer('old', 'hill', { driver: 'tcg', launcher: launcherOf(FIFTH) })
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const buoy = await mesh.peer('buoy', 'vale', { driver: 'none' })
  await mesh.form(old, crane, buoy)
  const type = (line: string) => mesh.godwit(crane, line.split(' '), { limitMs: 180_000 })
  await importGuest(mesh, crane, 'guest')
  await createGuest(mesh, crane, 'web', 'guest')
  must(await type('vm protect web --replica hill --rpo 1h'))
  await until('a replica', async () => (await vmNamed(mesh, crane, 'web'))?.safeAt !== undefined, 120_000)
  must(await type('vm protect web --failover site --detach'))
  must(await type('wait web --for armed --timeout 2m'))

  await mesh.kill(crane)
  await until('the takeover', async () => (await vmNamed(mesh, old, 'web'))?.site === 'hill', 180_000)
  t.regex(must(await mesh.godwit(old, ['vm', 'show', 'hill/web', '-o', 'yaml'])).out, /failover: site/)
})
