/** Real routers on two hosts of one LAN. Every address that a test names is one of the lab, from which no device leads out. */
import test from 'ava'
import type { RouterPlan } from '../../../node/drivers/network/router.ts'
import { verdict } from '../../../node/drivers/network/verdict.ts'
import { until } from '../../e2e/support.ts'
import { SERVER } from '../../lab/internet.ts'
import { openSites, type Sites } from '../../lab/sites.ts'
import { cardOf, Guest, GUEST, Host, Namespace, planOf } from '../../node/drivers/network/router-lab.ts'

const WEB = '10.77.0.2'
const DB = '10.77.0.3'
const APP = '10.77.0.4'
const ENTRY = '10.77.0.9'
const cards = { web: cardOf('web', WEB), db: cardOf('db', DB), app: cardOf('app', APP) }
const LEFT = planOf({ cards: [cards.web, cards.app], routes: { [DB]: '11' } })
const RIGHT = planOf({
  cards: [cards.db],
  routes: { [WEB]: '10', [APP]: '10', [ENTRY]: '10', '10.77.0.10': '10' },
})
const STATE =
  'ip -4 -br address; ip -4 route show table all; ip rule; /usr/sbin/nft list ruleset; grep -r . /proc/sys/net/ipv4/conf; ls /run | grep godwit || :'
const PIDS = 'cut -d" " -f1 /run/godwit-routers-10/1/*.pid'

let sites: Sites
let left: Host, right: Host, client: Namespace, web: Guest, db: Guest, app: Guest
let untouched: string

async function apply(both: Partial<RouterPlan> = {}, atLeft: Partial<RouterPlan> = {}): Promise<void> {
  await Promise.all([
    left.call('apply', [{ ...LEFT, ...both, ...atLeft }]),
    right.call('apply', [{ ...RIGHT, ...both }]),
  ])
}

test.before(async () => {
  sites = await openSites({ hosts: { town: ['left', 'right'] }, forms: false })
  left = new Host(sites.machine('left'), '10')
  right = new Host(sites.machine('right'), '11')
  client = new Namespace(sites.machine('town/client'))
  await left.sh(
    'cd /proc/sys/net/ipv4; echo 0 >ip_forward; echo 0 >conf/all/accept_redirects; echo 1 >conf/all/rp_filter',
  )
  for (const place of [left, client, new Namespace(sites.machine('internet/server'))])
    await place.starts('serve outside').next()
  untouched = await left.sh(STATE)
  await apply()
  web = await Guest.start(left, cards.web)
  app = await Guest.start(left, cards.app)
  db = await Guest.start(right, cards.db)
})
test.beforeEach(() => apply())
test.after.always(() => sites.close())

test.serial('guests reach each other and the internet, and the peer reaches them', async (t) => {
  t.is(await web.does(`ask tcp ${APP} 7`), `app ${WEB}`)
  t.is(await web.does(`ask udp ${DB} 7`), `db ${WEB}`)
  t.is(await web.does(`ask tcp ${SERVER.address} 7`), 'outside 11.0.1.10')
  await apply({ default: 'deny' })
  t.is(await left.call('dial', 'web', 7), 'web 10.77.0.1')
  await t.throwsAsync(left.call('dial', 'web', 9), { message: /ECONNREFUSED/ })
  await t.throwsAsync(left.call('dial', 'db', 7), { message: /no card/ })
})

test.serial('DHCP tells two cards with one MAC apart, and refuses an old lease', async (t) => {
  t.is(await web.does(`dhcp ${WEB}`), 'ack web 1300')
  t.is(await app.does(`dhcp ${WEB}`), 'nak')
  t.is(await app.does(`dhcp ${APP} 10.77.0.1`), 'ack app 1300')
  t.is(await db.does('dhcp 192.168.2.50'), 'nak')
})

