/** A quiet site publishes no load. It is asked for it while an operator lists peers, links or its protected VMs, or has the page open. */
import { DIGEST_MS, LOAD_METERED_MS, PEERS_KEPT_MAX, STALE_MS } from '../../protocols/limits.ts'
import { SingleFlight } from '../base/single-flight.ts'
import { all, orAfter } from '../base/tasks.ts'
import { derived, meteredSites } from '../state/mesh-index.ts'
import type { Context } from './context.ts'

/** A dial and a request over 200 ms. What comes later shows in the next list. */
const WAIT_MS = 1_500

const askingOf = derived<Context, SingleFlight>(() => new SingleFlight())

/** Calls `run` when the sites whose load is older than STALE_MS have answered, or after WAIT_MS. */
export function withFreshLoad(context: Context, sites: readonly string[], run: () => void): void {
  const { agreement, config, observation, ports } = context
  const metered = meteredSites(agreement.mesh.state.peers)
  const asking = askingOf(context)
  const due = sites
    .flatMap((site) => observation.digest(site) ?? [])
    .filter(({ ageMs, digest: { author, site } }) => {
      const everyMs = metered.has(site) || metered.has(config.identity.site) ? LOAD_METERED_MS : DIGEST_MS
      return ageMs > everyMs && observation.liveness.isQuiet(author) && !asking.isRunning(site)
    })
    .toSorted((a, b) => b.ageMs - a.ageMs)
    .slice(0, PEERS_KEPT_MAX)
  const ask = ({ ageMs, digest: { author, site } }: (typeof due)[number], next: () => void): void => {
    asking.run(site, (done) =>
      observation.refresh(author, () => {
        done()
        if (ageMs > STALE_MS) next()
      }),
    )
    if (ageMs <= STALE_MS) next()
  }
  all(due, ask, orAfter(ports.clock, WAIT_MS, run, run))
}

/** The time of a VM's newest replica is a measurement, too. */
export function withFreshReplicas(context: Context, run: () => void): void {
  const hasReplicas = (site: string): boolean =>
    context.observation.digest(site)?.digest.vms.some(({ safeAt }) => safeAt !== undefined) === true
  withFreshLoad(context, Object.keys(context.agreement.mesh.state.sites).filter(hasReplicas), run)
}
