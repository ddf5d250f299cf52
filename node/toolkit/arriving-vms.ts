/**
 * Keeps VMs that have moved to another site in lists until that site reports them. Once the move is committed, the old
 * site's log forgets a VM at once, while the new site's log and digest have it seconds later; the mesh's log has it all
 * the time.
 */
import { isOfHome } from '../../protocols/epoch.ts'
import { homeOf, type MeshMove, type MeshState, takenEpoch } from '../state/mesh.ts'
import { deletedUnder } from '../state/site.ts'
import type { Context } from './context.ts'

/** A moved VM that no site reports yet. `site` is the site at which lists show it. */
export type ArrivingVm = { readonly move: MeshMove; readonly site: string; readonly isHere: boolean }

/**
 * Returns the moves that have brought their VM to its present home. Moves to a removed site are left out, because its
 * VMs were given up.
 */
export const movesHome = (state: MeshState): MeshMove[] =>
  Object.values(state.moves).filter(
    (move) => move.state === 'taken' && homeOf(state, move.vm).site === move.to && move.to in state.sites,
  )

/**
 * Returns the moved VMs that neither site reports yet.
 *
 * @param isListed Whether the VM's old or new site has reported it.
 */
export function arrivingVms(context: Context, isListed: (vm: string) => boolean): ArrivingVm[] {
  return movesHome(context.agreement.mesh.state).flatMap((move) => {
    if (isListed(move.vm)) return []
    const seen = reportOf(context, move)
    if (seen === 'deleted') return []
    const isHere = seen === 'incomplete'
    return [{ move, isHere, site: isHere ? move.to : move.from }]
  })
}

/**
 * Assigns each VM that other sites report to exactly one site. The old site's digest may still name a VM for some
 * seconds after the new site's does. `reportedBy` is called only for the sites that an answer needs.
 */
export function onceEach<T extends { readonly id: string }>(
  { agreement }: Context,
  reportedBy: (site: string) => ReadonlyMap<string, T>,
): { has(vm: string): boolean; at(site: string): T[] } {
  const { state } = agreement.mesh
  const reports = new Map<string, ReadonlyMap<string, T>>()
  const reportsOf = (site: string): ReadonlyMap<string, T> => {
    const reported = reports.get(site) ?? reportedBy(site)
    reports.set(site, reported)
    return reported
  }
  const siteOf = (vm: string): string | undefined => {
    const { site: home } = homeOf(state, vm)
    return reportsOf(home).has(vm) ? home : Object.keys(state.sites).find((site) => reportsOf(site).has(vm))
  }
  return {
    has: (vm) => siteOf(vm) !== undefined,
    at: (site) => [...reportsOf(site).values()].filter(({ id }) => siteOf(id) === site),
  }
}

/**
 * Returns why the new site's report lacks a moved VM: the VM was deleted, the report is incomplete, or it is from
 * before the move.
 */
function reportOf(
  { agreement, config, observation }: Context,
  move: MeshMove,
): 'deleted' | 'incomplete' | 'earlier' {
  const { to, vm } = move
  if (to === config.identity.site) {
    if (agreement.site.appliedIndex === 0) return 'incomplete'
    return deletedUnder(agreement.site.state, vm) === undefined ? 'earlier' : 'deleted'
  }
  const digest = observation.digest(to)?.digest
  if (digest === undefined || digest.vmsTotal > digest.vms.length) return 'incomplete'
  // The mesh's log forgets the move of a deleted VM a moment after the site does. So a VM that has vanished from the
  // site's digest (its published list of VMs) was deleted, unless the digest named it under the epoch of an earlier
  // stay: then it had moved away, and is now coming back.
  const dropped = observation.earlierEpoch(to, vm)
  return dropped !== undefined && isOfHome(dropped, takenEpoch(move)) ? 'deleted' : 'earlier'
}
