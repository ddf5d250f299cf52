/**
 * Finds the hard placement rules that VMs break on their present hosts. That happens after a new rule, a new label, a
 * failover, or a move of half a group.
 */
import { spelled } from '../../protocols/wording/phrases.ts'
import { firstDefined } from '../base/collections.ts'
import { CAPACITY, demandOf } from '../state/capacity.ts'
import { isOver } from '../state/plans.ts'
import type { SiteVm } from '../state/site.ts'
import { isBySite, placeOf, whyBroken } from '../state/ties.ts'
import { agreedSpec } from '../state/vm-spec.ts'
import { type Clause, isMet } from '../vm/clauses.ts'
import { isHard, nameOfTie } from '../vm/placement-rules.ts'
import type { Host, PlaceRequest } from './filters.ts'
import { requestOf } from './hosts.ts'
import { type Search, Work } from './planner/work.ts'
import { groupAt, knownAt, rulesOf, whyUnmet } from './rules.ts'

/** A VM that breaks a rule. `why` begins with the name of its host. */
export type Breach = { readonly name: string; readonly why: string }

/** The cost of parsing one spec, in the planner's units of work. */
const SPEC_WORK = 100

export const hasRules = (vm: { readonly spec: string }): boolean =>
  'placement' in agreedSpec(vm) || Object.keys(agreedSpec(vm).labels).length > 0

/**
 * Finds the VMs that break a hard rule. Skips VMs that are moving or that a plan is about to move, so that a group is
 * not reported between its moves.
 */
export function* findingBreaches(vms: readonly SiteVm[], hosts: readonly Host[]): Search<Breach[]> {
  const byId = new Map(hosts.map((host) => [host.id, host]))
  const steps = Object.values(hosts[0]?.logs?.site.plans ?? {}).flatMap((plan) => plan.steps)
  const planned = new Set(steps.filter((step) => !isOver(step)).map(({ subject }) => subject))
  const breaches = [] as Breach[]
  const work = new Work()
  yield
  for (const vm of vms) {
    if (work.isPauseDue()) yield
    const host = byId.get(vm.host)
    if (host === undefined || !hasRules(vm) || vm.deleting || vm.move || planned.has(vm.id)) continue
    work.add(SPEC_WORK)
    const request = requestOf(vm)
    const { require, ties } = rulesOf(request)
    const why =
      CAPACITY.labels(host, demandOf(vm)) ??
      whyUnmet(host, knownAt(host, require)) ??
      firstDefined(ties, (tie) => {
        const { others, place } = groupAt(host, request, tie)
        work.add(others.length)
        const counted = others.filter(
          ({ at, id, to }) => to === undefined && !planned.has(id) && (tie.kind === 'apart' || at !== place),
        )
        return whyBroken(tie, counted, place, 'joins')
      })
    if (why !== undefined) breaches.push({ name: vm.name, why: `${host.name} ${spelled(why)}` })
  }
  return breaches
}

/**
 * Returns why no move could make a VM keep its rules, whatever capacity the hosts have. Of other sites and their hosts,
 * only the names are known.
 */
export function whyHopeless(request: PlaceRequest, hosts: readonly Host[]): string | undefined {
  const able = hosts.filter(({ capacity }) => capacity.driver !== 'none')
  const [first] = able
  if (first?.logs === undefined) return undefined
  const { mesh, site } = first.logs
  const { require, ties } = rulesOf(request)
  const isMetHere = (clauses: readonly Clause[]): boolean =>
    able.some((host) => whyUnmet(host, clauses) === undefined)
  if (!isMetHere(require)) {
    const places = require.filter(({ kind }) => kind === 'site' || kind === 'host' || kind === 'rtt')
    const sites = Object.values(mesh.sites).map(({ name }) => name)
    const mayMeet = (peer: { name: string; site: string }): boolean =>
      places.every((clause) =>
        clause.kind === 'rtt'
          ? sites.includes(clause.name)
          : isMet(clause, clause.kind === 'host' ? peer.name : mesh.sites[peer.site]?.name),
      )
    const others = Object.values(mesh.peers).filter(({ id }) => site.hosts[id] === undefined)
    if (!isMetHere(places) && others.some(mayMeet)) return undefined
    const alone = require.find((clause) => !isMetHere([clause]))
    return `no host meets ${(alone ? [alone] : require).map(({ text }) => `"${text}"`).join(' and ')}`
  }
  return firstDefined(ties, (tie) => {
    if (tie.kind !== 'apart' || !isHard(tie)) return undefined
    const members = [tie, ...groupAt(first, request, tie).others.map((each) => each.tie)]
    const places = new Set(
      isBySite(tie) ? Object.keys(mesh.sites) : able.map(({ id }) => placeOf(site, id, tie)),
    )
    const room = places.size * Math.min(...members.map(({ max = 1 }) => max))
    return members.length > room
      ? `"${nameOfTie(tie)}" would have ${members.length} members, and there are places for ${room}`
      : undefined
  })
}
