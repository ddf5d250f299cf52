/**
 * Events and effects of the Raft core: `step(raft, event) -> effects` (raft.ts). Names are etcd's.
 *
 * The host (node/cluster/raft/core-driver.ts) performs effects in order. A `send` with `after` leaves only when the write of
 * that token is durable; the completion of the write comes back as `stored`. Messages and writes are otherwise
 * independent, so the simulator may delay, reorder or lose them.
 */
import type { Dice } from '../clock.ts'
import type { MemberId } from './member.ts'
import type { Message } from './messages.ts'

/** An entry of the Raft log. Term 0 and index 0 stand for no entry; the first entry of a group has index 1. */
export type Entry = { readonly term: number; readonly index: number } & (
  | { readonly kind: 'normal'; readonly data: Uint8Array }
  | { readonly kind: 'configuration'; readonly data: Uint8Array }
)

export type HardState = { readonly term: number; readonly vote: MemberId; readonly commit: number }

/** The voters and learners of a group. Each list is sorted by member id. */
export type Configuration = {
  readonly voters: readonly MemberId[]
  /** The old voters, whose majority must agree as well; empty unless the configuration is joint. */
  readonly votersOutgoing: readonly MemberId[]
  readonly learners: readonly MemberId[]
  /** Outgoing voters that become learners when the joint configuration is left. */
  readonly learnersNext: readonly MemberId[]
  /** The leader proposes to leave the joint configuration as soon as it is in force. */
  readonly autoLeave: boolean
}

export type Snapshot = {
  readonly index: number
  readonly term: number
  readonly configuration: Configuration
  /** The state machine at `index`. */
  readonly data: Uint8Array
}

/**
 * etcd's ConfChangeV2. `auto`: one change is simple, and several make a joint configuration that is left automatically.
 * `implicit`: joint, left automatically. `explicit`: joint until a change with `auto` and no changes leaves it.
 */
export type ConfigurationChange = {
  readonly transition: 'auto' | 'implicit' | 'explicit'
  readonly changes: readonly SingleChange[]
}

export type SingleChange = {
  readonly kind: 'add-node' | 'add-learner-node' | 'remove-node' | 'update-node'
  readonly peer: MemberId
}

export type Timing = {
  readonly heartbeatTicks: number
  readonly electionTicks: number
  /** The gap between the election timeouts of one follower and the next. If it is absent, timeouts are random. */
  readonly staggerTicks?: number
}

/** `token` identifies the client's request, and comes back in `proposed` or `refused`. */
export type Proposal = { readonly token: number; readonly data: Uint8Array }

export type RaftEvent =
  /**
   * `count` ticks have passed, 1 by default. The host may sleep through ticks in which nothing is due: see
   * `dueInTicks`.
   */
  | { readonly kind: 'tick'; readonly count?: number }
  | { readonly kind: 'message'; readonly message: Message }
  /** A batch of proposals that the host collected in one turn (etcd's MsgProp). They are sent to the followers together. */
  | { readonly kind: 'propose'; readonly proposals: readonly Proposal[] }
  | { readonly kind: 'propose-change'; readonly token: number; readonly change: ConfigurationChange }
  /** A linearizable read, answered by `read-ready` or `refused`. */
  | { readonly kind: 'read'; readonly token: number }
  /** The storage write `token` is durable. */
  | { readonly kind: 'stored'; readonly token: number }
  /** The state machine has applied everything up to `index`. */
  | { readonly kind: 'applied'; readonly index: number }
  /** The host's snapshot of its state machine at `index`; entries before it can be compacted. */
  | { readonly kind: 'compact'; readonly index: number; readonly data: Uint8Array }
  /** Committed entries from any peer (committed-entries.ts). */
  | { readonly kind: 'learn'; readonly entries: readonly Entry[] }
  | { readonly kind: 'learn-snapshot'; readonly snapshot: Snapshot }
  /** The connection to `peer` is lost, and with it all messages in flight. */
  | { readonly kind: 'unreachable'; readonly peer: MemberId }
  /** The result of a snapshot that was sent by other means than MsgSnap. */
  | { readonly kind: 'report-snapshot'; readonly peer: MemberId; readonly status: 'finish' | 'failure' }
  /** Transfers leadership to the voter `to`; a follower forwards it. With a `token` a refusal is reported. */
  | { readonly kind: 'transfer'; readonly token?: number; readonly to: MemberId }
  /** The leader is gone for sure: this member may vote before the election timeout. */
  | { readonly kind: 'forget-leader' }
  /** Campaigns as if the election timeout had passed. */
  | { readonly kind: 'campaign' }
  /**
   * The host cannot apply any more entries (features.ts). The member still stores and votes, but never leads or answers
   * reads.
   */
  | { readonly kind: 'halt' }
  /** Sets the heartbeat and election timing, to the values that the group agreed on or that this member chose. */
  | ({ readonly kind: 'timing' } & Timing)
  /** Sets the longer heartbeat interval of an idle leader. 0 restores the normal interval. */
  | { readonly kind: 'rest'; readonly ticks: number }

