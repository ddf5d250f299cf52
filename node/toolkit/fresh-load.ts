/**
 * Fetches load figures from idle sites, which do not publish them. This happens only while an operator lists peers,
 * links or protected VMs, or has the status page open.
 */
import { DIGEST_MS, LOAD_METERED_MS, PEERS_KEPT_MAX, STALE_MS } from '../../protocols/limits.ts'
import { parallel, type Routine, spawn, suspend, within } from '../base/routine.ts'
import { meteredSites } from '../state/mesh-index.ts'
import type { Context } from './context.ts'
import { memory } from './feature.ts'

/**
 * The longest wait for fresh load: enough for a dial and a request with a round trip of 200 ms. A later answer shows in
 * the next list.
 */
const WAIT_MS = 1_500

/** The sites that were asked for their current load, and have not answered yet. */
const askingOf = memory(() => new Set<string>())

/** Asks sites for their current load. Waits, for at most WAIT_MS, only for the sites whose load is older than STALE_MS. */
export function* refreshLoad(context: Context, sites: readonly string[]): Routine {
  const { agreement, config, observation } = context
  const metered = meteredSites(agreement.mesh.state.peers)
  const asking = askingOf(context)
  const due = sites
    .flatMap((site) => observation.digest(site) ?? [])
    .filter(({ ageMs, digest: { author, site } }) => {
      const everyMs = metered.has(site) || metered.has(config.identity.site) ? LOAD_METERED_MS : DIGEST_MS
      return ageMs > everyMs && observation.liveness.isQuiet(author) && !asking.has(site)
    })
    .toSorted((a, b) => b.ageMs - a.ageMs)
    .slice(0, PEERS_KEPT_MAX)
  function* refresh({ author, site }: (typeof due)[number]['digest']): Routine {
    asking.add(site)
    yield* suspend((resume) => observation.refresh(author, resume))
    asking.delete(site)
  }
  yield* within(
    WAIT_MS,
    parallel(due, function* ({ ageMs, digest }) {
      if (ageMs > STALE_MS) yield* refresh(digest)
      else yield* spawn(refresh(digest))
    }),
  )
}

/**
 * Refreshes the digests of the sites whose VMs have replicas or backups. Like load, the time of a VM's newest copy is not
 * published by an idle site.
 */
export function refreshReplicas(context: Context): Routine {
  const hasReplicas = (site: string): boolean =>
    context.observation
      .digest(site)
      ?.digest.vms.some(({ copies, safeAt }) => (safeAt ?? copies) !== undefined) === true
  return refreshLoad(context, Object.keys(context.agreement.mesh.state.sites).filter(hasReplicas))
}
