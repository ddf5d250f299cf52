/**
 * Checks for the half of the seeds in which the simulated shops (branch sites) have limited rights: a shop must not
 * hold other sites' data, and the mesh must survive the loss of its only trusted site.
 */
import { MESH_GROUP } from '../../node/state/genesis.ts'
import type { StatusView } from '../../node/rpc/views.ts'
import type { Chain } from './chain.ts'
import { recoverLog } from './faults.ts'
import { OFFICE } from './shops.ts'

/** The time that peers get to connect and to read a new log. */
const SETTLE_MS = 20_000

/**
 * Checks that a host of a site with limited rights holds recovery points and disks only of VMs that its site has had,
 * was given, or was asked to hold.
 */
export function checkStrangers({ flag, orders, shops }: Chain): void {
  for (const host of shops.up()) {
    const { name, site } = host.terms
    const held = [
      ...(host.node?.context.points.holdings.vms() ?? []),
      ...host.disks.keptCopies().map(({ vm }) => vm),
    ]
    for (const vm of orders.formerVms().filter(({ id }) => held.includes(id))) {
      const isNamed = orders.all.some(
        ({ at, text }) => shops.mayCommand(at, vm.site) && (text.includes(site) || text.includes('auto')),
      )
      const isOwn = orders.formerVms().some((each) => each.id === vm.id && each.site === site)
      if (!shops.mayCommand(host, vm.site) && !isOwn && !isNamed)
        flag('stranger', name, `holds data of ${vm.address}`)
    }
  }
}

/**
 * Simulates the theft of the office, the only trusted site of a retail chain. A shop's site takes the mesh over, root
 * on each other host does what `status` advises, and the office is removed.
 */
export async function loseOffice(chain: Chain): Promise<void> {
  const { flag, shops, terminals } = chain
  const office = shops.cluster.host(`${OFFICE}-1`)
  const heir = shops.up().find(({ terms }) => terms.site !== OFFICE)
  if (heir === undefined) return
  for (const host of shops.up(OFFICE)) host.cutPower()
  recoverLog(shops, heir, MESH_GROUP)
  await terminals.sleep(2 * SETTLE_MS)
  const generationAt = ({ node }: typeof heir): number | undefined => node?.context.agreement.mesh.generation
  const type = async (at: typeof heir, line: string): Promise<string> => {
    const { code, err, exchanges, out } = await terminals.type(at, line.split(' '))
    chain.coverage.typed(exchanges, code)
    if (code !== 0) flag('no way out', at.terms.name, `${line}: ${err}`)
    return out
  }
  for (const host of shops.up().filter(({ terms }) => terms.site !== heir.terms.site)) {
    if (generationAt(host) === generationAt(heir) && host === shops.up(host.terms.site)[0])
      flag('stranger', host.terms.name, 'follows the recovery of a limited site unasked')
    const { problems = [] } =
      (JSON.parse((await type(host, 'status --json')) || '{}') as { item?: StatusView }).item ?? {}
    const advice = problems.find(({ kind }) => kind === 'unconfirmed-recovery')?.next
    if (advice !== undefined) await type(host, advice.slice(1).join(' '))
  }
  await terminals.sleep(2 * SETTLE_MS)
  for (const host of shops.up())
    if (generationAt(host) !== generationAt(heir))
      flag('no way out', host.terms.name, 'does not follow the confirmed recovery')
  await type(heir, `peer remove ${office.terms.site}/${office.terms.name} --stolen --since 1s --yes`)
}
