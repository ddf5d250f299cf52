/**
 * Fetches the digests that are overdue at this peer, because it was stopped or cut off, or a message was lost. In a
 * large mesh the next digests take minutes, so this peer asks its neighbours, one at a time. In a quiet mesh, where
 * digests are published only on a change, comparisons.ts decides which digests to fetch from which peer.
 *
 *   some are overdue ──ask a connected peer──▶ it had newer digests ──▶ ask for the rest at once
 *                                              it had none          ──▶ wait, twice as long each time
 */
import type { Clock, Dice } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { DIGEST_MS_MAX, MISSED_DIGESTS_MAX, MISSED_DIGESTS_MS } from '../../protocols/limits.ts'
import type { Transport } from '../../protocols/transport.ts'
import { backoff, Tasks } from '../base/tasks.ts'
import type { Answer } from '../rpc/operations.ts'
import type { Rpc } from '../rpc/rpc.ts'
import type { Forwarded } from './reports.ts'
import type { Outcome } from '../../protocols/outcome.ts'

export const answerWith = (digests: readonly Forwarded[]): Answer<'digests.read'> => ({
  digests: digests.map(({ frame, ...digest }) => ({
    ...digest,
    frame: Buffer.from(frame).toString('base64'),
  })),
})

type Ports = {
  readonly clock: Clock
  readonly dice: Dice
  readonly transport: Transport
}

type Dependencies = {
  /** Returns the sites whose next digest should have arrived. */
  overdue(): readonly string[]
  /**
   * Accepts a fetched digest, which is what a site publishes about its VMs and hosts.
   * @returns Whether the digest is newer than the one that this peer has of that site.
   */
  receive(digest: Forwarded): boolean
  readonly rpc: Pick<Rpc, 'call'>
}

export class MissedDigests {
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #tasks: Tasks
  readonly #pauses = backoff(2 * MISSED_DIGESTS_MS, DIGEST_MS_MAX)

  constructor(ports: Ports, deps: Dependencies) {
    this.#ports = ports
    this.#deps = deps
    this.#tasks = new Tasks(ports.clock)
  }

  /** Starts checking after a delay, which gives time for the first connections and for digests that arrive by gossip. */
  start(): void {
    this.#lookAfter(MISSED_DIGESTS_MS * this.#ports.dice())
  }

  stop(): void {
    this.#tasks.stop()
  }

  /**
   * Fetches the digests of `sites` from a peer. Halves the batch after a failure, because the digests of large sites
   * may exceed the size limit or the timeout of one answer.
   */
  fetch(
    from: PeerId,
    sites: readonly string[],
    done: (isWhole: boolean) => void,
    most = MISSED_DIGESTS_MAX,
  ): void {
    if (sites.length === 0) return done(true)
    const asked = sites.slice(0, most)
    this.#deps.rpc.call(from, 'digests.read', { sites: asked }, (outcome) => {
      this.#receive(outcome)
      if (outcome.ok) this.fetch(from, sites.slice(most), done, most)
      else if (asked.length > 1) this.fetch(from, sites, done, asked.length >> 1)
      else done(false)
    })
  }

  refresh(author: PeerId, done: () => void): void {
    this.#deps.rpc.call(author, 'digests.fresh', {}, (outcome) => {
      this.#receive(outcome)
      done()
    })
  }

  #look(): void {
    const sites = this.#deps.overdue()
    const peer = this.#anyPeer()
    if (sites.length === 0) this.#pauses.reset()
    if (sites.length === 0 || peer === undefined) return this.#lookAfter(MISSED_DIGESTS_MS)
    const first = Math.floor(this.#ports.dice() * sites.length)
    const asked = [...sites.slice(first), ...sites.slice(0, first)].slice(0, MISSED_DIGESTS_MAX)
    this.#deps.rpc.call(peer, 'digests.read', { sites: asked }, (outcome) => {
      const hasNewer = this.#receive(outcome)
      if (hasNewer) this.#pauses.reset()
      this.#lookAfter(hasNewer ? 0 : this.#pauses.next())
    })
  }

  /** @returns Whether any digest in the answer is newer than this peer's. */
  #receive(outcome: Outcome<Answer<'digests.read'>>): boolean {
    const digests = outcome.ok ? outcome.value.digests : []
    return digests
      .map(({ frame, ...digest }) => this.#deps.receive({ ...digest, frame: Buffer.from(frame, 'base64') }))
      .includes(true)
  }

  #lookAfter(ms: number): void {
    this.#tasks.after(ms, () => this.#look())
  }

  #anyPeer(): PeerId | undefined {
    const connected = this.#ports.transport.connected()
    return connected[Math.floor(this.#ports.dice() * connected.length)]
  }
}
