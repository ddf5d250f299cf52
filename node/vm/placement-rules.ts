/** The rules in `placement` of a spec: how they are read, and when they contradict each other. */
import { type Clause, clausesIn, exclusive } from './clauses.ts'

type GroupRuleFields = {
  readonly group: string
  readonly by?: string | undefined
  readonly max?: number | undefined
  readonly weight?: number | undefined
  readonly exceptFailover?: boolean | undefined
}

/** An `apart` or `together` rule between VMs. */
export type Tie = GroupRuleFields & { readonly kind: 'apart' | 'together'; readonly by: string }

export type Rules = {
  readonly require?: readonly string[] | undefined
  readonly prefer?: readonly { readonly if: string; readonly weight?: number | undefined }[] | undefined
  readonly apart?: readonly GroupRuleFields[] | undefined
  readonly together?: readonly GroupRuleFields[] | undefined
  readonly otherSites?: boolean | undefined
}

type Ruled = {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  readonly placement?: Rules | undefined
}

/** The default weight of a `prefer` rule, which is half of the difference in score between an empty and a full host. */
export const PREFER_WEIGHT = 50

/**
 * Returns the `apart` and `together` rules. The Raft state machines use `tiesIn`, `nameOfTie` and `isHard`
 * (node/state/ties.ts), so changing these needs a feature level.
 */
export const tiesIn = (rules: Rules = {}): Tie[] =>
  (['apart', 'together'] as const).flatMap((kind) =>
    (rules[kind] ?? []).map((terms) => ({ ...terms, kind, by: terms.by ?? 'host' })),
  )
export const nameOfTie = ({ by, group, kind }: Tie): string => `${kind} ${group} by ${by}`
export const isHard = ({ weight }: Tie): boolean => weight === undefined

export const isEmpty = ({ otherSites, ...lists }: Rules = {}): boolean =>
  otherSites !== true && Object.values(lists).every((list = []) => list.length === 0)

/** Returns a spec's requirements of its host, from both `labels` and `placement.require`. */
const requiredBy = ({ labels, placement }: Omit<Ruled, 'name'>): Clause[] => [
  ...Object.entries(labels).map(([name, value]): Clause => ({
    kind: 'label',
    name,
    test: 'in',
    values: [value],
    text: `label ${name}=${value}`,
  })),
  ...clausesIn(placement?.require),
]

const contradict = (texts: readonly string[]): string => `${texts.join(' and ')} contradict each other`

/**
 * Whether VMs that share a domain of the kind `shared` also share one of the kind `by`. For example, VMs on one host
 * are in one site.
 */
const implies = (shared: string, by: string): boolean => shared === by || shared === 'host' || by === 'site'

/** Returns a contradiction among the rules of one spec, with the key at which to report it. */
export function ownContradiction(spec: Ruled): { key: keyof Rules; why: string } | undefined {
  const clauses = exclusive(requiredBy(spec))
  if (clauses.length > 0) return { key: 'require', why: contradict(clauses.map(({ text }) => `"${text}"`)) }
  const ties = tiesIn(spec.placement)
  const twice = ties.find((tie, at) => ties.map(nameOfTie).indexOf(nameOfTie(tie)) < at)
  if (twice !== undefined) return { key: twice.kind, why: `"${nameOfTie(twice)}" is listed twice` }
  for (const together of hardTies(spec, 'together')) {
    const apart = hardTies(spec, 'apart').find(
      ({ by, group, max = 1 }) => group === together.group && max === 1 && implies(together.by, by),
    )
    if (apart !== undefined)
      return { key: 'together', why: contradict([apart, together].map((tie) => `"${nameOfTie(tie)}"`)) }
  }
  return undefined
}

const hardTies = ({ placement }: Ruled, kind: Tie['kind']): Tie[] =>
  tiesIn(placement).filter((tie) => tie.kind === kind && isHard(tie))

/**
 * Returns a contradiction between the rules of a VM and of the VMs that `together` binds to it, directly or
 * transitively.
 */
export function contradiction(vm: Ruled, others: readonly Ruled[]): string | undefined {
  const members = [vm, ...others].flatMap((spec) => tiesIn(spec.placement).map((tie) => ({ spec, tie })))
  const groups = [...Map.groupBy(members, ({ tie }) => nameOfTie(tie))].flatMap(([name, all]) => {
    const hard = all.find(({ tie }) => isHard(tie))?.tie
    const specs = all.map(({ spec }) => spec)
    return hard ? [{ ...hard, name, specs, max: Math.min(...all.map(({ tie }) => tie.max ?? 1)) }] : []
  })
  for (const by of new Set(groups.map((group) => group.by))) {
    const open = new Set(groups.filter((group) => group.kind === 'together' && implies(group.by, by)))
    const bound = new Set([vm])
    const bonds = [] as string[]
    for (const spec of bound)
      for (const group of open) {
        if (!group.specs.includes(spec)) continue
        open.delete(group)
        bonds.push(`"${group.name}"`)
        for (const each of group.specs) bound.add(each)
      }
    for (const { kind, max, name, specs, ...group } of groups) {
      const both = kind === 'apart' && group.by === by ? specs.filter((spec) => bound.has(spec)) : []
      const names = both.slice(0, max + 1).map((spec) => spec.name)
      if (both.length > max) return `${contradict([`"${name}"`, ...bonds])} for ${names.join(' and ')}`
    }
    const isShared = ({ kind, name }: Clause): boolean =>
      by === 'host' || kind === 'site' || (kind === 'label' && name === by)
    const required = [...bound].flatMap((spec) =>
      requiredBy(spec).map((each) => ({ ...each, of: spec.name })),
    )
    const clauses = exclusive(required.filter(isShared))
    if (clauses.length > 0)
      return `${contradict(clauses.map(({ of, text }) => `"${text}" of ${of}`))}, because of ${bonds.join(' and ')}`
  }
  return undefined
}
