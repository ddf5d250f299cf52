/** A shop with a released peer returns to a mesh that has fleets. `npm run test:upgrade`. GODWIT_PICTURES=FOLDER keeps screenshots. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { FleetSiteView } from '../../node/rpc/operations/rollouts.ts'
import type { GroupView } from '../../node/rpc/views.ts'
import { FLEETS } from '../../protocols/features.ts'
import { Browser } from '../drills/browser.ts'
import { importGuest } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { launcherOf, SECOND } from './released.ts'

const fleetWith = (memory: string): string => `
fleet: till
sites: [harbour, hill]
vm: { memory: ${memory}, disks: [{ image: guest, replace: true }] }
update: { bake: 1s }
`

// The browser reads the status page without a token.
process.env['GODWIT_HTTP_TOKENS'] = 'off'

longSerial(
  'a site that returns with too old a godwit runs on, and both sides say what to install',
  async (t) => {
    t.timeout(900_000)
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const old = await mesh.peer('old', 'harbour', { launcher: launcherOf(SECOND), driver: 'tcg' })
    const hill = await mesh.peer('hill', 'hill', { driver: 'tcg' })
    const moor = await mesh.peer('moor', 'moor')
    await mesh.form(old, hill, moor, await mesh.peer('dale', 'dale'))
    const type = async (peer: Peer, line: string): Promise<string> => {
      const { code, err, out } = await mesh.godwit(peer, line.split(' '), { limitMs: 180_000 })
      return `${code} ${err}${out}`
    }
    const apply = async (memory: string): Promise<void> => {
      writeFileSync(join(mesh.folder, 'till.yml'), fleetWith(memory))
      t.regex(await type(moor, `apply -f ${join(mesh.folder, 'till.yml')} --yes`), /^0 /)
    }
    const harbour = async () =>
      (await mesh.ask<FleetSiteView[]>(moor, 'fleet.sites')).find(({ site }) => site === 'harbour')
    const group = async () =>
      (await mesh.ask<GroupView[]>(hill, 'raft.list')).find((each) => each.group === 'mesh')

    for (const peer of [old, hill]) await importGuest(mesh, peer, 'guest')
    must(await mesh.godwit(old, ['vm', 'create', 'web', '--image', 'guest', '--memory', '32MiB']))
    await until('three peers to vote', async () => (await group())?.voters.length === 3)
    await mesh.end(old, 'SIGTERM')
    await until('the mesh to have fleets', async () => ((await group())?.level ?? 0) >= FLEETS, 180_000)
    await apply('32MiB')
    t.regex(await type(moor, 'fleet status till --wait'), /^0 .*harbour: cut-off/s)

    await mesh.up(old)
    await until('the mesh to see its version', async () => (await harbour())?.contact === 'outdated')
    await until('the old peer to say so', async () => (await type(old, 'status')).includes('newer godwit'))
    t.regex(await type(moor, 'status'), /newer godwit is needed at harbour.*install\s+godwit\s+\d/s)
    t.regex(await type(old, 'vm list'), /web .*running/)
    await apply('48MiB')
    t.regex(await type(moor, 'fleet status till --wait'), /^0 .*harbour: outdated/s)

    const address = `http://127.0.0.1:${moor.ports.http}`
    t.regex(await (await fetch(`${address}/metrics`)).text(), /godwit_fleet_sites\{.*outdated.* 1/)
    const browser = await Browser.open()
    t.teardown(() => browser.close())
    await browser.visit(address)
    const shows = (text: RegExp): Promise<void> =>
      until(`the page to show ${text}`, async () =>
        text.test(await browser.run(`document.getElementById('fleets')?.innerText`)),
      )
    await shows(/outdated\s+harbour/)
    const folder = process.env['GODWIT_PICTURES']
    if (folder !== undefined)
      for (const width of [390, 1_280]) {
        await browser.screen({ width, height: 2_000 })
        writeFileSync(join(folder, `fleets-${width}.png`), await browser.picture())
      }

    await mesh.upgrade(old)
    await shows(/2\s+current\s+harbour, hill/)
    t.deepEqual(browser.complaints, [])
    t.regex(await type(old, 'fleet rollback till --wait'), /^0 .*revision 3: stable, at 2 of/s)
  },
)
