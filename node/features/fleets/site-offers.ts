/** At a site's leader: reads what the mesh offers the site of a fleet (node/features/fleets/rules/offer.ts). */
import type { Failure } from '../../../protocols/errors.ts'
import { type Done, ok, type Outcome } from '../../../protocols/outcome.ts'
import { offered, rowOf } from './rules/offer.ts'
import { termsOf } from './rules/render.ts'
import type { Terms } from './rules/revision.ts'
import { candidateOf, type ListedRevision, type MeshFleet } from '../../state/mesh-fleets.ts'
import type { Head } from '../../state/site-fleets.ts'
import type { Context } from '../../toolkit/context.ts'

export type Offer = {
  /** Absent: the site keeps its target. */
  readonly target?: Head['target']
  /** Why the site cannot take a revision. */
  readonly refused?: { readonly revision: number; readonly failure: Failure }
  /** Of a candidate, whether its wave is open or not. */
  readonly next?: { readonly listed: ListedRevision; readonly images: Terms['images'] }
}

export function readOffer(context: Context, fleet: MeshFleet, head: Head, done: Done<Offer>): void {
  const candidate = candidateOf(fleet)
  readRow(context, candidate, (coming) => {
    if (!coming.ok) return done(coming)
    const { terms, wave } = coming.value ?? {}
    const next = candidate &&
      wave !== undefined &&
      terms?.ok === true &&
      terms.value && { next: { listed: candidate, images: terms.value.images } }
    const end = (offer: Offer): void => done(ok({ ...next, ...offer }))
    const listed = offered(fleet, wave, head)
    if (listed === undefined) return end({})
    const [revision, file, isProven] = [listed.number, listed.file.image, listed.end === 'stable']
    if (file === head.target?.file)
      return end(isProven && !head.target.isProven ? { target: { ...head.target, isProven } } : {})
    readRow(context, listed, (row) => {
      if (!row.ok) return done(row)
      const own = row.value?.terms
      if (!own?.ok) return end(own ? { refused: { revision, failure: own.failure } } : {})
      const text = own.value && { terms: JSON.stringify(own.value) }
      end({ target: { ...head.target, revision, file, isProven, isPruned: text === undefined, ...text } })
    })
  })
}

/** A site that is pruned has no terms. */
type Row = { readonly wave: number | undefined; readonly terms: Outcome<Terms | undefined> }

/** Fails while the revision cannot be fetched. Undefined if it does not name this site. */
function readRow(
  { config, revisions }: Context,
  listed: ListedRevision | undefined,
  done: Done<Row | undefined>,
): void {
  const { siteName } = config.identity
  if (listed === undefined) return done(ok(undefined))
  revisions.read(listed, (read) => {
    if (!read.ok) return done(read)
    const row = rowOf(read.value.revision, siteName)
    if (row === undefined) return done(ok(undefined))
    revisions.get(listed, (trusted) =>
      done(
        ok({
          wave: row.wave,
          terms: !trusted.ok ? trusted : row.isPruned ? ok(undefined) : termsOf(trusted.value, siteName),
        }),
      ),
    )
  })
}
