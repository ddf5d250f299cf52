/**
 * A mesh of real 0.3.0 peers with guests, tokens and opt-outs is upgraded host by host. The safe defaults then hold, and
 * the upgrade has stopped no guest, reversed no opt-out and pruned no recovery point.
 */
import '../own-network.ts'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import type { Answer } from '../../node/rpc/operations.ts'
import type { GroupView, ProblemView } from '../../node/rpc/views.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import { counted, guestsOn, importGuest, newest, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { smallImage } from '../guest/server-image.ts'
import { LONG } from '../tier.ts'
import { FIFTH, launcherOf } from './released.ts'

const STEP_MS = 600_000
const PRIVATE_PORT = 8125
const COUNTERS = ['web', 'till', 'quiet', 'books']

const serial = LONG && process.env['GODWIT_MACHINE_NETWORK'] !== undefined ? ava.serial : ava.serial.skip
const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  serial(title, (t) => (t.timeout(2 * STEP_MS), run(t)))

const mesh = new Mesh()
ava.after.always(() => mesh.close())

let quay: Peer
let heron: Peer
let mast: Peer
let buoy: Peer
const tokens = { join: '', viewer: '' }

const type = async (line: string, at = quay): Promise<string> =>
  must(await mesh.godwit(at, line.split(' '), { limitMs: STEP_MS })).out.trim()
const shown = (name: string) => mesh.ask<Answer<'vm.show'>>(quay, 'vm.show', { name })
/** The point from which a backup is made is left out, because it expires once that backup is written. */
const pointsOf = async (name: string): Promise<string[]> =>
  (await type(`vm points ${name} -c id,cause -o csv,noheader`))
    .split(/\s+/)
    .filter((row) => !row.endsWith(',backup'))
const readPrivatePage = async (): Promise<string> => {
  const line = `timeout 4 wget -qO- http://10.0.2.2:${PRIVATE_PORT}/`
  return (await mesh.godwit(quay, ['vm', 'exec', 'visitor', line])).out
}
const statusCodeOf = async ({ ports }: Peer, path: string, token?: string): Promise<number> => {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
  return (await fetch(`http://127.0.0.1:${ports.http}${path}`, { headers })).status
}

test('a mesh of 0.3.0 has guests, tokens and opt-outs', async (t) => {
  const options = { driver: 'tcg', launcher: launcherOf(FIFTH) } as const
  quay = await mesh.peer('quay', 'harbour', options)
  heron = await mesh.peer('heron', 'harbour', options)
  mast = await mesh.peer('mast', 'hill', options)
  buoy = await mesh.peer('buoy', 'cove', { ...options, driver: 'none' })
  writeFileSync(mast.config, readFileSync(mast.config, 'utf8').replace('http: {', 'http: { tokens: off,'))
  await mesh.form(quay, heron, mast, buoy)
  createServer((_, answer) => answer.end('private'))
    .listen(PRIVATE_PORT, '127.0.0.1')
    .unref()

  await importGuest(mesh, quay, 'tiny')
  await type(`image import small ${await smallImage()}`)
  await type('vm create visitor --image small --memory 128MiB --nic user --host quay')
  for (const name of COUNTERS)
    await type(`vm create ${name} --image tiny --memory 32MiB --nic user --host quay`)
  for (const name of ['quiet', 'visitor']) await type(`vm protect ${name} --off`)
  await type(`vm backup books --to ${join(mesh.folder, 'backups')} --new --every 1d`)
  await type('vm protect books --every 10s --keep 30d')
  await type('vm protect till --rpo 0')
  await type('site protect --every 1h --keep 1h --replica hill --rpo 10m')
  await until('a replica', async () => (await vmNamed(mesh, quay, 'web'))?.safeAt !== undefined, STEP_MS)
  await type('vm protect web --failover site')
  await type('vm snapshot create quiet before')
  tokens.join = await type('token create --expiry 1d')
  tokens.viewer = await type('token create --role viewer')
  await until('the guest to read the loopback', async () => (await readPrivatePage()) === 'private', STEP_MS)
  t.is((await guestsOn(quay)).length, COUNTERS.length + 1)
})

test('each host is upgraded in turn, and no guest stops', async (t) => {
  const names = [...COUNTERS, 'visitor']
  const rules = async () => Promise.all(names.map(async (name) => (await shown(name)).protect))
  const before = { guests: await guestsOn(quay), rules: await rules() }
  const points = await Promise.all(['books', 'quiet'].map(pointsOf))
  for (const peer of [mast, quay, buoy, heron]) {
    await mesh.upgrade(peer)
    await type('wait web --for armed --timeout 5m')
    await until('the standby', async () => (await vmNamed(mesh, quay, 'till'))?.copy?.state === 'in-sync')
    for (const name of COUNTERS) {
      const { id } = (await shown(name)).vm
      await counted(quay, id, newest(quay, id) + 1)
    }
    t.deepEqual({ guests: await guestsOn(quay), rules: await rules() }, before, `after ${peer.name}`)
  }
  for (const peer of mesh.peers)
    await until(`${peer.name} to have all features`, async () =>
      (await mesh.ask<GroupView[]>(peer, 'raft.list')).every(({ level }) => level === FEATURE_LEVEL),
    )
  t.deepEqual(await rules(), before.rules)
  const kept = [...(await pointsOf('books')), ...(await pointsOf('quiet'))]
  t.deepEqual(
    points.flat().filter((id) => !kept.includes(id)),
    [],
  )
  t.is(await type('vm replica list -c name -o csv,noheader', mast), 'web')
})

test('a guest that ran before the upgrade no longer reaches the loopback', async (t) => {
  t.is(await type('vm exec visitor -- echo alive'), 'alive')
  t.is(await readPrivatePage(), '')
})

test("status names the VMs that miss the site's rule, until their owner has chosen", async (t) => {
  const missed = async (): Promise<string> =>
    JSON.stringify(
      (await mesh.ask<ProblemView[]>(quay, 'problems')).filter(({ kind }) => kind === 'missed-site-rule'),
    )
  t.regex(await missed(), /books/)
  await type('vm protect quiet visitor till --no-inherit')
  await type('vm protect books --inherit')
  t.is(await missed(), '[]')
  await until('its replica', async () => /books/.test(await type('vm replica list', mast)), STEP_MS)
  t.like((await shown('books')).protect, { every: '10s', keep: '30d', replicas: ['hill'] })
  t.deepEqual((await shown('quiet')).protect ?? {}, {})
})

test('the status endpoint asks for a token, unless its owner had turned that off', async (t) => {
  t.is(await statusCodeOf(heron, '/v1/vms'), 401)
  t.is(await statusCodeOf(heron, '/v1/vms', tokens.viewer), 200)
  t.is(await statusCodeOf(heron, '/healthz'), 200)
  t.is(await statusCodeOf(mast, '/v1/vms'), 200)
})

test('an unused token founds a limited site, and the existing sites stay trusted', async (t) => {
  const stall = await mesh.peer('stall', 'market')
  must(await mesh.godwit(stall, ['join', '--site', 'market'], { input: tokens.join }))
  const sites = await mesh.ask<Answer<'site.list'>>(quay, 'site.list')
  t.deepEqual(
    sites.filter(({ limited }) => limited !== undefined).map(({ name }) => name),
    ['market'],
  )
})
