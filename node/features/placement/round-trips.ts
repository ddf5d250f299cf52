/** Provides the round-trip times with which `rtt(SITE)` in a placement rule is compared. */
import type { PeerId } from '../../../protocols/ids.ts'
import { poll, type Routine, spawn } from '../../base/routine.ts'
import { rulesOf } from '../../placement/rules.ts'
import { peersOfSite, siteNamed } from '../../state/mesh.ts'
import { ask } from '../../toolkit/ask.ts'
import { connectedOf } from '../../toolkit/lookup.ts'
import type { Rules } from '../../vm/placement-rules.ts'
import type { Context } from './context.ts'

/**
 * Returns a host's round-trip time to a site. It falls back to this peer's own measurement, because most hosts are
 * connected to few other sites.
 */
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

/**
 * The timeout for measuring the round trip to a site, which is short because an operator waits. A later result serves
 * the next command.
 */
const MEASURE_MS = 1_500

/** Connects to the sites that the rules name, if no round trip to them is known. */
export function* measureRoundTrips(context: Context, rules: Rules | undefined): Routine {
  const { agreement, config } = context
  const { prefer, require } = rulesOf({ rules })
  const clauses = [...require, ...prefer.map(({ clause }) => clause)].filter(({ kind }) => kind === 'rtt')
  const isKnown = (site: string): boolean => rttMsOf(context, config.identity.peer, site) !== undefined
  const asked: string[] = []
  for (const site of new Set(clauses.map(({ name }) => name))) {
    const [peer] = isKnown(site) ? [] : connectedOf(context, siteNamed(agreement.mesh.state, site)?.id ?? '')
    if (peer === undefined) continue
    yield* spawn(ask(context, peer, 'host.abilities', {}, { timeoutMs: MEASURE_MS }))
    asked.push(site)
  }
  yield* poll(MEASURE_MS, () => asked.every(isKnown))
}
