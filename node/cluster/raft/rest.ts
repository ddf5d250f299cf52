/**
 * Decides when the leader of an idle group that spans sites slows its heartbeats down, which is called resting. Each
 * heartbeat carries the interval, and followers add it to their election timeouts (protocols/raft/ticks.ts), so a
 * leader that dies while it rests is replaced that much later.
 *
 *   busy ──REST_AFTER_MS without a command, a new member or a member that connects──▶ resting ──any of them──▶ busy
 */
import type { Clock } from '../../../protocols/clock.ts'
import { REST_AFTER_MS, REST_TICKS, REST_TICKS_MAX } from '../../../protocols/limits.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import type { Configuration } from '../../../protocols/raft/types.ts'
import type { Group } from './group.ts'

type Resting = Pick<Group<unknown, never>, 'role' | 'status' | 'rest' | 'restTicks'>

export class GroupRest {
  readonly #group: Resting
  readonly #clock: Clock
  #busyMs: number
  #configuration: Configuration | undefined

  constructor(group: Resting, clock: Clock) {
    this.#group = group
    this.#clock = clock
    this.#busyMs = clock.nowMs()
  }

  wake(): void {
    this.#busyMs = this.#clock.nowMs()
    if (this.#group.role === 'leader' && this.#group.restTicks > 0) this.#group.rest(0)
  }

  /** Slows the heartbeats down once the group has been idle for long enough. It is called a few times a second. */
  update(mayRest: boolean): void {
    if (!mayRest) return this.wake()
    const { configuration } = this.#group.status()
    if (configuration !== this.#configuration) this.wake()
    this.#configuration = configuration
    if (this.#group.restTicks === 0 && this.#clock.nowMs() - this.#busyMs >= REST_AFTER_MS)
      this.#group.rest(votersOf(configuration).length > 1 ? REST_TICKS : REST_TICKS_MAX)
  }
}
