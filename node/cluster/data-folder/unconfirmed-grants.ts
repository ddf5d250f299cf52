/**
 * Decides what a peer may do with the VMs in its data folder after `peer replace`. The folder may come from a backup:
 * since then a VM may have moved away or been deleted, and this host may have made a promise that the folder does not
 * contain.
 *
 *   May the peer act on VMs at all?
 *
 *     catching up ──both logs are applied here as far as their leaders were after the replacement──▶ caught up
 *          ▲                                                                                              │
 *          └──────────────── `raft recover` has started a new generation of a group ◀────────────────────┘
 *
 *     While it is catching up, the peer starts, stops, adopts and moves no VM. Running guests keep running.
 *
 *   May it start a certain VM? That depends on the VM's grant:
 *
 *     unconfirmed ──the site's log proves that the VM belongs here, or an operator confirms it──▶ confirmed
 *
 *     All grants in the folder start as unconfirmed. So does a VM that is moving when the peer has caught up: this host
 *     may have offered it to another one, under a promise that it has forgotten. An unconfirmed VM is not started; in
 *     all else it is treated as any other. grant-proof.ts tells what proves that a VM belongs here.
 *
 *   May it say to a recovered group that the grants in its folder are all that it has?
 *
 *     Only if nothing was missing from the folder, or a log from before that recovery has shown it the rest. Otherwise
 *     the group would cancel a move that this host has taken and forgotten, and the VM would return to older disks.
 *
 * The positions up to which the logs must be applied are stored (`floors`), because after a restart the peer applies
 * its log from an older state again. Positions of different generations cannot be compared, so after a recovery the new
 * leader is asked.
 */
import type { Epoch } from '../../../protocols/epoch.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { isIndexOf } from '../../../protocols/raft/genesis.ts'
import {
  unconfirmedIn,
  unconfirmedOp,
  confirmedOp,
  type Replaced,
  replacedIn,
  replacedOp,
} from '../../../storage/records.ts'
import type { Store } from '../../../storage/store.ts'
import { SingleFlight } from '../../base/single-flight.ts'
import type { GroupName } from '../../state/genesis.ts'

const GROUPS = ['site', 'mesh'] as const
/** A position in the log of one generation. */
export type LogPosition = { readonly generation: number; readonly index: number }

/** The view of the Raft groups that is needed to confirm this host's grants after `peer replace`. */
export type Evidence = {
  /** How far this peer has applied the group's log. */
  applied(group: GroupName): LogPosition
  /** Asks the group's leader for a position that includes everything committed before this call. */
  read(group: GroupName, done: Done<LogPosition>): void
  /**
   * Returns why the site's log does not confirm a VM's grant, which is this host's record that it may run the VM.
   * Returns undefined when the log places the VM here under the epoch of the grant and no move is in progress, or when
   * the VM has neither a record in the log nor a grant.
   */
  unconfirmed(vm: string): string | undefined
  /**
   * Returns why the group's record does not prove that a VM belongs here under `epoch`, or undefined if it does prove
   * that.
   */
  unproven(group: GroupName, epoch: Epoch): string | undefined
  /** VMs that the site's log places here while a move of theirs is in progress. */
  moving(): string[]
  /** Whether the group's log contains every grant that this host ever accepted, and this host has them all. */
  isComplete(group: GroupName): boolean
  /**
   * Called when a restriction that `peer replace` put on this host's VMs was lifted, so that the peer may act on more
   * than before.
   */
  changed(): void
}

export class UnconfirmedGrants {
  readonly #store: Store
  readonly #evidence: Evidence
  /** The record of `peer replace`. If the folder was never replaced, it is undefined and nothing is restricted. */
  #replaced: Replaced | undefined
  readonly #vms: Set<string>
  readonly #pending = new SingleFlight()

  constructor(store: Store, evidence: Evidence) {
    this.#store = store
    this.#evidence = evidence
    this.#replaced = replacedIn(store)
    this.#vms = new Set(unconfirmedIn(store))
  }

  /** Why the peer may not act on any VM yet; undefined once it has caught up. */
  whyCatchingUp(): string | undefined {
    const group = this.#groupBehind() ?? (this.#replaced?.moves === 'unknown' ? 'site' : undefined)
    return group && `this peer was replaced, and has not caught up with the ${group}'s group since`
  }

