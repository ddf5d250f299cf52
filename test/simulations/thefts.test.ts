/** A shop's box is stolen, and a spare or a new box takes its place. The real command line types. */
import test from 'ava'
import type { SimHost } from '../../simulator/host.ts'
import { ABILITIES } from '../pairs/simulated.ts'
import { longSerial } from '../tier.ts'
import { Shops, TILL } from './shops.ts'

const ESCROWED = `${TILL}escrow: office\n`

const runsOn = (shops: Shops, box: SimHost): Promise<number> =>
  shops.until('the till runs again', () => shops.hostsWithGuests().includes(box))

const isLed = (shops: Shops, box: SimHost): Promise<number> =>
  shops.until('the new box leads', () => box.node?.context.agreement.site.role === 'leader')

const labelsOf = ({ node, terms }: SimHost): object | undefined =>
  node?.context.agreement.site.state.hosts[terms.id]?.labels

for (const hosts of [1, 2, 3])
  (hosts === 1 ? test.serial : longSerial)(
    `a spare replaces one of ${hosts} hosts that was declared stolen before`,
    async (t) => {
      const shops = new Shops(t, hosts)
      await shops.play(async () => {
        const old = await shops.opens(ESCROWED)
        const place = `shop/${old.terms.name}`
        const [{ vm } = { vm: '' }] = old.hypervisor.runningGuests()
        const heal = shops.cluster.cutOff(old)
        await shops.terminals.sleep(60_000)
        const advice = `godwit token create --replaces ${place} --force`
        const removal = await shops.type(`peer remove ${place} --stolen --yes`)
        t.true(removal.includes(advice))
        t.regex(removal, hosts === 1 ? /godwit site remove shop --force/ : /godwit vm failover shop\/till/)
        if (hosts === 1) t.true((await shops.type('status')).replaceAll(/\s+/g, ' ').includes(advice))
        const { said, token } = await shops.ordersSpare(old)
        t.regex(said, /till comes back as it was at/)
        const second = await shops.token(`--replaces ${place} --force --yes`)
        // The thief switches the box on, which must not end the spare's token.
        heal()
        await shops.terminals.sleep(20_000)
        const { box, joined } = await shops.plugs('spare', token)
        t.true(joined.ok)
        await runsOn(shops, box)
        t.is(box.hypervisor.runningGuests()[0]?.vm, vm)
        t.is(box.identity?.peerName, old.terms.name)
        t.deepEqual(labelsOf(box), { floor: 'shop' })
        t.like((await shops.plugs('other', second)).joined, { failure: { why: 'revoked' } })
        t.regex(
          await shops.type(`token create --replaces ${old.terms.id} --force --yes`, 2),
          /has taken the place/,
        )

        // The name may now mean either host, so repeating the command removes nothing.
        t.regex(await shops.type(`peer remove ${place} --stolen --yes`, 2), /2 hosts have had the name/)
        await shops.type(`peer remove ${old.terms.id} --stolen --yes`)
        t.regex(await shops.type(`peer show ${place}`), /alive/)
      })
    },
  )

test.serial('a replaced host is declared stolen by its name, and its spare stays', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const old = await shops.opens(ESCROWED)
    // The box admits a second host, that host admits a third, and the second one leaves.
    const { box: second } = await shops.plugs('shop-2', await shops.token('--site shop', 'shop-1'))
    await shops.terminals.sleep(20_000)
    const { box: third } = await shops.plugs('shop-3', await shops.token('--site shop', 'shop-2'))
    await shops.terminals.sleep(20_000)
    await shops.type('peer remove shop/shop-2 --yes')
    second.cutPower()
    old.cutPower()
    const { box } = await shops.plugs('spare', (await shops.ordersSpare(old)).token)
    await runsOn(shops, box)

    const line = 'peer remove shop/shop-1 --stolen'
    t.regex(await shops.type(`${line} --dry-run`), /would end with it: shop-3[^]*would be declared stolen/)
    const said = await shops.type(`${line} --since ever --yes`)
    t.regex(said, /ended with it: shop-3\n[^]*secrets of the VMs at shop: till/)
    t.true(said.includes(`godwit peer remove ${box.terms.id} --stolen`))
    const { peers = {} } = shops.cluster.host('office-1').node?.context.agreement.mesh.state ?? {}
    t.deepEqual([box.terms.id in peers, third.terms.id in peers], [true, false])
  })
})

