/**
 * The overview of the web console with three real sites, while one site is cut off and a VM moves between the other two.
 * Its picture is docs/ui.png. It needs root.
 */
import test from 'ava'
import { importGuest } from '../../e2e/guests.ts'
import { Mesh, must, type Peer } from '../../e2e/support.ts'
import { openLab } from '../../lab/lab.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const LIMIT_MS = 15 * 60_000
/** The moving VM's image takes about 50 s on the link, and the page reads the progress every 5 s. */
const IMAGE_MIB = 48
const RATE_MBIT = 8

const SITES = [
  { name: 'harbour', peers: ['quay'], vms: ['db', 'mail'] },
  { name: 'hill', peers: ['mast'], vms: ['wiki'] },
  { name: 'market', peers: ['stall'], vms: ['till'] },
] as const

test('the overview shows a site that is cut off and a move, without scrolling', async (t) => {
  t.timeout(LIMIT_MS)
  const mesh = new Mesh()
  const lab = await openLab({ sites: SITES, rateMbit: RATE_MBIT, rttMs: 30 })
  t.teardown(() => mesh.close(() => lab.close()))
  if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
  const peers: Peer[] = []
  for (const {
    name: site,
    peers: [name],
  } of SITES) {
    const place = { prefix: lab.exec(site, name), address: lab.address(site, name) }
    peers.push(await mesh.peer(name, site, { driver: 'tcg', listen: 4_710, ...place }))
  }
  const [quay] = peers as [Peer]
  const godwit = async (line: string): Promise<string> => must(await mesh.godwit(quay, line.split(' '))).out
  await mesh.form(...peers)
  await importGuest(mesh, quay, 'small')
  await importGuest(mesh, quay, 'large', { randomMiB: IMAGE_MIB })
  // An expendable VM adds no note that it lacks a copy.
  const create = (name: string, site: string, image: string): Promise<string> =>
    godwit(`vm create ${name} --site ${site} --image harbour/${image} --memory 64MiB --expendable --yes`)
  await create('web', 'harbour', 'large')
  for (const { name: site, vms } of SITES) for (const name of vms) await create(name, site, 'small')

  const ui = new Ui(await Browser.open(), 240_000)
  t.teardown(() => ui.browser.close())
  await ui.serve(mesh, quay)
  await ui.shows('.heading', /5 of 5 VMs running/)
  await lab.down('market')
  await ui.shows('[aria-label=Problems]', /market is cut off/)
  await godwit('vm move web --to hill --detach --yes')
  await ui.shows('main', /Running now[^]*web[^]*\b[2-4]\d(\.\d)? (MiB )?of/)
  await ui.inspect('overview')
  t.regex(await ui.textOf('.heading'), /2 of 3 sites/)
  const hiddenPixels = `[...document.querySelectorAll('html, main')].map((each) => each.scrollHeight - each.clientHeight)`
  t.deepEqual(await ui.browser.run(hiddenPixels), [0, 0])
})
