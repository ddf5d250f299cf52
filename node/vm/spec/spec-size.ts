/**
 * Sizes in specs are stored in MiB. An operator may write them with a unit under a shorter key: `memory: 2GiB` is stored as
 * `memoryMiB: 2048`.
 */
import { z } from 'zod'

/** Maps each spec key that takes a size with a unit to the key under which the size is stored in MiB. */
export const SPEC_ALIASES = { memory: 'memoryMiB', size: 'sizeMiB' } as const

/**
 * Lets `schema` accept a size with a unit under `alias`, and stores it in MiB under the key that `schema` has for it.
 *
 * @param complete Adds the keys that follow from others.
 */
export function withSizeAlias<A extends keyof typeof SPEC_ALIASES, S extends z.ZodType>(
  alias: A,
  schema: S,
  complete = (given: Record<string, unknown>): object => given,
) {
  return z.preprocess<unknown, S, z.input<S> & { [K in A]?: string | number }>((given: unknown, context) => {
    if (typeof given !== 'object' || given === null || Array.isArray(given)) return given
    const value = complete(given as Record<string, unknown>)
    if (!Object.hasOwn(value, alias)) return value
    const { [alias]: written, ...rest } = value as Record<string, unknown>
    const key = SPEC_ALIASES[alias]
    const refuse = (message: string): unknown => {
      context.addIssue({ code: 'custom', path: [key], message })
      return value
    }
    if (Object.hasOwn(rest, key)) return refuse(`${alias} and ${key} set the same value: write one`)
    const sizeMiB =
      typeof written === 'string' || typeof written === 'number' ? parseSize(String(written)) : undefined
    if (sizeMiB === undefined) return refuse('a size is a number of MiB, or has a unit: 512MiB, 2GiB, 1TiB')
    return { ...rest, [key]: sizeMiB }
  }, schema)
}

/**
 * Parses a size into MiB. Returns undefined when the text is not a size, or not a whole number of MiB. G and GB mean
 * GiB, as for all sizes of memory and disks here: `2G` is 2,048 MiB, not 1,907.
 */
export function parseSize(text: string): number | undefined {
  const [, number, unit = 'm'] = /^(\d{1,9}(?:\.\d{1,3})?) ?(?:([mgt])i?b?)?$/i.exec(text.trim()) ?? []
  const sizeMiB = Number(number) * 1024 ** ['m', 'g', 't'].indexOf(unit.toLowerCase())
  return Number.isInteger(sizeMiB) ? sizeMiB : undefined
}
