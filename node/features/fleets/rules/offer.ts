/** Which revision the mesh offers a site. It follows from the state alone, so a site that was away skips all that came in between. Pure. */
import { candidateOf, type ListedRevision, type MeshFleet, stableOf } from '../../../state/mesh-fleets.ts'
import type { Head } from '../../../state/site-fleets.ts'

/** Undefined: the site keeps its target. @param wave That of the site in the candidate. */
export function offered(
  fleet: MeshFleet,
  wave: number | undefined,
  { floor, target }: Head,
): ListedRevision | undefined {
  const [stable, candidate] = [stableOf(fleet), candidateOf(fleet)]
  const own = fleet.revisions.find(({ file }) => file.image === target?.file)
  const isOpen = wave !== undefined && wave <= fleet.wave && !fleet.isPaused
  const next = candidate && (isOpen || candidate === own) ? candidate : stable
  if (next === undefined || next.number < floor) return undefined
  if (next.number >= (target?.revision ?? 0)) return next
  // A recovered log may lack the target. And the site does not go back only to go on again with its next wave.
  const isLost = own === undefined && (target?.revision ?? 0) > (fleet.revisions.at(-1)?.number ?? 0)
  return isLost || (own?.end === 'superseded' && wave !== undefined) ? undefined : next
}
