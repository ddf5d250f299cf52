/**
 * Holds this peer's proposals back while their group is below the baseline (protocols/features.ts). The code that makes
 * them assumes the rules of the baseline, and older rules would give some of them another effect.
 *
 *   proposed ──▶ held ──the group reaches the baseline──▶ released, in the order of arrival
 *                  └────after PROPOSE_MS──▶ refused
 *
 * Invariant: a held proposal is in no log, so its refusal is certain.
 */
import type { Timer } from '../../../protocols/clock.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { PROPOSALS_MAX, PROPOSE_MS } from '../../../protocols/limits.ts'
import { type Done, failed } from '../../../protocols/outcome.ts'
import type { Tasks } from '../../base/tasks.ts'
import { STOPPING } from './pending-requests.ts'

type Held = { readonly command: Uint8Array; readonly done: Done<unknown>; readonly timer: Timer }

type Hooks = {
  /** Returns why proposals have to wait, or undefined once the group has reached the baseline. */
  whyHeld(): Failure | undefined
  release(command: Uint8Array, done: Done<unknown>): void
}

export class BaselineHold {
  readonly #tasks: Tasks
  readonly #hooks: Hooks
  readonly #held = new Set<Held>()

  constructor(tasks: Tasks, hooks: Hooks) {
    this.#tasks = tasks
    this.#hooks = hooks
  }

  hold(command: Uint8Array, done: Done<unknown>): void {
    if (this.#tasks.isStopped) return done(failed(STOPPING))
    const timer = this.#tasks.after(PROPOSE_MS, () => this.#end(held, this.#hooks.whyHeld()))
    const held = { command, done, timer }
    this.#held.add(held)
    if (this.#held.size > PROPOSALS_MAX) this.#end(held, this.#hooks.whyHeld())
  }

  /** Releases the proposals if the group has reached the baseline. It is called after entries were applied. */
  update(): void {
    if (this.#held.size === 0) return
    // This is deferred, because the group is in the middle of a step and must not be reentered.
    this.#tasks.soon('baseline', 0, () => {
      if (this.#hooks.whyHeld() === undefined) for (const held of this.#held) this.#end(held, undefined)
    })
  }

  /** Refuses all held proposals. The group's tasks must have stopped, so that no caller is held again. */
  stop(): void {
    for (const held of this.#held) this.#end(held, STOPPING)
  }

  #end(held: Held, failure: Failure | undefined): void {
    held.timer.cancel()
    this.#held.delete(held)
    if (failure === undefined) this.#hooks.release(held.command, held.done)
    else held.done(failed(failure))
  }
}
