/**
 * How operators see the health of a guest.
 *
 *   starting    no check has succeeded yet, and failures do not count before its start period has ended
 *   healthy     its checks succeed, or have failed less often in a row than its spec allows
 *   unhealthy   they have failed that often, or its watchdog has fired
 *   given-up    it is unhealthy after the last restart that its spec allows
 */
export const HEALTH_STATES = ['unhealthy', 'starting', 'healthy', 'given-up'] as const

export type HealthMark = {
  readonly state: (typeof HEALTH_STATES)[number]
  /** The reason for the guest's health state. It names the health check, but never quotes a command. */
  readonly why: string
  /** The number of restarts since the guest was last healthy for a long time. */
  readonly restarts: number
}

export const isIll = (health: Pick<HealthMark, 'state'> | undefined): boolean =>
  health?.state === 'unhealthy' || health?.state === 'given-up'
