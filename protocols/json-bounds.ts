/** Bounds of parsed JSON from outside. JSON.parse takes any depth, and whatever walks its result then runs out of stack. */
import { JSON_DEPTH_MAX } from './limits.ts'

/**
 * Returns the part of an error message that says which bound a value exceeds, or undefined if it exceeds none.
 * @param keysMax The most keys in all of the value's maps together.
 */
export function whyUnbounded(value: unknown, keysMax = Infinity): string | undefined {
  let keys = 0
  let level = [value]
  for (let depth = 0; level.length > 0; depth++) {
    const next: unknown[] = []
    for (const each of level) {
      if (typeof each !== 'object' || each === null) continue
      if (depth >= JSON_DEPTH_MAX) return `is nested more than ${JSON_DEPTH_MAX} deep`
      const isList = Array.isArray(each)
      const inner = (isList ? each : Object.values(each)) as unknown[]
      if (!isList) keys += inner.length
      for (const child of inner) if (typeof child === 'object') next.push(child)
    }
    if (keys > keysMax) return `has more than ${keysMax} keys`
    level = next
  }
  return undefined
}
