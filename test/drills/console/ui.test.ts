/** The life of a Linux VM in the web console, with Chromium and real peers, from the upload of its installer to its deletion. */
import { copyFileSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import { fetchStatus, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'
import { built } from '../../guest/server-image.ts'
import { Browser } from './browser.ts'
import { CONSOLE, CTRL, Ui } from './ui.ts'

const LIMIT_MS = 20 * 60_000
useQemu10()

const mesh = new Mesh()
const env = { GODWIT_OPERATOR_FILE: join(mesh.folder, 'operator.json') }
const iso = join(mesh.folder, 'Small Linux.ISO')
let quay: Peer
let ui: Ui

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))
const godwit = async (line: string): Promise<string> =>
  must(await mesh.godwit(quay, line.split(' '), { env })).out

async function openUi(...first: string[]): Promise<void> {
  const printed = Promise.withResolvers<string>()
  void mesh.godwit(quay, [...first, 'ui'], {
    env,
    limitMs: 4 * LIMIT_MS,
    onStart: ({ stdout }) => stdout?.once('data', printed.resolve),
  })
  await ui.browser.visit('about:blank')
  await ui.visit((await printed.promise).trim())
}

async function logIn(): Promise<void> {
  await ui.shows(CONSOLE, /login:\s*$/)
  await ui.inGuest('root', /Password:\s*$/)
  await ui.inGuest('croissant', /# \s*$/)
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  copyFileSync(await built('linux-installer', 'iso'), iso)
  const size = { driver: 'tcg', memoryMiB: 2_048 } as const
  quay = await mesh.peer('quay', 'harbour', { ...size, operators: true })
  await mesh.form(quay, await mesh.peer('mast', 'hill', size))
  ui = new Ui(await Browser.open(), 40_000)
  await openUi()
})
ava.after.always(async () => {
  await ui?.browser.close()
  await mesh.close()
})

test('an ISO file that is cut off is refused', async (t) => {
  const cut = join(mesh.folder, 'cut.iso')
  copyFileSync(iso, cut)
  truncateSync(cut, 3 * 1024 ** 2)
  await ui.press('main', 'Create', 'ISO file')
  await ui.chooseFile(cut)
  await ui.press('main', 'Upload')
  t.regex(await ui.ended(), /cut short[^]*exit status/)
  t.notRegex(await godwit('image list'), /cut/)
})

test('a guest is installed from an uploaded ISO file, and its operator logs in', async (t) => {
  await ui.chooseFile(iso)
  await ui.shows('.upload', /godwit image import small-linux\.iso -/)
  await ui.press('main', 'Upload')
  t.regex(await ui.ended(), /Done/)
  await ui.fillIn({ name: 'orders', memory: '384MiB', disk: '1GiB' })
  await ui.shows('main', /orders, on harbour\/quay/)
  await ui.picture('install')
  await ui.press('main', 'Create and start', 'Open orders', 'Console')
  await ui.shows(CONSOLE, /choose a password/)
  await ui.inGuest('croissant', /installer: done/)
  await logIn()
  await ui.key(']', CTRL)
  await ui.shows(':focus', /Full screen/)
  t.deepEqual(await ui.faults(), [])
  await ui.key('Enter')
  await ui.holds(`document.fullscreenElement?.matches('.glass')`)
  await ui.browser.run('document.exitFullscreen()')
})

test('the running guest loses its disc, and gets a disk', async (t) => {
  await ui.press('main', 'Hardware', 'Eject')
  await ui.submit()
  await ui.shows('main', /CD-ROM\sempty/)
  await ui.press('main', 'Add', 'Add a disk')
  t.regex(await ui.submit({ 'add-disk': '2GiB' }), /^godwit vm set harbour\/orders --add-disk 2GiB --now/)
  await ui.press('main', 'Console')
  // The guest writes enough for a merge of the new disk.
  const write =
    'until [ -b /dev/vdb ]; do sleep 1; done; cat /lib/* /lib/* /lib/* >/dev/vdb; echo before >/dev/vdb; sync'
  await ui.inGuest(`${write}; echo '<b>'$((1 + 1))`, /<b>2/)
})

