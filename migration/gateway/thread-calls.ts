/**
 * Calls between the peer and a gateway thread, in both directions, over one MessagePort. A failure is thrown at the
 * caller. Buffers in `transfer` are handed over without a copy.
 */
import { type Failure, failureOf, GodwitError } from '../../protocols/errors.ts'

type Message =
  | { readonly kind: 'ask'; readonly id: number; readonly method: string; readonly params: unknown }
  | { readonly kind: 'answer'; readonly id: number; readonly value: unknown }
  | { readonly kind: 'failure'; readonly id: number; readonly failure: Failure }

export type Port = {
  postMessage(message: unknown, transfer?: ArrayBuffer[]): void
  on(event: 'message', take: (message: unknown) => void): unknown
}

/** The result of a call, and the buffers in it that are handed over. */
export type CallResult = { readonly value?: unknown; readonly transfer?: ArrayBuffer[] }
export type Handlers = Readonly<Record<string, (params: never) => Promise<CallResult> | CallResult>>

type PendingCall = { readonly resolve: (value: never) => void; readonly reject: (error: Error) => void }

export class ThreadCalls {
  readonly #port: Port
  readonly #waiting = new Map<number, PendingCall>()
  #last = 0
  #ended: Error | undefined

  constructor(port: Port, handlers: Handlers) {
    this.#port = port
    port.on('message', (message) => this.#receive(message as Message, handlers))
  }

  call<T>(method: string, params: unknown, transfer: ArrayBuffer[] = []): Promise<T> {
    if (this.#ended !== undefined) return Promise.reject(this.#ended)
    const id = ++this.#last
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, { resolve, reject })
      this.#port.postMessage({ kind: 'ask', id, method, params } satisfies Message, transfer)
    })
  }

  /** The other end is gone: all open calls fail with the reason. */
  end(why: Error): void {
    this.#ended ??= why
    for (const { reject } of this.#waiting.values()) reject(why)
    this.#waiting.clear()
  }

  #receive(message: Message, handlers: Handlers): void {
    if (this.#ended !== undefined) return
    if (message.kind === 'ask') return void this.#answer(message, handlers)
    const waiting = this.#waiting.get(message.id)
    this.#waiting.delete(message.id)
    if (message.kind === 'answer') waiting?.resolve(message.value as never)
    else waiting?.reject(new GodwitError(message.failure))
  }

  async #answer({ id, method, params }: Message & { kind: 'ask' }, handlers: Handlers): Promise<void> {
    try {
      const handler = handlers[method]
      if (handler === undefined) throw new Error(`no handler of ${method}`)
      const { value, transfer = [] } = await handler(params as never)
      this.#port.postMessage({ kind: 'answer', id, value } satisfies Message, transfer)
    } catch (error) {
      this.#port.postMessage({ kind: 'failure', id, failure: failureOf(error) } satisfies Message)
    }
  }
}

/** Copies bytes into a buffer of their own, which can be handed over. */
export function ownCopy(bytes: Uint8Array): { bytes: Uint8Array; transfer: ArrayBuffer[] } {
  const copy = new Uint8Array(bytes)
  return { bytes: copy, transfer: [copy.buffer] }
}
