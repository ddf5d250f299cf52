/**
 * Recovery points beside each released version: its kept copies become points, its sites get no new keys, and it reads the manifests of
 * disks that points have shared. Real processes. `npm run test:upgrade`.
 */
import type { PointView } from '../../node/rpc/operations/points.ts'
import { counted, createGuest, finished, importGuest, newest, printed } from '../e2e/guests.ts'
import { itemOf, killGuests, Mesh, must, until } from '../e2e/support.ts'
import { FIRST, launcherOf, SECOND } from './released.ts'
import { longSerial } from '../tier.ts'

const STEP_MS = 120_000

for (const release of [FIRST, SECOND])
  longSerial(`the copy that ${release} has kept brings back its VM`, async (t) => {
    t.timeout(900_000)
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const launcher = launcherOf(release)
    const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', launcher })
    const quay = await mesh.peer('quay', 'harbour', { driver: 'none', launcher })
    const mast = await mesh.peer('mast', 'hill', { driver: 'tcg', launcher })
    await mesh.form(crane, quay, mast)
    const run = (line: string) => mesh.godwit(crane, [...line.split(' '), '--json'])
    /** @returns A count that the guest had when it left. */
    const moveToMast = async (id: string, name: string): Promise<number> => {
      const count = await counted(crane, id, newest(crane, id) + 5)
      const { job } = await mesh.ask<{ job: string }>(crane, 'vm.move', { name, to: 'mast' })
      t.like(await finished(mesh, crane, job), { state: 'done', error: '' })
      await counted(mast, id, count + 1)
      return count
    }
    await importGuest(mesh, crane, 'guest')
    const web = await createGuest(mesh, crane, 'web', 'guest')
    const left = await moveToMast(web.id, 'web')

    await mesh.upgrade(crane)
    const points = async (): Promise<PointView[]> =>
      (await mesh.ask<{ points: PointView[] }>(crane, 'point.list', { name: web.id })).points
    await until('the kept copy to be a point', async () => (await points()).length > 0, STEP_MS)
    t.like(await points(), [{ name: 'web', cause: 'kept', holders: ['crane'] }])
    const db = await createGuest(mesh, crane, 'db', 'guest')
    for (const line of ['vm protect db --every 1h', 'site protect --every 1h', 'vm copy db db-2'])
      t.regex((await run(line)).err, /FEATURE_OFF/, line)

    await mesh.upgrade(quay)
    await until('the new level', async () => (await run('vm protect db --every 1h')).code === 0, STEP_MS)
    t.regex((await run('vm move db --to mast')).err, /FEATURE_OFF|does not know protect/)
    must(await run('vm protect db --default --yes'))
    for (const name of ['one', 'two']) must(await run(`vm snapshot create db ${name}`))
    await moveToMast(db.id, 'db')

    await mesh.kill(mast)
    await killGuests(mast)
    const isPlanned = async (): Promise<boolean> =>
      (await run('vm failover web --as web --dry-run')).code === 0
    await until('its host to be lost', isPlanned, STEP_MS)
    const fork = itemOf<{ result: { id: string } }>(must(await run('vm failover web --as web --yes'))).result
      .id
    await counted(crane, fork, 1)
    t.true((printed(crane, fork).find(({ kind }) => kind === 'boot')?.count ?? -1) >= left)
  })
