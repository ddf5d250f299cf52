/**
 * The office of ten shops gets a new address, and burns down. The shops are real peers behind NAT, and the commands are
 * those of docs/guides/office.md.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import type { StatusView } from '../../../node/rpc/views.ts'
import { must, type Peer, until } from '../../e2e/support.ts'
import { type ConnectedSite, planInternet } from '../../lab/internet.ts'
import { openLab } from '../../lab/lab.ts'
import { Sites } from '../../lab/sites.ts'

const LIMIT_MS = 15 * 60_000
const FOLLOW_MS = 180_000
const NAME = 'office.example.com'
const SHOPS = Array.from({ length: 10 }, (_, at) => `shop${at + 1}`)
const LAYOUT: ConnectedSite[] = [
  { name: 'harbour', uplink: 'open', peers: ['quay', 'heron'] },
  { name: 'depot', uplink: 'open', peers: ['crane'] },
  ...SHOPS.map((name): ConnectedSite => ({ name, uplink: 'ports-random', peers: [`${name}-box`] })),
]
const GUIDE = readFileSync(join(import.meta.dirname, '../../../docs/guides/office.md'), 'utf8')

let sites: Sites
let officeAddress = ''
const members: Peer[] = []

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))

/** Returns the guide's command that begins with these words. */
function fromGuide(words: string): string {
  const [, line] = new RegExp(`^\\w+# godwit (${words} .*)$`, 'm').exec(GUIDE) ?? []
  if (line === undefined) throw new Error(`the guide has no command ${words}`)
  return line.replace('recovery.key', join(sites.mesh.folder, 'recovery.key'))
}

async function admit(host: string, flag: string): Promise<void> {
  const peer = sites.peer(host)
  const { out: input } = await sites.godwit('quay', `token create --site ${peer.site} ${flag} -q`)
  must(await sites.mesh.godwit(peer, ['join'], { input }))
  await sites.mesh.up(peer)
  members.push(peer)
}

/** Stops the office, gives it another address, and starts it again. */
async function moveOffice(lastByte: number, more = ''): Promise<void> {
  const quay = sites.peer('quay')
  const address = officeAddress.replace(/\d+$/, `${lastByte}`)
  await sites.mesh.kill(quay)
  const gateway = address.replace(/\d+$/, '1')
  await sites
    .machine('quay')
    .sh(`ip addr flush dev eth0; ip addr add ${address}/24 dev eth0; ip route add default via ${gateway}`)
  writeFileSync(quay.config, readFileSync(quay.config, 'utf8').replaceAll(officeAddress, address) + more)
  officeAddress = address
  await sites.mesh.up(quay)
}

let changes = 0

/** Changes the mesh's log at the office, and waits until every member has that change and is alive there. */
async function expectFollowed(office: string): Promise<void> {
  const project = `change-${++changes}`
  await until(
    'a leader',
    async () => (await sites.mesh.try(sites.peer(office), 'token.create')).ok,
    FOLLOW_MS,
  )
  await sites.godwit(office, `project create ${project}`)
  for (const peer of members)
    await until(
      `${peer.name} to follow`,
      async () => JSON.stringify(await sites.mesh.try(peer, 'project.list')).includes(project),
      FOLLOW_MS,
    )
  const seen = (): Promise<StatusView> => sites.mesh.ask(sites.peer(office), 'status')
  await until('all to be alive', async () => (await seen()).peersAlive === members.length + 1, FOLLOW_MS)
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  const link = { sites: LAYOUT, rateMbit: 20, rttMs: 40 }
  const lab = await openLab(link, (prefix, _, tcp) => planInternet(prefix, LAYOUT, tcp))
  sites = new Sites(lab, { forms: false, peer: { driver: 'none', listen: 4_710 } })
  await sites.start(LAYOUT)
  officeAddress = lab.address('harbour', 'quay')
  // A host that announces a name is expected to listen for joins on the next port, as it does by default.
  const { config, ports } = sites.peer('quay')
  writeFileSync(config, readFileSync(config, 'utf8').replace(`/tcp/${ports.join}`, '/tcp/4711'))
  await sites.mesh.form(sites.peer('quay'))
  for (const shop of SHOPS.slice(0, 2)) await admit(`${shop}-box`, '--limited')
})
ava.after.always(() => sites?.close())

test('without a DNS name, each shop needs one command to find the new address', async (t) => {
  await moveOffice(77)
  for (const { name } of members) {
    const line = fromGuide('peer address').replace(/\S+$/, officeAddress)
    t.regex((await sites.godwit(name, line)).out, /answers: +peer/)
  }
  await expectFollowed('quay')
})

test('with a second trusted peer, no command is needed', async (t) => {
  await admit('crane', '--trusted')
  await expectFollowed('quay')
  await moveOffice(78)
  await t.notThrowsAsync(expectFollowed('quay'))
  await sites.godwit('quay', 'peer remove depot/crane --yes')
  await sites.mesh.kill(members.pop() as Peer)
  await sites.godwit('quay', 'site remove depot --yes')
})

test('with a DNS name, no command is needed', async (t) => {
  await sites.setName(NAME, officeAddress)
  await moveOffice(78, `${/^ {4}(announce: .*)$/m.exec(GUIDE)?.[1]}\n`)
  await expectFollowed('quay')
  await moveOffice(79)
  await sites.setName(NAME, officeAddress)
  await t.notThrowsAsync(expectFollowed('quay'))
})

test('after a fire, ten shops follow a new machine without a command at any of them', async (t) => {
  await sites.godwit('quay', fromGuide('recovery-key create'))
  for (const shop of SHOPS.slice(2)) await admit(`${shop}-box`, '--limited')
  await expectFollowed('quay')
  await sites.mesh.kill(sites.peer('quay'))
  await sites.machine('quay').sh('ip link set eth0 down')
  const late = members.at(-1) as Peer
  await sites.mesh.kill(late)

  await sites.setName(NAME, sites.lab.address('harbour', 'heron'))
  const { err } = await sites.godwit('heron', `${fromGuide('recover')} --yes`)
  t.log(err)
  t.regex(err, /9 peers called[^]*site harbour is TRUSTED; hosts: heron [^]*Not heard from: shop10\./)
  t.notRegex(err, /warning: the log|no other peer confirms/)
  await sites.mesh.up(sites.peer('heron'))
  await sites.mesh.up(late)
  await expectFollowed('heron')

  // The new machine announces no name, and the shops still find it after a restart of theirs.
  await sites.mesh.kill(late)
  await sites.mesh.up(late)
  await expectFollowed('heron')
  t.log((await sites.godwit('heron', 'status')).out)
})
