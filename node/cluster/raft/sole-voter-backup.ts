/**
 * Decides when the state of a group with a single voter is backed up, and when the backup is deleted.
 * storage/raft-salvage.ts explains why the backup is needed.
 */
import type { Timer } from '../../../protocols/clock.ts'
import { COPY_MS } from '../../../protocols/limits.ts'
import { isSoleVoter } from '../../../protocols/raft/configuration.ts'
import type { Configuration, RaftEffect, Recovered, Snapshot } from '../../../protocols/raft/types.ts'
import type { LogOwner } from '../../../storage/raft-log.ts'
import { copyOp, dropCopyOp, invalidatesCopy } from '../../../storage/raft-salvage.ts'
import type { Op, Store } from '../../../storage/store.ts'
import type { Tasks } from '../../base/tasks.ts'

const MIB = 1024 ** 2

type Ports = {
  readonly store: Store
  readonly tasks: Tasks
  /** The applied index, and the configuration in force there. */
  at(): { readonly index: number; readonly configuration: Configuration }
  /** Returns a snapshot of the state, or undefined if the state is too large. */
  capture(): Snapshot | undefined
}

export class SoleVoterBackup {
  readonly #group: string
  readonly #owner: LogOwner
  readonly #ports: Ports
  /** The index of the newest configuration change in the log. Until it is applied, the group may have other voters. */
  #changeIndex: number
  /** Index of the newest backup since this peer started. */
  #backedUpIndex = -1
  /** The delay between the first Raft log entry that the backup of the group's state lacks and the next backup. */
  #waitMs = COPY_MS
  #timer: Timer | undefined

  constructor(group: string, owner: LogOwner, { entries, snapshot }: Recovered, ports: Ports) {
    this.#group = group
    this.#owner = owner
    this.#ports = ports
    this.#changeIndex = entries.findLast(({ kind }) => kind === 'configuration')?.index ?? snapshot.index
  }

  /** Schedules a backup of the sole voter's Raft state if one is due. It is called after log entries were applied. */
  schedule(): void {
    if (this.#timer !== undefined || !this.#isDue()) return
    this.#timer = this.#ports.tasks.after(this.#waitMs, () => {
      this.#timer = undefined
      this.write()
    })
  }

  write(): void {
    const snapshot = this.#isDue() ? this.#ports.capture() : undefined
    if (snapshot === undefined) return
    this.#backedUpIndex = snapshot.index
    this.#waitMs = COPY_MS * Math.max(1, Math.ceil(snapshot.data.length / MIB))
    // The backup of the Raft group's state is not synced. The next synced write flushes it, and an older backup does no
    // harm.
    this.#ports.store.write([copyOp(this.#group, this.#owner, snapshot)], false, () => {})
  }

  /**
   * Returns the operations that delete the backup of a sole voter's state, if this write of the log invalidates it.
   * They must go into the same batch as the write.
   */
  dropped(effect: RaftEffect & { kind: 'store' }): Op[] {
    if (!invalidatesCopy(effect)) return []
    const changes = effect.entries.filter(({ kind }) => kind === 'configuration')
    this.#changeIndex = Math.max(effect.snapshot?.index ?? 0, ...changes.map(({ index }) => index))
    this.#backedUpIndex = -1
    // The next backup of the Raft group's state is written without delay, because a damaged log without a backup is
    // treated as if the group had several voters.
    this.#waitMs = 0
    this.#timer?.cancel()
    this.#timer = undefined
    return [dropCopyOp(this.#group)]
  }

  #isDue(): boolean {
    const { index, configuration } = this.#ports.at()
    const isAlone = isSoleVoter(configuration, this.#owner.member)
    return isAlone && index >= this.#changeIndex && index > this.#backedUpIndex
  }
}
