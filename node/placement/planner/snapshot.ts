/** What the planner knows of a site: plain values, without a clock, a spec or a log. Hosts and VMs are referred to by id. */
import type { Words } from '../../../protocols/phrases.ts'

export type Size = { readonly cpus: number; readonly memoryMiB: number; readonly diskBytes: number }

export type HostState =
  | 'awake'
  /** It takes no VM, and its VMs stay: it is unreachable, on its way to or from sleep, or drained without `--move-vms`. */
  | 'closed'
  /** Its VMs have to move away. */
  | 'draining'
  /** Its VMs have to start elsewhere, as in a failover. */
  | 'lost'
  /** A step may wake it. One that no step may wake is `closed`. */
  | 'asleep'

export type SnapshotHost = {
  readonly id: string
  readonly name: string
  readonly state: HostState
  /** Why it takes no VM, unless it is awake. */
  readonly why?: Words
  /** `cpus` are cores. */
  readonly capacity: Size
  /** Committed to what is not in the snapshot's VMs: reservations, and the ends of moves in progress. */
  readonly held?: Size
  /** What the `by` of a tie can name besides `host`: its labels, and `site`. Hosts without the label count as one place. */
  readonly labels?: Readonly<Record<string, string>>
  /** A step may put it to sleep. */
  readonly maySleep?: boolean
  /** Since it was last woken. Absent: long ago. */
  readonly awakeMs?: number
  /** Its recent load is unknown, so it takes part in no move for load. */
  readonly isUnmeasured?: boolean
}

/** A rule between the VMs that have a tie of the same kind, group and `by`. Where they differ, the strictest terms hold for all. */
export type Tie = {
  readonly kind: 'apart' | 'together'
  readonly group: string
  /** `host`, or a key of the hosts' labels. */
  readonly by: string
  /** Of `apart`: VMs in one place; 1 when absent. */
  readonly max?: number
  /** In points. It makes the tie soft. */
  readonly weight?: number
  /** A VM of a lost host may break it. */
  readonly yieldsToFailover?: boolean
}

/** One value for each step, the newest last; 0 where nothing is known. All series of a snapshot have the same length. */
export type Load = {
  /** Cores that it used or waited for. */
  readonly cpu?: Float32Array
  /** MiB in use. */
  readonly memory?: Float32Array
  /** Bytes read and written in a second. */
  readonly disk?: Float32Array
}

export type SnapshotVm = {
  readonly id: string
  readonly name: string
  readonly size: Size
  /** Absent: it needs one. */
  readonly host?: string
  /** Why a host cannot take it, whatever else runs there. If its own host is among them, it breaks a rule. */
  readonly refusals?: ReadonlyMap<string, Words>
  /** Points by host; higher is better, and 100 outweigh the difference between an empty and a full host. */
  readonly scores?: ReadonlyMap<string, number>
  /** Hosts to which it moves only if it may not stay where it is. */
  readonly lastResorts?: readonly string[]
  readonly ties?: readonly Tie[]
  /** Why no step may move it, such as `is pinned`. */
  readonly stays?: string
  /** It moves only off a draining or lost host, for instance because a move would restart its guest. */
  readonly movesOnlyIfForced?: boolean
  /** No room is kept for it: it stays down when its host is lost. */
  readonly needsNoSpare?: boolean
  /** Its synchronous copy, and what that takes there. The VM takes this room over when it goes to that host. */
  readonly standby?: { readonly host: string; readonly size: Size }
  /** What a move would send; its memory when absent. */
  readonly moveBytes?: number
  /** The same for hosts that hold a part of its data. */
  readonly moveBytesTo?: ReadonlyMap<string, number>
  /** Moves that have failed lately, by destination. */
  readonly failures?: ReadonlyMap<string, number>
  /** Since its last move. Absent: long ago. */
  readonly restedMs?: number
  readonly load?: Load
}

export type Snapshot = {
  /** Of two equal hosts the earlier one is chosen. */
  readonly hosts: readonly SnapshotHost[]
  readonly vms: readonly SnapshotVm[]
  /** Time that one value of a load covers. Without it, load is not judged. */
  readonly stepMs?: number
  /** Hosts that have to stay awake, for votes and copies; 1 when absent. */
  readonly awakeMin?: number
}
