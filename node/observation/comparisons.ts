/**
 * Repairs what gossip has lost in a quiet mesh (protocols/compare/). This peer compares its members and digests with
 * each neighbour once after they have changed. A neighbour that learns something has changed, too, so a repair spreads,
 * and ends when all peers have the same state.
 */
import type { Clock } from '../../protocols/clock.ts'
import { answerOf } from '../../protocols/codec.ts'
import { checksumsOf, differing, digestEntries, memberEntries } from '../../protocols/compare/checksums.ts'
import { compareAnswer, compareAsk, PROTOCOL } from '../../protocols/compare/messages.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { COMPARE_MS } from '../../protocols/limits.ts'
import { pack } from '../../protocols/membership/packed-news.ts'
import { ok } from '../../protocols/outcome.ts'
import type { Transport } from '../../protocols/transport.ts'
import { SingleFlight } from '../base/single-flight.ts'
import { Tasks } from '../base/tasks.ts'
import type { Liveness } from './liveness.ts'

/**
 * The timeout for comparing the known members and site digests with another peer: enough for the largest answer at 0.5
 * Mbit/s.
 */
const ANSWER_MS = 10_000
/** Peers that come back within this time cause only one comparison of the gossiped state. */
const RETURNED_MS = 500

type Ports = { readonly clock: Clock; readonly transport: Transport }

type Dependencies = {
  readonly liveness: Pick<Liveness, 'changes' | 'compared' | 'learn' | 'members'>
  /** Returns a counter that rises with each new digest. */
  digestChanges(): number
  versions(): ReadonlyMap<string, number>
  fetch(from: PeerId, sites: readonly string[], done: (isWhole: boolean) => void): void
}

export class Comparisons {
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #tasks: Tasks
  readonly #asking = new SingleFlight()
  /**
   * How many changes of SWIM members and of the sites' summaries (digests) this peer had seen when it last compared
   * them with each connected peer.
   */
  readonly #compared = new Map<PeerId, number>()
  /**
   * The connected peers whose checksums of the gossiped state differed, and which this peer still has to ask for the
   * differences.
   */
  readonly #owed = new Set<PeerId>()

  constructor(ports: Ports, deps: Dependencies) {
    this.#ports = ports
    this.#deps = deps
    this.#tasks = new Tasks(ports.clock)
    ports.transport.serve(PROTOCOL, { request: (from, frame, reply) => reply(ok(this.#answer(from, frame))) })
    ports.transport.watch((peer) => {
      this.#compared.delete(peer)
      this.#owed.delete(peer)
    })
  }

  start(): void {
    this.#tasks.every(COMPARE_MS, () => {
      for (const peer of this.#deps.liveness.compared())
        if (this.#compared.get(peer) !== this.#changes()) this.#ask(peer, false)
      for (const peer of this.#owed) this.#ask(peer, true)
    })
  }

  stop(): void {
    this.#tasks.stop()
  }

  /**
   * Schedules a comparison of the gossiped state with a peer that answers after it was gone or unknown, because either
   * side may have missed gossip.
   */
  returned(peer: PeerId): void {
    this.#tasks.soon('returned', RETURNED_MS, () => this.#ask(peer, false))
  }

  #changes(): number {
    return this.#deps.liveness.changes + this.#deps.digestChanges()
  }

  #ask(peer: PeerId, isReturn: boolean): void {
    const { transport } = this.#ports
    const { liveness } = this.#deps
    if (this.#tasks.isStopped || transport.path(peer) === undefined) return
    this.#asking.run(peer, (done) => {
      const changes = this.#changes()
      const wasOwed = this.#owed.delete(peer)
      const end = (isWhole: boolean): void => {
        if (isWhole && !isReturn) this.#compared.set(peer, changes)
        if (!isWhole && wasOwed) this.#owed.add(peer)
        done()
      }
      const members = checksumsOf(memberEntries(liveness.members))
      const digests = checksumsOf(digestEntries(this.#deps.versions()))
      transport.request(
        peer,
        PROTOCOL,
        compareAsk.encode({ members, digests, isReturn }),
        ANSWER_MS,
        (outcome) => {
          const answer = answerOf(compareAnswer, outcome)
          if (!answer.ok) return end(answer.failure.code === 'UNSUPPORTED')
          liveness.learn(peer, answer.value.members)
          const own = this.#deps.versions()
          const sites = Object.entries(answer.value.digests).flatMap(([site, version]) =>
            own.get(site) === version ? [] : [site],
          )
          this.#deps.fetch(peer, sites, end)
        },
      )
    })
  }

  #answer(from: PeerId, frame: Uint8Array): Uint8Array {
    const asked = compareAsk.decode(frame)
    const known = this.#deps.liveness.members
    const members = memberEntries(known)
    const digests = digestEntries(this.#deps.versions())
    if (String([members, digests].map(checksumsOf)) === String([asked.members, asked.digests]))
      this.#compared.set(from, this.#changes())
    else if (!asked.isReturn) {
      this.#owed.add(from)
      this.#ask(from, true)
    }
    return compareAnswer.encode({
      members: pack(differing(members, asked.members), known.roster).packed,
      digests: Object.fromEntries(differing(digests, asked.digests)),
    })
  }
}
