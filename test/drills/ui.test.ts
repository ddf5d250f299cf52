/** The other actions of `godwit ui` in Chromium, with a small Linux: as an operator, as a viewer, and with 200 sites. */
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { useQemu10 } from '../guest/qemu-10.ts'
import { smallImage } from '../guest/server-image.ts'
import { fakeIo, served, type } from '../node/cli/support.ts'
import { madeMesh, repliesOf } from '../node/endpoints/status/made-mesh.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const LIMIT_MS = 20 * 60_000
useQemu10()

const mesh = new Mesh()
const env = { GODWIT_OPERATOR_FILE: join(mesh.folder, 'operator.json') }
let quay: Peer
let ui: Ui

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))
const godwit = async (line: string, input = ''): Promise<string> =>
  must(await mesh.godwit(quay, line.split(' '), { env, input })).out

async function openUi(...first: string[]): Promise<void> {
  const printed = Promise.withResolvers<string>()
  void mesh.godwit(quay, [...first, 'ui'], {
    env,
    limitMs: 4 * LIMIT_MS,
    onStart: ({ stdout }) => stdout?.once('data', printed.resolve),
  })
  await ui.visit((await printed.promise).trim())
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', operators: true })
  await mesh.form(quay, await mesh.peer('mast', 'hill', { driver: 'tcg' }))
  await godwit(`image import small ${await smallImage()}`)
  ui = new Ui(await Browser.open())
  await openUi()
})
ava.after.always(async () => {
  await ui?.browser.close()
  await mesh.close()
})

test('a VM is created, after a mistake that keeps the form', async (t) => {
  await ui.press('#vms', 'Create a VM')
  await until('the images', () =>
    ui.browser.run(`document.querySelector('option[value="debian:13"]') !== null`),
  )
  for (const [name, value] of Object.entries({ name: 'web', image: 'small', memory: 'much' }))
    await ui.fill(name, value)
  await ui.press('#form', 'Create')
  t.regex(await ui.ended(), /memory[^]*Exit status 2/)
  await ui.fill('memory', '128MiB')
  await ui.picture('create')
  await ui.press('#form', 'Create')
  t.regex(await ui.ended(), /^godwit vm create web --image small --memory 128MiB[^]*Done/)
  await ui.shows('#chosen', /harbour\/web\s+running on quay/)
})

test('its screen shows, and follows a move', async (t) => {
  const hasPicture = (): Promise<boolean> =>
    ui.browser.run(`{
      const canvas = document.querySelector('.glass canvas')
      canvas?.width > 0 && canvas.getContext('2d').getImageData(0, 0, canvas.width, 60).data.some((value, at) => at % 4 < 3 && value > 0)
    }`)
  await until('the boot', async () => (await godwit('vm logs web')).includes('small-linux: ready'), LIMIT_MS)
  await ui.press('#chosen', 'Screen')
  await until('a picture', hasPicture)
  await ui.picture('screen')
  await ui.browser.run(`document.querySelector('.glass canvas').id = 'before'`)
  await godwit('vm move web --to hill')
  await until(
    'a new picture',
    async () => (await ui.browser.run<boolean>(`document.getElementById('before') === null`)) && hasPicture(),
  )
  await ui.shows('#chosen', /hill\/web\s+running on mast/)
  t.is(await ui.textOf('#viewer pre'), '')
})

test('its console follows a move, although the name that it was opened with has the old site', async (t) => {
  await ui.press('#chosen', 'Console')
  await ui.shows('.xterm-rows', /moved here from harbour\/quay/)
  await godwit('vm move hill/web --to harbour')
  await ui.shows('.xterm-rows', /moved here from hill\/mast/)
  await godwit('vm move web --to hill')
  await ui.shows('#chosen', /hill\/web\s+running on mast/)
  await ui.shows('#snapshots', /There is none yet/)
  await godwit('vm restart hill/web --kill')
  await ui.shows('.xterm-rows', /small-linux: ready(?![^]*moved here)/)
  t.notRegex(await ui.textOf('.xterm-rows'), /closed|older version/)
})

