/** The values under `health` in a spec, their defaults and their bounds. The CLI checks its flags with them, so this file needs no zod. */
import { serverOf } from './check-text.ts'
import { type Forward, forwardsOf } from './forwards.ts'
import { parseSpan } from './protection/protection.ts'

type Setting = { readonly summary: string } & (
  | { readonly otherwise: string; readonly longest: string }
  | { readonly otherwise: number; readonly min: number; readonly max: number }
)

/** The health settings, with their defaults in `otherwise`. Never change a default, because stored specs omit it. */
export const HEALTH_SETTINGS = {
  interval: { summary: 'time between two tries of the checks', otherwise: '10s', longest: '1h' },
  timeout: { summary: 'time after which a check has failed', otherwise: '5s', longest: '1m' },
  // The default of 6 failures gives a guest a minute to reboot at the default interval.
  failures: { summary: 'failed tries in a row that make the VM unhealthy', otherwise: 6, min: 1, max: 100 },
  startPeriod: {
    summary: 'time after a start in which failures do not count, until the first success',
    otherwise: '3m',
    longest: '1d',
  },
  restarts: {
    summary: 'restarts of a VM that stays unhealthy; with 0 it is only reported',
    otherwise: 3,
    min: 0,
    max: 100,
  },
} as const satisfies Record<string, Setting>

export type HealthKey = keyof typeof HEALTH_SETTINGS

type Health = { readonly checks: readonly string[] } & {
  readonly [K in HealthKey]?:
    | ((typeof HEALTH_SETTINGS)[K]['otherwise'] extends string ? string : number)
    | undefined
}

export type HealthRule = {
  readonly checks: readonly string[]
  readonly intervalMs: number
  readonly timeoutMs: number
  readonly failures: number
  readonly startPeriodMs: number
  readonly restarts: number
  /** Whether other VMs or `apply` wait for the first success. */
  readonly isAwaited?: boolean
}

const msOf = (text: string): number => parseSpan(text)?.ms ?? Infinity

export function healthRuleOf(health: Health = { checks: [] }): HealthRule {
  const { failures, interval, restarts, startPeriod, timeout } = HEALTH_SETTINGS
  return {
    checks: health.checks,
    intervalMs: msOf(health.interval ?? interval.otherwise),
    timeoutMs: msOf(health.timeout ?? timeout.otherwise),
    failures: health.failures ?? failures.otherwise,
    startPeriodMs: msOf(health.startPeriod ?? startPeriod.otherwise),
    restarts: health.restarts ?? restarts.otherwise,
  }
}

export function howToWrite(key: HealthKey): string {
  const setting: Setting = HEALTH_SETTINGS[key]
  return 'longest' in setting
    ? `write a duration from 1s to ${setting.longest}, such as ${setting.otherwise}`
    : `write a number from ${setting.min} to ${setting.max}`
}

export function isAllowed(key: HealthKey, value: string | number): boolean {
  const setting: Setting = HEALTH_SETTINGS[key]
  if ('longest' in setting) return msOf(String(value)) <= msOf(setting.longest)
  return typeof value === 'number' && value >= setting.min && value <= setting.max
}

type Nics = readonly { readonly kind: string; readonly forwards?: readonly string[] | undefined }[]

/**
 * Returns why the host cannot reach the port of a check, or undefined if it can. Such a check would restart a healthy
 * guest.
 */
export function whyUnreachable(check: string, nics: Nics): string | undefined {
  const port = serverOf(check)?.port
  const leadsThere = ({ guestPort, protocol }: Forward): boolean => guestPort === port && protocol === 'tcp'
  if (port === undefined || nics.some(({ kind }) => kind !== 'user') || forwardsOf(nics).some(leadsThere))
    return undefined
  return `its host cannot reach port ${port} of the guest: forward a port to it, give the VM a NIC on a bridge, or check with a command`
}
