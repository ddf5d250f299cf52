/**
 * Measures the downtime that a move causes. Pauses caused by an operator or by a disk error do not count.
 *
 * The times come from QEMU's events, because QEMU may hold its global lock for a whole pause and answer no command.
 */
import type { Qmp, QmpEvent } from '../qmp.ts'

export class Pauses {
  readonly close: () => void
  readonly #isKeptPaused: () => boolean
  readonly #ended: (ms: number) => void
  readonly #stopped: ((isStopped: boolean) => void) | undefined
  /** Whether QEMU has paused the guest because a write failed. */
  #hasDiskError = false
  #stoppedAtMs: number | undefined
  readonly #began = Promise.withResolvers<number>()

  /**
   * @param isKeptPaused Returns whether the guest would be paused even without the move.
   * @param ended Is called with the length of each pause after which the guest resumes on this host.
   * @param stopped Is called at the start and the end of each pause.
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

  /** The start of the current downtime, on the `performance.now` clock. */
  get stoppedAtMs(): number | undefined {
    return this.#stoppedAtMs
  }

  /** Resolves with the time at which the move first pauses the guest. */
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
