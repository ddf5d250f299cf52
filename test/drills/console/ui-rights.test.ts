/** Operators of one site and of one project in the web console, with Chromium and real peers. They are offered only what they may do. */
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import type { Answer } from '../../../node/rpc/operations.ts'
import { importGuest, vmNamed } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const LIMIT_MS = 15 * 60_000

/** The words that find a page with the controls to press there, its heading, and the titles of its buttons. */
type Page = readonly [way: string, heading: RegExp, offers: string]

/** `schedule` is what the row Schedule offers, which depends on whether the VM has a schedule by then. */
const commonPages = (schedule: string): Page[] => [
  ['Overview', /^Overview/, 'Create'],
  ['VMs > Select hill/till', /^VMs/, 'Create, Power, Move, Protect'],
  [
    'hill/till > Protection',
    /^till/,
    `Console, Snapshot, Move, Power, More, Clone, Rename, Delete, List files, Download a file, Restore as a new VM, Restore, ${schedule}, Add`,
  ],
  ['hill', /^hill/, ''],
  ['Backups', /^Backups/, ''],
  ['Jobs', /^Jobs/, 'Details'],
]

const mesh = new Mesh()
let quay: Peer
let ui: Ui

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))
const godwit = async (line: string): Promise<string> => must(await mesh.godwit(quay, line.split(' '))).out

/** Opens the console at quay, as a new operator with these flags of `token create`. */
async function logIn(name: string, scope: string): Promise<void> {
  const env = { GODWIT_OPERATOR_FILE: join(mesh.folder, `${name}.json`) }
  const input = await godwit(`token create --role operator ${scope}`)
  await until(
    'the login',
    async () => (await mesh.godwit(quay, ['login', '--name', name], { env, input })).code === 0,
  )
  await ui.serve(mesh, quay, env, '--peer', 'quay')
}

/** Visits pages, and compares the actions that each offers, also in its menu More. */
async function checkOffers(t: ExecutionContext, picture: string, pages: readonly Page[]): Promise<void> {
  for (const [way, heading, offers] of pages) {
    const [words = '', ...controls] = way.split(' > ')
    await ui.find(words)
    await ui.press('main', ...controls)
    await ui.shows('h1', heading)
    await ui.holds(`!document.querySelector('.loading')`)
    t.notRegex(await ui.textOf('main'), /cannot be read|is refused/, way)
    if ((await ui.buttons('.heading')).includes('More')) await ui.press('.heading', 'More')
    const titles = (await ui.buttons('main')).filter((title) => !title.startsWith('Select'))
    t.is(titles.join(', '), offers, way)
    await ui.inspect(`${picture}-${way.replaceAll(/\W+/g, '-')}`)
  }
}

/** Runs the actions of a VM's page that keep or copy its backup schedule, which these operators may not change. */
async function changeScheduledVm(t: ExecutionContext, suffix: string, every: string): Promise<void> {
  await ui.find('hill/till')
  await ui.press('main', 'Protection', 'Edit: Schedule (hill/till)')
  await ui.submit({ every })
  await ui.press('main', 'Restore: first')
  await ui.submit({}, /take it back to first/)
  await ui.press('main', 'Restore as a new VM')
  await ui.submit({ as: `restored-${suffix}` })
  await ui.press('main', 'More', 'Clone')
  await ui.submit({ name: `clone-${suffix}` })
  await ui.shows('.tree', new RegExp(`clone-${suffix}[^]*restored-${suffix}`))
  const { protect } = await mesh.ask<Answer<'vm.show'>>(quay, 'vm.show', { name: 'hill/till' })
  t.like(protect, { every, backups: [{ every: '1d' }] })
}

async function createVm(name: string, ...answers: string[]): Promise<void> {
  await ui.find('Create')
  await ui.press('main', 'Image')
  await ui.fillIn({ image: 'guest', name, memory: '32MiB' })
  await ui.shows('main', new RegExp(`${name}, on `))
  await ui.press('main', 'Create and start', ...answers, `Open ${name}`)
}