test('it gets a snapshot and a replica, and its page says what would be lost', async (t) => {
  await ui.press('main', 'Protection')
  await ui.shows('main', /its site would cost the whole VM/)
  await ui.press('main', 'Snapshot')
  await ui.submit({ snapshot: 'installed', description: "--help <b>it's text</b>" })
  await ui.shows('[aria-label=Snapshots]', /installed[^]*--help <b>it's text<\/b>/)
  await ui.press('main', 'Edit: Replica (harbour/orders)')
  t.regex(await ui.submit({ replica: 'hill' }), /^godwit vm protect harbour\/orders --replica hill\n/)
  await ui.press('main', 'Summary')
  await ui.shows('main', /its site would cost the last \d+ \w+ of writes/)
  await ui.shows('[aria-label="Reach it"]', /behind its host/)
  await ui.shows('.plots', /CPU\s+\d+ %[^]*Memory\s+\d+ %[^]*written/)
  await ui.picture('summary')
})

test('it moves live with its console open', async (t) => {
  await ui.press('main', 'Console')
  await ui.inGuest('clear; echo after >/dev/vdb; sync; KEPT=memory; echo set-$KEPT', /set-memory/)
  await ui.press('main', 'Move', 'hill')
  await ui.shows('main', /The guest pauses for[^]*mast has the room/)
  await ui.picture('forecast')
  await ui.press('main', 'Start the move')
  await ui.shows('.job', /Move orders to hill/)
  await ui.picture('moving')
  t.regex(await ui.ended(), /moved orders to hill\/mast[^]*Done/)
  await ui.shows(CONSOLE, /moved here from harbour\/quay/)
  await ui.inGuest('echo kept-$KEPT', /kept-memory/)
  await ui.shows('.viewer .command', /godwit vm console hill\/orders/)
  // The VM has moved to the site of its replica, so its former site keeps the replica from now on.
  await ui.press('main', 'Summary')
  await ui.shows('main', /its site would cost the last \d+ \w+ of writes/)
})

test('it is restored, although the page is reloaded before the question is answered', async (t) => {
  await ui.press('main', 'Protection', 'Restore: installed')
  await ui.press('dialog', 'Restore')
  await ui.shows('dialog', /take it back to installed/)
  await ui.reload()
  await ui.shows('footer', /waits for your answer/)
  await ui.press('footer', 'Commands', 'Yes', 'Commands')
  t.regex(await ui.ended(), /Done/)
  await ui.press('main', 'Console')
  await logIn()
  await ui.inGuest('clear; echo disk-$(head -n 1 /dev/vdb)', /disk-before/)
})

test('its host is drained, and its screen follows it', async (t) => {
  const hasPicture = `[...document.querySelectorAll('.glass canvas:not(#before)')].some((canvas) => {
    const copy = new OffscreenCanvas(400, 60).getContext('2d')
    if (canvas.width > 0) copy.drawImage(canvas, 0, 0)
    return copy.getImageData(0, 0, 400, 60).data.some((value, at) => at % 4 < 3 && value > 0)
  })`
  await ui.press('main', 'Screen')
  await ui.holds(hasPicture)
  await ui.picture('screen')
  t.deepEqual(await ui.faults(), [])
  await ui.browser.run(`document.querySelector('.glass canvas').id = 'before'`)
  await ui.find('drain mast')
  t.regex(await ui.submit({ to: 'harbour' }), /^godwit peer drain hill\/mast --move-vms --to harbour/)
  await ui.holds(hasPicture)
  await ui.shows('.heading', /harbour \/ quay/)
  await ui.find('hill/mast')
  await ui.shows('main', /drained[^]*CPU\s+\d+ %[^]*Pools[^]*Free/)
  await ui.picture('drained')
  await ui.press('main', 'End the drain')
  await ui.submit()
  t.deepEqual(ui.browser.complaints, [])
})

test('the page says when its peer is silent, and comes back by itself', async (t) => {
  await mesh.kill(quay)
  await ui.find('harbour/orders')
  await ui.shows('main', /What you see is from/)
  await mesh.up(quay)
  await t.notThrowsAsync(ui.shows('main', /^(?![^]*(What you see is from|cannot be read|This was read))/))
})

test('a viewer is offered nothing that would be refused', async (t) => {
  const input = await godwit('token create --role viewer --mesh')
  await until(
    'the login',
    async () => (await mesh.godwit(quay, ['login', '--name', 'visitor'], { env, input })).code === 0,
  )
  await openUi('--peer', 'quay')
  const buttons = new Set<string>()
  const pages = ['Overview', 'VMs', 'Backups', 'Images', 'Networks', 'Jobs', 'hill', 'mast']
  for (const [words = '', ...tabs] of [
    ...pages.map((page) => [page]),
    ['orders'],
    ['orders', 'Hardware'],
    ['orders', 'Protection'],
  ]) {
    await ui.find(words)
    await ui.press('.tabs', ...tabs)
    await ui.holds(`!document.querySelector('.loading')`)
    t.notRegex(await ui.textOf('main'), /cannot be read/)
    const shown = `[...document.querySelectorAll('main .button:not(.problem *)')].map((each) => each.innerText).filter(Boolean)`
    for (const title of await ui.browser.run<string[]>(shown)) buttons.add(title)
  }
  t.deepEqual([...buttons], ['Copies', 'Details'])
  t.notRegex(await ui.textOf('.tabs'), /Console|Screen/)
  t.is((await fetchStatus(quay, '/v1/vms', 'POST')).status, 405)
})

test('it is deleted only after a yes', async (t) => {
  await openUi()
  await ui.find('delete orders')
  await ui.press('dialog', 'Delete', 'No')
  t.regex(await ui.ended(), /nothing was changed/)
  await ui.submit({}, /harbour\/orders/)
  await ui.shows('main', /No VM is known/)
  t.notRegex(await godwit('vm list'), /orders/)
})

test('an upload of more than 4 GiB arrives whole', async (t) => {
  const bytes = 4.5 * 1024 ** 3
  truncateSync(iso, bytes)
  await ui.find('Images')
  await ui.press('main', 'Upload a file')
  await ui.chooseFile(iso)
  await ui.fillIn({ name: 'large.iso' })
  await ui.press('main', 'Upload')
  await until('the upload', async () => /Done|exit status/.test(await ui.textOf('.upload')), LIMIT_MS)
  t.log(await ui.ended())
  must(await mesh.godwit(quay, ['image', 'import', 'same', iso], { limitMs: LIMIT_MS }))
  const { id } = await mesh.ask<{ id: string }>(quay, 'image.show', { name: 'same' })
  t.like(await mesh.ask(quay, 'image.show', { name: 'large.iso' }), { id, bytes })
})
