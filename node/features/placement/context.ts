/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: choice.ts, drained.ts, earlier-steps.ts, host-abilities.ts, informed.ts, load.ts,
 * offers.ts, placement-quota.ts, reachable-hosts.ts, rule-checks.ts, search.ts, site-needs.ts, site-snapshot.ts,
 * sleep-placement.ts, terms.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfMesh } from '../mesh/context.ts'
import type { SiteLoad } from '../../observation/history/site-load.ts'
import type { Protection } from '../../vm/spec/spec-protection.ts'
import type { Context as OfImages } from '../images/context.ts'

export type Context = OfImages &
  OfMesh & {
    readonly balance: Balance
    readonly points: { ruleOf(vm: { readonly id: string; readonly spec: string }): Protection }
  }
export type Handlers = HandlersOf<Context>

/** The state that a site's leader keeps in memory between its balancing runs (balance/). */
type Balance = {
  load?: SiteLoad | undefined
  /** The reason why the last run of the administrator's placement program failed, or an empty string. */
  fault: string
  isReplaying?: boolean
}
