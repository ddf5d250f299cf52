/**
 * A plot with which a run ends if its shops are limited: the office and one trusted shop are two homelabs, and the site
 * with the mesh's majority is lost or cut off. Behind a cut, an operator on each side believes that the other is lost.
 *
 *   `site recover` ──▶ the site returns ──▶ the advice of `status` is typed ──▶ `status` reports nothing new
 */
import type { SimHost } from '../host.ts'
import type { Chain } from './chain.ts'
import { OFFICE } from './shops.ts'

/** The time that peers get to choose their voters, to send a replica, or to read a new log. */
const SETTLE_MS = 45_000
const OUTAGE_MS = 600_000
/** The most rounds of advice. The first may come before the site is back, and the last finds nothing left to do. */
const ROUNDS_MAX = 3
const LATE_LOOKS = 9
const VM = 'lab'
/** The exit statuses of a command that has refused all of its VMs, or some of them. */
const REFUSALS = [4, 7]

const isLate = ({ kind, title }: { kind: string; title: string }): boolean =>
  kind === 'late-replica' && title.includes(` ${VM} `)

export async function loseHomelab(chain: Chain): Promise<void> {
  const { flag, shops, terminals } = chain
  const dice = shops.world.random('homelab')
  const sites = shops.sites.filter((site) => site !== OFFICE && shops.up(site).length > 0)
  const friend = dice.pick(
    sites.filter((site) => shops.up(site).every(({ terms }) => terms.metered !== true)),
  )
  const hostAt = (site: string): SimHost => shops.up(site)[0] as SimHost
  const type = async (site: string, line: string, allowed: readonly number[] = []): Promise<void> => {
    const { code, err } = await chain.type(hostAt(site), line)
    if (code !== 0 && !allowed.includes(code)) flag('no way out', site, `${line}: ${err}`)
  }
  await type(OFFICE, `site grant ${friend} --trusted`)
  shops.grants.add(`${friend} ${OFFICE}`)
  await clearSites(chain, [OFFICE, friend])
  for (const [site, other] of [
    [OFFICE, friend],
    [friend, OFFICE],
  ] as const) {
    await type(site, `vm create ${VM} --image base`)
    await type(site, `vm protect ${site}/${VM} --replica ${other} --rpo 30s`)
  }
  await terminals.sleep(SETTLE_MS)
  // A rollout may have created its VM meanwhile. The other site must learn of its deletion before the loss.
  if (await clearSites(chain, [OFFICE, friend])) await terminals.sleep(SETTLE_MS)
  const voters = shops.cluster.voters('mesh', hostAt(OFFICE))
  const isAtOffice = 2 * voters.filter(({ terms }) => terms.site === OFFICE).length >= voters.length
  const [lost, left] = isAtOffice ? [OFFICE, friend] : [friend, OFFICE]
  const ids = [lost, left].map((site) => shops.vmAt(`${site}/${VM}`)?.id)
  const kindsAt = async (site: string): Promise<string[]> =>
    (await chain.problemsAt(hostAt(site))).map(({ kind }) => kind)
  const before = [...(await kindsAt(lost)), ...(await kindsAt(left))]

  const isCut = dice.chance(0.5)
  const end = chain.strike(hostAt(lost), isCut ? 'line-down' : 'blackout', OUTAGE_MS)
  const recover = (site: string, to: string): string =>
    `site recover ${site} --to ${to} --force --recover-mesh --yes`
  for (const shop of sites.filter((site) => site !== friend)) {
    const generationOf = (): number | undefined => hostAt(shop).node?.context.agreement.mesh.generation
    const generation = generationOf()
    const { code } = await chain.type(hostAt(shop), recover(lost, shop))
    if (code === 0 || generationOf() !== generation)
      flag('stranger', shop, 'has recovered the mesh although it is limited')
  }
  await Promise.all([type(left, recover(lost, left)), isCut && type(lost, recover(left, lost))])
  end()

  for (let round = 0; round < ROUNDS_MAX; round++) {
    await terminals.sleep(SETTLE_MS)
    // VMs of another site may have been recovered earlier in the week. The advice then names that site's command first.
    const advice = (await chain.problemsAt(hostAt(left))).find(({ next }) =>
      next.join(' ').startsWith('godwit site return '),
    )
    if (advice === undefined && round > 0) break
    // The command also moves VMs that left earlier in the week, and may refuse those. The plot's own VMs are checked below.
    if (advice !== undefined) await type(left, advice.next.slice(1).join(' '), REFUSALS)
    if (advice?.does.split('do the same for')[1]?.includes(lost))
      await type(left, `site return ${lost}`, REFUSALS)
  }
  // The record of the recovery behind the cut has gone with that side's log, so `site return` does not know that VM.
  if (isCut) {
    await type(left, `vm move ${ids[1]} --to ${left} --yes`)
    await terminals.sleep(SETTLE_MS)
  }
  for (const [at, site] of [lost, left].entries()) {
    const guests = shops.guests().filter(({ vm }) => vm === ids[at])
    if (guests.map(({ host }) => host.terms.site).join() !== site)
      flag(
        'no way out',
        `${site}/${VM}`,
        `runs on ${guests.map(({ host }) => host.terms.name).join() || 'no host'}`,
      )
    let problems = await chain.problemsAt(hostAt(site))
    // A VM without autostart rightly stays off after a blackout, so the operator starts it as status advises.
    const off = problems.filter(
      ({ kind, text }) => kind === 'stopped-vm' && text.endsWith('autostart is off.'),
    )
    for (const { next } of before.includes('stopped-vm') ? [] : off) {
      await type(site, next.slice(1).join(' '))
      await terminals.sleep(SETTLE_MS)
      problems = await chain.problemsAt(hostAt(site))
    }
    // On a slow uplink a replica is late for a second now and then, and status rightly says so. Only a replica that stays
    // late has no way out.
    for (let looks = 0; looks < LATE_LOOKS && problems.some(isLate); looks++) {
      await terminals.sleep(SETTLE_MS / LATE_LOOKS)
      problems = await chain.problemsAt(hostAt(site))
    }
    // The replicas of a third site with a busy uplink are late now and then, whatever happens to these two.
    const thirds = sites.filter((third) => third !== friend)
    const kinds = problems
      .filter(
        ({ kind, title }) =>
          kind !== 'late-replica' || !thirds.some((third) => title.includes(` at ${third} `)),
      )
      // The policy of a third site follows that site's own load.
      .filter(
        ({ kind, title }) =>
          kind !== 'steps-recommended' || [lost, left].some((each) => title.split(/[ ,]/).includes(each)),
      )
      // The files of a folder and a device cannot follow a recovery, and `status` has to say so.
      .filter(({ kind, title }) => kind !== 'left-behind' || /\b(port|route|laptop|alerts)\b/.test(title))
      .map(({ kind }) => kind)
      .filter((kind) => !before.includes(kind))
    if (kinds.length > 0) flag('no way out', site, `status still reports ${kinds.join(', ')}`)
  }
}

/**
 * Deletes the VMs with replicas that the week has left at these sites, because the other site may be unable to run them.
 * Returns whether there were any.
 */
async function clearSites(chain: Chain, sites: readonly string[]): Promise<boolean> {
  const { shops } = chain
  const office = shops.cluster.host(`${OFFICE}-1`)
  const isHeld = (id: string): boolean =>
    shops.up().some(({ node }) => node?.context.points.holdings.of(id).some(({ role }) => role === 'replica'))
  const vms = [...shops.vms().values()].filter(
    ({ id, record, site }) => sites.includes(site) && record.name !== VM && isHeld(id),
  )
  for (const { address } of vms) await chain.type(office, `vm delete ${address} --yes`)
  return vms.length > 0
}
