/** The ways into a network, its rules and `network check`, with real peers and guests at three sites. */
import { createInterface } from 'node:readline'
import test, { type ExecutionContext } from 'ava'
import type { NetworkDetail } from '../../../node/rpc/operations/network-access.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { itemOf, killGuests, type Ran, until } from '../../e2e/support.ts'
import { openSites, type Sites } from '../../lab/sites.ts'
import { LONG, longSerial } from '../../tier.ts'

const TOWER = '11.0.1.10'
const QUAY = '192.168.2.10'
const MAST = '192.168.3.10'
const OUTSIDER = 'internet/server'
const NEIGHBOUR = 'harbour/client'
const LAPTOP = 'hill/client'

let sites: Sites
let db = ''

test.before(async (t) => {
  if (!LONG) return
  t.timeout(600_000)
  sites = await openSites()
  await sites.godwit('tower', 'network create shop --subnet 10.77.0.0/16')
  await sites.createGuest('quay', 'db', '--nic shop --tag db --service www')
  await sites.createGuest('tower', 'web', '--nic shop --tag web --service www')
  await sites.importImage('mast')
  db =
    itemOf<NetworkDetail>(await sites.godwit('quay', 'network show shop --json')).vms.find(
      ({ name }) => name === 'db',
    )?.address ?? ''
})
test.after.always(() => sites?.close())

async function type(t: ExecutionContext, line: string, exit = 0, text = /^/): Promise<string> {
  const { code, err, out } = await sites.mesh.godwit(sites.peer('quay'), line.split(' '), {
    limitMs: 400_000,
  })
  t.log(`$ godwit ${line}\n${out.replace(/PrivateKey.*/, '')}${err}`)
  t.is(code, exit, line)
  t.regex(out + err, text)
  return out
}

async function sh(machine: string, line: string): Promise<string> {
  const { code, err, out } = await sites.machine(machine).sh(line)
  if (code !== 0) throw new Error(`${machine}: ${err}`)
  return out.trim()
}

const connects = async (machine: string, address: string, port: number): Promise<boolean> =>
  (await sites.machine(machine).sh(`timeout 3 bash -c ': </dev/tcp/${address}/${port}'`)).code === 0

/** One connection to the guest's echo. The function sends a line, and resolves with the reply. */
function converse(machine: string, address: string, port: number): (line: string) => Promise<unknown> {
  const script = `process.stdin.pipe(net.connect(${port}, '${address}')).pipe(process.stdout)`
  const { stdin, stdout } = sites.machine(machine).spawn(process.execPath, '-e', script)
  const lines: string[] = []
  createInterface({ input: stdout }).on('line', (line) => lines.push(line))
  stdin.on('error', () => {})
  return (line) => {
    stdin.write(`${line}\n`)
    return until(`${machine} to get "${line}" back`, () => lines.includes(line), 30_000)
  }
}

longSerial('a published port, a LAN and a laptop each keep a connection across a move', async (t) => {
  t.timeout(600_000)
  const [, listening] = /:(\d+)/.exec(await sh('quay', 'ss -4Hltn')) ?? []
  for (const port of [listening, '4714/udp']) await type(t, `network publish shop db:${port}`, 4, /in use/)
  await type(t, 'network publish shop db:7 --port 7007 --host tower')
  await type(t, 'network route shop')
  const file = await type(t, 'network join shop anna', 0, new RegExp(`Endpoint = ${TOWER}:51820`))
  await sh(
    NEIGHBOUR,
    /ip route add .*/.exec(await type(t, 'network show shop', 0, new RegExp(`via ${QUAY}`)))?.[0] ?? '',
  )
  // The lab has no resolvconf. /run/.resolver is this machine's resolv.conf.
  const resolvconf = 'resolvconf() { cat >/run/.resolver; }; export -f resolvconf'
  await sh(
    LAPTOP,
    `echo '${file}' >/run/shop.conf; bash -c '${resolvconf}; wg-quick up /run/shop.conf' >/run/said 2>&1 || ! cat /run/said >&2`,
  )
  const talks = [
    converse(OUTSIDER, TOWER, 7_007),
    converse(NEIGHBOUR, db, 7),
    converse(LAPTOP, 'db.internal', 7),
  ]
  await Promise.all(talks.map((say) => say('before')))
  await type(t, 'vm move db --to hill --mode live --quiet')
  await Promise.all(talks.map((say) => say('after the move')))
  await type(t, 'network rule default shop deny')
  await Promise.all(talks.map((say) => say('under a tighter rule')))
})

const waysIn = (): Promise<boolean[]> =>
  Promise.all([connects(OUTSIDER, TOWER, 7_007), connects(NEIGHBOUR, db, 7), connects(LAPTOP, db, 7)])

