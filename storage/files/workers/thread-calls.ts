/**
 * Makes remote calls between a thread and its parent (thread.ts), in both directions. A failure is thrown at the
 * caller. Buffers in `transfer` are handed over without a copy.
 */
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'

export type Message =
  | { readonly kind: 'ask'; readonly id: number; readonly method: string; readonly params: unknown }
  | { readonly kind: 'answer'; readonly id: number; readonly value: unknown }
  | { readonly kind: 'failure'; readonly id: number; readonly failure: Failure }

type Port = {
  send(message: Message, transfer: readonly ArrayBuffer[]): void
  /** Tells the message port between two threads whether any remote call is waiting for its answer. */
  waits?(isWaiting: boolean): void
}

/** The result of a call, and the buffers in it that are handed over. */
export type CallResult = { readonly value?: unknown; readonly transfer?: readonly ArrayBuffer[] }
export type Handlers = Readonly<Record<string, (params: never) => Promise<CallResult> | CallResult>>

type PendingCall = { readonly resolve: (value: never) => void; readonly reject: (error: Error) => void }

export class ThreadCalls {
  readonly #port: Port
  readonly #handlers: Handlers
  readonly #waiting = new Map<number, PendingCall>()
  #last = 0
  #ended: Error | undefined

  constructor(port: Port, handlers: Handlers) {
    this.#port = port
    this.#handlers = handlers
  }

  call<T>(method: string, params: unknown, transfer: readonly ArrayBuffer[] = []): Promise<T> {
    if (this.#ended !== undefined) return Promise.reject(this.#ended)
    const id = ++this.#last
    return new Promise((resolve, reject) => {
      this.#port.send({ kind: 'ask', id, method, params }, transfer)
      this.#waiting.set(id, { resolve, reject })
      this.#port.waits?.(true)
    })
  }

  /** Fails all open and later calls with `why`. Call it when the other end is gone. */
  end(why: Error): void {
    this.#ended ??= why
    for (const { reject } of this.#waiting.values()) reject(why)
    this.#waiting.clear()
  }

  receive(message: Message): void {
    if (this.#ended !== undefined) return
    if (message.kind === 'ask') return void this.#answer(message)
    const waiting = this.#waiting.get(message.id)
    this.#waiting.delete(message.id)
    this.#port.waits?.(this.#waiting.size > 0)
    if (message.kind === 'answer') waiting?.resolve(message.value as never)
    else waiting?.reject(new GodwitError(message.failure))
  }

  async #answer({ id, method, params }: Message & { kind: 'ask' }): Promise<void> {
    try {
      const handler = this.#handlers[method]
      if (handler === undefined) throw new Error(`no handler of ${method}`)
      const { value, transfer = [] } = await handler(params as never)
      this.#port.send({ kind: 'answer', id, value }, transfer)
    } catch (error) {
      this.#port.send({ kind: 'failure', id, failure: failureOf(error) }, [])
    }
  }
}

/** Copies bytes into a buffer of their own, which can be transferred to another thread. */
export function ownCopy(bytes: Uint8Array): { bytes: Uint8Array; transfer: ArrayBuffer[] } {
  const copy = new Uint8Array(bytes)
  return { bytes: copy, transfer: [copy.buffer] }
}
