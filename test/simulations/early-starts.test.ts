/** Early starts over a slow link, typed at the real command line: what starts when, what is refused, and what holders keep. */
import test, { type ExecutionContext } from 'ava'
import { simGuestImage } from '../../simulator/guest.ts'
import type { SimHost } from '../../simulator/host.ts'
import { Shops } from './shops.ts'

const CHUNK_BYTES = 16_384
/** The image has 16 MiB of noise, which takes more than two minutes over the shop's link. */
const LARGE = simGuestImage({
  bytes: 2_048 * CHUNK_BYTES,
  chunkBytes: CHUNK_BYTES,
  seed: 2,
  dataChunks: 1_024,
})
const IMAGE = LARGE.manifest.image

class Early extends Shops {
  constructor(t: ExecutionContext, shopHosts = 1, sites: string[] = []) {
    super(t, shopHosts, 1, { images: new Map([['/large', LARGE]]), sites })
  }

  get office(): SimHost {
    return this.cluster.host('office-1')
  }

  slowDown(site = 'shop'): void {
    this.cluster.network.links.setUplink(site, 1)
  }

  async shown(name: string) {
    const { out } = await this.terminals.type(this.cluster.host('shop-1'), ['vm', 'show', name, '--json'])
    return JSON.parse(out).item.vm
  }

  holds(): string[] {
    return this.office.node?.context.retention.holds.all().map(({ image }) => image) ?? []
  }

  /** Starts `web` at the shop on an image that only the office has. */
  async createEarly(): Promise<string> {
    await this.type('image import large /large')
    this.slowDown()
    return this.type('vm create web --image large --early', 0, 'shop-1')
  }

  /** `db` runs on the large image at the shop, and has a replica at the office. */
  async protect(): Promise<void> {
    await this.type('image import large /large', 0, 'shop-1')
    await this.type('vm create db --image large --host shop-1', 0, 'shop-1')
    await this.type('vm protect shop/db --replica office --rpo 30s')
    await this.until('it has a replica', async () => (await this.shown('db'))['safeAt'])
  }
}

const countOn = (host: SimHost): number => host.hypervisor.runningGuests()[0]?.count ?? -1

test.serial('a VM starts long before its image has arrived, and refuses what needs all of it', async (t) => {
  const shops = new Early(t)
  await shops.play(async () => {
    const begunMs = shops.world.nowMs
    t.regex(await shops.createEarly(), /web has started early: \d+% of its data is here/)
    const host = shops.cluster.host('shop-1')
    await shops.until('it counts', () => countOn(host) > 0)
    t.true(shops.world.nowMs - begunMs < 15_000)
    t.deepEqual(shops.holds(), [IMAGE])

    await shops.terminals.sleep(20_000)
    const { incomplete } = await shops.shown('web')
    t.true(incomplete.doneBytes > 0 && incomplete.doneBytes < incomplete.totalBytes / 2)
    t.true(incomplete.leftMs > 60_000 && incomplete.leftMs < 240_000, `${incomplete.leftMs}`)
    t.regex(await shops.type('status'), /web at shop is not complete yet[^]*no protection[^]*--for complete/)
    for (const line of ['vm snapshot create web one', 'vm move web --to office --yes', 'vm copy web two']) {
      const { code, err } = await shops.terminals.type(host, line.split(' '))
      t.not(code, 0)
      t.regex(err, /web has started early, and [\d.]+ MiB of its disks are still to come, in about/, line)
    }

    await shops.type('vm protect shop/web --replica office --rpo 30s')
    await shops.terminals.sleep(50_000)
    t.regex(await shops.type('events', 0, 'shop-1'), /behind: it has started early, and is not complete yet/)
    // The office follows the progress too.
    t.regex((await shops.type('status')).replaceAll(/\s+/g, ' '), /early: [3-5]\d% of its .* in about/)
    await shops.type('wait shop/web --for complete --timeout 10m')
    await shops.type('vm snapshot create shop/web one')
    await shops.until('it has a replica', async () => (await shops.shown('web'))['safeAt'])
    await shops.until('the office lets go', () => shops.holds().length === 0)
    t.notRegex(await shops.type('status'), /has started early/)
  })
})

test.serial(
  'it waits for data through a cut and power cuts, while the holder keeps a removed image',
  async (t) => {
    const shops = new Early(t)
    await shops.play(async () => {
      await shops.createEarly()
      const host = shops.cluster.host('shop-1')
      await shops.until('it counts', () => countOn(host) > 10)
      shops.cluster.network.cutSite('shop')
      await shops.until('it pauses', async () => (await shops.shown('web'))['why'] === 'waiting for data')
      await shops.terminals.sleep(40_000)
      const { out } = await shops.terminals.type(host, ['status'])
      t.regex(
        out.replaceAll(/\s+/g, ' '),
        /web at shop is waiting for data.* MiB to come, but no holder answers/,
      )

      await shops.type('image rm large --yes')
      const counted = countOn(host)
      for (const each of [host, shops.office]) {
        each.cutPower()
        each.start()
      }
      await shops.terminals.sleep(300_000)
      await shops.type('image prune --force --yes')
      t.true(shops.office.node?.context.ports.manifests.has(IMAGE))

      shops.cluster.network.heal('shop')
      await shops.until('it goes on', () => countOn(host) > counted + 10)
      await shops.type('wait web --for complete --timeout 10m', 0, 'shop-1')
      await shops.until('the office lets go', () => !shops.office.node?.context.ports.manifests.has(IMAGE))
    })
  },
)

