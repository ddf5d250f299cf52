/**
 * Chooses the voters that may pass a request on to a group's leader when this peer has no path to it. Such a leader keeps
 * its majority, so no election follows, and waiting does not help.
 *
 * This peer cannot tell which voter has a path, so it asks all of them at once. That is safe: a read changes nothing, and
 * the group carries out the copies of a proposal only once (client-session.ts).
 */
import type { Clock } from '../../../protocols/clock.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { isQuorum } from '../../../protocols/raft/quorum.ts'
import type { Group } from './group.ts'

type Observed = Pick<Group<unknown, never>, 'heardLeader' | 'leader' | 'status'>

/** A peer waits this long for an election before it suspects its own path. */
const ELECTION_MS = 3_000

export const isSilence = ({ code }: Failure): boolean => code === 'TIMEOUT' || code === 'PEER_UNREACHABLE'

export class Detours {
  readonly #self: PeerId
  readonly #group: Observed
  readonly #clock: Clock
  readonly #isReachable: (peer: PeerId) => boolean
  /** The last time at which this peer heard a leader, and at which it knew one, perhaps only from another peer. */
  #heardMs: number
  #knownMs: number

  /** `isReachable`: whether membership and the transport can reach a peer. */
  constructor(self: PeerId, group: Observed, clock: Clock, isReachable: (peer: PeerId) => boolean) {
    this.#self = self
    this.#group = group
    this.#clock = clock
    this.#isReachable = isReachable
    this.#heardMs = clock.nowMs()
    this.#knownMs = clock.nowMs()
  }

  /** Notes whether this peer hears or knows a leader. It is called a few times a second. */
  update(): void {
    if (this.#group.heardLeader() !== '') this.#heardMs = this.#clock.nowMs()
    if (this.#group.leader !== '') this.#knownMs = this.#clock.nowMs()
  }

  /**
   * Returns the voters to ask in place of the leader. There are none unless this peer votes and has long heard no leader,
   * or has long not known who leads. Beyond its first hop a request takes no detour, which would multiply it.
   */
  instead(hops: number): PeerId[] {
    this.update()
    const longAgoMs = this.#clock.nowMs() - ELECTION_MS
    if (hops > 1 || this.#heardMs > longAgoMs) return []
    const voters = this.#reachableVoters()
    if (voters.includes(this.#self)) return voters.filter((voter) => voter !== this.#self)
    return hops === 0 && this.#knownMs <= longAgoMs ? voters : []
  }

  /** Returns the voters to ask if the peer `tried` stays silent. Only the peer whose request it is asks them. */
  after(tried: PeerId, hops: number): PeerId[] {
    return hops > 0 ? [] : this.#reachableVoters(tried).filter((voter) => voter !== this.#self)
  }

  /** Returns this peer, if it votes, and the reachable voters. Returns none if they are too few to have a leader. */
  #reachableVoters(without?: PeerId): PeerId[] {
    const { configuration } = this.#group.status()
    const isReached = (peer: PeerId): boolean =>
      peer !== without && (peer === this.#self || this.#isReachable(peer))
    if (!isQuorum(configuration, (member) => isReached(peerOf(member)))) return []
    return [...new Set(votersOf(configuration).map(peerOf))].filter(isReached)
  }
}
