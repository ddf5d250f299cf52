/**
 * Chooses the host of a site for one VM. Among the hosts that pass every filter (filters.ts), the host with the
 * planner's best score wins, then the lowest id. Without rules, load or a policy, that is the host with the smallest
 * share of its memory committed.
 *
 * Invariant (test/node/placement): the chosen host stays within its capacity.
 */
import type { PeerId } from '../../protocols/ids.ts'
import type { Words } from '../../protocols/wording/phrases.ts'
import { compare, firstDefined } from '../base/collections.ts'
import { CAPACITY } from '../state/capacity.ts'
import { tiesOf } from '../state/ties.ts'
import { isHard } from '../vm/placement-rules.ts'
import { FILTERS, type Host, type PlaceRequest } from './filters.ts'
import { hostsOf } from './hosts.ts'
import { NO_SIZE } from './planner/pieces.ts'
import { weigh } from './planner/plan.ts'
import { DEFAULT_POLICY } from './planner/policy.ts'
import type { Snapshot, SnapshotVm } from './planner/snapshot.ts'
import type { Verdict } from './planner/steps.ts'
import { groupAt, rulesOf } from './rules.ts'
import { newcomer, plannedTies, snapshotHost } from './snapshots.ts'
import type { Cause } from '../../protocols/causes.ts'
import { refusalOf } from '../base/reasons.ts'

type Reason = { readonly host: string; readonly why: Words }

/**
 * The result of a placement. `reasons` lists every host once, in the order of the hosts' ids. `causes` lists the
 * hosts that a filter has refused for a cause with advice of its own.
 */
export type Placement =
  | { readonly ok: true; readonly host: PeerId }
  | { readonly ok: false; readonly reasons: Reason[]; readonly causes: Cause[] }

/** The caller's additional scores and vetoes for a placement. */
export type PlacementPreferences = {
  /** A score for each host, which is added to the score from the VM's rules. */
  readonly scores?: ReadonlyMap<PeerId, number>
  readonly vetoes?: ReadonlyMap<PeerId, Words>
}

export function place(
  request: PlaceRequest,
  hosts: readonly Host[],
  terms: PlacementPreferences = {},
): Placement {
  const all = verdictsOn(request, hosts, terms)
  const [best] = all
    .flatMap(({ verdict }) => (verdict.refusal === undefined ? [verdict] : []))
    .sort((a, b) => b.score - a.score)
  if (best !== undefined) return { ok: true, host: best.host }
  const reasons = all.flatMap(({ host, verdict: { refusal } }) =>
    refusal === undefined ? [] : { host: host.name, why: refusal },
  )
  const causes = all.flatMap(({ cause, host }) => (cause ? { ...cause, host: host.name } : []))
  return { ok: false, reasons, causes: causes.filter(({ code }) => code !== 'other') }
}

/** Returns a score or a refusal for each host, in the order of the hosts' ids. */
export function verdictsOn(
  request: PlaceRequest,
  hosts: readonly Host[],
  { scores, vetoes }: PlacementPreferences = {},
): { host: Host; verdict: Verdict; cause?: Cause }[] {
  const vm = newcomer(request, hosts)
  const snapshot = outline(request, hosts)
  // The host filters decide where the VM may part from its `together` group, or break an `apart` rule in a failover, so
  // the planner does not get those hard rules.
  const ties = rulesOf(request).ties.filter((tie) => {
    if (tie.kind === 'apart' && request.isLastResort !== true) return true
    return (
      !isHard(tie) && !(hosts[0] && groupAt(hosts[0], request, tie).others.some((each) => isHard(each.tie)))
    )
  })
  const asked: SnapshotVm = {
    ...vm,
    ties: plannedTies(ties),
    scores: new Map(hosts.map(({ id }) => [id, (vm.scores?.get(id) ?? 0) + (scores?.get(id) ?? 0)])),
  }
  const vms = [...snapshot.vms.filter(({ id }) => id !== vm.id), asked]
  const weighed = new Map(weigh({ ...snapshot, vms }, DEFAULT_POLICY, vm.id).map((each) => [each.host, each]))
  return hosts
    .toSorted((a, b) => compare(a.id, b.id))
    .map((host) => {
      for (const filter of FILTERS) {
        const refusal = filter.refuse(host, request)
        if (refusal === undefined) continue
        const { cause } = refusalOf(refusal, filter.cause?.(host, request) ?? 'other')
        return { host, verdict: { host: host.id, refusal }, cause }
      }
      const refusal = vetoes?.get(host.id)
      const verdict = refusal === undefined ? weighed.get(host.id) : undefined
      return { host, verdict: verdict ?? { host: host.id, refusal: refusal ?? { say: 'no-capacity' } } }
    })
}

/**
 * Returns a snapshot with as much of the site as one placement needs: each host's committed resources, and the hosts of
 * the members of the VM's groups.
 */
function outline(request: PlaceRequest, hosts: readonly Host[]): Snapshot {
  const [first] = hosts
  if (first?.logs === undefined || rulesOf(request).ties.length === 0)
    return { hosts: hosts.map(snapshotHost), vms: [] }
  const { logs } = first
  const fellows = new Set(
    rulesOf(request).ties.flatMap((tie) => groupAt(first, request, tie).others.map(({ id }) => id)),
  )
  const { reservations, vms: records } = logs.site
  // The site's hosts that are not candidates are added only for their labels.
  const all = new Map(
    [...hostsOf({ ...logs, site: { ...logs.site, vms: {} } }), ...hosts].map((host) => [host.id, host]),
  )
  const vms = [...fellows].flatMap((id) => {
    const vm = records[id] ?? (reservations[id]?.lapsed ? undefined : reservations[id])
    const host = records[id]?.move?.host ?? vm?.host ?? ''
    return vm && all.has(host)
      ? [{ id, name: vm.name, host, size: NO_SIZE, ties: plannedTies(tiesOf(vm)) }]
      : []
  })
  return { hosts: [...all.values()].map(snapshotHost), vms }
}

/**
 * Returns why a VM cannot stay on its host with a changed spec. Capacity is left to the state machine, which checks it
 * in order with its other checks. Rules are not checked, because a new rule may be broken until the VM has moved
 * (breaches.ts).
 */
export const whyNotStay = (request: PlaceRequest, host: Host): Words | undefined =>
  firstDefined(FILTERS, ({ name, refuse }) =>
    name in CAPACITY ? undefined : refuse(host, { ...request, rules: undefined }),
  )
