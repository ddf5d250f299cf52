/**
 * The planner's input, a snapshot of a site: plain values, without a clock, a spec or a log. Hosts and VMs are referred
 * to by id.
 */
import type { Words } from '../../../protocols/wording/phrases.ts'

export type Size = { readonly cpus: number; readonly memoryMiB: number; readonly diskBytes: number }

export type HostState =
  | 'awake'
  /**
   * The host takes no VM, and its VMs stay: it is unreachable, on its way to or from sleep, or drained without
   * `--move-vms`.
   */
  | 'closed'
  /** The host's VMs must move away. */
  | 'draining'
  /** The host's VMs must start elsewhere, as in a failover. */
  | 'lost'
  /** The host sleeps, and a step may wake it. A sleeping host that no step may wake is `closed`. */
  | 'asleep'

export type SnapshotHost = {
  readonly id: string
  readonly name: string
  readonly state: HostState
  /** The reason why the host takes no VM, if it is not `awake`. */
  readonly why?: Words
  /** The host's capacity. `cpus` counts cores. */
  readonly capacity: Size
  /**
   * The host's resources that are committed besides the snapshot's VMs: to reservations, and to moves in progress from
   * or to the host.
   */
  readonly held?: Size
  /**
   * The host's labels and `site`, which the `by` of an `apart` or `together` rule can name besides `host`. All hosts
   * that lack a label count as having the same value.
   */
  readonly labels?: Readonly<Record<string, string>>
  /** Whether a step may put the host to sleep. */
  readonly maySleep?: boolean
  /** The time since the host was last woken; absent if that was long ago. */
  readonly awakeMs?: number
  /** Whether the host's recent load is unknown. Such a host takes part in no move that balances load. */
  readonly isUnmeasured?: boolean
}

/**
 * An affinity or anti-affinity rule, called a tie. It holds between the VMs whose ties have the same `kind`, `group`
 * and `by`. Where their ties differ, the strictest settings hold for all.
 */
export type Tie = {
  readonly kind: 'apart' | 'together'
  readonly group: string
  /** The unit in which the VMs stay apart or together: `host`, or a key of the hosts' labels. */
  readonly by: string
  /** For `apart`, the most VMs that may share a host or label value. The default is 1. */
  readonly max?: number
  /** The weight of this `apart` or `together` rule, in points. A rule with a weight is soft. */
  readonly weight?: number
  /** Whether a VM of a lost host may break this `apart` or `together` rule. */
  readonly yieldsToFailover?: boolean
}

/**
 * The recorded load of a VM, with one value for each time step, the newest last; 0 where nothing is known. All series
 * of a snapshot have the same length.
 */
export type Load = {
  /** The cores that the VM used or waited for. */
  readonly cpu?: Float32Array
  /** The memory in use, in MiB. */
  readonly memory?: Float32Array
  /** The bytes read and written per second. */
  readonly disk?: Float32Array
}

export type SnapshotVm = {
  readonly id: string
  readonly name: string
  readonly size: Size
  /** The VM's host; absent if the VM needs a host. */
  readonly host?: string
  /**
   * For each host that cannot take the VM whatever else runs there, the reason. If the VM's own host is listed, the VM
   * breaks a rule.
   */
  readonly refusals?: ReadonlyMap<string, Words>
  /**
   * The VM's placement score for each host. Higher is better, and 100 points outweigh the difference between an empty
   * and a full host.
   */
  readonly scores?: ReadonlyMap<string, number>
  /** The hosts to which the VM moves only if it may not stay where it is. */
  readonly lastResorts?: readonly string[]
  readonly ties?: readonly Tie[]
  /** The reason why no step may move the VM, such as `is pinned`. */
  readonly stays?: string
  /** Whether the VM moves only off a draining or lost host, for instance because a move would restart its guest. */
  readonly movesOnlyIfForced?: boolean
  /** Whether the VM needs no spare capacity, because it stays down when its host is lost. */
  readonly needsNoSpare?: boolean
  /**
   * The host of the VM's synchronous copy, and the resources that the copy takes there. The VM takes them over if it
   * moves to that host.
   */
  readonly standby?: { readonly host: string; readonly size: Size }
  /** The bytes that a move would send. The default is the size of the VM's memory. */
  readonly moveBytes?: number
  /** The bytes that a move would send to each host that already holds a part of the VM's data. */
  readonly moveBytesTo?: ReadonlyMap<string, number>
  /** The number of the VM's recent failed moves, by destination. */
  readonly failures?: ReadonlyMap<string, number>
  /** The time since the VM's last move; absent if that was long ago. */
  readonly restedMs?: number
  readonly load?: Load
}

export type Snapshot = {
  /** The site's hosts. Of two equally good hosts, the planner chooses the earlier in this list. */
  readonly hosts: readonly SnapshotHost[]
  readonly vms: readonly SnapshotVm[]
  /** The time that one load value covers. If it is absent, load is not judged. */
  readonly stepMs?: number
  /** The number of hosts that must stay awake for Raft votes and synchronous copies. The default is 1. */
  readonly awakeMin?: number
}
