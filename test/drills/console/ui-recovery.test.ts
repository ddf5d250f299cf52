/** A site with real guests is evacuated and then lost, and its VMs are brought back in the web console, with Chromium. */
import ava, { type ExecutionContext } from 'ava'
import type { VmView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, vmNamed } from '../../e2e/guests.ts'
import { killGuests, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const LIMIT_MS = 15 * 60_000

const mesh = new Mesh()
let quay: Peer
let mast: Peer
let ui: Ui

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))
const godwit = async (line: string): Promise<string> => must(await mesh.godwit(quay, line.split(' '))).out

async function countsAtHarbour(name: string): Promise<void> {
  const vms = await mesh.ask<VmView[]>(quay, 'vm.list')
  await counted(quay, vms.find((vm) => vm.name === name && vm.site === 'harbour')?.id ?? name, 1)
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(quay, mast)
  await importGuest(mesh, mast, 'guest')
  for (const name of ['till', 'stock']) {
    await createGuest(mesh, mast, name, 'guest')
    await godwit(`vm protect hill/${name} --replica harbour --rpo 1m`)
    await until('a replica', async () => (await vmNamed(mesh, quay, name))?.safeAt !== undefined)
  }
  ui = new Ui(await Browser.open(), 60_000)
  await ui.serve(mesh, quay)
})
ava.after.always(async () => {
  await ui?.browser.close()
  await mesh.close()
})

test('a site is evacuated, and its VMs are brought back', async (t) => {
  // The old site lists a VM for up to a second after it has left.
  const listedAt = (wanted: string): Promise<void> =>
    until(
      `both VMs to be listed at ${wanted}`,
      async () => {
        const vms = await mesh.ask<VmView[]>(quay, 'vm.list')
        return vms.length === 2 && vms.every(({ site }) => site === wanted)
      },
      10_000,
    )
  await ui.find('hill')
  await ui.press('main', 'Evacuate')
  await ui.fillIn({ to: 'harbour' })
  await ui.shows('dialog pre', /stock/)
  await ui.inspect('evacuate')
  t.regex(await ui.submit({}, /from hill to harbour\?/), /^godwit site evacuate hill --to harbour\n/)
  await listedAt('harbour')
  await countsAtHarbour('till')
  await ui.press('main', 'Bring VMs back')
  await ui.shows('dialog pre', /stock/)
  await ui.inspect('return')
  t.regex(await ui.submit({}, /^Move .*\?/), /^godwit site return hill\n/)
  await listedAt('hill')
  const returnedAt = new Date().toISOString()
  for (const name of ['till', 'stock'])
    await until(
      'the replica to turn round again',
      async () => ((await vmNamed(mesh, mast, name))?.safeAt ?? '') > returnedAt,
      180_000,
    )
})

test('the recovery of a site is rehearsed', async (t) => {
  // This VM is created after the evacuation, which would have left a copy of its disks at harbour.
  await createGuest(mesh, mast, 'scratch', 'guest')
  await ui.find('hill')
  await ui.press('main', 'More', 'Rehearse a recovery')
  await ui.inspect('recovery-drill')
  t.regex(await ui.submit(), /till +ok[^]*the drill has ended/)
})

test('a VM without a replica or a standby is offered no failover', async (t) => {
  await mesh.kill(mast)
  await killGuests(mast)
  await ui.find('hill/scratch')
  await ui.shows('main', /mast last reported on this VM/)
  await ui.holds(`!document.querySelector('.loading')`)
  await ui.inspect('failover-none')
  t.false((await ui.buttons('main')).includes('Fail over'))
  t.not((await mesh.godwit(quay, ['vm', 'failover', 'hill/scratch', '--dry-run'])).code, 0)
})

test('a VM with a replica fails over, after a preview of what it loses', async (t) => {
  await ui.find('hill/till')
  await ui.press('main', 'Fail over')
  await ui.shows('dialog', /till comes back as it was at/)
  await ui.inspect('failover')
  await ui.press('dialog', 'Force')
  t.regex(await ui.submit({}, /Bring till back on/), /^godwit vm failover hill\/till --force\n/)
  await ui.shows('.heading', /harbour \/ quay[^]*Running/)
  await ui.inspect('failover-done')
  t.false((await ui.buttons('main')).includes('Fail over'))
  await countsAtHarbour('till')
})

test('the site is recovered at another site', async (t) => {
  await ui.find('hill')
  await ui.press('main', 'Recover elsewhere')
  await ui.shows('dialog pre', /stock +ready/)
  await ui.inspect('recovery')
  await ui.press('dialog', 'Force', 'Recover elsewhere', 'Yes')
  await ui.shows('dialog .outcome', /^Done/)
  await ui.inspect('recovery-done')
  t.regex(await ui.textOf('dialog pre'), /stock +ok/)
  await countsAtHarbour('stock')
})