test('it is powered off only after a yes, and goes back to a time', async (t) => {
  await godwit('vm snapshot create hill/web first')
  const at = new Date(Date.now() + 1_000)
  await ui.press('#chosen', 'Power off')
  await ui.press('#commands', 'No')
  t.regex(await ui.ended(), /Nothing was changed/)
  t.regex(await godwit('vm list'), /web .* running +running/)
  await ui.press('#chosen', 'Power off')
  await ui.press('#commands', 'Yes')
  t.regex(await ui.ended(), /^godwit vm stop hill\/web --kill[^]*Done/)
  await godwit('vm snapshot create hill/web second')
  await ui.press('#chosen', 'Restore to a time…')
  await ui.fill('at', new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 19))
  await ui.press('#form', 'Restore to a time')
  await ui.shows('#commands', /take it back to first/)
  await ui.press('#commands', 'Yes')
  t.regex(await ui.ended(), /Done/)
  await godwit('vm snapshot create hill/web third')
  await ui.press('#chosen', 'Start')
  t.regex(await ui.ended(), /Done/)
  await ui.shows('#snapshots .branch', /second/)
  await ui.picture('tree')
})

test('a rollout is paused, promoted and rolled back', async (t) => {
  const fleet = {
    fleet: 'till',
    sites: ['harbour', 'hill'],
    vm: { memory: '128MiB', disks: [{ image: 'small' }] },
    update: { waves: ['50%', '100%'], bake: '1h' },
  }
  await godwit('apply -f - --yes', JSON.stringify(fleet))
  await ui.press('#fleets', 'till')
  await ui.press('#chosen', 'Pause')
  t.regex(await ui.ended(), /^godwit fleet pause till[^]*was paused/)
  await ui.shows('#chosen', /paused/)
  for (const [title, said] of Object.entries({ Promote: /was promoted/, 'Roll back': /was withdrawn/ })) {
    await ui.press('#chosen', title)
    await ui.press('#commands', 'Yes')
    t.regex(await ui.ended(), said)
  }
  await ui.picture('fleet')
})

test('the snapshots come back by themselves after a restart of the peer', async (t) => {
  await mesh.kill(quay)
  await ui.press('#vm-table', 'web')
  await ui.shows('#snapshots', /They are unknown/)
  await mesh.up(quay)
  await t.notThrowsAsync(ui.shows('#snapshots', /third/))
})

test('a viewer sees the mesh, and neither changes it nor enters a guest', async (t) => {
  const token = await godwit('token create --role operator')
  await until(
    'the login',
    async () => (await mesh.godwit(quay, ['login', '--name', 'visitor'], { env, input: token })).code === 0,
  )
  await godwit('operator set visitor --role viewer')
  await openUi('--peer', 'quay')
  await ui.press('#vm-table', 'web')
  await ui.shows('#snapshots', /third/)
  await ui.press('#chosen', 'Power off')
  await ui.press('#commands', 'Yes')
  t.regex(await ui.ended(), /viewer[^]*Exit status 3/)
  await ui.press('#chosen', 'Console')
  await ui.shows('.xterm-rows', /viewer[^]*the console is closed/)
  await ui.picture('viewer')
  await ui.press('#chosen', 'Screen')
  await ui.shows('#viewer pre', /viewer/)
  t.regex(await godwit('vm list'), /web .* running +running/)
  t.is((await fetch(`http://127.0.0.1:${quay.ports.http}/v1/vms`, { method: 'POST' })).status, 405)
})

test('with 200 sites a VM is found and opened', async (t) => {
  const peer = await served(repliesOf(madeMesh(Date.now(), { sites: 200, vms: 1_000, cut: ['ghent'] })))
  const printed = Promise.withResolvers<string>()
  const io = fakeIo({ out: printed.resolve })
  const ended = type(peer, ['ui'], io)
  t.teardown(() => (io.interrupt(), ended.then(peer.end)))
  await ui.visit((await printed.promise).trim())
  await ui.picture('200-sites')
  await ui.browser.run(`document.getElementById('mesh').scrollIntoView()`)
  await ui.picture('200-sites-map')
  t.regex(await ui.textOf('#mesh'), /All 200 sites/)
  await ui.type('#find', 'shop-150/')
  await ui.shows('#vm-table', /shop-150/)
  await ui.browser.run(`document.querySelector('[data-vm]').click()`)
  await ui.press('#chosen', 'Move…')
  await ui.picture('200-sites-panel')
  t.regex(await ui.textOf('#form'), /godwit vm move shop-150\//)
  await ui.browser.screen({ width: 390, height: 844, dark: true })
  await ui.picture('phone')
})
