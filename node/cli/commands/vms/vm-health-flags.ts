/** Flags of `vm create` and `vm set` that become `health` of a spec. They are checked here, so that an error names the flag. */
import { CHECK_LENGTH_MAX, CHECKS_MAX } from '../../../../protocols/limits.ts'
import { flagOf } from '../../../base/config/config-keys.ts'
import { HOW_TO_CHECK, isCheck, nameOfCheck } from '../../../vm/check-text.ts'
import { HEALTH_SETTINGS, type HealthKey, howToWrite, isAllowed, whyUnreachable } from '../../../vm/health.ts'
import { storedSpan } from '../../../vm/protection/protection.ts'
import type { OptionRow } from '../../command.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'

const KEYS = Object.keys(HEALTH_SETTINGS) as HealthKey[]
const flagFor = (key: HealthKey): string => `--health-${flagOf(key)}`
const isCount = (key: HealthKey): boolean => 'max' in HEALTH_SETTINGS[key]
const typed = (session: Session, key: HealthKey): string | undefined =>
  session.text(`health${key.charAt(0).toUpperCase()}${key.slice(1)}`)

export const HEALTH_FLAGS: readonly OptionRow[] = [
  {
    flags: '--health <check>',
    summary:
      'restart the VM when this keeps failing: tcp:5432, http:80/healthz, or a command for the shell of the guest; replaces all checks, and `none` removes them',
    repeat: true,
  },
  ...KEYS.map((key) => ({
    flags: `${flagFor(key)} <${isCount(key) ? 'count' : 'duration'}>`,
    summary: `${HEALTH_SETTINGS[key].summary}; ${HEALTH_SETTINGS[key].otherwise} for a new check`,
  })),
]

/** The first health flag that was given. */
export function healthFlagOf(session: Session): string | undefined {
  const key = KEYS.find((each) => typed(session, each) !== undefined)
  return session.list('health').length > 0 ? '--health' : key && flagFor(key)
}

/** The VM's NICs and whether it already has checks. The health flags are validated against both. */
type Rest = { readonly nics: Parameters<typeof whyUnreachable>[1]; readonly hasChecks: boolean }

/**
 * Returns the health flags as a merge patch, in which null removes `health`. Returns undefined if no health flag is
 * given.
 */
export function healthOf(session: Session, { hasChecks, nics }: Rest): object | null | undefined {
  const first = healthFlagOf(session)
  const checks = session.list('health')
  if (first === undefined) return undefined
  const given = KEYS.flatMap((key) => {
    const text = typed(session, key)
    if (text === undefined) return []
    const value = isCount(key) && /^\d+$/.test(text) ? Number(text) : storedSpan(text)
    return isAllowed(key, value)
      ? [[key, value] as const]
      : usage(`${flagFor(key)} ${text}: ${howToWrite(key)}`)
  })
  if (checks.includes('none'))
    return checks.length + given.length === 1
      ? null
      : usage('--health none removes all checks, and takes no other --health flag')
  if (checks.length === 0 && !hasChecks) usage(`${first} needs a check: add --health tcp:22, for example`)
  if (checks.length > CHECKS_MAX) usage(`--health: a VM has at most ${CHECKS_MAX} checks`)
  for (const [index, check] of checks.entries()) {
    if (check.length > CHECK_LENGTH_MAX) usage(`--health: a check has at most ${CHECK_LENGTH_MAX} characters`)
    if (!isCheck(check)) usage(`--health '${check}': ${HOW_TO_CHECK}`)
    const why = whyUnreachable(check, nics)
    if (why !== undefined) usage(`--health ${nameOfCheck(check, index)}: ${why}`)
  }
  return { ...(checks.length > 0 && { checks }), ...Object.fromEntries(given) }
}