  /** Returns why the VM must not be started, or undefined if its grant is confirmed. */
  whyUnconfirmed(vm: string): string | undefined {
    if (!this.#vms.has(vm)) return undefined
    const why = this.#evidence.unconfirmed(vm) ?? 'it will be confirmed within seconds'
    return `its grant came with a data folder that was replaced, and is not confirmed yet: ${why}`
  }

  /** Returns why this host must not accept a new grant under `epoch` from the group's log, or undefined if it may. */
  whyUnproven(group: GroupName, epoch: Epoch): string | undefined {
    return this.#replaced && this.#evidence.unproven(group, epoch)
  }

  /** Whether this host can know of every VM that it had taken before the group was recovered. */
  knowsAll(group: GroupName): boolean {
    return this.#replaced === undefined || this.#replaced.newest === true || this.#isComplete(group)
  }

  /** Confirms this host's grant, because an operator has stated that the VM runs on no other host. */
  confirm(vm: string): void {
    if (!this.#vms.delete(vm)) return
    this.#store.write([confirmedOp(vm)], true, () => this.#evidence.changed())
  }

  /**
   * Tracks how far the Raft logs have caught up after `peer replace`, and confirms those of this host's grants that the
   * logs prove. It is called whenever the groups' states may have changed.
   */
  update(): void {
    if (this.#replaced === undefined) return
    for (const group of GROUPS)
      if (!this.#hasFloor(group)) this.#pending.run(group, (done) => this.#readFloor(group, done))
    // `#replaced` is read again, because `#readFloor` updates it synchronously if this peer is the leader.
    const replaced = this.#replaced
    if (replaced === undefined || this.#groupBehind() !== undefined) return
    if (replaced.moves !== 'doubted')
      return this.#pending.run('moves', (done) => this.#addMoving(replaced, done))
    for (const group of GROUPS) if (!this.#isComplete(group)) this.#complete(group)
    const confirmed = [...this.#vms].filter((vm) => this.#evidence.unconfirmed(vm) === undefined)
    if (confirmed.length === 0) return
    for (const vm of confirmed) this.#vms.delete(vm)
    // The write is not synced, because after a crash this host's permissions (grants) to run these VMs are simply
    // confirmed again.
    this.#store.write(confirmed.map(confirmedOp), false, () => {})
    this.#evidence.changed()
  }

  /**
   * Marks the VMs that are moving as unconfirmed. It runs once, before the peer acts on any VM, so these moves include
   * every offer of a VM to another host that this host has forgotten.
   */
  #addMoving(replaced: Replaced, done: () => void): void {
    const moving = this.#evidence.moving()
    const next = { ...replaced, moves: 'doubted' as const }
    this.#store.write([replacedOp(next), ...moving.map(unconfirmedOp)], true, (outcome) => {
      done()
      if (!outcome.ok) return
      for (const vm of moving) this.#vms.add(vm)
      this.#replaced = next
      this.#evidence.changed()
    })
  }

  #isComplete(group: GroupName): boolean {
    return this.#replaced?.complete?.[group] === true
  }

  #complete(group: GroupName): void {
    const replaced = this.#replaced
    if (replaced === undefined || !this.#evidence.isComplete(group)) return
    const known = replaced.complete ?? { mesh: false, site: false }
    this.#replaced = { ...replaced, complete: { ...known, [group]: true } }
    // The write is not synced, because after a crash the group's `complete` flag is derived from the log again.
    this.#store.write([replacedOp(this.#replaced)], false, () => {})
  }

  /** Returns a group whose log this peer has not yet applied far enough, if there is one. */
  #groupBehind(): GroupName | undefined {
    const floors = this.#replaced?.floors
    if (floors === undefined) return undefined
    return GROUPS.find(
      (group) => !this.#hasFloor(group) || this.#evidence.applied(group).index < floors[group],
    )
  }

  /** Returns whether the log index to catch up to is known for the generation that this peer follows. */
  #hasFloor(group: GroupName): boolean {
    const { floors, generations } = this.#replaced as Replaced
    const { generation } = this.#evidence.applied(group)
    if (floors[group] === 0) return false
    return generations === undefined
      ? isIndexOf(generation, floors[group])
      : generations[group] === generation
  }

  #readFloor(group: GroupName, done: () => void): void {
    this.#evidence.read(group, (outcome) => {
      done()
      const replaced = this.#replaced
      // An answer from another generation is ignored. While a group has two generations, the leader may belong to the
      // other generation.
      const isSame = outcome.ok && outcome.value.generation === this.#evidence.applied(group).generation
      if (!isSame || replaced === undefined) return
      const { generation, index } = outcome.value
      const generations = replaced.generations ?? { mesh: 0, site: 0 }
      const next = {
        ...replaced,
        floors: { ...replaced.floors, [group]: Math.max(1, index) },
        generations: { ...generations, [group]: generation },
      }
      this.#replaced = next
      // The log index that the leader has confirmed is synced to disk before the peer acts on the log. Otherwise the
      // peer would accept an older state of the log after a restart.
      this.#store.write([replacedOp(next)], true, () => this.#evidence.changed())
    })
  }
}