export type RaftEffect =
  | { readonly kind: 'send'; readonly message: Message; readonly after?: number }
  /**
   * One atomic, synced write. `entries` replace the stored ones from their first index on; a snapshot replaces all
   * entries up to `compactTo`.
   */
  | {
      readonly kind: 'store'
      readonly token: number
      readonly hardState?: HardState
      readonly entries: readonly Entry[]
      readonly snapshot?: Snapshot
      /** Stored entries up to this index may be deleted. */
      readonly compactTo?: number
      /**
       * Stored entries from this index on must be deleted before `entries` are written. Absent when there are none, so
       * that a normal append does not read the store. 0 for another member's snapshot, which replaces all entries.
       */
      readonly dropFrom?: number
    }
  /** Committed entries to apply in order. Each entry is emitted once in the life of the process. */
  | { readonly kind: 'apply'; readonly entries: readonly Entry[] }
  /** Replaces the state machine by the snapshot; comes before later entries. */
  | { readonly kind: 'restore'; readonly snapshot: Snapshot }
  | { readonly kind: 'proposed'; readonly token: number; readonly index: number; readonly term: number }
  | { readonly kind: 'read-ready'; readonly token: number; readonly index: number }
  | {
      readonly kind: 'refused'
      readonly token: number
      readonly why: RefusalWhy
      /** For `change-invalid`: the rule that the change breaks. */
      readonly detail?: string
      readonly leader: MemberId
    }
  /** Role, term or leader changed. */
  | { readonly kind: 'role'; readonly role: Role; readonly term: number; readonly leader: MemberId }
  /** The group has a newer generation (`raft recover`): this log must be quarantined, and a new member started. */
  | { readonly kind: 'superseded'; readonly generation: number }

/**
 * `no-op`: the leader has not committed an entry of its term yet, but will soon. `transferring`: another member is
 * about to lead. `not-voter`: the target of a transfer cannot lead. `too-large` and `change-invalid` will be refused by
 * every leader.
 */
export type RefusalWhy =
  | 'not-leader'
  | 'busy'
  | 'change-pending'
  | 'change-invalid'
  | 'no-op'
  | 'too-large'
  | 'transferring'
  | 'not-voter'

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader'

/** The records that were found on disk at start. For a new group, genesis.ts creates them. */
export type Recovered = {
  readonly hardState: HardState
  readonly snapshot: Snapshot
  readonly entries: readonly Entry[]
}

/**
 * The options of a Raft member. The product sets the required fields. The optional fields are for simulations, which
 * reach rare cases sooner with them, and for scripted tests of the core.
 */
export type RaftConfig = {
  readonly cluster: string
  readonly group: string
  /** The group's generation, which `raft recover` raises. Messages of other generations are ignored. */
  readonly generation: number
  readonly self: MemberId
  /**
   * The initial timing, which the event `timing` changes. The election timeout is random in [electionTicks, 2 x
   * electionTicks).
   */
  readonly electionTicks: number
  readonly heartbeatTicks: number
  readonly staggerTicks?: number
  /** The newest feature level of this version. Default 0. */
  readonly level?: number
  /** The source of random numbers in [0, 1), which the host seeds. */
  readonly dice: Dice
  /** Whether a sole voter commits an entry only once its in-sync learners have it too (replication.ts). Off by default. */
  readonly heldForLearner?: boolean
  /**
   * The number of entries kept in the log before a snapshot's index, LOG_ENTRIES_KEPT by default. `snapshotPartBytes`
   * defaults to SNAPSHOT_PART_BYTES.
   */
  readonly entriesKept?: number
  readonly snapshotPartBytes?: number
  /** The most disk writes in flight. The default is 1, which makes concurrent proposals share a write. */
  readonly writesInFlight?: number
  /** `preVote`, `checkQuorum` and `stepDownOnRemoval` are on by default. */
  readonly preVote?: boolean
  readonly checkQuorum?: boolean
  readonly stepDownOnRemoval?: boolean
  /**
   * How reads are confirmed, `safe` by default. `lease-based` trusts clocks: it answers without a round of heartbeats
   * while CheckQuorum holds.
   */
  readonly readOnly?: 'safe' | 'lease-based'
  /** If set, a configuration change is checked only when it is applied, not when it is proposed. Off by default. */
  readonly disableConfChangeValidation?: boolean
  /** The limits on MsgApps in flight to one member. They default to INFLIGHT_APPENDS_MAX and INFLIGHT_APPEND_BYTES_MAX. */
  readonly maxInflightMsgs?: number
  readonly maxInflightBytes?: number
  /** The most bytes of entries in one MsgApp, APPEND_BYTES_MAX by default. The first entry is sent whatever its size. */
  readonly maxSizePerMsg?: number
  /**
   * The most bytes of entries that are passed to the state machine and not yet applied, unlimited by default. The first
   * entry is passed whatever its size.
   */
  readonly maxCommittedSizePerReady?: number
}
