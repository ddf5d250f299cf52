/** Redacts secrets by the names of their fields: one rule for logs and for `config show`. */

/**
 * Matches the names of secret fields: `key` alone, or names such as `joinToken`, `tls.privateKey`, `DB_PASSWORD`. The
 * URLs of alert targets are secrets, too.
 */
const SECRET =
  /^key$|(^|\.)(slack|discord|ntfy|gotify|mailServer|headers)$|(token|secret|password|passwd|passphrase|credentials?|webhook|(private|api|access)[_-]?key|user-?data)$/i

/** Bounds the recursion, also for values that contain themselves. */
const DEPTH_MAX = 16

/** Returns a copy with `[redacted]` in place of each secret, at any depth. */
export const redacted = <T extends object>(value: T): T => copy(value, 0) as T

function copy(value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (depth === DEPTH_MAX) return '[nested too deeply]'
  if (Array.isArray(value)) return value.map((each) => copy(each, depth + 1))
  // Errors, dates and buffers have their own serialization.
  if (Object.getPrototypeOf(value) !== Object.prototype && Object.getPrototypeOf(value) !== null) return value
  return Object.fromEntries(
    Object.entries(value).map(([name, each]) => [
      name,
      isSecret(name, each) ? '[redacted]' : copy(each, depth + 1),
    ]),
  )
}

/**
 * Returns whether a field must be redacted. Numbers and booleans never are, because they are counts and switches, as in
 * `tokens: 2`.
 */
export const isSecret = (name: string, value: unknown): boolean =>
  SECRET.test(name) &&
  (typeof value === 'string' || typeof value === 'object') &&
  value !== null &&
  !(Array.isArray(value) && value.length === 0) &&
  value !== '' &&
  value !== 'off'
