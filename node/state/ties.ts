/**
 * Checks whether a place (a host, a label value or a site) satisfies a VM's `apart` and `together` rules. Placement
 * checks this first, and the state machines check it again, so that two concurrent proposals break no rule. A site's
 * log has the groups by host and by label, and the mesh's log has the groups by site.
 *
 * This code is frozen, like capacity.ts: a change needs a feature level.
 */
import { type Failure, GodwitError } from '../../protocols/errors.ts'
import { PLACEMENT } from '../../protocols/features.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { RULES_MAX } from '../../protocols/limits.ts'
import type { Words } from '../../protocols/wording/phrases.ts'
import { list, optional, record, text } from '../../protocols/shape.ts'
import { isHard, nameOfTie, type Tie, tiesIn } from '../vm/placement-rules.ts'
import { homeOf, type MeshState } from './mesh.ts'
import type { SiteState, SiteVm } from './site.ts'
import { agreedSpec, tieTerms } from './vm-spec.ts'

/**
 * A VM in a placement group. `at` is its host, label value or site, depending on the group's `apart` or `together`
 * rule, and `to` is where it is moving.
 */
export type Member = {
  readonly id: VmId
  readonly name: string
  readonly tie: Tie
  readonly at: string
  readonly to: string | undefined
}
/** The members of each placement group, keyed by `nameOfTie`. */
export type Groups = ReadonlyMap<string, readonly Member[]>

/**
 * How a VM arrives at its destination. `apart` is checked in all three cases, and a moving member counts at both ends,
 * because its move may be cancelled.
 *
 *   joins      `together` requires a member that is at the destination, or moving to it
 *   leads      the VM may go ahead of its group, unless a member is moving elsewhere. The proposer knows that the rest follow
 *   failover   the log cannot know which members are lost, so `together` is left to the proposer. `exceptFailover` applies
 */
export type Arrival = 'joins' | 'leads' | 'failover'

/** The most members that one refusal names. */
const NAMED_MAX = 3

/**
 * Returns how a VM would break a hard tie at `place`, which is a host, a label value or a site. Where the rules of the
 * group's VMs differ, the strictest settings hold for all.
 */
export function whyBroken(
  tie: Tie,
  others: readonly Member[],
  place: string,
  how: Arrival,
): Words | undefined {
  const hard = [tie, ...others.map((each) => each.tie)].filter(isHard)
  if (hard.length === 0 || others.length === 0) return undefined
  const rule = nameOfTie(tie)
  if (tie.kind === 'apart') {
    if (how === 'failover' && hard.every(({ exceptFailover }) => exceptFailover === true)) return undefined
    const there = others.filter(({ at, to }) => at === place || to === place)
    const max = others.reduce((least, each) => Math.min(least, each.tie.max ?? 1), tie.max ?? 1)
    return there.length < max ? undefined : { say: 'not-apart', rule, vms: namesOf(there) }
  }
  if (how === 'failover' || others.some(({ at, to }) => (to ?? at) === place)) return undefined
  const away = how === 'leads' ? others.filter(({ to }) => to !== undefined) : others
  return away.length === 0 ? undefined : { say: 'not-together', rule, vms: namesOf(away) }
}

const namesOf = (members: readonly Member[]): string =>
  members
    .map(({ name }) => name)
    .toSorted()
    .slice(0, NAMED_MAX)
    .join(', ')

export const fellowsIn = (groups: Groups, tie: Tie, vm: VmId | undefined): Member[] =>
  groups.get(nameOfTie(tie))?.filter(({ id }) => id !== vm) ?? []

const written = optional(list(record({ ...tieTerms, by: optional(text(63)) }), RULES_MAX))
const tiesShape = record({ apart: written, together: written })
type AgreedTie = NonNullable<MeshState['tied']>[string]['ties'][number]
const read = new WeakMap<object, readonly AgreedTie[]>()

/**
 * Returns the ties (`apart` and `together` rules) in a VM's spec. Malformed ties count as none, because no log entry
 * may make a state machine throw.
 */
