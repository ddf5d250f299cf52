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

/** Term and index 0 mean nothing; the first entry of a group has index 1. */
export type Entry = { readonly term: number; readonly index: number } & (
  | { readonly kind: 'normal'; readonly data: Uint8Array }
  | { readonly kind: 'configuration'; readonly data: Uint8Array }
)

export type HardState = { readonly term: number; readonly vote: MemberId; readonly commit: number }

/** Lists are sorted by id. */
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
  /** Between the election timeouts of one follower and the next; absent: timeouts are random. */
  readonly staggerTicks?: number
}

/** `token` identifies the client's request, and comes back in `proposed` or `refused`. */
export type Proposal = { readonly token: number; readonly data: Uint8Array }

export type RaftEvent =
  /** `count` ticks, 1 by default. The host may sleep through ticks in which nothing is due: see `dueInTicks`. */
  | { readonly kind: 'tick'; readonly count?: number }
  | { readonly kind: 'message'; readonly message: Message }
  /** The proposals of one turn of the host (etcd's MsgProp); they are sent together. */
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
  /** The agreed timing, or this member's own. */
  | ({ readonly kind: 'timing' } & Timing)
  /** At the leader: heartbeats are this far apart from now on; 0 ends that. */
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
  /** Committed entries, in order, each once while the process runs. */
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

/** The records that were found on disk at start; genesis.ts makes the first ones. */
export type Recovered = {
  readonly hardState: HardState
  readonly snapshot: Snapshot
  readonly entries: readonly Entry[]
}

/**
 * The product sets the fields without `?`. The others are for simulations, which reach rare cases sooner with them, and
 * for scripts of the core. Their comments name the default.
 */
export type RaftConfig = {
  readonly cluster: string
  readonly group: string
  /** Raised by `raft recover`; messages of other generations are ignored. */
  readonly generation: number
  readonly self: MemberId
  /**
   * In ticks. The election timeout is random in [electionTicks, 2 x electionTicks). The event `timing` changes these
   * values.
   */
  readonly electionTicks: number
  readonly heartbeatTicks: number
  readonly staggerTicks?: number
  /** The newest feature level of this version. Default 0. */
  readonly level?: number
  /** In [0, 1); seeded by the host. */
  readonly dice: Dice
  /** A sole voter commits only what its learners in sync have, too (replication.ts). Default off. */
  readonly heldForLearner?: boolean
  /** Default LOG_ENTRIES_KEPT, SNAPSHOT_PART_BYTES. */
  readonly entriesKept?: number
  readonly snapshotPartBytes?: number
  /** Default 1, which makes concurrent proposals share a write. */
  readonly writesInFlight?: number
  /** Default on. */
  readonly preVote?: boolean
  readonly checkQuorum?: boolean
  readonly stepDownOnRemoval?: boolean
  /** Default `safe`. `lease-based` trusts clocks: it answers without a round of heartbeats while CheckQuorum holds. */
  readonly readOnly?: 'safe' | 'lease-based'
  /** Default off. If on, a change is checked only when it is applied, not when it is proposed. */
  readonly disableConfChangeValidation?: boolean
  /** Default INFLIGHT_APPENDS_MAX, INFLIGHT_APPEND_BYTES_MAX: MsgApps in flight to one member. */
  readonly maxInflightMsgs?: number
  readonly maxInflightBytes?: number
  /** Default APPEND_BYTES_MAX: bytes of entries in one MsgApp; the first entry is always sent. */
  readonly maxSizePerMsg?: number
  /** Default no bound: bytes of entries that are handed out and not applied; the first entry is always handed out. */
  readonly maxCommittedSizePerReady?: number
}