test.serial('names follow the plan, and others are asked of a resolver on loopback', async (t) => {
  for (const address of [DB, APP]) {
    const startMs = performance.now()
    await apply({ names: { 'db.internal': [address] } })
    t.log(`applied in ${(performance.now() - startMs).toFixed(1)} ms`)
    t.is(await web.does('name 10.77.0.1 db.internal'), address)
  }
  t.is(await web.does('name 10.77.0.1 gone.internal'), 'none')
  t.is(await web.does(`name 10.77.0.1 ${SERVER.name}`), SERVER.address)
  for (const [at, resolver] of ['127.0.0.53', '::1'].entries()) {
    await right.sh(`echo 0 >/proc/sys/net/ipv6/conf/lo/disable_ipv6; echo nameserver ${resolver} >/etc/resolv.conf
      dnsmasq -C /dev/null --pid-file= -R -z -a ${resolver} --address=/own.test/11.0.7.${at}`)
    await until(resolver, async () => (await db.does('name 10.77.0.1 own.test')) === `11.0.7.${at}`, 20_000)
  }
})

test.serial('a network is apart from its host and from other networks', async (t) => {
  const card = cardOf('till', '10.78.0.2')
  const entry = { address: '10.78.0.9', routesLan: true, ports: [] }
  await left.call('apply', [
    LEFT,
    planOf({ id: '2', name: 'bank', subnet: '10.78.0.0/16', cards: [card], entry }),
  ])
  const till = await Guest.start(left, card, 'bank')
  t.teardown(() => till.stop())
  const [{ localAddress } = { localAddress: '' }] = await left.call('pathsTo', 'web')
  await client.sh(`ip route add 10.77.0.0/16 via 11.0.1.10; ip route add ${SERVER.address} via 11.0.1.10`)
  const answers = await Promise.all([
    ...['11.0.1.10', localAddress, '240.0.0.11', card.address].map((to) => web.does(`ask tcp ${to} 7`)),
    till.does(`ask tcp ${WEB} 7`),
    client.does(`ask tcp ${WEB} 7`),
    left.sh(`setpriv --reuid 65534 perl - ask tcp ${WEB} 7 ${localAddress} <${GUEST.split(' ')[1]}`),
  ])
  for (const answer of answers) t.regex(answer, /^(silent|refused)$/)
  await client.sh('cd /proc/sys/net/ipv4/conf; for each in *; do echo 0 >$each/accept_redirects; done')
  t.is(await client.does(`ask tcp ${SERVER.address} 7`), 'silent', 'the host is no router for its LAN')
})

test.serial('a guest sends from its own address alone', async (t) => {
  const received = 'grep ^Udp: /proc/net/snmp'
  const before = await db.sh(received)
  await app.sh(
    `ip address add ${WEB}/32 dev eth0; ${GUEST} ask udp ${DB} 7 ${WEB}; ip address delete ${WEB}/32 dev eth0`,
  )
  t.is(await db.sh(received), before)
})

test.serial('the rules mean what verdict says', async (t) => {
  const tags = { web: [WEB], set: [DB, APP] }
  const rules: RouterPlan['rules'] = [
    { action: 'deny', from: 'web', to: 'set', protocol: 'tcp', ports: { first: 8, last: 80 } },
    { action: 'deny', from: 'constructor', to: 'any' },
    { action: 'deny', from: 'web', to: 'any', protocol: 'icmp', icmpType: 8 },
    { action: 'allow', from: 'web', to: 'set' },
    { action: 'allow', from: 'any', to: 'web', protocol: 'udp', ports: { first: 7, last: 7 } },
    { action: 'deny', from: 'set', to: 'internet', protocol: 'tcp' },
  ]
  const pairs = [
    [web, WEB, DB],
    [web, WEB, APP],
    [db, DB, WEB],
    [db, DB, '11.0.1.12'],
    [web, WEB, '11.0.1.12'],
  ] as const
  const kinds = [
    ['tcp', 7],
    ['tcp', 8],
    ['udp', 7],
    ['udp', 8],
    ['icmp', 0],
  ] as const
  for (const otherwise of ['deny', 'allow'] as const) {
    const plan = { rules, tags, default: otherwise, subnet: LEFT.subnet }
    await apply(plan)
    await Promise.all(
      pairs.flatMap(([guest, from, to]) =>
        kinds.map(async ([protocol, port]) => {
          const answer = await (protocol === 'icmp'
            ? guest.sh(`ping -c1 -W2 ${to} >/dev/null || echo silent`)
            : guest.does(`ask ${protocol} ${to} ${port}`))
          const { action } = verdict(plan, { from, to, protocol, port, icmpType: 8 })
          t.is(
            /silent|refused/.test(answer) ? 'deny' : 'allow',
            action,
            `${otherwise}: ${from} ${to} ${protocol} ${port}`,
          )
        }),
      ),
    )
  }
})

