/** Boxes without a keyboard: tokens for the shelf, a spare that replaces a dead host, and hardware that fails. The real command line types. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { decodeToken } from '../../protocols/join/token.ts'
import { must } from '../../protocols/outcome.ts'
import type { SimHost } from '../../simulator/host.ts'
import { longSerial } from '../tier.ts'
import { Shops, TILL } from './shops.ts'

const tillOf = async (shops: Shops): Promise<string> =>
  (await shops.type('network show lan'))
    .split('\n')
    .filter((line) => line.includes('till'))
    .join()

test.serial('a spare becomes the witness that its host was, and a removal names that vote', async (t) => {
  const shops = new Shops(t, 1, 2, { sites: ['depot'] })
  await shops.play(async () => {
    const old = shops.cluster.host('shop-1')
    await shops.type('site witness office shop/shop-1')
    const removal = await shops.type('peer remove shop/shop-1 --dry-run')
    t.regex(removal, /without \S*shop-1, office has no witness/)
    old.cutPower()
    const { said, token } = await shops.ordersSpare(old)
    t.regex(said, /the spare becomes the witness of office, as shop-1 was/)
    const { box } = await shops.plugs('spare', token)
    await shops.until('the job ends', async () => /replace .*done/.test(await shops.type('job list')))
    t.is(shops.cluster.host('office-1').node?.context.agreement.site.state.witness, box.terms.id)
  })
})

test.serial("a spare gets the name, the VM, the address and the secrets of a shop's only box", async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const old = await shops.opens(`${TILL}escrow: office\n`)
    const [{ vm } = { vm: '' }] = old.hypervisor.runningGuests()
    const [address] = /10\.77\.\d+\.\d+/.exec(await tillOf(shops)) ?? ['none']
    t.regex(await shops.type('token create --replaces shop/shop-1 --force --yes', 2), /is not lost/)
    const heal = shops.cluster.cutOff(old)
    const { said, token } = await shops.ordersSpare(old)
    t.regex(said, /till comes back as it was at .*\n[^]*only cut off, it runs its guests until it learns/)
    t.regex(await shops.type('token create --replaces shop/shop-1', 2), /--force/)

    const { box } = await shops.plugs('spare', token)
    const tookMs = await shops.until(
      'the till runs again',
      () => box.hypervisor.runningGuests()[0]?.vm === vm,
    )
    t.log(`${tookMs} ms from the start of the spare`)
    t.true(tookMs < 60_000)
    await shops.until('the job ends', async () => /replace .*done/.test(await shops.type('job list')))
    await shops.until('the office sees it', async () =>
      /till +shop +shop-1 +running/.test(await shops.type('vm list')),
    )
    t.true((await tillOf(shops)).includes(address))
    t.regex(await shops.type('events'), /a spare replaces shop\/shop-1, by force/)
    t.regex(await shops.type('status'), /disks stay in the host[^]*godwit vm points shop\/till/)
    await shops.until('the fleet has it', async () => /shop .*current/.test(await shops.type('fleet sites')))
    const holders = (): string[] =>
      shops.cluster.host('office-1').node?.context.agreement.mesh.state.fleets?.['till']?.revisions[0]
        ?.keepers ?? []
    await shops.until('it has other holders', () => !holders().includes(old.terms.id))

    // The old box was only cut off. It also starts nothing at a boot without a network.
    t.is(old.hypervisor.runningGuests().length, 1)
    heal()
    await shops.until('the old guest ends', () => old.hypervisor.runningGuests().length === 0)
    await shops.terminals.sleep(1_000)
    shops.cluster.cutOff(old)
    old.cutPower()
    old.start()
    await shops.terminals.sleep(60_000)
    t.deepEqual(shops.hostsWithGuests(), [box])
    t.true(old.disks.has(vm))
  })
})

longSerial('without an escrow the VM waits for apply, which seals its secrets again', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const old = await shops.opens(TILL)
    old.cutPower()
    const { box } = await shops.plugs('spare', (await shops.ordersSpare(old)).token)
    await shops.until('status names it', async () => /sealed|secrets/.test(await shops.type('status')))
    t.regex(await shops.applies(TILL), /sealed for its new hosts/)
    await shops.until('the till runs again', () => shops.hostsWithGuests().includes(box), 600_000)
    t.regex(await shops.applies(TILL), /1 unchanged/)
  })
})

longSerial(
  'a fleet makes a VM anew of which nothing is left, although it is locked against deletion',
  async (t) => {
    const shops = new Shops(t, 1)
    await shops.play(async () => {
      const old = await shops.opens(
        `${TILL.replace(/ {2}protect.*\n/, '  deletionLock: true\n')}escrow: office\n`,
      )
      old.cutPower()
      const { said, token } = await shops.ordersSpare(old)
      t.regex(said, /till has no replica and no backup/)
      const { box } = await shops.plugs('spare', token)
      await shops.until('a till runs', () => shops.hostsWithGuests().includes(box))
    })
  },
)

for (const hosts of [2, 3])
  longSerial(
    `a spare replaces one of ${hosts} hosts, although the mesh's leader restarts meanwhile`,
    async (t) => {
      const shops = new Shops(t, hosts)
      await shops.play(async () => {
        const old = await shops.opens(TILL)
        old.cutPower()
        const { box } = await shops.plugs('spare', (await shops.ordersSpare(old)).token)
        const leader = shops.cluster.leader('mesh') as SimHost
        leader.cutPower()
        leader.start()
        await shops.until('the till runs again', () => shops.hostsWithGuests().includes(box))
      })
    },
  )

longSerial('the token for a spare ends when its host answers again', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const old = await shops.opens(TILL)
    old.cutPower()
    const { token } = await shops.ordersSpare(old)
    old.start()
    await shops.until('it is revoked', async () => /revoked/.test(await shops.type('token list')))
    old.cutPower()
    await shops.terminals.sleep(60_000)
    t.like((await shops.plugs('spare', token)).joined, { failure: { code: 'TOKEN_REFUSED', why: 'revoked' } })
  })
})

test.serial('tokens from a table found limited sites, last a year, and outlive their issuer', async (t) => {
  const shops = new Shops(t, 1, 3)
  await shops.play(async () => {
    const rows = Array.from({ length: 300 }, (_, n) => `Kiosk-${n};;Main Street`)
    writeFileSync(
      join(shops.cwd, 'shops.csv'),
      ['Name;Host;Street', 'shop;;', 'mall;Left;', ...rows].join('\r\n'),
    )
    const line = 'token create --sites shops.csv --to boxes'
    t.regex(await shops.type(line, 0, 'office-2'), /boxes\/kiosk-299\/token[^]*in the mesh already: shop/)
    const token = must(decodeToken(readFileSync(join(shops.cwd, 'boxes/mall/left/token'), 'utf8')))
    t.true(token.expiresMs > shops.world.clock().wallMs() + 365 * 86_400_000)
    t.regex(await shops.type(line), /^none\n[^]*left as they are/m)
    await shops.type('token create')

    await shops.type('peer remove office-2 --yes')
    t.true((await shops.plugs('box', { ...token, ...token.deputies?.[0] })).joined.ok)
    t.regex(await shops.type('peer list'), /left +mall/)
    t.regex(await shops.type('site list -o json --filter name=mall'), /"limited": \{/)
  })
})

test.serial(
  'the only host of a site gets a new VM in spite of a critical check, but no VM moves to it',
  async (t) => {
    const shops = new Shops(t, 1)
    await shops.play(async () => {
      shops.cluster.host('shop-1').failedChecks = [{ name: 'ups', state: 'critical', why: 'Low Battery' }]
      await shops.until('status names it', async () => /ups is critical/.test(await shops.type('status')))
      await shops.type('vm create web --site shop --image office/base')
      await shops.type('vm create db --image base')
      t.regex(await shops.type('vm move db --to shop', 4), /its check ups is critical/)
    })
  },
)

test.serial('a host with a critical check is a problem at other sites, and gets no new VM', async (t) => {
  const shops = new Shops(t, 2)
  await shops.play(async () => {
    const host = shops.cluster.host('shop-1')
    const create = 'vm create web --site shop --image office/base --host shop-1'
    await shops.type(create)
    host.failedChecks = [{ name: 'raid', state: 'critical', why: 'md0 is degraded' }]
    await shops.until(
      'status names it',
      async () => /raid is critical: md0 is degraded/.test(await shops.type('status')),
      20_000,
    )
    t.regex(await shops.type('status'), /godwit peer drain shop\/shop-1 --move-vms/)
    t.regex(await shops.type(create.replace('web', 'db'), 4), /its check raid is critical/)
    await shops.type('vm set shop/web --cpus 2')
    host.failedChecks = []
    await shops.until('status forgets it', async () => !/raid/.test(await shops.type('status')), 20_000)
  })
})