longSerial(
  'a name is refused while the spare is silent, because the spare may be the stolen one',
  async (t) => {
    const shops = new Shops(t, 1)
    await shops.play(async () => {
      const old = await shops.opens(ESCROWED)
      old.cutPower()
      const { box } = await shops.plugs('spare', (await shops.ordersSpare(old)).token)
      await runsOn(shops, box)
      await shops.terminals.sleep(90_000)
      box.cutPower()
      await shops.terminals.sleep(60_000)
      const said = await shops.type('peer remove shop/shop-1 --stolen --yes', 2)
      t.true(said.includes(`${old.terms.id} for the one removed at`), said)
      await shops.type(`peer remove ${/(\w+) for the present one/.exec(said)?.[1]} --stolen --yes`)
      const again = await shops.plugs('second-spare', (await shops.ordersSpare(old)).token)
      await runsOn(shops, again.box)
    })
  },
)

test.serial(
  'a host is removed, then declared stolen, and its fleet makes an unprotected VM anew',
  async (t) => {
    const shops = new Shops(t, 1)
    await shops.play(async () => {
      const old = await shops.opens(ESCROWED.replace(/ {2}protect.*\n/, ''))
      old.cutPower()
      await shops.type('peer remove shop/shop-1 --force --yes')
      await shops.terminals.sleep(60_000)
      t.regex(await shops.type('peer remove shop/shop-1 --stolen --yes'), /secrets of the VMs at shop: till/)
      const { said, token } = await shops.ordersSpare(old)
      t.regex(said, /till has no replica and no backup/)
      await runsOn(shops, (await shops.plugs('spare', token)).box)
    })
  },
)

longSerial('a token for a spare outlasts the removal of its host', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const old = await shops.opens(ESCROWED)
    old.cutPower()
    const { token } = await shops.ordersSpare(old)
    await shops.type('peer remove shop/shop-1 --stolen --yes')
    await shops.terminals.sleep(20_000)
    await runsOn(shops, (await shops.plugs('spare', token)).box)
  })
})

for (const hosts of [1, 3])
  (hosts === 1 ? test.serial : longSerial)(
    `a plain token admits a box to a site whose ${hosts} hosts were removed, and status leads to its VM`,
    async (t) => {
      const shops = new Shops(t, hosts)
      await shops.play(async () => {
        await shops.opens(TILL.replace(/secrets.*\n/, '').replace(/ {2}cloudInit.*\n/, ''))
        for (const host of shops.cluster.hostsOf('shop')) host.cutPower()
        for (const { terms } of shops.cluster.hostsOf('shop'))
          await shops.type(`peer remove shop/${terms.name} --stolen --yes`)
        const { box } = await shops.plugs('box', await shops.token('--site shop'))
        await isLed(shops, box)
        for (const advice of ['peer label shop/box floor=shop', 'vm failover shop/till --force']) {
          await shops.until(advice, async () => (await shops.type('status')).includes(advice))
          await shops.type(advice.includes('--force') ? `${advice} --yes` : advice)
        }
        await runsOn(shops, box)
      })
    },
  )

for (const how of ['--replaces shop/shop-1 --force', '--site shop'])
  longSerial(`VMs that were recovered elsewhere stay there after token create ${how}`, async (t) => {
    const shops = new Shops(t, 1)
    await shops.play(async () => {
      await shops.type('vm create db --site shop --image office/base --memory 64MiB')
      await shops.type('vm protect shop/db --replica office --rpo 1m')
      await shops.terminals.sleep(90_000)
      shops.cluster.host('shop-1').cutPower()
      await shops.type('peer remove shop/shop-1 --stolen --yes')
      await shops.type('site recover shop --to office --force --yes')
      t.notRegex(await shops.type('token create --replaces shop/shop-1 --dry-run'), /comes back/)
      const { box } = await shops.plugs('box', await shops.token(`${how} --yes`))
      await isLed(shops, box)
      await shops.terminals.sleep(60_000)
      t.deepEqual(shops.hostsWithGuests(), [shops.cluster.host('office-1')])
      t.deepEqual(box.node?.context.agreement.site.state.vms, {})
      t.notRegex(await shops.type('job list'), /failed/)
    })
  })