test.serial('connections survive a move under rules, and packets wait for the guest', async (t) => {
  const rules: Partial<RouterPlan> = {
    default: 'deny',
    tags: { web: [WEB], app: [APP] },
    rules: [
      { action: 'allow', from: 'web', to: 'app', protocol: 'udp' },
      { action: 'allow', from: 'any', to: 'web', protocol: 'tcp' },
      { action: 'allow', from: 'any', to: 'web', protocol: 'udp', ports: { first: 7, last: 7 } },
    ],
  }
  await apply(rules)
  const talks = [
    app.starts(`talk tcp ${WEB} 7`),
    db.starts(`talk udp ${WEB} 7`),
    app.starts(`talk udp ${WEB} 7`),
  ]
  const ask = (): Promise<string[]> => Promise.all(talks.map((talk) => talk.ask()))
  const answers = await ask()
  await right.call('apply', [{ ...RIGHT, ...rules, cards: [cards.db, cards.web] }])
  const cable = await web.expectAt(right)
  t.deepEqual(await ask(), answers)

  // The answer to this datagram comes after its sender has left.
  await app.stop()
  const held = await app.expectAt(left)
  const sent = 'grep ^Udp: /proc/net/snmp'
  const before = await web.sh(sent)
  const late = web.starts(`talk udp ${APP} 7`).ask()
  await until('the datagram', async () => (await web.sh(sent)) !== before, 10_000)
  await left.call('steer', '1', WEB, '11')
  await web.stop()
  await app.resume(held)
  const waiting = ask()
  await web.resume(cable)
  await right.call('steer', '1', WEB)
  t.deepEqual(await waiting, answers)
  t.is(await late, `app ${WEB}`)
  t.is(await db.does(`ask udp ${WEB} 8`), 'silent')

  await web.stop()
  await apply(rules)
  await web.resume(await web.expectAt(left))
  t.deepEqual(await ask(), answers)
})

test.serial('published ports and the route of a LAN lead in, as `lan`', async (t) => {
  const port = { protocol: 'tcp', port: 80, targets: [WEB, DB], targetPort: 7 } as const
  const entry = {
    address: ENTRY,
    routesLan: true,
    ports: [port, { ...port, protocol: 'udp' as const, targets: [DB] }, { ...port, port: 81, targets: [] }],
  }
  await apply(
    { default: 'deny', tags: { lan: [ENTRY] }, rules: [{ action: 'allow', from: 'lan', to: 'any' }] },
    { entry },
  )
  for (const [place, address] of [
    [client, '11.0.1.10'],
    [left, '11.0.1.10'],
    [left, '127.0.0.1'],
  ] as const) {
    const answers = await Promise.all(
      ['tcp 80', 'tcp 80', 'udp 80', 'tcp 81'].map((to) =>
        place.does(`ask ${to.replace(' ', ` ${address} `)}`),
      ),
    )
    t.deepEqual(answers.sort(), [`db ${ENTRY}`, `db ${ENTRY}`, 'refused', `web ${ENTRY}`])
  }
  await client.sh('ip route replace 10.77.0.0/16 via 11.0.1.10')
  for (const place of [client, left]) t.is(await place.does(`ask tcp ${DB} 8`), `db ${ENTRY}`)
  await apply({ default: 'deny' }, { entry })
  t.is(await client.does(`ask tcp ${WEB} 7`), 'silent')

  await t.throwsAsync(apply({}, { entry: { ...entry, ports: [{ ...port, port: 7 }] } }), {
    message: /listens on port 7\/tcp/,
  })
  t.like(await left.call('faults'), [{ network: 'shop' }])
  t.is(await client.does('ask tcp 11.0.1.10 7'), 'outside 11.0.1.12')
  t.truthy(await left.call('tapOf', 'web', 'shop'))
})

