/** The copies that the first two releases kept of moved VMs become recovery points. Real processes. `npm run test:upgrade`. */
import type { PointView } from '../../node/rpc/operations/points.ts'
import { counted, createGuest, finished, importGuest, printed } from '../e2e/guests.ts'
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
    const mast = await mesh.peer('mast', 'hill', { driver: 'tcg', launcher })
    // The third voter keeps the mesh's majority when mast is lost.
    const quay = await mesh.peer('quay', 'harbour', { driver: 'none', launcher })
    await mesh.form(crane, quay, mast)
    const run = (line: string) => mesh.godwit(crane, [...line.split(' '), '--json'])
    await importGuest(mesh, crane, 'guest')
    const web = await createGuest(mesh, crane, 'web', 'guest')
    const left = await counted(crane, web.id, 5)
    const { job } = await mesh.ask<{ job: string }>(crane, 'vm.move', { name: 'web', to: 'mast' })
    t.like(await finished(mesh, crane, job), { state: 'done', error: '' })
    await counted(mast, web.id, left + 1)

    await mesh.upgradeAll()
    const points = async (): Promise<PointView[]> =>
      (await mesh.ask<{ points: PointView[] }>(crane, 'point.list', { name: web.id })).points
    await until('the kept copy to be a point', async () => (await points()).length > 0, STEP_MS)
    t.like(await points(), [{ name: 'web', cause: 'kept', holders: ['crane'] }])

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
