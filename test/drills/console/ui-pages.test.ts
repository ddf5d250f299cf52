/** Every page of the web console in Chromium, with simulated peers: its accessibility, its forms, and its speed with 200 sites. */
import { setTimeout as sleep } from 'node:timers/promises'
import ava, { type ExecutionContext } from 'ava'
import type { Io } from '../../../node/cli/invocation.ts'
import { runCli } from '../../../node/cli/program.ts'
import { fakeIo, served } from '../../node/cli/support.ts'
import { madeMesh, repliesOf } from '../../node/endpoints/status/made-mesh.ts'
import { type Bakery, openBakery } from '../bakery.ts'
import { Browser } from './browser.ts'
import { CTRL, Ui } from './ui.ts'

const LIMIT_MS = 20 * 60_000
const SCREENS = [
  { width: 390, height: 844, dark: false },
  { width: 390, height: 844, dark: true },
  { width: 1_280, height: 800, dark: true },
  { width: 1_280, height: 800, dark: false },
]
/** The words that find each page, and the controls to press there. */
const PAGES: Record<string, readonly [string, ...string[]]> = {
  overview: ['Overview'],
  vms: ['VMs', 'Select office/orders'],
  vm: ['office/orders'],
  hardware: ['office/orders', 'Hardware'],
  dialog: ['office/orders', 'Hardware', 'Add', 'Add a NIC'],
  rules: ['office/orders', 'Protection'],
  move: ['office/orders', 'Move', 'harbour'],
  events: ['office/orders', 'Events'],
  'cut-off-vm': ['airport/till'],
  create: ['Create'],
  site: ['office'],
  'cut-off-site': ['airport'],
  host: ['office/office-1'],
  protection: ['Protection'],
  backups: ['Backups'],
  images: ['Images', 'Upload a file'],
  networks: ['Networks'],
  network: ['Networks', 'backoffice'],
  fleets: ['Fleets'],
  fleet: ['Fleets', 'till'],
  jobs: ['Jobs'],
}

const endings: (() => unknown)[] = []
let bakery: Bakery
let ui: Ui

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, async (t) => {
    t.timeout(LIMIT_MS)
    await run(t)
    t.deepEqual(ui.browser.complaints.splice(0), [])
  })

function serveUi(given: Partial<Io>, ...flags: string[]): Promise<string> {
  return new Promise((out, reject) => {
    const io = fakeIo({ ...given, out, sleep, nowMs: Date.now })
    endings.push(() => io.interrupt())
    void runCli(['ui', ...flags], io).then(() => reject(new Error(io.stderr)))
  })
}

/** Types a command in a terminal beside the console, and returns what it prints. */
async function godwit(line: string): Promise<string> {
  const io = fakeIo({ connect: bakery.connect, sleep, nowMs: Date.now })
  if ((await runCli(line.split(' '), io)) !== 0) throw new Error(io.stderr)
  return io.stdout
}

async function open(words: string, ...controls: string[]): Promise<void> {
  await ui.key('Escape')
  await ui.find(words)
  await ui.press('main', ...controls)
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  bakery = await openBakery()
  endings.push(() => bakery.close())
  ui = new Ui(await Browser.open(), 15_000)
  await ui.visit(await serveUi({ connect: bakery.connect }))
})
ava.after.always(async () => {
  await ui?.browser.close()
  for (const end of endings) await end()
})

test('no page has a serious violation or is too wide, on a phone or a desk, light or dark', async (t) => {
  const faults: string[] = []
  for (const [name, way] of Object.entries(PAGES)) {
    await open(...way)
    await ui.holds(`!document.querySelector('.loading')`)
    for (const screen of SCREENS) {
      const view = `${name}-${screen.width}-${screen.dark ? 'dark' : 'light'}`
      await ui.browser.screen(screen)
      faults.push(...(await ui.faults()).map((fault) => `${view}: ${fault}`))
      await ui.picture(view)
    }
  }
  t.deepEqual(faults, [])
})

