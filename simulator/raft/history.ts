/**
 * The requests of clients and their answers, with times, in Jepsen's format, which any linearizability checker can
 * judge. An operation without an answer stays open (`info`), and its process requests nothing more.
 *
 * For Porcupine, partition by `key`. Each key holds a number, which is 0 at first. `get` is legal where the state is `value`.
 * `cas` is legal where the state is `found`, and took effect if that is `from`. An operation that ends with `info`, or not
 * at all, may take effect at any later time. One that ends with `fail` did not.
 */
export type Operation =
  | { readonly kind: 'get'; readonly key: string }
  | { readonly kind: 'put'; readonly key: string; readonly value: number }
  | { readonly kind: 'cas'; readonly key: string; readonly from: number; readonly to: number }

export type HistoryEvent = {
  readonly process: number
  readonly type: 'invoke' | 'ok' | 'fail' | 'info'
  readonly f: Operation['kind']
  /** The Raft group, and the key in its state that the operation acts on. */
  readonly key: string
  /** The value that a put writes, the value that an answered get has read, or `[from, to]` for a cas. */
  readonly value: number | readonly [number, number] | null
  /** The value before an answered cas. */
  readonly found?: number
  readonly timeUs: number
}

/** A complete operation, as a linearizability checker takes it. */
export type Done = {
  readonly operation: Operation
  readonly calledUs: number
  /**
   * The time of the answer. It is Infinity for an operation without an answer, which may have happened at any later
   * time or not at all.
   */
  returnedUs: number
  /** The register's value before the operation, or undefined while that value is unknown. */
  found: number | undefined
}

export class History {
  readonly events: HistoryEvent[] = []
  /** The operations on each key, excluding operations that certainly did not happen. */
  readonly byKey = new Map<string, Done[]>()
  #nextProcess = 0

  newProcess(): number {
    return this.#nextProcess++
  }

  invoke(
    process: number,
    group: string,
    operation: Operation,
    timeUs: number,
  ): (type: 'ok' | 'fail' | 'info', found: number | undefined, atUs: number) => void {
    const key = `${group}/${operation.key}`
    const f = operation.kind
    const asked =
      operation.kind === 'put'
        ? operation.value
        : operation.kind === 'cas'
          ? ([operation.from, operation.to] as const)
          : null
    this.events.push({ process, type: 'invoke', f, key, value: asked, timeUs })
    const done: Done = { operation, calledUs: timeUs, returnedUs: Infinity, found: undefined }
    const list = this.byKey.get(key) ?? []
    this.byKey.set(key, list)
    list.push(done)
    return (type, found, atUs) => {
      const value = f === 'get' && type === 'ok' ? (found ?? 0) : asked
      const isCas = f === 'cas' && type === 'ok' && found !== undefined
      this.events.push({ process, type, f, key, value, ...(isCas && { found }), timeUs: atUs })
      if (type === 'ok') Object.assign(done, { returnedUs: atUs, found })
      if (type === 'fail') list.splice(list.lastIndexOf(done), 1)
    }
  }

  /** Yields the history as lines of JSON, with times in ns as in Porcupine and Jepsen. */
  *lines(): Generator<string> {
    for (const { timeUs, ...event } of this.events) yield JSON.stringify({ ...event, time: timeUs * 1_000 })
  }
}
