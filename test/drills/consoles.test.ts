/** Long pastes and a German keyboard reach a real Linux guest unchanged, from the CLI and from the web console. */
import { spawn } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { gzipSync } from 'node:zlib'
import ava, { type ExecutionContext } from 'ava'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { built } from '../guest/server-image.ts'
import { Browser } from './console/browser.ts'
import { SmallGuests } from './small-guests.ts'
import { CONSOLE, Ui } from './console/ui.ts'

const LIMIT_MS = 600_000
/** Stops the shell on the serial port, and leaves the port to the test. */
const FREE_PORT =
  "sed -i /ttyS0/d /etc/inittab; kill -HUP 1; kill -9 $(ps -o pid,tty | awk '$2 ~ /4,64|ttyS0/ { print $1 }')"
const ASCII = String.fromCharCode(...Array.from({ length: 95 }, (_, at) => 32 + at))

const mesh = new Mesh()
let quay: Peer
let guests: SmallGuests
let ui: Ui

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  await mesh.form(quay)
  guests = new SmallGuests(mesh, quay)
  await guests.create('web', '--memory 128MiB')
  await guests.try('web', FREE_PORT)
  await guests.sh('web', 'setsid sh -c "stty raw -echo; exec cat" </dev/ttyS0 >>/run/pasted 2>&1 &')
  ui = new Ui(await Browser.open(), 30_000)
  await ui.serve(mesh, quay)
  await ui.find('harbour/web')
})
ava.after.always(async () => {
  await ui?.browser.close()
  await mesh.close()
})

/** Returns a text of about `kib` KiB in which no part repeats, with characters of several bytes. */
const textOf = (kib: number): string =>
  Array.from({ length: kib }, () => `${randomBytes(510).toString('hex')}ä€`).join('')

/** Waits for the guest to read the text that `paste` sends. It fails when the guest reads nothing for a while. */
async function arrives(t: ExecutionContext, text: string, paste: () => Promise<unknown>): Promise<void> {
  await guests.sh('web', ': >/run/pasted')
  await paste()
  const size = async (): Promise<number> => Number(await guests.sh('web', 'wc -c </run/pasted'))
  const bytes = Buffer.byteLength(text)
  for (let read = 0; read < bytes; read = await size())
    await until(`more than ${read} of ${bytes} bytes`, async () => (await size()) > read, 10_000)
  t.is(await guests.sh('web', 'md5sum </run/pasted'), `${createHash('md5').update(text).digest('hex')}  -`)
}

test('a long paste into the terminal of `vm console` arrives whole', async (t) => {
  const text = textOf(400)
  const command = `${process.execPath} ${quay.launcher} --config ${quay.config} vm console web`
  const terminal = spawn('script', ['-qec', command, '/dev/null'])
  t.teardown(() => void terminal.kill())
  let shown = ''
  terminal.stdout.on('data', (bytes: Buffer) => (shown += bytes.toString()))
  await until('the console', () => shown.includes('small-linux: ready'))
  await arrives(t, text, () => Promise.resolve(terminal.stdin.write(text)))
  terminal.stdin.write('\u001d')
  await until('its end', () => terminal.exitCode === 0)
})

test('piped input arrives whole, also if the guest reads it long after the command has ended', async (t) => {
  const text = textOf(100)
  await arrives(t, text, async () => {
    await guests.godwit('vm pause web')
    must(await mesh.godwit(quay, ['vm', 'console', 'web'], { input: text }))
    await new Promise((resolve) => setTimeout(resolve, 12_000))
    await guests.godwit('vm resume web')
  })
})

test('a paste of more than a MiB into the web console arrives whole', async (t) => {
  const text = textOf(1_030)
  await ui.press('main', 'Console')
  await ui.shows(CONSOLE, /small-linux: ready/)
  await arrives(t, text, () =>
    ui.browser.run(`{
      const clipboardData = new DataTransfer()
      clipboardData.setData('text/plain', ${JSON.stringify(text)})
      document.querySelector('.xterm textarea').dispatchEvent(new ClipboardEvent('paste', { clipboardData }))
    }`),
  )
})

/** Returns the line that the guest's first virtual terminal reads while `type` runs. */
async function typed(type: () => Promise<void>): Promise<string> {
  await guests.sh('web', ': >/run/typed')
  await type()
  let line = ''
  await until(
    'a line',
    async () => (line = must(await guests.try('web', 'cat /run/typed')).out).endsWith('\n'),
    20_000,
  )
  return line.slice(0, -1)
}

const FIELD = '[aria-label="Text to type on the screen"]'

test('the field of the screen types each character of a US keyboard', async (t) => {
  await guests.sh('web', 'setsid cat </dev/tty1 >>/run/typed 2>&1 &')
  await ui.press('main', 'Screen')
  await ui.holds(`document.querySelector('canvas[role=application]')`)
  t.is(await typed(() => ui.type(FIELD, ASCII)), ASCII)
  await ui.type(FIELD, 'Tür')
  await ui.shows('main', /Nothing was typed, because the US keyboard has no ü/)
})

test('the keys of a German keyboard reach a guest with the German layout', async (t) => {
  const keymap = gzipSync(readFileSync(await built('german-keymap', 'bmap'))).toString('base64')
  await guests.sh('web', `echo ${keymap} | base64 -d | gunzip | loadkmap`)
  // Each entry has the keys that are held together, as `KeyboardEvent.key` and `KeyboardEvent.code`.
  const presses = [
    'z KeyY',
    'y KeyZ',
    'ä Quote',
    'ö Semicolon',
    'ü BracketLeft',
    'ß Minus',
    '< IntlBackslash',
    ...['Ä Quote', '/ Digit7'].map((key) => `Shift ShiftLeft,${key}`),
    ...['@ KeyQ', '€ KeyE', '{ Digit7', '\\ Minus', '| IntlBackslash'].map(
      (key) => `AltGraph AltRight,${key}`,
    ),
    'Enter Enter',
  ]
  const line = await typed(async () => {
    await ui.browser.run(`document.querySelector('canvas[role=application]').focus()`)
    for (const press of presses) {
      const keys = press.split(',').map((each) => each.split(' '))
      for (const [key, code] of keys)
        await ui.browser.do('Input.dispatchKeyEvent', { type: 'keyDown', key, code })
      for (const [key, code] of keys.toReversed())
        await ui.browser.do('Input.dispatchKeyEvent', { type: 'keyUp', key, code })
    }
  })
  t.is(line, 'zyäöüß<Ä/@€{\\|')
})

test('the field of the screen types each character of a German keyboard', async (t) => {
  await ui.fillIn({ keyboard: 'German' })
  // The field has kept the text that it refused.
  t.is(await typed(() => ui.type(FIELD, 'en')), 'Türen')
  const text = `${ASCII}äöüÄÖÜß§°²³€µ`
  t.is(await typed(() => ui.type(FIELD, text)), text)
  await ui.inspect('keyboard')
})