export function tiesOf(vm: { readonly spec: string }): readonly AgreedTie[] {
  const spec = agreedSpec(vm)
  if (!('placement' in spec)) return []
  try {
    if (!read.has(spec)) read.set(spec, tiesIn(tiesShape(spec.placement, 'placement')) as AgreedTie[])
  } catch (error) {
    if (!(error instanceof GodwitError)) throw error
  }
  return read.get(spec) ?? []
}

export const isBySite = ({ by }: Tie): boolean => by === 'site'

/**
 * Returns the value by which an `apart` or `together` rule compares hosts: the host's id, or its value of the label
 * `by`. All hosts without the label share one value.
 */
export function placeOf({ hosts }: SiteState, host: PeerId, { by }: Tie): string {
  const labels = hosts[host]?.labels
  if (by === 'host' || labels === undefined) return host
  return Object.hasOwn(labels, by) ? `${labels[by]}` : ''
}

/**
 * Returns the VMs in `all` that may share an `apart` or `together` placement group with a VM in `some`. This lets
 * callers skip most VMs of a large site.
 */
export function fellowsOf<Vm extends { readonly spec: string }>(
  some: readonly { readonly spec: string }[],
  all: readonly Vm[],
): Vm[] {
  const names = new Set(some.flatMap(tiesOf).map(({ group }) => group))
  return all.filter((vm) => tiesOf(vm).some(({ group }) => names.has(group)))
}

/** Returns the placement groups, by host and by label, of the given VMs and of the site's reservations. */
export function groupsOfSite(state: SiteState, vms: Iterable<SiteVm>): Groups {
  const members: Member[] = []
  const add = (id: VmId, vm: { name: string; spec: string; host: PeerId }, to?: PeerId): void => {
    for (const tie of tiesOf(vm))
      if (!isBySite(tie))
        members.push({
          id,
          name: vm.name,
          tie,
          at: placeOf(state, vm.host, tie),
          to: to && placeOf(state, to, tie),
        })
  }
  for (const vm of vms) if (!vm.deleting) add(vm.id, vm, vm.move?.host)
  for (const each of Object.values(state.reservations)) if (each.lapsed !== true) add(each.vm, each)
  return Map.groupBy(members, ({ tie }) => nameOfTie(tie))
}

export function groupsOfMesh(state: MeshState): Groups {
  const members = Object.entries(state.tied ?? {}).flatMap(([id, { name, ties }]) => {
    const at = homeOf(state, id).site
    const move = state.moves[id]
    const to = move?.state === 'intended' ? move.to : undefined
    return state.sites[at] === undefined ? [] : ties.map((tie) => ({ id, name, tie, at, to }))
  })
  return Map.groupBy(members, ({ tie }) => nameOfTie(tie))
}

type Named = { readonly id: VmId; readonly name: string }

/** Returns a failure if the VM would break an `apart` or `together` rule on the host. The site's commands call it. */
export function brokenAtHost(
  state: SiteState,
  host: PeerId,
  vm: Named & { readonly spec: string },
  how: Arrival,
  level = PLACEMENT,
): Failure | undefined {
  const ties = level < PLACEMENT ? [] : tiesOf(vm)
  const groups: Groups =
    ties.length === 0 ? new Map() : groupsOfSite(state, fellowsOf([vm], Object.values(state.vms)))
  const whys = ties.map((tie) =>
    whyBroken(tie, fellowsIn(groups, tie, vm.id), placeOf(state, host, tie), how),
  )
  return refusal(vm, state.hosts[host]?.name ?? host, whys)
}

/** Returns a failure if the VM would break an `apart` or `together` rule at the site. The mesh's commands call it. */
export function brokenAtSite(
  state: MeshState,
  site: string,
  vm: Named,
  how: Arrival,
  ties: readonly Tie[] = state.tied?.[vm.id]?.ties ?? [],
): Failure | undefined {
  const groups: Groups = ties.length === 0 ? new Map() : groupsOfMesh(state)
  const whys = ties.map((tie) => whyBroken(tie, fellowsIn(groups, tie, vm.id), site, how))
  return refusal(vm, state.sites[site]?.name ?? site, whys)
}

function refusal({ name }: Named, host: string, whys: readonly (Words | undefined)[]): Failure | undefined {
  const why = whys.find((each) => each !== undefined)
  return why === undefined ? undefined : { code: 'NO_HOST', vm: name, reasons: [{ host, why }] }
}
