/** Compares a host with the `placement` of a VM: which rule excludes it, and which preferences it meets. */
import type { Words } from '../../protocols/wording/phrases.ts'
import { firstDefined } from '../base/collections.ts'
import { derived } from '../state/mesh-index.ts'
import type { SiteVm } from '../state/site.ts'
import {
  fellowsIn,
  type Groups,
  groupsOfMesh,
  groupsOfSite,
  isBySite,
  type Member,
  placeOf,
  whyBroken,
} from '../state/ties.ts'
import { type Clause, clausesIn, isMet, type Subject } from '../vm/clauses.ts'
import { nameOfTie, PREFER_WEIGHT, type Rules, type Tie, tiesIn } from '../vm/placement-rules.ts'
import { vmsByGroup } from './group-index.ts'
import type { Host, Logs, PlaceRequest } from './request.ts'
import { HOLDER_POINTS, holdsReplicas } from './replica-holders.ts'
import type { Cause } from '../../protocols/causes.ts'

type Row = {
  readonly valueOf: (host: Host, name: string) => string | undefined
  /** Describes the host's value for this kind of placement clause, for the text of a refusal. */
  readonly say: (value: string | undefined, name: string) => string
  /**
   * For a fact about a host that is in no Raft log, tells whether the caller has looked it up. If not, the placement
   * clause is not checked.
   */
  readonly isPublished?: (host: Host) => boolean
}

const labelOf = ({ capacity: { labels } }: Host, key: string): string | undefined =>
  Object.hasOwn(labels, key) ? labels[key] : undefined
const siteOf = ({ id, logs }: Host): string => logs?.mesh.peers[id]?.site ?? ''

const SUBJECTS: Readonly<Record<Subject['kind'], Row>> = {
  label: {
    valueOf: labelOf,
    say: (value, key) => (value === undefined ? `it has no label ${key}` : `it has ${key}=${value}`),
  },
  site: {
    valueOf: (host) => host.logs?.mesh.sites[siteOf(host)]?.name,
    say: (site = 'no site') => `it is in ${site}`,
  },
  host: { valueOf: ({ name }) => name, say: (name) => `it is ${name}` },
  arch: {
    valueOf: ({ published }) => published?.abilities?.arch,
    say: (arch = 'unknown') => `its architecture is ${arch}`,
    isPublished: ({ published }) => published !== undefined,
  },
  kvm: {
    valueOf: ({ capacity }) => (capacity.driver === 'kvm' ? '' : undefined),
    say: (value) => (value === undefined ? 'it has no KVM' : 'it has KVM'),
  },
  // Hosts do not detect their devices, so the operator names each with a label.
  device: {
    valueOf: (host, name) => labelOf(host, `device/${name}`),
    say: (value, name) => `it has ${value === undefined ? 'no' : 'the'} label device/${name}`,
  },
  rtt: {
    valueOf: ({ published }, site) => published?.rttMs?.(site)?.toFixed(1),
    say: (ms, site) => (ms === undefined ? `no round trip to ${site} is measured` : `it measures ${ms} ms`),
    isPublished: ({ published }) => published?.rttMs !== undefined,
  },
}

const valueAt = (host: Host, { kind, name }: Subject): string | undefined =>
  SUBJECTS[kind].valueOf(host, name)

const NO_RULES: Rules = {}
const parsed = derived((rules: Rules) => ({
  require: clausesIn(rules.require),
  prefer: (rules.prefer ?? []).flatMap(({ if: text, weight = PREFER_WEIGHT }) =>
    clausesIn([text]).map((clause) => ({ clause, weight })),
  ),
  ties: tiesIn(rules),
}))
export const rulesOf = ({ rules = NO_RULES }: Pick<PlaceRequest, 'rules'>): ReturnType<typeof parsed> =>
  parsed(rules)

export function whyUnmet(host: Host, clauses: readonly Clause[]): Words | undefined {
  return firstDefined(clauses, (clause): Words | undefined => {
    const { isPublished, say } = SUBJECTS[clause.kind]
    const value = valueAt(host, clause)
    if (isMet(clause, value) || isPublished?.(host) === false) return undefined
    return { say: 'not-met', clause: clause.text, has: say(value, clause.name) }
  })
}

