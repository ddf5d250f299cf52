/** The requesting end of protocols/swarm/cost-messages.ts: one request at a time, all within a common timeout. */
import type { Clock } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import {
  costAnswer,
  type CostAnswer,
  costAsk,
  type CostAsk,
  PROTOCOL,
} from '../../protocols/swarm/cost-messages.ts'
import type { Channel, Transport } from '../../protocols/transport.ts'

/** Receives an answer, or undefined if the time is up, the peer is gone, or the answer was malformed. */
type OnAnswer = (answer: CostAnswer | undefined) => void

export class CostChannel {
  readonly #channel: Channel
  #onAnswer: OnAnswer | undefined
  #closed = false

  /**
   * Opens a channel to the peer. `done` gets undefined when the peer cannot be reached, or its version does not support
   * the protocol.
   */
  static open(
    { clock, transport }: { readonly clock: Clock; readonly transport: Pick<Transport, 'open'> },
    peer: PeerId,
    withinMs: number,
    done: (channel: CostChannel | undefined) => void,
  ): void {
    transport.open(peer, PROTOCOL, (opened) => {
      if (!opened.ok) return done(undefined)
      const channel = new CostChannel(opened.value)
      const timer = clock.after(withinMs, () => channel.close())
      opened.value.onClose(() => {
        timer.cancel()
        channel.#end()
      })
      done(channel)
    })
  }

  private constructor(channel: Channel) {
    this.#channel = channel
    channel.onFrame((frame) => {
      let answer: CostAnswer
      try {
        answer = costAnswer.decode(frame)
      } catch {
        return this.close()
      }
      this.#answer(answer)
    })
  }

  ask(asked: CostAsk, onAnswer: OnAnswer): void {
    if (!this.#closed) this.#channel.send(costAsk.encode(asked))
    this.next(onAnswer)
  }

  /** Waits for a further answer to the same request. */
  next(onAnswer: OnAnswer): void {
    if (this.#closed) onAnswer(undefined)
    else this.#onAnswer = onAnswer
  }

  /** Returns the bytes sent and received so far. */
  wireBytes(): number {
    return this.#channel.sentBytes() + this.#channel.receivedBytes()
  }

  close(): void {
    if (this.#closed) return
    this.#end()
    this.#channel.close()
  }

  #end(): void {
    this.#closed = true
    this.#answer(undefined)
  }

  #answer(answer: CostAnswer | undefined): void {
    const onAnswer = this.#onAnswer
    this.#onAnswer = undefined
    onAnswer?.(answer)
  }
}
