/** A VM with a real guest fails over early in the web console, which then shows how complete it is. With Chromium. */
import { appendFileSync } from 'node:fs'
import test from 'ava'
import { counted, createGuest, importGuest, vmNamed } from '../../e2e/guests.ts'
import { killGuests, Mesh, must, until } from '../../e2e/support.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const mesh = new Mesh()
let ui: Ui

test.after.always(async () => {
  await ui?.browser.close()
  await mesh.close()
})

test('a VM fails over early, and its pages say what it lacks until it is complete', async (t) => {
  t.timeout(15 * 60_000)
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  const crane = await mesh.peer('crane', 'cove', { driver: 'tcg' })
  // The replica needs a minute from quay to crane.
  appendFileSync(crane.config, 'transfer: { limits: [{ rate: 4Mbit }] }\n')
  await mesh.form(quay, mast, crane)
  await importGuest(mesh, mast, 'guest', { randomMiB: 32 })
  await createGuest(mesh, mast, 'till', 'guest')
  must(await mesh.godwit(mast, 'vm protect till --replica harbour --rpo 1m'.split(' ')))
  await until('a replica', async () => (await vmNamed(mesh, crane, 'till'))?.safeAt !== undefined)
  await mesh.kill(mast)
  await killGuests(mast)

  ui = new Ui(await Browser.open(), 180_000)
  await ui.serve(mesh, crane)
  await ui.find('hill/till')
  await ui.press('main', 'Fail over')
  await ui.press('dialog', 'Early')
  const typed = await ui.submit({ to: 'crane', as: 'till' }, /Bring till back on/)
  t.regex(typed, /^godwit vm failover hill\/till .*--early/)
  await ui.press('main', 'Open its fork at cove')
  await ui.shows(
    'main',
    /It has started early: \d+% of its data is here.* no protection until it is complete/,
  )
  await ui.inspect('early')
  const fork = (await mesh.ask<{ id: string; site: string }[]>(crane, 'vm.list')).find(
    ({ site }) => site === 'cove',
  )
  await counted(crane, fork?.id ?? '', 1)
  await ui.holds(`!document.querySelector('main').innerText.includes('It has started early')`)
  must(await mesh.godwit(crane, 'vm snapshot create cove/till first'.split(' ')))
})
