/** Beside a peer of 0.2.0, early starts and copies of images are refused, and a drill still works. Real processes. */
import { createGuest, importGuest, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { FOURTH, launcherOf } from './released.ts'

longSerial('early starts and copies of images need all peers upgraded', async (t) => {
  t.timeout(600_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const old = await mesh.peer('old', 'hill', { driver: 'tcg', launcher: launcherOf(FOURTH) })
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  await mesh.form(old, crane)
  const type = (line: string) => mesh.godwit(crane, line.split(' '), { limitMs: 120_000 })
  await importGuest(mesh, old, 'guest')
  await importGuest(mesh, old, 'other', { randomMiB: 16, seed: 2 })
  await createGuest(mesh, old, 'web', 'guest')
  must(await type('vm protect hill/web --replica harbour --rpo 15s'))
  await until('a replica', async () => (await vmNamed(mesh, crane, 'web'))?.safeAt !== undefined, 120_000)

  const create = 'vm create files --image hill/other --memory 32MiB --early --yes'
  const pin = 'image pin hill/guest --copies 2'
  for (const [line, feature] of [
    [create, /early starts/],
    ['token create --replaces hill/old --early', /early starts/],
    [pin, /copies of images/],
  ] as const) {
    const { code, err } = await type(line)
    t.log(err)
    t.not(code, 0, line)
    t.regex(err, feature, line)
  }
  // The commands would first say that the VM's host still answers, so the peer is asked directly.
  const refusal = { ok: false, failure: { code: 'FEATURE_OFF' } }
  t.like(await mesh.try(crane, 'vm.failover', { name: 'hill/web', force: true, early: true }), refusal)
  t.like(await mesh.try(crane, 'site.recover', { name: 'hill', to: 'harbour', early: true }), refusal)
  t.is(await vmNamed(mesh, crane, 'files'), undefined)
  t.regex(must(await type('site recover hill --to harbour --drill --yes')).out, /web +ok/)

  await mesh.upgrade(old)
  // The level has to rise, and the restarted leader has to get the report of the other site.
  await until('both copies', async () => (await type(pin)).code === 0, 120_000)
  t.regex(must(await type(pin)).out, /keepers: +crane,old/)
  await until('the early start', async () => (await type(create)).code === 0, 120_000)
  must(await type('wait files --for complete'))
  must(await type('vm snapshot create files first'))
})
