/** The web console with a peer of release 0.2.0, as between an upgrade and the restart. `npm run test:upgrade`. */
import test from 'ava'
import { Browser } from '../drills/browser.ts'
import { Ui } from '../drills/ui.ts'
import { importGuest } from '../e2e/guests.ts'
import { LAUNCHER, Mesh } from '../e2e/support.ts'
import { FOURTH, launcherOf } from './released.ts'

const LIMIT_MS = 10 * 60_000

test('the console creates and shows a VM of an older peer, and calls its backups unknown', async (t) => {
  t.timeout(LIMIT_MS)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', launcher: launcherOf(FOURTH) })
  await mesh.form(quay)
  await importGuest(mesh, quay, 'tiny')
  const printed = Promise.withResolvers<string>()
  void mesh.godwit({ ...quay, launcher: LAUNCHER }, ['ui'], {
    limitMs: LIMIT_MS,
    onStart: ({ stdout }) => stdout?.once('data', printed.resolve),
  })
  const ui = new Ui(await Browser.open(), 20_000)
  t.teardown(() => ui.browser.close())
  await ui.visit((await printed.promise).trim())
  await ui.press('main', 'Create', 'Image', 'tiny', 'Hourly points')
  await ui.fillIn({ name: 'web', memory: '32MiB' })
  await ui.press('main', 'Create and start')
  t.regex(await ui.ended(), /Done/)
  await ui.press('main', 'Open web', 'Snapshot')
  await ui.submit()
  await ui.shows('main', /Backup\s+Unknown[^]*1 snapshot/)
  for (const page of ['Overview', 'VMs', 'Protection', 'Images', 'Networks', 'Jobs', 'harbour', 'quay']) {
    await ui.find(page)
    await ui.holds(`!document.querySelector('.loading')`)
    t.notRegex(await ui.textOf('main'), /cannot be (read|shown)/, page)
  }
  t.deepEqual(ui.browser.complaints, [])
})
