/**
 * Measures the pause that a move causes, and no other: not that of an operator, and not that of a disk that fails.
 *
 * Times are QEMU's own. It may hold its global lock for a whole pause, and then answers no command.
 */
import type { Qmp, QmpEvent } from '../qmp.ts'

export class Pauses {
  readonly close: () => void
  readonly #isKeptPaused: () => boolean
  readonly #ended: (ms: number) => void
  readonly #stopped: ((isStopped: boolean) => void) | undefined
  /** QEMU stops the guest for a write that has failed. */
  #hasDiskError = false
  #stoppedAtMs: number | undefined
  readonly #began = Promise.withResolvers<number>()

  /**
   * @param isKeptPaused Whether the guest would not run without the move either.
   * @param ended Called with the length of each pause after which the guest runs on.
   * @param stopped Called at the start and the end of each.
   */
  constructor(
    qmp: Pick<Qmp, 'onEvent'>,
    isKeptPaused: () => boolean,
    ended: (ms: number) => void,
    stopped?: (isStopped: boolean) => void,
  ) {
    this.#stopped = stopped
    this.#isKeptPaused = isKeptPaused
    this.#ended = ended
    this.close = qmp.onEvent((event) => this.#note(event))
  }

  /** Since when the move keeps the guest from running, as `performance.now` counts. */
  get stoppedAtMs(): number | undefined {
    return this.#stoppedAtMs
  }

  /** Resolves with the first `stoppedAtMs`. */
  get began(): Promise<number> {
    return this.#began.promise
  }

  #note({ name, data, atMs }: QmpEvent): void {
    if (name === 'BLOCK_IO_ERROR' && data['action'] === 'stop') this.#hasDiskError = true
    if (name === 'STOP' && !this.#hasDiskError && !this.#isKeptPaused()) {
      this.#stopped?.(true)
      this.#began.resolve((this.#stoppedAtMs ??= atMs))
    }
    if (name !== 'RESUME') return
    this.#stopped?.(false)
    if (this.#stoppedAtMs !== undefined) this.#ended(Math.round(atMs - this.#stoppedAtMs))
    this.#stoppedAtMs = undefined
    this.#hasDiskError = false
  }
}
