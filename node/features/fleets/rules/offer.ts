/**
 * Chooses the revision that the mesh offers to a site. The choice is a pure function of the current state, so a site
 * that was offline skips all revisions in between.
 */
import {
  candidateOf,
  type ListedRevision,
  type MeshFleet,
  stableOf,
} from '../../../state/fleets/mesh-fleets.ts'
import type { Head } from '../../../state/fleets/site-fleets.ts'

/**
 * Returns the revision that the site should target, or `undefined` if the site keeps its target.
 * @param wave The site's wave in the candidate revision.
 */
export function offered(
  fleet: MeshFleet,
  wave: number | undefined,
  { floor, target }: Head,
): ListedRevision | undefined {
  const stable = stableOf(fleet)
  const candidate = candidateOf(fleet)
  const own = fleet.revisions.find(({ file }) => file.image === target?.file)
  const isOpen = wave !== undefined && wave <= fleet.wave && !fleet.isPaused
  const next = candidate && (isOpen || candidate === own) ? candidate : stable
  if (next === undefined || next.number < floor) return undefined
  if (next.number >= (target?.revision ?? 0)) return next
  // The site keeps its newer target revision in two cases. A recovered mesh log may have lost the target. Or the target
  // is superseded, and the site would roll back only to update again when its next wave opens.
  const isLost = own === undefined && (target?.revision ?? 0) > (fleet.revisions.at(-1)?.number ?? 0)
  return isLost || (own?.end === 'superseded' && wave !== undefined) ? undefined : next
}