async function createVolume(volume: string): Promise<Answer<'volume.list'>['volumes'][number] | undefined> {
  await ui.find('Images')
  await ui.press('main', 'Create a volume')
  await ui.submit({ volume })
  return (await mesh.ask<Answer<'volume.list'>>(quay, 'volume.list')).volumes.find(
    ({ name }) => name === volume,
  )
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', operators: true })
  await mesh.form(quay, await mesh.peer('mast', 'hill', { driver: 'tcg' }))
  await importGuest(mesh, quay, 'guest')
  await until('projects', async () => (await mesh.try(quay, 'project.create', { name: 'retail' })).ok)
  // No VM joins a network here, so the peers change nothing in the network of this machine.
  await godwit('network create shop --subnet 10.77.0.0/16 --project retail')
  await godwit('vm create wiki --image guest --memory 32MiB --no-start')
  await godwit('vm create till --image guest --memory 32MiB --no-start --site hill --project retail')
  await godwit(`vm backup hill/till --to ${join(mesh.folder, 'nas')} --every 1d`)
  await godwit('vm snapshot create hill/till first')
  ui = new Ui(await Browser.open(), 20_000)
})
ava.after.always(async () => {
  await ui?.browser.close()
  await mesh.close()
})

test('an operator of another site is offered nothing that would be refused', async (t) => {
  await logIn('anna', '--site hill')
  await checkOffers(t, 'of-site', [
    ...commonPages('Edit'),
    ['hill/mast', /^mast/, 'Drain'],
    ['Images', /^Images/, 'Copies, Create a volume'],
    ['Networks', /^Networks/, ''],
    ['Create', /^Create/, 'Create and start'],
  ])
  t.notRegex(await ui.textOf('.tree'), /wiki/)
  t.notRegex(await ui.textOf('main'), /Catalog|will be downloaded/)
  await ui.press('main', 'ISO file')
  t.false(await ui.browser.run(`Boolean(document.querySelector('[type=file]'))`))
  await ui.find('Networks')
  await ui.shows('main', /shop/)
  t.false(await ui.browser.run(`Boolean(document.querySelector('main td a'))`))
})

test('the forms of an operator of a site stay within that site', async (t) => {
  await createVm('stock', 'Yes')
  t.like(await vmNamed(mesh, quay, 'stock'), { site: 'hill' })
  t.like(await createVolume('receipts'), { site: 'hill' })
  await ui.find('VMs')
  await ui.press('main', 'Select hill/till', 'Move')
  await ui.shows('dialog .command', /--to hill/)
  await ui.press('dialog', 'Cancel')
  await changeScheduledVm(t, 'a', '2h')
})

test('an operator of a project is offered nothing that would be refused', async (t) => {
  await logIn('ben', '--project retail')
  await checkOffers(t, 'of-project', [
    ...commonPages('Edit, Turn off'),
    ['hill/mast', /^mast/, ''],
    ['Images', /^Images/, 'Download, Upload a file, Copies, Create a volume'],
    ['Networks', /^Networks/, 'Create a network'],
    ['Networks > shop', /^shop/, 'Delete, Add a rule, Publish a port'],
  ])
  t.notRegex(await ui.textOf('.tree'), /wiki|stock/)
})

test('the forms of an operator of a project stay within that project', async (t) => {
  await createVm('prices')
  t.like(await vmNamed(mesh, quay, 'prices'), { project: 'retail' })
  t.like(await createVolume('labels'), { project: 'retail' })
  await ui.find('Networks')
  await ui.press('main', 'Create a network')
  t.regex(await ui.submit({ name: 'scales', subnet: '10.78.0.0/16' }), /--project retail/)
  await changeScheduledVm(t, 'b', '3h')
})

test('an operator of a site sees that its host is down', async (t) => {
  await logIn('carl', '--site hill')
  await mesh.end(mesh.peers.find(({ name }) => name === 'mast') as Peer, 'SIGTERM')
  await ui.shows('[aria-label=Problems]', /Site hill is cut off/)
  t.notRegex(await ui.textOf('main'), /All is well|harbour|wiki/)
})
