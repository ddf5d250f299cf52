/** A quiet site publishes no load. It is asked for it while an operator lists peers, links or its protected VMs, or has the page open. */
import { DIGEST_MS, LOAD_METERED_MS, PEERS_KEPT_MAX, STALE_MS } from '../../protocols/limits.ts'
import { parallel, type Routine, spawn, suspend, within } from '../base/routine.ts'
import { meteredSites } from '../state/mesh-index.ts'
import type { Context } from './context.ts'
import { memory } from './feature.ts'

/** A dial and a request over 200 ms. What comes later shows in the next list. */
const WAIT_MS = 1_500

/** The sites whose answers are awaited. */
const askingOf = memory(() => new Set<string>())

/** Ends when the sites whose load is older than STALE_MS have answered, or after WAIT_MS. */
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

/** The time of a VM's newest replica is a measurement, too. */
export function refreshReplicas(context: Context): Routine {
  const hasReplicas = (site: string): boolean =>
    context.observation.digest(site)?.digest.vms.some(({ safeAt }) => safeAt !== undefined) === true
  return refreshLoad(context, Object.keys(context.agreement.mesh.state.sites).filter(hasReplicas))
}