test('the keyboard finds a VM, reaches each of its controls, and gets its place back after a dialog', async (t) => {
  await ui.key('k', CTRL)
  await ui.type('.search input', 'orders')
  await ui.shows('main', /Restore as a new VM/)
  await ui.holds(`!document.querySelector('.loading')`)
  const count = await ui.browser.run<number>(`
    window.left = new Set([...document.querySelectorAll('main :is(a, button, [role=slider])')].filter((each) => each.checkVisibility()))
    addEventListener('focusin', ({ target }) => left.delete(target))
    document.querySelector('main').focus()
    left.size`)
  for (let presses = 0; presses < count + 2; presses++) await ui.key('Tab')
  t.deepEqual(await ui.browser.run('[...left].map((each) => each.outerHTML)'), [])
  await ui.browser.run(`document.querySelector('[role=slider]').focus()`)
  await ui.key('ArrowLeft')
  await ui.holds('Number(document.activeElement.ariaValueNow) < document.activeElement.ariaValueMax')
  await ui.press('main', 'Power')
  await ui.key('Tab')
  await ui.key('Enter')
  await ui.shows('dialog', /godwit vm stop office\/orders/)
  await ui.key('Escape')
  await ui.shows(':focus', /^Power/)
})

test('a problem has its remedy as a button, and a cut-off site shows the age of its report', async (t) => {
  await open('Overview', 'See the addresses to try')
  await ui.shows('dialog', /airport-1[^]*Done/)
  await open('Overview', 'Open airport')
  await ui.shows('main', /airport has not answered for \d+ min[^]*Was running \d+ min ago/)
  await open('airport/till')
  await ui.shows('main', /last reported on this VM \d+ min ago/)
  t.notRegex(await ui.textOf('main'), /the whole VM/)
})

test('every page gives the same age for the last report of a cut-off site', async (t) => {
  const places = [
    ['Overview', /last reported (\d+ min) ago/],
    ['airport', /last reported, (\d+ min) ago/],
    ['airport', /Was running (\d+ min) ago/],
    ['airport/airport-1', /last reported, (\d+ min) ago/],
    ['airport/till', /last reported on this VM (\d+ min) ago/],
  ] as const
  const ages: (string | undefined)[] = []
  // The first page is read again at the end, because the next minute may begin meanwhile.
  for (const [words, age] of [...places, places[0]]) {
    await open(words)
    await ui.shows('main', age)
    ages.push(age.exec(await ui.textOf('main'))?.[1])
  }
  t.deepEqual(new Set(ages), new Set([ages[0], ages.at(-1)]))
})

