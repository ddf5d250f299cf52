/** One path through the web console, with Chromium, a real peer and a real guest. CI runs this file, so it waits for no timer. */
import '../../own-network.ts'
import test from 'ava'
import { guestsOn, importGuest, vmNamed } from '../../e2e/guests.ts'
import { Mesh, until } from '../../e2e/support.ts'
import { Browser } from './browser.ts'
import { CONSOLE, Ui } from './ui.ts'

test('a VM is created, watched at its serial console, deleted, and undeleted', async (t) => {
  t.timeout(15 * 60_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  await mesh.form(quay)
  await importGuest(mesh, quay, 'guest')
  const ui = new Ui(await Browser.open(), 120_000)
  t.teardown(() => ui.browser.close())
  await ui.serve(mesh, quay)

  await ui.press('main', 'Create', 'Image', 'guest')
  await ui.fillIn({ name: 'till', memory: '32MiB' })
  await ui.shows('main', /till, on harbour\/quay/)
  await ui.press('main', 'Create and start')
  t.regex(await ui.ended(), /^godwit vm create [^]*Done/)
  await ui.press('main', 'Open till', 'Console')
  await ui.shows(CONSOLE, /godwit-guest count=\d+/)
  await ui.shows('.heading', /Running/)

  await ui.find('delete till')
  await ui.submit({}, /harbour\/till/)
  await ui.shows('main', /No VM is known/)
  t.is(await vmNamed(mesh, quay, 'till'), undefined)
  await until('the guest to end', async () => (await guestsOn(quay)).length === 0)
  await ui.press('main', 'Undelete: harbour/till')
  await ui.submit()
  await until('the VM to be back', async () => (await vmNamed(mesh, quay, 'till')) !== undefined)
  t.deepEqual(ui.browser.complaints, [])
})