test.serial('a laptop reaches guests and names', async (t) => {
  const laptop = new Namespace(sites.machine('hill/client'))
  const key = await laptop.sh('umask 077; wg genkey | tee /run/key | wg pubkey')
  const laptops = { port: 51_820, all: [{ key, address: '10.77.0.10' }] }
  await apply(
    { names: { 'db.internal': [DB] } },
    { entry: { address: ENTRY, routesLan: false, ports: [], laptops } },
  )
  await laptop.sh(`ip link add wg0 type wireguard || wireguard-go wg0 >/dev/null 2>&1
    wg set wg0 private-key /run/key peer ${await left.call('laptopKey', '1')} endpoint 11.0.1.10:51820 allowed-ips 10.77.0.0/16
    ip address add 10.77.0.10/16 dev wg0; ip link set wg0 up`)
  t.is(await laptop.starts(`talk tcp ${DB} 7`).ask(), 'db 10.77.0.10')
  t.is(await laptop.does('name 10.77.0.1 db.internal'), DB)
})

test.serial('a rate limit holds in both directions, for guests that keep MTU 1500', async (t) => {
  await apply({}, { cards: [{ ...cards.web, rateMbit: 8 }, cards.app] })
  await db.sh('iperf3 -s -D; until ss -ltn | grep -q 5201; do sleep 0.05; done')
  const mbit = async (flags: string): Promise<number> => {
    const { end } = JSON.parse(await web.sh(`iperf3 -J -c ${DB} ${flags}`)) as {
      end: { sum_received: { bits_per_second: number } }
    }
    return end.sum_received.bits_per_second / 1e6
  }
  const rates = [await mbit('-O1 -t3'), await mbit('-t2 -R')]
  t.log(rates)
  t.true(rates.every((rate) => rate > 5 && rate < 10))
  await apply()
  t.true((await mbit('-t1 -R')) > 12)
})

test.serial(
  'neither a new process nor new rules lose a packet, and a steer of the old process is undone',
  async (t) => {
    const pids = await left.sh(PIDS)
    await left.call('steer', '1', APP, '11')
    const pings = db.sh(`ping -c 3000 -i 0.002 ${WEB}`)
    await left.crash()
    await apply()
    for (let round = 100; round < 140; round++) await apply({}, { otherSubnets: [`10.${round}.0.0/16`] })
    // ping does not wait long for its last answers.
    const answered = [...(await pings).matchAll(/icmp_seq=(\d+) ttl/g)].map(([, number]) => Number(number))
    t.is(answered.filter((number) => number <= 2_900).length, 2_900)
    t.is(await left.sh(PIDS), pids)
    t.is(await db.does(`ask udp ${APP} 7`), `app ${DB}`)
  },
)

test.serial('what has died or was flushed comes back, and running guests keep their taps', async (t) => {
  for (const damage of [
    `kill -9 $(${PIDS})`,
    '/usr/sbin/nft flush ruleset',
    'ip link delete $(ls /sys/class/net | grep gwn)',
  ]) {
    await left.sh(damage)
    const isRepaired = async (): Promise<boolean> =>
      (await web.does(`name 10.77.0.1 ${SERVER.name}`)) === SERVER.address &&
      (await web.does('ask tcp 11.0.1.12 7')) === 'outside 11.0.1.10'
    await until(`the repair of ${damage}`, isRepaired, 40_000)
  }
  await left.call('apply', [])
  await apply({}, { cards: [] })
  await apply()
  t.is(await web.does(`dhcp ${WEB}`), 'ack web 1300')
  await t.throwsAsync(apply({}, { names: { 'two\nlines': [DB] } }), { message: /malformed/ })
  t.is(await web.does(`ask tcp ${DB} 7`), `db ${WEB}`)
})

test.serial('a container that comes during a pass gets a veth', async (t) => {
  const before = { ...LEFT, otherSubnets: ['10.99.0.0/16'] }
  const after = { ...before, cards: [...LEFT.cards, cardOf('late', '10.77.0.5')] }
  const { name, namespace } = await left.call('vethDuringPass', before, after, 'late')
  t.regex(await left.sh(`nsenter --net=${namespace} ip -details link show ${name}`), /\bveth\b/)
})

test.serial('nothing is left without plans, also of an earlier process', async (t) => {
  const pids = await left.sh(PIDS)
  await Promise.all([web.stop(), app.stop(), left.crash()])
  await left.call('apply', [])
  t.is(await left.sh(STATE), untouched)
  for (const pid of pids.split('\n')) t.is(await left.sh(`readlink /proc/${pid}/exe || :`), '')
})
