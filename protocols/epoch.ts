/**
 * Epochs tell which grant is the newer one (design.md, section 3). In an epoch `E.s`, `E` is the mesh group's
 * generation and the number of the VM's home site, and `s` is the site group's generation and the number of the
 * placement there. The four numbers are compared from left to right. Invariant: no epoch is used twice.
 */
import { integer, type Shape } from './shape.ts'
import { GodwitError } from './errors.ts'

export type Epoch = readonly [meshGeneration: number, home: number, siteGeneration: number, placement: number]

const part = integer(0, 2 ** 40)

export const epoch: Shape<Epoch> = (value, at) => {
  if (!Array.isArray(value) || value.length !== 4)
    throw new GodwitError({ code: 'FRAME_INVALID', at, expected: 'an epoch of four numbers' })
  return [part(value[0], at), part(value[1], at), part(value[2], at), part(value[3], at)]
}

/** Negative when `a` is older than `b`, 0 when equal, positive when newer. */
export function compareEpochs(a: Epoch, b: Epoch): number {
  return a[0] - b[0] || a[1] - b[1] || a[2] - b[2] || a[3] - b[3]
}

/** Returns the epoch of a new VM that a site group of this generation creates. */
export const firstEpoch = (siteGeneration: number): Epoch => [0, 1, siteGeneration, 1]
/**
 * Returns the epoch for the next host within the site. The group's generation is compared first, so the result exceeds
 * any epoch that a lost log may have issued.
 */
export const nextPlacement = ([g, home, h, placement]: Epoch, siteGeneration = 0): Epoch => [
  g,
  home,
  Math.max(h, siteGeneration),
  placement + 1,
]
/** Returns the epoch that a VM gets when it arrives at its next home site. */
export const nextHome = ([g, home]: Epoch, meshGeneration = 0): Epoch => [
  Math.max(g, meshGeneration),
  home + 1,
  0,
  1,
]
/**
 * Compares only the parts `E` of two ownership epochs `E.s`, which rise when a VM changes its home site. The result is
 * negative when `a` is older than `b`.
 */
export const compareHomes = (a: Epoch, b: Epoch): number => a[0] - b[0] || a[1] - b[1]
/** Formats an epoch as `E.s`. A generation is shown only if its group was recovered. */
export const printEpoch = ([g, home, h, placement]: Epoch): string =>
  `${printHome(g, home)}.${h > 0 ? `${printGeneration(h)}:` : ''}${placement}`
/**
 * Whether an epoch in its text form `E.s` has the same home part `E` as another epoch, which means that the VM has not
 * changed sites between them.
 */
export const isOfHome = (printed: string, [g, home]: Epoch): boolean =>
  printed.startsWith(`${printHome(g, home)}.`)
const printHome = (g: number, home: number): string => `${g > 0 ? `${printGeneration(g)}:` : ''}${home}`

/**
 * A group's generation consists of the number of its recoveries and 16 random bits. If two members are both recovered,
 * their generations differ, and all peers agree on which is the newer.
 */
const GENERATION_MARKS = 2 ** 16
export const nextGeneration = (generation: number, dice: () => number): number =>
  (partsOf(generation).ordinal + 1) * GENERATION_MARKS + Math.floor(dice() * GENERATION_MARKS)
export const partsOf = (generation: number): { ordinal: number; mark: number } => ({
  ordinal: Math.floor(generation / GENERATION_MARKS),
  mark: generation % GENERATION_MARKS,
})
/** Formats a generation as its number and its random bits, such as `2-9c1f`. */
export function printGeneration(generation: number): string {
  const { ordinal, mark } = partsOf(generation)
  return `${ordinal}-${mark.toString(16).padStart(4, '0')}`
}
