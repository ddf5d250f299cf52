/**
 * Reports who leads this peer's groups, and why an election was held:
 *
 *   follower ─no leader was heard─▶ pre-candidate ─▶ candidate ─▶ leader
 *       └────the leader handed over────────────────────▲
 */
import type { PeerId } from '../../../protocols/ids.ts'
import type { Role } from '../../../protocols/raft/types.ts'
import type { Events } from '../../base/events/event-log.ts'

type Dependencies = {
  readonly events: Events
  /**
   * Returns a peer's name, or undefined until the log has delivered it. A joining peer hears its leader before it has
   * the log.
   */
  readonly nameOf: (peer: PeerId) => string | undefined
}

export type Led = {
  readonly group: string
  readonly role: Role
  readonly leader: PeerId
  readonly term: number
  readonly voters: number
}

/** A group without a leader is reported after this time. An election takes only seconds, even over a slow link. */
const LEADERLESS_MS = 15_000

/**
 * The last observed state of a group. `isReported` means that its lack of a leader was reported. `isNews` means that
 * its new leader is yet to be reported.
 */
type Seen = {
  role: Role
  leader: PeerId
  isTransfer: boolean
  sinceMs: number
  isReported: boolean
  isNews: boolean
}

export class Leadership {
  readonly #deps: Dependencies
  readonly #seen = new Map<string, Seen>()

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  /** Records events about a group's leader. It is called at each change of role or leader, and every few seconds. */
  update({ group, role, leader, term, voters }: Led, nowMs: number): void {
    const { events, nameOf } = this.#deps
    const seen = this.#seen.get(group) ?? {
      role: 'follower',
      leader: '',
      isTransfer: false,
      sinceMs: nowMs,
      isReported: false,
      isNews: false,
    }
    this.#seen.set(group, seen)
    if (role === 'candidate') seen.isTransfer ||= seen.role === 'follower'
    if (role === 'pre-candidate') seen.isTransfer = false
    if (role === 'leader' && seen.role !== 'leader') {
      const why =
        voters === 1
          ? 'it has the only vote'
          : seen.isTransfer
            ? 'the leader before it handed over'
            : 'no leader was heard'
      events.record('leader-elected', { group, term, why })
    }
    seen.isNews =
      role !== 'leader' && (seen.isNews || (leader !== '' && (leader !== seen.leader || seen.isReported)))
    const name = seen.isNews && leader !== '' ? nameOf(leader) : undefined
    if (name !== undefined) {
      seen.isNews = false
      events.record('leader-changed', { group, term, leader: name })
    }
    seen.role = role
    if (leader === '') {
      const forMs = nowMs - seen.sinceMs
      if (forMs < LEADERLESS_MS || seen.isReported) return
      seen.isReported = true
      return events.record('group-leaderless', { group, seconds: Math.round(forMs / 1_000) })
    }
    Object.assign(seen, { leader, sinceMs: nowMs, isReported: false, isTransfer: false })
  }
}
