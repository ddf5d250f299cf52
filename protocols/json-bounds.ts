/** Bounds of parsed JSON from outside. JSON.parse takes any depth, and whatever walks its result then runs out of stack. */
import { JSON_DEPTH_MAX } from './limits.ts'

/** What is wrong with it, for a sentence; undefined within the bounds. @param keysMax Of all its maps together. */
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
