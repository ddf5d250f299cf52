/**
 * The interface for putting this host to sleep and waking other hosts, implemented in host-switch.ts. A `Switched`
 * callback gets the reason for a failure, or undefined.
 */
import type { Card } from '../../state/sleep.ts'

type Switched = (fault: string | undefined) => void
export type Woken = { readonly name: string; readonly site: string; readonly card: Card | undefined }

export type PowerSwitch = {
  /** Whether `sleep.command` is configured. `hasHook` says the same of `sleep.wakeCommand`. */
  readonly canSleep: boolean
  readonly hasHook: boolean
  /** How long this host may take to go to sleep, and to answer again after a wake. */
  readonly timeoutMs: number
  /**
   * Finds the NIC through which this host can be woken. `neighbours` are addresses of the site's other peers, which
   * identify the site's LAN.
   */
  card(neighbours: readonly string[], done: (card: Card | undefined) => void): void
  /** Enables Wake-on-LAN on the NIC. */
  arm(card: Card, done: Switched): void
  /** Puts this host to sleep. `done` may be called before the host sleeps, after it has resumed, or never. */
  sleep(done: Switched): void
  /** Checks whether this host is on the same network as another host's NIC. */
  reaches(card: Card, done: (isReached: boolean) => void): void
  /** Wakes a host with magic packets and with `sleep.wakeCommand`. It fails only if neither could be done. */
  wake(host: Woken, done: Switched): void
}
