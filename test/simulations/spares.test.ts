/** Boxes without a keyboard: tokens for the shelf, a spare that replaces a dead host, and hardware that fails. The real command line types. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { decodeToken, type Token } from '../../protocols/join/token.ts'
import { must, type Outcome } from '../../protocols/outcome.ts'
import { Cluster } from '../../simulator/cluster.ts'
import { simGuestImage } from '../../simulator/guest.ts'
import type { SimHost } from '../../simulator/host.ts'
import { realKeys } from '../../simulator/peer-keys.ts'
import { Terminals } from '../../simulator/terminals.ts'
import { World } from '../../simulator/world.ts'
import { ABILITIES } from '../pairs/simulated.ts'
import { longSerial } from '../tier.ts'

const TILL = `fleet: till
sites: [shop]
secrets: { pay: { env: PAY } }
vm:
  memory: 64
  labels: { floor: shop }
  disks: [{ image: base, replace: true }]
  nics: [{ kind: network, network: lan }]
  protect: { replicas: [office], rpo: 1m }
  cloudInit: { userData: "#cloud-config\\npay: '\${secret.pay}'" }
update: { bake: 0s }
`

class Shops {
  readonly world = new World(1)
  readonly cwd = mkdtempSync(join(tmpdir(), 'godwit-spares-'))
  readonly terminals = new Terminals(this.world, { cwd: this.cwd, env: { PAY: 'sesame' } })
  readonly cluster: Cluster
  readonly #t: ExecutionContext

  constructor(t: ExecutionContext, shopHosts: number, offices = 1) {
    this.#t = t
    t.teardown(() => rmSync(this.cwd, { recursive: true }))
    const images = new Map([
      ['/base', simGuestImage({ bytes: 64 * 4_096, chunkBytes: 4_096, seed: 1, dataChunks: 8 })],
    ])
    const sites = [
      { name: 'office', peers: offices },
      { name: 'shop', peers: shopHosts },
    ]
    this.cluster = new Cluster(this.world, { sites, memoryMiB: 4_096, images, keysOf: realKeys })
    for (const host of this.cluster.hosts) host.abilities = ABILITIES
  }

  play(story: () => Promise<void>): Promise<void> {
    const all = async (): Promise<void> => {
      await this.terminals.wait((done) => this.cluster.form(done))
      await this.terminals.sleep(20_000)
      await this.type('image import base /base')
      await story()
    }
    return this.terminals.drive(all(), 3_600_000, () => {})
  }

  /** @returns Standard output, and then standard error. */
  async type(line: string, exit = 0, at = 'office-1'): Promise<string> {
    const { code, err, out } = await this.terminals.type(this.cluster.host(at), line.split(' '))
    this.#t.is(code, exit, `${line}\n${out}${err}`)
    return out + err
  }

  async until(what: string, holds: () => unknown, ms = 120_000): Promise<number> {
    const begunMs = this.world.nowMs
    while (!(await holds())) {
      if (this.world.nowMs > begunMs + ms)
        this.#t.fail(`${what}\n${await this.type('job list -o wide')}${await this.type('status')}`)
      await this.terminals.sleep(500)
    }
    return this.world.nowMs - begunMs
  }

  async applies(text: string): Promise<string> {
    writeFileSync(join(this.cwd, 'fleet.yaml'), text)
    return this.type('apply -f fleet.yaml')
  }

  /** The till runs at the limited shop, with a replica at the office. */
  async opens(fleet: string): Promise<SimHost> {
    await this.type('network create lan --subnet 10.77.0.0/16')
    for (const { terms } of this.cluster.hostsOf('shop'))
      await this.type(`peer label ${terms.name} floor=shop`)
    await this.applies(fleet)
    await this.until('the till runs', () => this.hostsWithGuests().length > 0)
    await this.type('site limit shop --yes')
    await this.type('site grant shop --network lan')
    await this.terminals.sleep(90_000)
    return this.hostsWithGuests()[0] as SimHost
  }

  hostsWithGuests(): SimHost[] {
    return this.cluster.hosts.filter(({ hypervisor }) => hypervisor.runningGuests().length > 0)
  }

  async plugs(name: string, token: Token): Promise<{ box: SimHost; joined: Outcome<undefined> }> {
    const box = this.cluster.add({ ...this.cluster.host('shop-1').terms, name, ...realKeys(name) })
    // The box has no memory for new VMs, so whatever comes back on it has to use the reserve.
    box.abilities = { ...ABILITIES, reservedMemoryMiB: 4_096 }
    const joined = await this.terminals.wait<Outcome<undefined>>((done) =>
      this.cluster.joinWith(box, token, { unanswered: [] }, done),
    )
    return { box, joined }
  }

  async ordersSpare({ terms }: SimHost): Promise<{ token: Token; said: string }> {
    await this.terminals.sleep(60_000)
    const said = await this.type(`token create --replaces shop/${terms.name} --force`)
    return { token: must(decodeToken(said.split('\n')[0] ?? '')), said }
  }
}

const tillOf = async (shops: Shops): Promise<string> =>
  (await shops.type('network show lan'))
    .split('\n')
    .filter((line) => line.includes('till'))
    .join()

test.serial("a spare gets the name, the VM, the address and the secrets of a shop's only box", async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const old = await shops.opens(`${TILL}escrow: office\n`)
    const [{ vm } = { vm: '' }] = old.hypervisor.runningGuests()
    const [address] = /10\.77\.\d+\.\d+/.exec(await tillOf(shops)) ?? ['none']
    t.regex(await shops.type('token create --replaces shop/shop-1 --force', 2), /is not lost/)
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
    const keepers = (): string[] =>
      shops.cluster.host('office-1').node?.context.agreement.mesh.state.fleets?.['till']?.revisions[0]
        ?.keepers ?? []
    await shops.until('it has other keepers', () => !keepers().includes(old.terms.id))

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

longSerial('a fleet makes a VM anew of which nothing is left', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const old = await shops.opens(`${TILL.replace(/ {2}protect.*\n/, '')}escrow: office\n`)
    old.cutPower()
    const { said, token } = await shops.ordersSpare(old)
    t.regex(said, /till has no replica and no backup/)
    const { box } = await shops.plugs('spare', token)
    await shops.until('a till runs', () => shops.hostsWithGuests().includes(box))
  })
})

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
