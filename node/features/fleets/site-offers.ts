/**
 * Reads the revision of a fleet that the mesh offers to this site (node/features/fleets/rules/offer.ts). Runs at a
 * site's leader.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { ok, type Outcome } from '../../../protocols/outcome.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { candidateOf, type ListedRevision, type MeshFleet } from '../../state/fleets/mesh-fleets.ts'
import type { Head } from '../../state/fleets/site-fleets.ts'
import { revisionsOf } from './revisions.ts'
import { offered } from './rules/offer.ts'
import { anyTermsOf } from './rules/host-terms.ts'
import type { RenderedRevision } from './rules/revision.ts'
import type { Context } from './context.ts'

export type Offer = {
  /** The site's new target revision, which is absent if the site keeps its current target. */
  readonly target?: Head['target']
  /** A revision that the site cannot accept, with the reason. */
  readonly refused?: { readonly revision: number; readonly failure: Failure }
  /** The candidate revision and its images, which are prefetched whether or not the site's wave is open. */
  readonly next?: { readonly listed: ListedRevision; readonly images: RenderedRevision['images'] }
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

/** This site's wave and rendered settings in a revision. A site that was removed from the fleet has no settings. */
type Row = {
  readonly wave: number | undefined
  readonly terms: Outcome<Pick<RenderedRevision, 'images'> | undefined>
}

/**
 * Reads this site's row in a fleet revision's table of sites, or returns `undefined` if the revision does not name this
 * site. Fails while the revision cannot be fetched.
 */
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