/** Returns the cause of `whyUnmet`, which tells whether a new label on the host would meet the clause. */
export function causeOfUnmet(host: Host, request: PlaceRequest): Cause {
  const clause = rulesOf(request).require.find((each) => whyUnmet(host, [each]) !== undefined)
  const [value, ...others] = clause?.values ?? []
  const lacksLabel = clause?.kind === 'label' && clause.test === 'in' && valueAt(host, clause) === undefined
  if (!lacksLabel || value === undefined || others.length > 0) return { code: 'not-met' }
  return { code: 'no-label', label: clause.name, value }
}

/**
 * Returns the clauses that can be checked on a VM's present host. A value that is unknown for the moment breaks no
 * rule.
 */
export const knownAt = (host: Host, clauses: readonly Clause[]): Clause[] =>
  clauses.filter((clause) => !SUBJECTS[clause.kind].isPublished || valueAt(host, clause) !== undefined)

const ofMesh = derived(({ mesh }: Logs) => groupsOfMesh(mesh))
const ofSite = derived(({ site }: Logs) => ({
  records: vmsByGroup(site),
  groupsOf: derived((vms: SiteVm[]) => groupsOfSite(site, vms)),
}))
const NO_VMS: SiteVm[] = []

/**
 * Returns the placement groups that an `apart` or `together` rule refers to. A site may have thousands of groups, so
 * they are computed on demand.
 */
function groupsWith(logs: Logs, tie: Tie): Groups {
  if (isBySite(tie)) return ofMesh(logs)
  const { groupsOf, records } = ofSite(logs)
  return groupsOf(records.get(tie.group) ?? NO_VMS)
}

/**
 * Returns the other VMs in the group of a tie, and the host's `place` for that rule: the host itself, its label value,
 * or its site.
 */
export function groupAt(
  host: Host,
  { id }: Pick<PlaceRequest, 'id'>,
  tie: Tie,
): { others: Member[]; place: string } {
  const { logs } = host
  if (logs === undefined) return { others: [], place: '' }
  const place = isBySite(tie) ? siteOf(host) : placeOf(logs.site, host.id, tie)
  return { others: fellowsIn(groupsWith(logs, tie), tie, id), place }
}

export function whyTied(host: Host, request: PlaceRequest): Words | undefined {
  const { following = [], id = '', isLastResort, isMove } = request
  // For a VM that is already in this site, an `apart` or `together` rule that compares sites rates all of the site's
  // hosts alike, so that rule is skipped.
  const isHome = host.logs?.site.vms[id] !== undefined
  return firstDefined(rulesOf(request).ties, (tie) => {
    if (isBySite(tie) && (isHome || (isMove && tie.kind === 'together'))) return undefined
    const { others, place } = groupAt(host, request, tie)
    if (tie.kind === 'apart') return whyBroken(tie, others, place, isLastResort ? 'failover' : 'joins')
    return whyBroken(
      tie,
      others.filter((each) => !following.includes(each.id)),
      place,
      'joins',
    )
  })
}

export type Points = { readonly rule: string; readonly points: number }

/**
 * Returns a host's placement points from `prefer`, from soft `apart` and `together` rules by site, and for holding the
 * VM's replicas. The planner scores such rules by host and by label.
 */
export function pointsAt(host: Host, request: Pick<PlaceRequest, 'id' | 'rules' | 'spec'>): Points[] {
  const { prefer, ties } = rulesOf(request)
  const met = prefer.filter(({ clause }) => isMet(clause, valueAt(host, clause)))
  const broken = ties.filter(isBySite).flatMap(({ weight, ...tie }) => {
    if (weight === undefined) return []
    const { others, place } = groupAt(host, request, tie)
    return whyBroken(tie, others, place, 'joins') ? [{ rule: nameOfTie(tie), points: -weight }] : []
  })
  const holder = holdsReplicas(host, request.spec)
    ? [{ rule: 'holds its replicas', points: HOLDER_POINTS }]
    : []
  return [
    ...met.map(({ clause, weight }) => ({ rule: `prefer ${clause.text}`, points: weight })),
    ...broken,
    ...holder,
  ]
}
