/** What spans sites in the web console, with Chromium and real peers behind a slow link: a rollout, and a published port. It needs root. */
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import { importGuest } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const LIMIT_MS = 15 * 60_000
/** The image takes about 25 s on the link, and the page reads the progress every 5 s. */
const IMAGE_MIB = 24
const RATE_MBIT = 8

const mesh = new Mesh()
let lab: Lab
let quay: Peer
let mast: Peer
let ui: Ui

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))
const godwit = async (line: string): Promise<string> => must(await mesh.godwit(quay, line.split(' '))).out

function firewallOf({ prefix: [program = '', ...words] }: Peer): string {
  return execFileSync(program, [...words, '/usr/sbin/nft', 'list', 'ruleset'], { encoding: 'utf8' })
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  const sites = [
    { name: 'harbour', peers: ['quay'] },
    { name: 'hill', peers: ['mast'] },
  ]
  lab = await openLab({ sites, rateMbit: RATE_MBIT, rttMs: 10 })
  if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
  const host = (name: string, site: string): Promise<Peer> =>
    mesh.peer(name, site, {
      driver: 'tcg',
      listen: 4_710,
      prefix: lab.exec(site, name),
      address: lab.address(site, name),
    })
  quay = await host('quay', 'harbour')
  mast = await host('mast', 'hill')
  await mesh.form(quay, mast)
  await importGuest(mesh, quay, 'guest', { randomMiB: IMAGE_MIB })
  ui = new Ui(await Browser.open(), 60_000)
  await ui.serve(mesh, quay)
})
ava.after.always(async () => {
  await ui?.browser.close()
  await mesh.close(() => lab.close())
})

test('the page of a fleet shows the bytes and the sources of a rollout while it runs', async (t) => {
  const vm = { memory: '32MiB', disks: [{ image: 'guest' }] }
  const fleet = { fleet: 'till', sites: 'shops.csv', vm, update: { bake: '1s' } }
  writeFileSync(join(mesh.folder, 'shops.csv'), 'name\nhill\n')
  writeFileSync(join(mesh.folder, 'till.yaml'), JSON.stringify(fleet))
  // A site that answers would get the image as a holder of the revision, before the rollout begins.
  await mesh.end(mast, 'SIGTERM')
  await ui.find('hill')
  await ui.shows('main', /hill has not answered/)
  await godwit(`apply -f ${join(mesh.folder, 'till.yaml')}`)
  await ui.find('Fleets')
  await ui.press('main', 'till')
  await ui.shows('main [aria-label=Sites]', /hill\s+none → 1\s+cut off/)
  t.deepEqual(await ui.buttons('main'), [])
  await ui.inspect('rollout-away')
  await mesh.up(mast)
  const progress = /mast has [\d.]+ (?:\w+ )?of [\d.]+ MiB; ([\d.]+) MiB came from 1 peer/
  const receivedMiB = async (): Promise<number> => Number(progress.exec(await ui.textOf('main'))?.[1])
  await ui.shows('main [aria-label=Sites]', progress)
  const first = await receivedMiB()
  await ui.inspect('rollout')
  await until('more bytes', async () => (await receivedMiB()) > first)
  await ui.shows('main [aria-label=Sites]', /current/)
  await ui.shows('.heading', /Stable/)
  await ui.inspect('rollout-done')
  t.notRegex(await ui.textOf('main'), /came from/)
  t.regex(await godwit('vm list'), /till +hill .*running/)
})

test('a port is published on a host, and closed again', async (t) => {
  await ui.find('Networks')
  await ui.press('main', 'Create a network')
  await ui.submit({ name: 'shop', subnet: '10.77.0.0/16' })
  await godwit('vm create web --image guest --memory 32MiB --nic shop')
  await ui.press('main', 'shop')
  await ui.shows('[aria-label=Members]', /harbour\/web\s10\.77\./)
  await ui.press('main', 'Publish a port')
  await ui.fillIn({ target: 'web', port: '8080' })
  await ui.shows('dialog .refusal', /web has no port/)
  await ui.inspect('publish')
  t.is(await ui.browser.run(`document.querySelector('[aria-invalid=true]')?.name`), 'target')
  await ui.submit({ target: 'harbour/web:80' })
  await ui.shows('[aria-label="Published ports"]', /quay:8080\s\S*web:80/)
  await ui.inspect('published')
  await until('the host to forward the port', () => /\b8080\b/.test(firewallOf(quay)))
  await ui.press('main', 'Unpublish')
  await ui.submit()
  await ui.shows('main', /No port of a host leads into this network/)
  await until('the host to close the port', () => !/\b8080\b/.test(firewallOf(quay)))
})

test('a change that was prepared from an older state is refused, and the other change stays', async (t) => {
  await ui.find('harbour/web')
  await ui.press('main', 'Hardware', 'Add', 'Add a NIC')
  await godwit('vm set web --nic shop --nic user')
  await t.throwsAsync(ui.submit(), { message: /somebody has changed web/ })
  await ui.key('Escape')
  t.regex(await godwit('vm show web -o yaml'), /kind: user/)

  await godwit('network rule add shop allow --from web --to db')
  await ui.find('Networks')
  await ui.press('main', 'shop', 'Remove: rule 1')
  await ui.shows('dialog', /remove rule 1: allow/)
  await godwit('network rule add shop deny --from db --to internet --at 1')
  await t.throwsAsync(ui.submit(), { message: /rule 1 is now "deny/ })
  await ui.key('Escape')
  t.regex(await godwit('network rule list shop'), /deny[^]*allow/)
})

test('a console whose peer is silent gives no verdict', async (t) => {
  await ui.find('Overview')
  await mesh.end(quay, 'SIGTERM')
  await ui.shows('body', /does not answer/)
  t.notRegex(await ui.textOf('h1'), /All is well/)
})
