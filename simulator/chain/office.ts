/**
 * Two plots with which a run ends if its shops are limited: the office burns down, or it gets a new address. Meanwhile
 * the shops are behind NAT, so nobody can dial them.
 */
import type { Succession } from '../../node/cluster/data-folder/successor/first-logs.ts'
import type { SimHost } from '../host.ts'
import { recoverOn } from '../network/strangers.ts'
import type { Chain } from './chain.ts'
import { OFFICE } from './shops.ts'
import { KEY_FILE } from './upgrades.ts'

/** The time that peers get to notice a loss and to call, or to read a new log. */
const SETTLE_MS = 60_000
const NEW_ADDRESS = '203.0.113.7'

/** The office burns down, and a new machine at its address takes over. No command is typed at a shop. */
export async function burnOffice(chain: Chain): Promise<void> {
  const { flag, shops, terminals } = chain
  const { network } = shops.cluster
  const [office] = shops.up(OFFICE) as [SimHost]
  await type(chain, office, `recovery-key set ${KEY_FILE}`)
  await terminals.sleep(SETTLE_MS)
  const guests = guestsAtShops(chain)
  const [late] = shops.world.random('late shop').shuffle(sitesOfShops(chain))
  hideShops(chain)
  for (const host of shops.up(OFFICE)) {
    chain.strike(host, 'death', SETTLE_MS)
    shops.recovered.add(OFFICE)
  }
  // One shop is cut off until the recovery is over, unless it is the only one.
  if (late !== undefined && sitesOfShops(chain).length > 1) network.cutSite(late)
  const box = shops.unbox(office)
  box.plug()
  network.giveAddress(box.terms.id, network.addressOf(office.terms.id))
  const view = await terminals.wait<Succession | undefined>((done) =>
    recoverOn(shops.world, box, { waitMs: SETTLE_MS }, done),
  )
  if (view === undefined) return flag('needs a visit', box.terms.name, 'no shop calls the new office')
  await terminals.wait((done) => box.start(done))
  await terminals.sleep(SETTLE_MS)
  network.heal()
  await checkFollowed(chain, box, guests)
}

/** The office gets a new address and has no DNS name. One command at one host of each shop finds it again. */
export async function moveOffice(chain: Chain): Promise<void> {
  const { shops, terminals } = chain
  const { network } = shops.cluster
  const [office] = shops.up(OFFICE) as [SimHost]
  await type(chain, office, `recovery-key set ${KEY_FILE}`)
  await type(chain, office, 'recovery-key revoke --yes')
  const guests = guestsAtShops(chain)
  hideShops(chain)
  network.cutSite(OFFICE)
  network.giveAddress(office.terms.id, `/ip4/${NEW_ADDRESS}/tcp/4710`)
  await terminals.sleep(SETTLE_MS)
  network.heal(OFFICE)
  await terminals.sleep(SETTLE_MS)
  for (const site of sitesOfShops(chain))
    await type(chain, shops.up(site)[0] as SimHost, `peer address ${office.terms.name} ${NEW_ADDRESS}`)
  await checkFollowed(chain, office, guests)
}

const sitesOfShops = ({ shops }: Chain): string[] =>
  shops.sites.filter((site) => site !== OFFICE && shops.up(site).length > 0)

function hideShops(chain: Chain): void {
  for (const site of sitesOfShops(chain)) chain.shops.cluster.network.putBehindNat(site)
}

const guestsAtShops = ({ shops }: Chain): string[] =>
  shops.guests().flatMap(({ host, vm }) => (host.terms.site === OFFICE ? [] : vm))

/** Checks that every host has the office's log and a connection to the office, and that the shops' guests still run. */
async function checkFollowed(chain: Chain, office: SimHost, before: readonly string[]): Promise<void> {
  const { flag, shops, terminals } = chain
  await terminals.sleep(SETTLE_MS)
  await type(chain, office, 'project create after-the-loss')
  await terminals.sleep(SETTLE_MS)
  for (const { node, terms } of shops.up()) {
    const { projects = [] } = node?.context.agreement.mesh.state ?? {}
    if (!JSON.stringify(projects).includes('after-the-loss'))
      flag('needs a visit', terms.name, 'does not follow the office')
  }
  const running = guestsAtShops(chain)
  for (const vm of before.filter((each) => !running.includes(each)))
    flag(
      'unasked change',
      shops.vms().get(vm)?.address ?? vm,
      'its guest has ended with the loss of the office',
    )
}

async function type({ coverage, flag, terminals }: Chain, at: SimHost, line: string): Promise<void> {
  const { code, err, exchanges } = await terminals.type(at, line.split(' '))
  coverage.typed(exchanges, code)
  if (code !== 0) flag('no way out', at.terms.name, `${line}: ${err}`)
}
