/** The round trips that `rtt(SITE)` in a rule is compared with. */
import type { PeerId } from '../../../protocols/ids.ts'
import { peersOfSite, siteNamed } from '../../state/mesh.ts'
import type { Context } from '../../toolkit/context.ts'
import { until } from '../../base/tasks.ts'
import { rulesOf } from '../../placement/rules.ts'
import type { Rules } from '../../vm/placement-rules.ts'
import { connectedOf } from '../../toolkit/lookup.ts'

/** What a host of this site has measured, or else this peer: most hosts are connected to few other sites. */
export function rttMsOf(context: Context, host: PeerId, siteName: string): number | undefined {
  const { agreement, config, observation, ports } = context
  const site = siteNamed(agreement.mesh.state, siteName)?.id
  if (site === undefined) return undefined
  if (site === config.identity.site) return 0
  const own = observation.sample(host)?.sample.links?.find((link) => link.site === site)?.rttMs
  if (own !== undefined) return own
  const measured = peersOfSite(agreement.mesh.state, site).flatMap(
    (peer) => ports.transport.rttMs(peer) ?? [],
  )
  return measured.length === 0 ? undefined : Math.min(...measured)
}

/** An operator waits for it. A later answer serves the next command. */
const MEASURE_MS = 1_500

/** Connects to the sites that the rules name, if no round trip to them is known. */
export function measureRoundTrips(context: Context, rules: Rules | undefined, done: () => void): void {
  const { agreement, config, ports, rpc } = context
  const { prefer, require } = rulesOf({ rules })
  const clauses = [...require, ...prefer.map(({ clause }) => clause)].filter(({ kind }) => kind === 'rtt')
  const isKnown = (site: string): boolean => rttMsOf(context, config.identity.peer, site) !== undefined
  const asked = [...new Set(clauses.map(({ name }) => name))].filter((site) => {
    const [peer] = isKnown(site) ? [] : connectedOf(context, siteNamed(agreement.mesh.state, site)?.id ?? '')
    if (peer !== undefined) rpc.call(peer, 'host.abilities', {}, () => {}, { timeoutMs: MEASURE_MS })
    return peer !== undefined
  })
  if (asked.length === 0) return done()
  until(ports.clock, MEASURE_MS, () => asked.every(isKnown), done)
}
