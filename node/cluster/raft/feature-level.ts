/**
 * Raises the feature level of one group while this peer leads it, when all members know a newer one
 * (protocols/features.ts).
 */
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import { levelToRaise } from '../../../protocols/raft/feature-level.ts'
import type { MemberId } from '../../../protocols/raft/member.ts'
import type { Group } from './group.ts'

type Levelled = Pick<Group<unknown, never>, 'role' | 'level' | 'status' | 'submit'>

export class GroupFeatureLevel {
  readonly #group: Levelled
  readonly #known: number
  readonly #knownOutside: () => number
  readonly #isExcused: (member: MemberId) => boolean
  #isProposing = false

  /**
   * `known` is the feature level of this version, which simulations override. `knownOutside` returns the lowest level
   * among reachable peers that follow the log without being members. `isExcused` returns whether the baseline need
   * not wait any longer for a member's report.
   */
  constructor(
    group: Levelled,
    known = FEATURE_LEVEL,
    knownOutside: () => number = () => Infinity,
    isExcused: (member: MemberId) => boolean = () => false,
  ) {
    this.#isExcused = isExcused
    this.#group = group
    this.#known = known
    this.#knownOutside = knownOutside
  }

  /**
   * Proposes a higher feature level for the Raft group if all peers know it. It is called a few times a second, and
   * when a member may have reported its level.
   */
  update(): void {
    const { role, level: agreed } = this.#group
    if (role !== 'leader' || agreed >= this.#known || this.#isProposing) return
    const inside = levelToRaise(this.#group.status(), agreed, this.#isExcused) ?? agreed
    const level = Math.min(inside, this.#knownOutside())
    if (level <= agreed) return
    this.#isProposing = true
    // If the proposal fails, the next update repeats it.
    this.#group.submit({ kind: 'feature', level }, () => (this.#isProposing = false))
  }
}
