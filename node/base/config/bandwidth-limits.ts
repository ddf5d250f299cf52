/** Applies `transfer.limits`: which limits hold depends on the time, and on the sites of the other peers. */
import type { PeerId } from '../../../protocols/ids.ts'
import type { Cap } from '../../../protocols/rate/caps.ts'
import {
  isActive,
  matches,
  type PeerName,
  type Rule,
  type WallTime,
} from '../../../protocols/rate/schedule.ts'

export type Limits = {
  readonly rules: readonly Rule[]
  readonly wallTime: (ms: number) => WallTime
  /** The name of the zone of `wallTime`. */
  readonly timeZone?: () => string
}

export class Limiting {
  readonly #limits: Limits
  readonly #shape: (caps: readonly Cap[]) => void
  /** The bandwidth limits that were applied last, as JSON. */
  #applied = ''

  constructor(limits: Limits, shape: (caps: readonly Cap[]) => void) {
    this.#limits = limits
    this.#shape = shape
  }

  /**
   * Applies the limits that hold at `nowMs`. It is called every few seconds, and when peers join or move. `site` is the
   * name of this peer's site.
   */
  look(nowMs: number, site: string, others: ReadonlyMap<PeerId, PeerName>): void {
    const { rules, wallTime } = this.#limits
    if (rules.length === 0) return
    const time = wallTime(nowMs)
    const caps = rules.flatMap((rule, at): Cap[] => {
      const peers = [...others].flatMap(([peer, place]) => (matches(rule, site, place) ? [peer] : [])).sort()
      const isOpen = isActive(rule, time) && peers.length > 0
      const rates = { upBytesPerS: rule.up, downBytesPerS: rule.down }
      return isOpen ? [{ name: `${at} ${rule.to}`, peers: new Set(peers), ...rates }] : []
    })
    const text = JSON.stringify(caps.map((cap) => ({ ...cap, peers: [...cap.peers] })))
    if (text === this.#applied) return
    this.#applied = text
    this.#shape(caps)
  }
}