test('a wrong value is explained at its field, and a new VM gets its protection', async (t) => {
  await open('Create', 'Image', 'debian-13', 'Hourly points', 'Replica', 'Nightly backup')
  const right = {
    name: 'loyalty',
    site: 'harbour',
    cpus: '1',
    memory: '1GiB',
    'disk-size': '',
    nic: 'user',
    forward: '',
    'ssh-key': '',
  }
  const wrong = [
    ['name', 'My VM'],
    ['name', 'cameras'],
    ['site', 'moon'],
    ['cpus', 'two'],
    ['memory', 'much'],
    ['memory', '900GiB'],
    ['disk-size', 'big'],
    ['disk-size', '32'],
    ['nic', 'bridge=br7'],
    ['forward', '80'],
    ['ssh-key', '/root/.ssh/id_ed25519.pub'],
  ] as const
  for (const [name, value] of wrong) {
    await ui.fillIn({ ...right, [name]: value })
    await ui.shows('.refusal', /./)
    t.is(
      await ui.browser.run(`document.querySelector('[aria-invalid=true]')?.name`),
      name,
      await ui.textOf('.refusal'),
    )
  }
  await ui.fillIn(right)
  await ui.shows('main', /loyalty, on harbour\//)
  await ui.press('main', 'Create and start', 'Yes')
  t.regex(await ui.ended(), /vm protect harbour\/loyalty --every 1h --replica depot[^]*Done/)
  await ui.press('main', 'Open loyalty', 'Protection')
  await ui.shows('[aria-label=Rules]', /every 1h[^]*at depot[^]*every 1d at 02:30/)
})

test('an edit sends only what has changed, and a new NIC keeps the others with their ports', async (t) => {
  await open('office/accounts', 'Hardware', 'Edit: CPUs (office/accounts)')
  await ui.press('dialog', 'Now')
  t.regex(await ui.submit({ cpus: '2' }), /^godwit vm set office\/accounts --cpus 2\n/)
  await ui.shows('main', /1; 2 at the next start/)
  await ui.press('main', 'Add', 'Add a NIC')
  await ui.press('dialog', 'Across sites')
  await ui.submit()
  await ui.shows('main', /NIC 0\sbehind its host[^]*NIC 1\snetwork backoffice[^]*8022:22/)
  for (const [tag, shown] of [
    ['web\nmail', 'web, mail'],
    ['', 'none'],
  ] as const) {
    await ui.press('main', 'Edit: Network tags (office/accounts)')
    await ui.submit({ tag })
    await ui.shows('main', new RegExp(`Network tags\\s${shown}`))
  }
})

test('a removed NIC leaves the next one its MAC address, and the graph says what it cannot count', async (t) => {
  await open('office/accounts')
  await ui.shows('.plots', /Network[^]*QEMU does not count/)
  await ui.press('main', 'Hardware', 'Remove: NIC 0 (office/accounts)')
  t.regex(await ui.submit(), /^godwit vm set office\/accounts --remove-nic 0 --if-digest \w+\n/)
  await ui.shows('main', /NIC 0\snetwork backoffice, mac 52:54:[^]*Forwarded ports\snone/)
  await ui.press('main', 'Summary')
  await ui.shows('.plots', /^(?![^]*QEMU)[^]*Network/)
})

test('times are those of the commands, whatever the zone of the browser', async (t) => {
  await open('office/orders', 'Protection')
  await ui.shows('time', /\d/)
  const before = await ui.textOf('time')
  await ui.browser.do('Emulation.setTimezoneOverride', { timezoneId: 'Pacific/Chatham' })
  await ui.reload()
  await ui.shows('time', /\d/)
  t.is(await ui.textOf('time'), before)
})

test('a VM is cloned, and a deleted VM comes back from its backup', async () => {
  await open('clone office/webshop')
  await ui.submit({ name: 'staging' })
  await ui.shows('.tree', /staging/)
  await open('delete office/accounts')
  await ui.submit({}, /office\/accounts/)
  await open('Backups')
  await ui.shows('main', /accounts not listed in the mesh/)
  await ui.press('main', 'Restore: office/accounts')
  await ui.submit()
  await ui.shows('.tree', /accounts/)
})

test('a standby and a replica are ended and added again', async () => {
  const rule = async (button: string, values: Record<string, string>, shown: RegExp, asks?: RegExp) => {
    await ui.press('main', `${button} (office/orders)`)
    await ui.submit(values, asks)
    await ui.shows('[aria-label=Rules]', shown)
  }
  await open('office/orders', 'Protection')
  await rule('End: Standby', {}, /at depot[^]*Standby\snone/, /Go on/)
  await rule('Edit: Replica', { replica: '' }, /Replica\snone/, /Go on/)
  await rule('Edit: Replica', { replica: 'depot', rpo: '10s' }, /at depot, late after 10s/)
  await rule('Add: Standby', { failover: 'automatic' }, /late after 10s[^]*with automatic failover/)
  await rule('Edit: Replica', { replica: 'harbour' }, /at harbour[^]*with automatic failover/, /Go on/)
})

test('an edit of replicas never drops a replica that was added meanwhile', async (t) => {
  await godwit('vm protect office/webshop --replica harbour')
  await open('office/webshop', 'Protection')
  await ui.shows('[aria-label=Rules]', /at harbour/)
  await ui.press('main', 'Edit: Replica (office/webshop)')
  await godwit('vm protect office/webshop --replica harbour --replica depot')
  await t.throwsAsync(ui.submit({ replica: 'harbour\nmarket' }), { message: /somebody has changed webshop/ })
  t.regex(await godwit('vm protect office/webshop'), /depot/)
})

test('each host of another site shows the events that the command lists', async (t) => {
  for (const host of ['depot/depot-1', 'depot/depot-2', 'harbour/harbour-1', 'harbour/harbour-2']) {
    t.regex(await godwit(`events --peer ${host}`), new RegExp(host.split('/')[1] ?? ''))
    await open(host)
    await ui.shows('[aria-label=Events]', new RegExp(host))
  }
})

test('a job of another site is shown as cancelled within seconds', async (t) => {
  const { cluster } = bakery
  const { disks } = cluster.host('market-1')
  const prepare = disks.prepare.bind(disks)
  const held: (() => void)[] = []
  disks.prepare = (...terms) => void held.push(() => prepare(...terms))
  await godwit('vm move harbour/cameras --to market --mode cold --detach')
  await open('Jobs')
  await ui.shows('[aria-label="Recent jobs of all sites"]', /Move cameras to market\s+running/)
  await ui.shows('[aria-label="Running now"]', /Move cameras to market/)
  // The command would wait for the end of the job, which the held disks may delay.
  const cancelled = await new Promise((done) =>
    cluster.ask(cluster.host('office-1'), 'job.cancel', { name: 'harbour/cameras' }, done),
  )
  t.like(cancelled, { ok: true })
  disks.prepare = prepare
  for (const release of held) release()
  await ui.shows('[aria-label="Recent jobs of all sites"]', /Move cameras to market[^\t]*\s+cancelled/)
  await ui.shows('[aria-label="Running now"]', /^(?![^]*Move cameras to market(?!: cancelled))/)
  t.regex(await godwit('vm list'), /cameras +harbour/)
})

test('networks, volumes, witnesses, tokens and rollouts are changed', async (t) => {
  await open('Networks', 'Create a network')
  await ui.submit({ name: 'cameras', subnet: '10.41.0.0/16' })
  await ui.press('main', 'cameras', 'Add a rule')
  await ui.submit({ action: 'deny', to: 'internet' })
  await ui.shows('main', /1\. deny\sany\sinternet/)
  await open('Images', 'Delete: office/receipts')
  await ui.submit({}, /receipts/)
  await ui.shows('main', /No volume is known/)
  await open('depot', 'Choose a witness')
  await ui.submit({ peer: 'office/office-3' })
  await ui.shows('[aria-label=Witnesses]', /office\/office-3/)
  await ui.press('main', 'Add a host')
  t.regex(await ui.submit(), /--site depot[^]*gw1\./)
  await open('Fleets', 'till')
  for (const [title, said] of Object.entries({
    Pause: /was paused/,
    Promote: /was promoted/,
    'Roll back': /was withdrawn/,
  })) {
    await ui.press('main', title)
    t.regex(await ui.submit(), said)
  }
})

test('with 200 sites and 2,000 VMs the first view takes under 2 s, and a click under 200 ms', async (t) => {
  await ui.browser.visit('about:blank')
  for (const end of endings.splice(0)) await end()
  const peer = await served(repliesOf(madeMesh(Date.now(), { sites: 200, vms: 2_000, cut: ['ghent'] })))
  const address = await serveUi({}, '--socket', peer.socket)
  endings.push(peer.end)
  const painted =
    'new Promise((resolve) => requestAnimationFrame(() => setTimeout(() => resolve(performance.now()))))'
  const source = `new MutationObserver(() => document.querySelector('h1') && (window.first ??= ${painted})).observe(document, { childList: true, subtree: true })`
  await ui.browser.do('Page.addScriptToEvaluateOnNewDocument', { source })
  await ui.visit(address)
  const firstMs = Math.round(await ui.browser.run<number>('first'))
  await ui.picture('200-sites')
  const clicksMs: number[] = []
  for (const link of ['#/vms', '#/vm/', '#/host/', '#/site/shop-150', '#/protection', '#/', '#/create']) {
    await sleep(500)
    clicksMs.push(
      await ui.browser.run(`new Promise((resolve) => {
      const begun = performance.now()
      addEventListener('hashchange', () => resolve(${painted}.then((end) => Math.round(end - begun))))
      document.querySelector('a[href^="${link}"]').click()
    })`),
    )
  }
  t.log(`first view ${firstMs} ms; clicks ${clicksMs.join(', ')} ms`)
  t.true(firstMs < 2_000)
  t.true(Math.max(...clicksMs) < 200)
  await open('Overview')
  t.deepEqual(await ui.faults(), [])
})
