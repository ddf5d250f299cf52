/**
 * Upgrades Godwit on the hosts of the simulated retail chain through a fleet while the scenario's other commands and
 * faults go on, and checks that no host needs a repair on site afterwards.
 */
import type { SimHost } from '../host.ts'
import type { Chain } from './chain.ts'
import { piped } from './script.ts'
import { OFFICE } from './shops.ts'

export const KEY_FILE = 'office.key'
/** One seed in this many upgrades the hosts. */
const UPGRADES_EVERY = 3
/**
 * The time allowed for upgrades in progress to finish: a host's turn to restart, two deadlines, and the five minutes
 * that a turn waits for its peer.
 */
const TRIALS_MS = 600_000

export async function upgradeHosts(
  { shops, terminals }: Chain,
  type: (at: SimHost, line: string) => Promise<void>,
): Promise<void> {
  if (shops.world.seed % UPGRADES_EVERY !== 0) return
  const dice = shops.world.random('upgrades')
  const office = shops.cluster.host(`${OFFICE}-1`)
  for (const release of dice.pick([['godwit-2'], ['godwit-exits', 'godwit-2']])) {
    await type(office, `image import ${release} /${release}`)
    const host = { release, config: { labels: { shop: '${site.name}' } } }
    const update = { waves: dice.pick([['100%'], ['1', '100%']]), deadline: '20s', bake: '5s' }
    // The site `office` is not upgraded, because the simulation's checkers rely on its peer.
    const sites = shops.sites.filter((site) => site !== OFFICE)
    await type(office, `apply --sign-with ${KEY_FILE} ${piped({ fleet: 'hosts', sites, host, update })}`)
    await terminals.sleep(20_000 + dice.below(20_000))
  }
}

export async function endUpgrades({ flag, shops, terminals }: Chain): Promise<void> {
  const hosts = shops.cluster.hosts.filter((host) => !shops.dead.has(host))
  for (const { upgrades } of hosts) if (upgrades) upgrades.isFrozen = true
  // A `peer remove` that is still in progress may take a host away during its trial.
  const isInTrial = (host: SimHost): boolean =>
    !shops.dead.has(host) && host.upgrades?.record.trial !== undefined
  for (let leftMs = TRIALS_MS; leftMs > 0 && hosts.some(isInTrial); leftMs -= 1_000) {
    // A `peer sleep` that was still in progress may have switched a host off before its turn to restart. Only a rollout
    // that goes on wakes its hosts, so this host is switched on like those that slept when the week ended.
    for (const { power, upgrades } of hosts)
      if (upgrades?.record.trial?.phase === 'waiting') power.pressButton()
    await terminals.sleep(1_000)
  }
  for (const host of hosts)
    if (isInTrial(host) || host.upgrades?.defect !== undefined)
      flag('needs a visit', host.terms.name, JSON.stringify(host.upgrades?.record))
}
