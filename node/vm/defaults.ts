/**
 * Leaves out of a value what its schema fills in again. The result goes to peers of older versions, which refuse keys
 * that they do not know: a new key at its default must not be sent to them. So a released default never changes.
 */
import { isDeepStrictEqual } from 'node:util'
import type { z } from 'zod'

/**
 * Returns a copy of the value without the keys that are at their defaults.
 * @param keep The keys that stay even at their default, wherever in the value they are.
 */
export function omitDefaults(
  schema: z.ZodType,
  value: unknown,
  keep: ReadonlySet<string> = new Set(),
): unknown {
  const result = JSON.parse(JSON.stringify(value ?? null)) as unknown
  const full = schema.safeParse(result)
  if (!full.success) return result
  // A value that the schema does not look into (`z.unknown()`) has no defaults. It is also the same object in `full`, where a key that is
  // deleted would vanish too, and so count as a default.
  const unread = new Set(objectsIn(full.data))
  const visit = (at: unknown): void => {
    if (typeof at !== 'object' || at === null || unread.has(at)) return
    for (const [key, child] of Object.entries(at)) {
      const parent = at as Record<string, unknown>
      if (!Array.isArray(at) && !keep.has(key)) {
        delete parent[key]
        const without = schema.safeParse(result)
        if (without.success && isDeepStrictEqual(without.data, full.data)) continue
        parent[key] = child
      }
      visit(child)
    }
  }
  visit(result)
  return result
}

const objectsIn = (value: unknown): object[] =>
  typeof value === 'object' && value !== null ? [value, ...Object.values(value).flatMap(objectsIn)] : []
