/**
 * Fetches the digests that this peer has missed, because it was stopped or cut off, or a message was lost. Digests are
 * published only on a change, so comparisons.ts decides which digests to fetch from which peer.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { MISSED_DIGESTS_MAX } from '../../protocols/limits.ts'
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

type Dependencies = {
  receive(digest: Forwarded): void
  readonly rpc: Pick<Rpc, 'call'>
}

export class MissedDigests {
  readonly #deps: Dependencies

  constructor(deps: Dependencies) {
    this.#deps = deps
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

  #receive(outcome: Outcome<Answer<'digests.read'>>): void {
    if (!outcome.ok) return
    for (const { frame, ...digest } of outcome.value.digests)
      this.#deps.receive({ ...digest, frame: Buffer.from(frame, 'base64') })
  }
}