test.serial(
  'another VM on the same image waits for all of it, and a purged VM ends its download',
  async (t) => {
    const shops = new Early(t)
    await shops.play(async () => {
      await shops.createEarly()
      const { retention } = shops.cluster.host('shop-1').node!.context
      await shops.type('vm create plain --image large --site shop --detach')
      await shops.terminals.sleep(20_000)
      t.is((await shops.shown('plain'))['state'], 'fetching')
      for (const name of ['web', 'plain']) await shops.type(`vm delete shop/${name} --purge --yes`)
      await shops.until('the download ends', () => !retention.incomplete.has(IMAGE), 10_000)
      await shops.until('the office lets go', () => shops.holds().length === 0)
    })
  },
)

test.serial('a full disk stalls the download, and status says where to make room', async (t) => {
  const shops = new Early(t)
  await shops.play(async () => {
    await shops.createEarly()
    const { chunks } = shops.cluster.host('shop-1')
    chunks.full = true
    await shops.until('the office knows', async () =>
      /to come, but its host has no room for more[^]*godwit df --peer shop\/shop-1/.test(
        await shops.type('status'),
      ),
    )
    await shops.type('df --peer shop/shop-1')
    chunks.full = false
    await shops.type('wait shop/web --for complete --timeout 10m')
  })
})

test.serial('the holder does not leave the mesh while a VM still fetches from it', async (t) => {
  const shops = new Early(t, 1, ['cove'])
  await shops.play(async () => {
    const cove = shops.cluster.host('cove-1')
    await shops.type('image import large /large', 0, 'cove-1')
    shops.slowDown()
    await shops.type('vm create web --image large --early', 0, 'shop-1')
    const { code, err } = await shops.terminals.type(shops.office, ['peer', 'remove', 'cove/cove-1', '--yes'])
    t.not(code, 0)
    t.regex(err.replaceAll(/\s+/g, ' '), /the disks of web.*has started early, and still fetches them/)
    await shops.type('wait shop/web --for complete --timeout 10m')
    await shops.until('it lets go', () => cove.node?.context.retention.holds.all().length === 0)
    await shops.type('peer remove cove/cove-1 --yes')
  })
})

test.serial('a limited spare starts its VM early, in the order that a drill has recorded', async (t) => {
  const shops = new Early(t)
  await shops.play(async () => {
    await shops.protect()
    await shops.type('site limit shop --yes')
    const order = [900, 20, 500, 700, 300, 1_000]
    shops.office.disks.shelf.drillReads = order
    await shops.type('site recover shop --to office --drill --yes')

    const old = shops.cluster.host('shop-1')
    old.cutPower()
    shops.slowDown()
    const { box } = await shops.plugs('spare', (await shops.ordersSpare(old, ' --early')).token)
    await shops.until('it runs', () => countOn(box) > 0, 60_000)
    await shops.terminals.sleep(1_000)
    const [{ absent } = {}] = box.disks.shelf.vms.values().next().value ?? []
    t.true(absent !== undefined && absent.size > 900)
    t.deepEqual(
      order.filter((index) => absent?.has(index)),
      [],
    )
    await shops.until('the job ends', async () => /replace .*done/.test(await shops.type('job list')), 20_000)
    t.notRegex(await shops.type('vm points shop/db -o wide'), /restore/)
    await shops.type('wait shop/db --for complete --timeout 10m')
    await shops.until('it is protected again', async () =>
      /db .* ago/.test(await shops.type('vm list -o wide')),
    )
  })
})

test.serial('disks that a failover sets aside are completed, and become a recovery point', async (t) => {
  const shops = new Early(t, 3)
  await shops.play(async () => {
    await shops.protect()
    shops.slowDown()
    const [first, second] = ['shop-1', 'shop-2'].map((name) => shops.cluster.host(name)) as [SimHost, SimHost]
    first.cutPower()
    await shops.terminals.sleep(30_000)
    const said = await shops.type('vm failover shop/db --to shop-2 --force --early --yes')
    t.regex(said, /incomplete +\d+% of its data is here.*no protection/)
    await shops.until('it counts', () => countOn(second) > 0)

    first.start()
    await shops.terminals.sleep(1)
    second.cutPower()
    await shops.terminals.sleep(40_000)
    await shops.type('vm failover shop/db --to shop-1 --force --yes')
    second.start()
    await shops.until(
      'its writes are a point',
      async () => /kept .*shop-2/.test(await shops.type('vm points shop/db -o wide')),
      900_000,
    )
  })
})

test.serial(
  '`site recover --early` reports how complete each VM is, and wrong uses are refused',
  async (t) => {
    const shops = new Early(t, 1, ['cove'])
    await shops.play(async () => {
      await shops.protect()
      shops.slowDown('cove')
      shops.cluster.host('shop-1').cutPower()
      await shops.terminals.sleep(40_000)
      const said = await shops.type('site recover shop --to cove --force --early --yes')
      t.regex(said, /db .*runs; \d+% of its data is here/)
      t.regex(await shops.type('vm list'), /db +cove .*running .*% of its data is here/)

      t.regex(await shops.type('token create --early', 2), /--early needs --replaces/)
      t.regex(await shops.type('site recover shop --to office --drill --early', 2), /without --early/)
      t.notRegex(await shops.type('vm create small --image base --early'), /has started early/)
    })
  },
)
