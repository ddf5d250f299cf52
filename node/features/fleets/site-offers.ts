/** At a site's leader: reads what the mesh offers the site of a fleet (node/features/fleets/rules/offer.ts). */
import type { Failure } from '../../../protocols/errors.ts'
import { ok, type Outcome } from '../../../protocols/outcome.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { candidateOf, type ListedRevision, type MeshFleet } from '../../state/mesh-fleets.ts'
import type { Head } from '../../state/site-fleets.ts'
import { revisionsOf } from './revisions.ts'
import { offered } from './rules/offer.ts'
import { anyTermsOf } from './rules/host-terms.ts'
import type { Terms } from './rules/revision.ts'
import type { Context } from './context.ts'

export type Offer = {
  /** Absent: the site keeps its target. */
  readonly target?: Head['target']
  /** Why the site cannot take a revision. */
  readonly refused?: { readonly revision: number; readonly failure: Failure }
  /** Of a candidate, whether its wave is open or not. */
  readonly next?: { readonly listed: ListedRevision; readonly images: Terms['images'] }
}

export function* readOffer(context: Context, fleet: MeshFleet, head: Head): Routine<Offer> {
  const candidate = candidateOf(fleet)
  const row = candidate && (yield* readRow(context, candidate))
  const listed = offered(fleet, row?.wave, head)
  const offer = listed === undefined ? {} : yield* readTarget(context, listed, head)
  const terms = row?.wave !== undefined && row.terms.ok ? row.terms.value : undefined
  return candidate && terms ? { ...offer, next: { listed: candidate, images: terms.images } } : offer
}

function* readTarget(context: Context, listed: ListedRevision, head: Head): Routine<Offer> {
  const revision = listed.number
  const file = listed.file.image
  const isProven = listed.end === 'stable'
  if (file === head.target?.file)
    return isProven && !head.target.isProven ? { target: { ...head.target, isProven } } : {}
  const row = yield* readRow(context, listed)
  if (row === undefined) return {}
  if (!row.terms.ok) return { refused: { revision, failure: row.terms.failure } }
  const text = row.terms.value && { terms: JSON.stringify(row.terms.value) }
  return { target: { ...head.target, revision, file, isProven, isPruned: text === undefined, ...text } }
}

/** A site that is pruned has no terms. */
type Row = { readonly wave: number | undefined; readonly terms: Outcome<Pick<Terms, 'images'> | undefined> }

/** Fails while the revision cannot be fetched. Undefined if it does not name this site. */
function* readRow(context: Context, listed: ListedRevision): Routine<Row | undefined> {
  const { siteName } = context.config.identity
  const { revision } = yield* revisionsOf(context).load(listed)
  const isListed = Object.hasOwn(revision.sites, siteName)
  const rows = isListed ? revision.sites : revision.pruned
  if (!Object.hasOwn(rows, siteName)) return undefined
  const wave = rows[siteName]?.wave
  const trusted = yield* attempt(revisionsOf(context).get(listed))
  if (!trusted.ok) return { wave, terms: trusted }
  return { wave, terms: isListed ? anyTermsOf(trusted.value, siteName) : ok(undefined) }
}
