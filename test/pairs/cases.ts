/**
 * A covering array of the tables: few VMs with several traits each, so that each trait meets each action, each place and each other
 * trait, and each action each place. Greedy, and the same in every run.
 */
import { vmSpec } from '../../node/vm/spec/spec-checks.ts'
import { ACTIONS, PLACES, type Trait, TRAITS } from './tables.ts'

/** Names of rows. */
export type Case = { readonly action: string; readonly traits: readonly string[]; readonly place: string }

/** Else one VM would have nearly all, and a trait would meet actions in the same company each time. */
const TRAITS_MAX = 6

export const traitOf = (name: string): Trait => TRAITS[name] as Trait

export function coveringCases(): Case[] {
  const met = new Set<string>()
  const isNew = (one: string, other: string): boolean => !met.has(pair(one, other))
  const traits = Object.keys(TRAITS)
  const places = Object.keys(PLACES)
  const cases: Case[] = []
  for (const action of Object.keys(ACTIONS)) {
    for (;;) {
      const lacking = rotated(traits, cases.length).filter((trait) => isNew(trait, action))
      if (lacking.length === 0 && !places.some((place) => isNew(place, action))) break
      const has = lacking.slice(0, 1)
      const isMasked = has.some((trait) => traitOf(trait).masks)
      for (const trait of [...lacking, ...rotated(traits, cases.length)]) {
        const isOfUse = [...has, ...(isMasked ? [] : [action, ...places])].some((each) => isNew(each, trait))
        const mayAdd = !has.includes(trait) && (isMasked || !traitOf(trait).masks)
        if (has.length < TRAITS_MAX && mayAdd && isOfUse && fit([...has, trait])) has.push(trait)
      }
      const gain = (place: string): number =>
        (isNew(place, action) ? traits.length : 0) + has.filter((trait) => isNew(trait, place)).length
      const [place = ''] = rotated(places, cases.length).toSorted((one, other) => gain(other) - gain(one))
      const found = { action, place, traits: traits.filter((trait) => has.includes(trait)) }
      cases.push(found)
      for (const each of pairsOf(found)) met.add(each)
    }
  }
  // Traits that no action has brought together.
  for (const [at, trait] of traits.entries())
    for (const other of traits.slice(0, at))
      if (isNew(trait, other) && fit([other, trait]))
        cases.push({ ...(cases.at(-1) as Case), traits: [other, trait] })
  return cases
}

export const pair = (one: string, other: string): string => [one, other].toSorted().join(' + ')

export function pairsOf({ action, place, traits }: Case): string[] {
  const unmasked = traits.filter((trait) => !traits.some((other) => other !== trait && traitOf(other).masks))
  return [
    pair(action, place),
    ...unmasked.flatMap((trait) => [pair(trait, action), pair(trait, place)]),
    ...traits.flatMap((trait, at) => traits.slice(0, at).map((other) => pair(trait, other))),
  ]
}

/** Whether one VM can have them all. */
export function fit(traits: readonly string[]): boolean {
  const slots = traits.flatMap((trait) => traitOf(trait).slots ?? [])
  return new Set(slots).size === slots.length && vmSpec.safeParse(specWith(traits, 0)).success
}

export const PLAIN = { memoryMiB: 32, disks: [{ image: 'guest' }] }

export function specWith(traits: readonly string[], n: number): { readonly name: string } {
  const spec: Record<string, unknown> = { ...PLAIN }
  for (const trait of traits)
    for (const [key, value] of Object.entries(traitOf(trait).spec?.(n, neighbourName(n)) ?? {}))
      spec[key] = Array.isArray(value) ? [spec[key] ?? [], value].flat() : value
  return { ...spec, name: `vm-${n}` }
}

export const neighbourName = (n: number): string => `beside-${n}`

const rotated = <T>(list: readonly T[], by: number): T[] => [
  ...list.slice(by % list.length),
  ...list.slice(0, by % list.length),
]
