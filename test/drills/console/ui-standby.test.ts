/** The host of a real guest loses power, and the VM is started from its standby in the web console, with Chromium. */
import test from 'ava'
import { counted, createGuest, importGuest, newest, printed, vmNamed } from '../../e2e/guests.ts'
import { killGuests, Mesh, must } from '../../e2e/support.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const mesh = new Mesh()
let ui: Ui

test.after.always(async () => {
  await ui?.browser.close()
  await mesh.close()
})

test('a VM fails over to its standby, and loses no write', async (t) => {
  t.timeout(15 * 60_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  const buoy = await mesh.peer('buoy', 'harbour', { driver: 'none' })
  await mesh.form(buoy, crane, quay)
  await importGuest(mesh, crane, 'guest')
  const vm = await createGuest(mesh, crane, 'till', 'guest')
  const [host, standby] = vm.host === crane.name ? [crane, quay] : [quay, crane]
  must(await mesh.godwit(buoy, ['vm', 'protect', 'till', '--rpo', '0']))
  ui = new Ui(await Browser.open(), 90_000)
  await ui.serve(mesh, buoy)
  await ui.find('harbour/till')
  await ui.shows('[aria-label=Protection]', /Standby\s+In sync/)
  await ui.inspect('standby')

  await killGuests(host)
  await mesh.kill(host)
  const acknowledged = newest(host, vm.id)
  await ui.shows('[aria-label=Protection]', /Standby\s+Unknown/)
  await ui.press('main', 'Fail over')
  await ui.shows('dialog', new RegExp(`from its synchronous copy[^]*to: +${standby.name}`))
  await ui.inspect('standby-failover')
  await ui.press('dialog', 'Force')
  t.regex(await ui.submit({}, /till/), /^godwit vm failover harbour\/till --force\n/)
  await ui.shows('.heading', new RegExp(`harbour / ${standby.name}[^]*Running`))
  await ui.inspect('standby-done')
  await counted(standby, vm.id, acknowledged + 1)
  const boot = printed(standby, vm.id).find(({ kind }) => kind === 'boot')
  t.true((boot?.count ?? 0) >= acknowledged)
  t.is((await vmNamed(mesh, buoy, 'till'))?.host, standby.name)
})
