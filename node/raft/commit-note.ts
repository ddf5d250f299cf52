/**
 * Writes a group's commit index to disk soon after entries were applied (storage/raft-log.ts, `commitOp`), so that a
 * restarted peer knows its newest state without a leader. Invariant: a noted index was applied here, so it is
 * committed, and its entries were handed to the disk before the note.
 */
import { COMMIT_NOTE_MS } from '../../protocols/limits.ts'
import { commitOp } from '../../storage/raft-log.ts'
import type { Store } from '../../storage/store.ts'
import type { Tasks } from '../base/tasks.ts'

type Ports = {
  readonly store: Store
  readonly tasks: Tasks
  appliedIndex(): number
  /** The commit index in the newest write of the log. */
  written(): number
}

export class CommitNote {
  readonly #group: string
  readonly #ports: Ports
  #noted = 0

  constructor(group: string, ports: Ports) {
    this.#group = group
    this.#ports = ports
  }

  /** Called when entries were applied. */
  schedule(): void {
    this.#ports.tasks.soon('commit note', COMMIT_NOTE_MS, () => this.write())
  }

  write(): void {
    const index = this.#ports.appliedIndex()
    if (index <= Math.max(this.#noted, this.#ports.written())) return
    this.#noted = index
    this.#ports.store.write([commitOp(this.#group, index)], false, () => {})
  }
}
