/** What this feature sees of its peer. It may import only the features that it names here. */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfMesh } from '../mesh/context.ts'
import type { SiteLoad } from '../../observation/history/site-load.ts'
import type { Advice } from '../../state/policies.ts'
import type { Protection } from '../../vm/spec-protection.ts'
import type { Context as OfImages } from '../images/context.ts'

export type Context = OfImages &
  OfMesh & {
    readonly balance: Balance
    readonly points: { ruleOf(vm: { readonly spec: string }): Protection }
  }
export type Handlers = HandlersOf<Context>

/** What the leader of a site remembers between its plans (balance/). */
type Balance = {
  load?: SiteLoad | undefined
  /** The leader holds the advice here while an older peer keeps it out of the site's log. */
  advice?: Advice | undefined
  /** Why the last run of the administrator's program has failed; empty if it has not. */
  fault: string
  isReplaying?: boolean
}
