/** The round trips that `rtt(SITE)` in a rule is compared with. */
import type { PeerId } from '../../../protocols/ids.ts'
import { peersOfSite, siteNamed } from '../../state/mesh.ts'
import type { Context } from '../context.ts'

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