longSerial('rules hold once their command has ended, and a check says the same', async (t) => {
  t.timeout(600_000)
  const works = async (line: string): Promise<boolean> => (await sites.inGuest('web', line)).code === 0
  const fetches = (name: string): Promise<boolean> => works(`timeout 4 wget -qO- ${name}`)
  t.deepEqual(await waysIn(), [false, false, false])
  t.deepEqual([await fetches('db.internal'), await fetches('www.example.test')], [false, true])
  await type(t, 'network check web db:80', 3, /default of shop is deny/)
  await type(t, 'network rule add shop allow --from web --to db --port 80-81')
  await type(t, 'network rule add shop deny --from web --to internet')
  t.deepEqual(
    [await fetches('db.internal'), await fetches('www.example.test'), await works(`ping -c1 -W2 ${db}`)],
    [true, false, false],
  )
  await type(t, 'network check web db:80', 0, /path: +direct\nrtt: +\d\d+\.\d ms\nmtu: +1300/)
  await type(t, 'network check web db:81', 1, /closed/)
  await type(t, 'network rule add shop allow --from lan --to db')
  t.deepEqual(await waysIn(), [true, true, false])
  await type(t, 'network rule add shop allow --from laptops')
  t.deepEqual(await waysIn(), [true, true, true])
  await type(t, 'network check anna db', 0, /answers a ping/)
  await type(t, 'network check anna db:7/udp')
  await type(t, 'network check anna web:9/udp', 1, /path: +local/)
  await type(t, 'network rule default shop allow')
})

longSerial("a service's port spreads over its VMs, and closed ways are closed", async (t) => {
  t.timeout(600_000)
  await type(t, 'network publish shop www:80 --port 8080')
  const get = String.raw`bash -c 'exec 3<>/dev/tcp/${QUAY}/8080; printf "GET / HTTP/1.0\r\n\r\n" >&3; tail -1 <&3'`
  const answers = async (): Promise<string[]> => [await sh(NEIGHBOUR, get), await sh(NEIGHBOUR, get)].sort()
  t.deepEqual(await answers(), ['db', 'web'])
  await type(t, 'vm stop town/web --kill')
  await type(t, 'network check db web', 4, /does not run/)
  t.deepEqual(await answers(), ['db', 'db'])
  for (const line of [
    'unpublish shop 7007',
    'unpublish shop 8080',
    'route shop --remove',
    'leave shop anna --yes',
  ])
    await type(t, `network ${line}`)
  t.deepEqual(await waysIn(), [false, false, false])
})

longSerial('a host that is down is named', async (t) => {
  t.timeout(600_000)
  await sites.mesh.kill(sites.peer('mast'))
  await type(t, 'network check db db', 5, /fails at host mast/)
  await type(t, 'network rule remove shop 1', 0, /unreachable.*mast/)
})

longSerial('a port with two entry hosts outlasts one of them, and follows a recovered VM', async (t) => {
  t.timeout(900_000)
  // The earlier cases have killed mast's peer and stopped web.
  if (sites.peer('mast').process === undefined) await sites.mesh.up(sites.peer('mast'))
  await sites.godwit('tower', 'vm start web')
  await sites.createGuest('mast', 'till', '--nic shop')
  await sites.godwit('mast', 'vm protect till --replica town --rpo 15s')
  const protectedAt = new Date().toISOString()
  const PORTS = { web: 8_081, till: 8_082 }
  for (const [vm, port] of Object.entries(PORTS))
    await type(t, `network publish shop ${vm}:80 --port ${port} --host quay --host mast`)
  // Each guest serves its own name. Each client reaches only the entry host of its LAN, so a reply must return there.
  const answers = (client: string, host: string, vm: keyof typeof PORTS): Promise<unknown> => {
    const get = String.raw`exec 3<>/dev/tcp/${host}/${PORTS[vm]}; printf "GET / HTTP/1.0\r\n\r\n" >&3; tail -1 <&3`
    const fetched = async (): Promise<string> =>
      (await sites.machine(client).sh(`timeout 3 bash -c '${get}'`)).out.trim()
    return until(`${vm} to answer at ${host}`, async () => (await fetched()) === vm, 180_000)
  }
  for (const vm of ['web', 'till'] as const) {
    await answers(NEIGHBOUR, QUAY, vm)
    await answers(LAPTOP, MAST, vm)
  }
  const till = async (): Promise<VmView> =>
    itemOf<{ vm: VmView }>(await sites.godwit('mast', 'vm show till --json')).vm
  await until('a replica', async () => ((await till()).safeAt ?? '') > protectedAt, 180_000)
  const address = await sites.addressOf('till')

  // A host's router keeps forwarding without its peer, so the site's link is cut too.
  await sites.lab.down('hill')
  await sites.mesh.kill(sites.peer('mast'))
  await killGuests(sites.peer('mast'))
  t.false(await connects(LAPTOP, MAST, PORTS.web))
  t.true(await connects(NEIGHBOUR, QUAY, PORTS.web))
  await answers(NEIGHBOUR, QUAY, 'web')
  const attempt = (line: string): Promise<Ran> =>
    sites.mesh.godwit(sites.peer('quay'), line.split(' '), { limitMs: 400_000 })
  await until(
    'the warning',
    async () => (await attempt('status --json')).out.includes('lost-entry-host'),
    120_000,
  )
  const { out: status } = await attempt('status')
  t.log(status)
  t.regex(status, /still use port 808\d\/tcp of network shop at\s+harbour\/quay/)

  // The recovery is refused until the site has been silent for long enough.
  await until(
    'the recovery',
    async () => /till +ok/.test((await attempt('site recover hill --to town --force --yes')).out),
    300_000,
  )
  await answers(NEIGHBOUR, QUAY, 'till')
  t.is(await sites.addressOf('till'), address)
  for (const name of ['till', 'till.hill', 'till.town'])
    t.is((await sites.inGuest('web', `timeout 10 wget -qO- ${name}.internal`)).out.trim(), 'till', name)
  await type(t, 'network show shop', 0, /mast +[\d.]+ +unreachable/)
})
