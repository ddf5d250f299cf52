/** Beside a peer of 0.2.0, `site evacuate` and `site return` are refused, and a move to the replica warns. Real processes. */
import { createGuest, importGuest, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { FOURTH, launcherOf } from './released.ts'

longSerial(
  'the way back needs all peers upgraded, and replicas reach an older holder meanwhile',
  async (t) => {
    t.timeout(600_000)
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const old = await mesh.peer('old', 'hill', { driver: 'tcg', launcher: launcherOf(FOURTH) })
    const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
    await mesh.form(old, crane)
    const type = (line: string) => mesh.godwit(crane, line.split(' '), { limitMs: 120_000 })
    await importGuest(mesh, crane, 'guest')
    await createGuest(mesh, crane, 'web', 'guest')
    must(await type('site protect --replica hill --rpo 15s'))
    await until('a replica', async () => (await vmNamed(mesh, crane, 'web'))?.safeAt !== undefined, 120_000)

    for (const line of ['site evacuate harbour --to hill', 'site return harbour']) {
      const { code, err } = await type(line)
      t.log(err)
      t.not(code, 0)
      t.regex(err, /the way back/)
    }
    t.regex(must(await type('vm move web --to hill --dry-run')).err, /hill holds the replica of web/)

    await mesh.upgrade(old)
    const isOn = async (): Promise<boolean> =>
      (await type('site evacuate harbour --to hill --dry-run')).code === 0
    await until('the level to rise', isOn, 120_000)
    // Each return may begin before the site's log has recorded the evacuation.
    for (let round = 0; round < 4; round++) {
      must(await type('site evacuate harbour --to hill'))
      must(await type('site return harbour'))
    }
    t.like(await vmNamed(mesh, crane, 'web'), { site: 'harbour' })
  },
)
