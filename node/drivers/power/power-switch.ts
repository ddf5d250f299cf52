/** Port: how this host goes to sleep, and how it wakes others. Real: host-switch.ts. Each `done` gets why it failed, or nothing. */
import type { Card } from '../../state/sleep.ts'

type Switched = (fault: string | undefined) => void
export type Woken = { readonly name: string; readonly site: string; readonly card: Card | undefined }

export type PowerSwitch = {
  /** Whether the configuration names a command for each. */
  readonly canSleep: boolean
  readonly hasHook: boolean
  /** How long this host may take to fall silent, and to answer again. */
  readonly timeoutMs: number
  /** `neighbours`: addresses of other peers of the site, which tell its LAN from other networks. */
  card(neighbours: readonly string[], done: (card: Card | undefined) => void): void
  /** Has the card listen for magic packets. */
  arm(card: Card, done: Switched): void
  /** `done` may be called before the host sleeps, after it has resumed, or never. */
  sleep(done: Switched): void
  /** Whether this host is on the network of another host's card. */
  reaches(card: Card, done: (isReached: boolean) => void): void
  /** Sends magic packets and runs the hook. It fails if neither was possible. */
  wake(host: Woken, done: Switched): void
}