test.serial(
  'a site of whose log no copy is left starts anew, once all trusted peers have said so',
  async (t) => {
    const shops = new Shops(t, 1, 3)
    await shops.play(async () => {
      // The kiosk's first host never runs, so it sends no copy of its log.
      const first = await shops.plugs('first', await shops.token('--site kiosk --limited'))
      first.box.cutPower()
      await shops.type('peer remove kiosk/first --stolen --yes')
      const away = shops.cluster.host('office-3')
      away.cutPower()
      await shops.terminals.sleep(20_000)
      t.regex(
        await shops.type('token create --replaces kiosk/first --force --yes', 2),
        /start or remove office-3/,
      )
      const { box } = await shops.plugs('box', await shops.token('--site kiosk'))
      await shops.terminals.sleep(60_000)
      t.is(box.node?.context.agreement.site.leader, '')
      away.start()
      await isLed(shops, box)
      await shops.type('peer label kiosk/box floor=kiosk')
      t.deepEqual(labelsOf(box), { floor: 'kiosk' })
      await shops.until('the office sees a working site', async () =>
        /All is well/.test(await shops.type('status')),
      )
    })
  },
)

for (const isRemoved of [true, false])
  longSerial(
    `without a copy of the log, the spare of a ${isRemoved ? 'stolen' : 'dead'} host gets forks`,
    async (t) => {
      const shops = new Shops(t, 1)
      await shops.play(async () => {
        await shops.type('site limit shop --yes')
        const { box: old } = await shops.plugs('first', await shops.token('--site kiosk --limited'))
        old.abilities = ABILITIES
        // The office denies having a copy of the log, as if the host had been stolen before it placed one.
        Object.assign(shops.cluster.host('office-1').node?.context.copies ?? {}, {
          get: () => undefined,
          all: () => [],
        })
        await shops.terminals.sleep(20_000)
        await shops.type('vm create db --site kiosk --image office/base --memory 64MiB')
        await shops.type('vm protect kiosk/db --replica office --rpo 1m')
        await shops.terminals.sleep(60_000)
        old.cutPower()
        await shops.terminals.sleep(60_000)
        if (isRemoved) await shops.type('peer remove kiosk/first --stolen --yes')
        const flags = '--replaces kiosk/first --force --yes'
        t.regex(await shops.type(`token create ${flags} --dry-run`), /db comes back[^]*as forks/)
        const { box } = await shops.plugs('spare', await shops.token(flags))
        box.abilities = ABILITIES
        await runsOn(shops, box)
        await shops.until('the job ends', async () => /replace .*done/.test(await shops.type('job list')))
      })
    },
  )

test.serial(
  'a script removes the hosts that a stolen host has admitted only if it says since when',
  async (t) => {
    const shops = new Shops(t, 1, 3)
    await shops.play(async () => {
      // The first host of the office has made the tokens of all others.
      shops.cluster.host('office-1').cutPower()
      await shops.terminals.sleep(30_000)
      const type = (line: string) => shops.terminals.type(shops.cluster.host('office-2'), line.split(' '))
      const refused = await type('peer remove office-1 --stolen --yes')
      t.is(refused.code, 2)
      t.regex(refused.err, /has admitted office-3, shop-1, which[^]*--since ever/)
      t.regex(
        (await type('peer remove office-1 --stolen --since ever --dry-run')).err,
        /would end with it: office-3/,
      )
      t.is((await type('peer remove office-1 --stolen --since 10s --yes')).code, 0)
      t.is((await type('peer list -o name')).out.trim().split('\n').length, 3)
    })
  },
)
