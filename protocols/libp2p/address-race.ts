/**
 * Dials several addresses for one connection, as RFC 8305 (Happy Eyeballs) does: an address that does not answer, such
 * as the LAN address of another site, delays the next one by NEXT_MS only.
 *
 *   waiting ──NEXT_MS──▶ dialling ──▶ answered ──▶ connected: the other dials are aborted
 *                           └─────────────┴──▶ failed: the next address is dialled at once
 */

/** How long one address is tried alone before the next; the value that RFC 8305 (section 8) recommends. */
export const NEXT_MS = 250
/**
 * How long the next address waits once an address has answered and is in its handshake. On a slow link, or after a
 * power cut, when all peers dial each other, further handshakes would only delay this one.
 */
const NEXT_AFTER_ANSWER_MS = 2_000

type Race<Address, Connection> = {
  /** Dials one address until `signal` aborts. Calls `answered` when the address answers, if that can be observed. */
  readonly dial: (address: Address, signal: AbortSignal, answered: () => void) => Promise<Connection>
  /** Closes a connection that was established after another one was chosen. */
  readonly discard: (connection: Connection) => void
  /** Aborts all dials; an established connection stays. */
  readonly signal?: AbortSignal | undefined
  /** The delay before the next address is dialled. With 0 all addresses are dialled at once. */
  readonly nextMs?: number
}

/**
 * Resolves to the first connection.
 * @throws AggregateError with the failure of each address.
 */
export function firstOf<Address, Connection>(
  addresses: readonly Address[],
  { dial, discard, signal, nextMs = NEXT_MS }: Race<Address, Connection>,
): Promise<Connection> {
  const waiting = [...addresses]
  const dialling = new Set<AbortController>()
  const failures: unknown[] = []
  const { promise, resolve, reject } = Promise.withResolvers<Connection>()
  let next: NodeJS.Timeout | undefined
  let isOver = false
  const end = (winner?: AbortController): void => {
    isOver = true
    clearTimeout(next)
    signal?.removeEventListener('abort', late)
    for (const each of dialling) if (each !== winner) each.abort(new Error('another address was faster'))
  }
  const fail = (): void => {
    end()
    reject(new AggregateError(failures, 'no address answered'))
  }
  const late = (): void => {
    failures.push(signal?.reason)
    fail()
  }
  const begin = (): void => {
    clearTimeout(next)
    const address = waiting.shift()
    if (address === undefined) return dialling.size === 0 ? fail() : undefined
    const own = new AbortController()
    dialling.add(own)
    const isNewest = (): boolean => [...dialling].at(-1) === own
    const answered = (): void => {
      if (isOver || !isNewest()) return
      clearTimeout(next)
      next = setTimeout(begin, Math.max(nextMs, NEXT_AFTER_ANSWER_MS))
    }
    next = setTimeout(begin, nextMs)
    dial(address, own.signal, answered).then(
      (connection) => {
        if (isOver) return discard(connection)
        end(own)
        resolve(connection)
      },
      (error: unknown) => {
        dialling.delete(own)
        failures.push(error)
        if (!isOver) begin()
      },
    )
  }
  if (signal?.aborted === true) late()
  else {
    signal?.addEventListener('abort', late, { once: true })
    begin()
  }
  return promise
}
