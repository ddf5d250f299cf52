/** Real guests in the web console, with Chromium: one is created from the catalog, and several get one command. */
import '../../own-network.ts'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import type { Answer } from '../../../node/rpc/operations.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, vmNamed } from '../../e2e/guests.ts'
import { Mesh, type Peer } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'
import { Mirror } from '../../lab/mirror.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const LIMIT_MS = 15 * 60_000
useQemu10()

const mesh = new Mesh()
const mirror = new Mirror()
let quay: Peer
let ui: Ui

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))

async function each(key: 'host' | 'state'): Promise<Record<string, string>> {
  const vms = await mesh.ask<VmView[]>(quay, 'vm.list')
  return Object.fromEntries(vms.map((vm) => [vm.name, vm[key]]))
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  await mesh.form(quay, await mesh.peer('mast', 'hill', { driver: 'tcg' }))
  await importGuest(mesh, quay, 'guest')
  const catalog = join(mesh.folder, 'catalog.yaml')
  const disk = join(mesh.folder, 'debian.qcow2')
  execFileSync('qemu-img', ['convert', '-O', 'qcow2', join(mesh.folder, 'guest.raw'), disk])
  await mirror.open(catalog)
  await mirror.holdAsDebian(disk)
  ui = new Ui(await Browser.open(), 40_000)
  await ui.serve(mesh, quay, { GODWIT_CATALOG: catalog, XDG_CONFIG_HOME: mesh.folder })
})
ava.after.always(async () => {
  await ui?.browser.close()
  mirror.close()
  await mesh.close()
})

test('a failed download from the catalog is explained, and creates no VM', async (t) => {
  await ui.press('main', 'Create', 'Debian 12')
  await ui.fillIn({ name: 'wiki', memory: '32MiB' })
  await ui.shows('main', /wiki, on harbour\/quay[^]*debian:12 would be downloaded from http:\/\/127\.0\.0\.1/)
  await ui.press('main', 'Create and start')
  t.regex(await ui.ended(), /answers 404[^]*exit status/)
  await ui.inspect('catalog-failed')
  t.deepEqual(await each('state'), {})
})

test('a VM is created from the catalog, and its page shows its password', async (t) => {
  await ui.press('main', 'Debian 13')
  await ui.shows('main', /debian:13 would be downloaded/)
  await ui.press('main', 'Create and start')
  const [, password = 'none'] = /with the password (\w+)[^]*Done/.exec(await ui.ended()) ?? []
  await ui.shows('main', /Debian 13\s+at harbour/)
  await ui.inspect('catalog')
  await ui.press('main', 'Open wiki', 'Show the password')
  await ui.shows('[aria-label="Reach it"]', new RegExp(`debian.*${password}`))
  await counted(quay, (await vmNamed(mesh, quay, 'wiki'))?.id ?? '', 1)
  t.is(mirror.asked.filter((path) => path.endsWith('.qcow2')).length, 1)
})

test('the selected VMs are powered off and started, and a VM that the filter hides is left alone', async (t) => {
  for (const name of ['till-1', 'till-2']) await createGuest(mesh, quay, name, 'guest')
  await ui.find('VMs')
  await ui.press('main', 'Select harbour/till-2', 'Select all 3')
  await ui.type('[aria-label="Filter the VMs"]', 'till')
  await ui.shows('main', /2 selected/)
  await ui.press('main', 'Power')
  await ui.inspect('bulk')
  await ui.press('main', 'Power off')
  t.regex(await ui.submit(), /^godwit vm stop harbour\/till-1 harbour\/till-2 --kill\n/)
  t.deepEqual(await each('state'), { wiki: 'running', 'till-1': 'stopped', 'till-2': 'stopped' })
  await ui.shows('main', /Stopped[^]*Stopped/)
  await ui.press('main', 'Power', 'Start')
  await ui.submit()
  t.deepEqual(await each('state'), { wiki: 'running', 'till-1': 'running', 'till-2': 'running' })
})

test('the selected VMs are protected and moved', async (t) => {
  await ui.press('main', 'Protect')
  await ui.submit({ every: '2h' })
  const rules = ['till-1', 'till-2', 'wiki'].map(
    async (name) => (await mesh.ask<Answer<'vm.show'>>(quay, 'vm.show', { name })).protect?.every,
  )
  t.deepEqual(await Promise.all(rules), ['2h', '2h', undefined])
  await ui.press('main', 'Move')
  await ui.shows('dialog pre', /till-1/)
  await ui.fillIn({ to: 'hill', mode: 'warm' })
  await ui.shows('dialog pre', /till-1[^]*hill/)
  await ui.shows('dialog pre', /DOWNTIME/)
  await ui.inspect('bulk-move')
  const linesOfRows = `[...document.querySelectorAll('dialog pre span')].map((row) => row.getClientRects().length)`
  t.deepEqual(await ui.browser.run(linesOfRows), [1, 1, 1])
  t.regex(await ui.submit(), /^godwit vm move harbour\/till-1 harbour\/till-2 --to hill --mode warm\n/)
  await ui.shows('main', /till-1\s+hill[^]*till-2\s+hill/)
  t.deepEqual(await each('host'), { wiki: 'quay', 'till-1': 'mast', 'till-2': 'mast' })
})
