/**
 * Derives the problems of one project or site, for an operator whose role holds only there.
 *
 * Invariant: the table of problems gets only facts of that scope, so that no text can name anything else. A fact or a
 * kind of problem that is not listed here is left out.
 */
import type { ProblemView } from '../../rpc/views.ts'
import { DEFAULT_PROJECT } from '../../state/access/projects.ts'
import { covers, type Scope } from '../../state/access/rights.ts'
import { ABSENCES } from './problems/absences.ts'
import { BUDGET_ROWS } from './problems/budget-rows.ts'
import { DAMAGE_ROWS } from './problems/damage-rows.ts'
import { DROPPED_VMS } from './problems/dropped-vms.ts'
import { FLEET_ROWS } from './problems/fleet-rows.ts'
import { HOST_ROWS } from './problems/host-rows.ts'
import { LOST_DATA } from './problems/lost-data.ts'
import { PLACEMENT_ROWS } from './problems/placement-rows.ts'
import { type Known, problemsOf } from './problems/problems.ts'
import { PROTECTION_ROWS } from './problems/protection-rows.ts'
import { SITE_ROWS } from './problems/site-rows.ts'
import { VM_ROWS } from './problems/vm-rows.ts'

const kindsOf = (...tables: object[]): string[] => tables.flatMap((table) => Object.keys(table))

const OF_ANY_SCOPE = [...kindsOf(SITE_ROWS, ABSENCES, VM_ROWS, PROTECTION_ROWS, FLEET_ROWS), 'silent-host']
/** These problems can name the VMs of any project. */
const OF_WHOLE_SITE = kindsOf(HOST_ROWS, DAMAGE_ROWS, LOST_DATA, DROPPED_VMS, BUDGET_ROWS, PLACEMENT_ROWS)
/** The state of a rollout, and the reason for it, can name any site. */
const OF_ALL_SITES = ['stopped-rollout', 'unconfirmed-rollout', 'paused-rollout']

export function problemsIn(known: Known, scope: Scope): ProblemView[] {
  const kinds = new Set([...OF_ANY_SCOPE, ...(scope.project === undefined ? OF_WHOLE_SITE : [])])
  if (scope.site !== undefined) for (const kind of OF_ALL_SITES) kinds.delete(kind)
  return problemsOf(factsIn(known, scope)).filter(({ kind }) => kinds.has(kind))
}

/** Keeps the VMs of a scope, and its site or the sites of those VMs with their hosts. */
function factsIn(known: Known, scope: Scope): Known {
  const { nowMs, status } = known
  const vms = known.vms.filter(({ project = DEFAULT_PROJECT, site }) => covers(scope, { project, site }))
  const sites = new Set(scope.site === undefined ? vms.map(({ site }) => site) : [scope.site])
  const isThere = ({ site }: { readonly site: string }): boolean => sites.has(site)
  const isWhole = (site: string): boolean => covers(scope, { site })
  const groups = status.groups.filter(({ group }) => group !== 'mesh' && sites.has(status.site))
  return {
    isPartial: true,
    nowMs,
    status: { ...status, groups },
    sites: known.sites.filter(({ name }) => sites.has(name)),
    peers: known.peers.filter(isThere),
    vms,
    jobs: known.jobs.filter(({ site = status.site }) => isWhole(site)),
    fleets: (known.fleets ?? [])
      .filter(({ project }) => covers(scope, { ...scope, project }))
      .map((fleet) => ({
        ...fleet,
        sites: fleet.sites.filter(({ site }) => covers(scope, { ...scope, site })),
      })),
    // The peers that store a lost log may be at any site.
    lostGroups: (known.lostGroups ?? [])
      .filter(({ name }) => sites.has(name))
      .map(({ name }) => ({ name, holder: undefined })),
    abandonedSites: (known.abandonedSites ?? []).filter((name) => sites.has(name)),
    unledSites: (known.unledSites ?? []).filter((name) => sites.has(name)),
    dropped: (known.dropped ?? []).filter(isThere),
    lostVolumes: (known.lostVolumes ?? []).filter(isThere),
    ...(known.missedRules && { missedRules: known.missedRules }),
    ...(isWhole(status.site) && {
      unsavedVolumes: known.unsavedVolumes ?? [],
      breaches: known.breaches ?? [],
      advice: known.advice,
    }),
  }
}
