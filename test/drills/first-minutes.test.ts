/**
 * What the README shows first, with a real Debian from a mirror on loopback: a shell in a guest, a second site, and then in Chromium a
 * snapshot, a live move with the console open, and a restore. It logs how long each part takes.
 */
import '../own-network.ts'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { useQemu10 } from '../guest/qemu-10.ts'
import { serverImage } from '../guest/server-image.ts'
import { Mirror } from '../lab/mirror.ts'
import { Browser } from './console/browser.ts'
import { CONSOLE, Ui } from './console/ui.ts'

const LIMIT_MS = 30 * 60_000
useQemu10()

const mesh = new Mesh()
const mirror = new Mirror()
const env = { GODWIT_CATALOG: join(mesh.folder, 'catalog.yaml'), XDG_CONFIG_HOME: mesh.folder }
let quay: Peer
let ui: Ui
let password = ''

ava.after.always(async () => {
  await ui?.browser.close()
  mirror.close()
  await mesh.close()
})

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))
const godwit = async (line: string, input = '', at = quay) =>
  must(await mesh.godwit(at, line.split(' '), { env, input, limitMs: LIMIT_MS }))

async function logIn(): Promise<void> {
  await ui.inGuest('debian', /Password:/)
  await ui.inGuest(password, /debian@web:~\$/)
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  await mirror.open(env.GODWIT_CATALOG)
  await mirror.holdAsDebian(await serverImage())
})

test('four commands lead to a shell in the guest', async (t) => {
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', memoryMiB: 2_048 })
  await godwit('init --site harbour')
  await mesh.up(quay)
  password = /password (\w+):/.exec((await godwit('vm create web --image debian:13')).err)?.[1] ?? ''
  let shown = ''
  const steps: [RegExp, string][] = [
    [/Cloud-init .* finished/, '\r'],
    [/web login: /, 'debian\r'],
    [/Password: /, `${password}\r`],
    [
      /debian@web:~\$ /,
      'sudo systemctl disable --now ledger postgresql 2>&1 >/dev/null; df -h / | tail -n 1\r',
    ],
    [/ 9\.\dG /, ''],
  ]
  await until(
    'cloud-init',
    async () => /Cloud-init .* finished/.test((await godwit('vm logs web')).out),
    LIMIT_MS,
  )
  const ended = mesh.godwit(quay, ['vm', 'console', 'web'], {
    limitMs: LIMIT_MS,
    isInputOpen: true,
    onStart({ stdin, stdout }) {
      stdin?.write(steps.shift()?.[1])
      stdout?.on('data', (text: string) => {
        shown += text
        if (steps[0]?.[0].test(shown) !== true) return
        shown = ''
        stdin?.write(steps.shift()?.[1])
        if (steps.length === 0) stdin?.end()
      })
    },
  })
  t.regex(must(await ended).out, /\/dev\/vda2 +9\.\dG/)
})

test('a second site joins', async (t) => {
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg', memoryMiB: 2_048 })
  await godwit('join', (await godwit('token create --site hill --trusted')).out, mast)
  await mesh.up(mast)
  // The first report of the new site follows a moment after its peer is seen.
  await t.notThrowsAsync(
    until('both to be well', async () =>
      /^All is well[^]*2 of 2 peers alive/.test((await godwit('status')).out),
    ),
  )
})

test('the browser takes a snapshot', async (t) => {
  const printed = Promise.withResolvers<string>()
  void mesh.godwit(quay, ['ui'], {
    env,
    limitMs: 4 * LIMIT_MS,
    onStart: ({ stdout }) => stdout?.once('data', printed.resolve),
  })
  ui = new Ui(await Browser.open())
  await ui.visit((await printed.promise).trim())
  await ui.press('.tree', 'web')
  await ui.press('main', 'Show the password')
  await ui.shows('main', new RegExp(`debian, with the password ${password}`))
  await ui.press('main', 'Console')
  await ui.shows(CONSOLE, /debian@web/)
  await ui.inGuest('clear; echo before > note; sync; echo synced-$((1 + 1))', /synced-2/)
  await ui.press('main', 'Snapshot')
  t.regex(await ui.submit({ snapshot: 'noon' }), /^godwit vm snapshot create harbour\/web noon/)
})

test('the browser moves it live, and the console stays open', async (t) => {
  await ui.inGuest('clear; echo after > note; KEPT=memory; echo set-$KEPT', /set-memory/)
  await ui.press('main', 'Move', 'hill')
  await ui.shows('main', /The guest pauses for/)
  await ui.press('main', 'Start the move')
  await ui.shows('.job', /Sending[^]*sent.*from quay/)
  await ui.picture('move')
  const said = await ui.ended()
  t.regex(said, /mode +live[^]*moved web to hill\/mast in[^]*Done/)
  t.regex(said, /the move to mast sends .*, and takes .*; harbour\/web is paused for /)
  t.log(said)
  await ui.shows(CONSOLE, /moved here from harbour\/quay/)
  await ui.inGuest('echo kept-$KEPT', /kept-memory/)
  await ui.shows('.heading', /hill \/ mast/)
  await ui.shows('.viewer .command', /godwit vm console hill\/web/)
})

test('the browser restores it, after a question', async (t) => {
  await ui.press('main', 'Protection', 'Restore: noon')
  await ui.submit({}, /End the guest of hill\/web, and take it back to noon/)
  await ui.press('main', 'Console')
  await ui.shows(CONSOLE, /Cloud-init .* finished/)
  await ui.inGuest('', /web login: /)
  await logIn()
  await ui.inGuest('clear; echo note-$(cat note)', /note-before/)
  await ui.picture('restored')
  t.deepEqual(ui.browser.complaints, [])
})

test('text is typed on its screen', async (t) => {
  const text = 'Mixed CASE, 1 + 2 = 3: it\'s "all" here!'
  await ui.inGuest(
    'clear; sudo systemctl stop getty@tty1; echo reads-$((1 + 1)); sudo head -n 1 /dev/tty1 > typed',
    /reads-2/,
  )
  await ui.press('main', 'Screen')
  await until('the screen', () => ui.browser.run(`document.querySelector('.glass canvas')?.width > 0`))
  await ui.type('.viewer input', text)
  await until('the last key', () => ui.browser.run(`document.activeElement.matches('canvas')`))
  await ui.press('main', 'Console')
  await ui.shows(CONSOLE, /debian@web/)
  await ui.inGuest('clear; echo typed-$(cat typed)-$((2 + 2))', /typed-.*-4/)
  t.true((await ui.textOf(CONSOLE)).includes(`typed-${text}-4`))
})
