/** A fleet of real guests is updated in three waves, which the web console shows and steers, with Chromium. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { importGuest } from '../../e2e/guests.ts'
import { Mesh, must } from '../../e2e/support.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const SITES = ['harbour', 'hill', 'cove']

const mesh = new Mesh()
let ui: Ui

test.after.always(async () => {
  await ui?.browser.close()
  await mesh.close()
})

test('each wave opens after the one before it, and a pause holds the next one back', async (t) => {
  t.timeout(15 * 60_000)
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  const buoy = await mesh.peer('buoy', 'cove', { driver: 'tcg' })
  await mesh.form(quay, mast, buoy)
  await importGuest(mesh, quay, 'till-1')
  await importGuest(mesh, quay, 'till-2', { randomMiB: 1 })
  const publish = async (image: string): Promise<void> => {
    const file = join(mesh.folder, 'till.yaml')
    const vm = { memory: '32MiB', disks: [{ image, replace: true }] }
    const update = { waves: ['name = harbour', 'name = hill', '100%'], bake: '30s' }
    writeFileSync(file, JSON.stringify({ fleet: 'till', sites: SITES, vm, update }))
    must(await mesh.godwit(quay, ['apply', '-f', file, '--yes']))
  }
  await publish('till-1')
  ui = new Ui(await Browser.open(), 120_000)
  await ui.serve(mesh, quay)
  await ui.find('Fleets')
  await ui.press('main', 'till')
  await ui.shows('main [aria-label=Sites]', /(current[^]*){3}/)

  const showsWaves = (...waves: string[]): Promise<void> =>
    ui.shows(
      '[aria-label=Rollout]',
      new RegExp(waves.map((wave, at) => `Wave ${at + 1}\\s+${wave}`).join('\\s+'), 'i'),
    )
  const updated = '1 of 1\\s+have the new revision'
  const closed = '0 of 1\\s+not opened yet'
  await publish('till-2')
  await showsWaves(updated, closed, closed)
  await ui.press('main', 'Pause')
  await ui.submit()
  await ui.shows('.heading', /Paused/)
  await ui.shows('main [aria-label=Sites]', /harbour\s+1\s+2\s+current/)
  await showsWaves(updated, closed, closed)
  await ui.inspect('waves-paused')
  await ui.press('main', 'Resume')
  await ui.submit()
  await showsWaves(updated, updated, closed)
  await ui.inspect('waves-second')
  await showsWaves(updated, updated, updated)
  await ui.shows('.heading', /Stable/)
  await ui.inspect('waves-done')
  t.is(await ui.textOf('[aria-label=Rollout]'), '')
  t.is(
    must(await mesh.godwit(quay, ['vm', 'list', '-c', 'state'])).out.match(/running/g)?.length,
    SITES.length,
  )
})
