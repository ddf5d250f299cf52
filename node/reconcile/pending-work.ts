/**
 * Stores the work that this peer has begun and whose end a log or a guest decides, so that the work outlives the
 * peer's process. node/features/vms/work-completion.ts has the loop that ends the records.
 *
 *   begin ─▶ held by its job ── the job ends, or the peer restarts ──▶ released ── decided ──▶ end
 *
 * Invariants: a proposal is sent only after its record is synced. Ending a record twice is harmless, so a deletion
 * need not reach the disk.
 */
import type { Clock } from '../../protocols/clock.ts'
import { codec } from '../../protocols/codec.ts'
import { imageId, name, ulid, vmId } from '../../protocols/ids.ts'
import { DISKS_MAX, WRITE_HANG_MS } from '../../protocols/limits.ts'
import { type Done, failed, must } from '../../protocols/outcome.ts'
import { list, type Of, record, tagged } from '../../protocols/shape.ts'
import { hasSum, withSum } from '../../storage/checksums.ts'
import { key } from '../../storage/keyspace.ts'
import type { Store } from '../../storage/store.ts'
import { attempt, type Routine, waitFor } from '../base/routine.ts'
import { orAfter } from '../base/tasks.ts'

/** `images` are the VM's disks, and its UEFI variables, user data and memory. They stay until the record ends. */
const proposal = record({ origin: ulid, name, images: list(imageId, DISKS_MAX + 3) })
const workShape = tagged({
  /** A log entry may give the VM `name` the disks of a recovery point or of an import. */
  disks: proposal,
  /** A log entry may create the VM `name` for a drill. That VM has to be deleted again. */
  drill: proposal,
  /** The site's pool may have reserved IP addresses for a VM that no log entry has given them to. */
  addresses: record({ origin: ulid }),
  /** This host has asked a guest to shut down, so the guest's end is not its own decision. */
  shutdown: record({ vm: vmId }),
})
const workRecord = codec('pending work', workShape)
export type Work = Of<typeof workShape>
export type Proposal = Extract<Work, { kind: 'disks' | 'drill' }>

export function keyOf(work: Work): string {
  if (work.kind === 'shutdown') return key('work', work.vm)
  return work.kind === 'addresses' ? key('work', work.origin) : key('work', work.origin, work.name)
}

type Ports = { readonly clock: Clock; readonly store: Store; readonly changed: () => void }

export class PendingWork {
  readonly #ports: Ports
  readonly #records = new Map<string, Work>()
  /** The ids of the proposals whose jobs or commands still run in this process. */
  readonly #held = new Set<string>()

  constructor(ports: Ports) {
    this.#ports = ports
    for (const [at, value] of ports.store.recovered(key('work')))
      if (hasSum(at, value)) this.#records.set(at, workRecord.decode(value))
  }

  proposals(): Proposal[] {
    return [...this.#records.values()].filter((work) => work.kind === 'disks' || work.kind === 'drill')
  }

  released(): Work[] {
    return [...this.#records.values()].filter(
      (work) => work.kind === 'shutdown' || !this.#held.has(work.origin),
    )
  }

  /**
   * Records a proposal that is about to be sent. The caller must call `release`, also after a failure.
   * @throws GodwitError DISK_FULL, IO or TIMEOUT, in which case the proposal must not be sent.
   */
  *beginProposal(work: Exclude<Work, { kind: 'shutdown' }>): Routine {
    this.#held.add(work.origin)
    const written = yield* attempt(waitFor<void>((done) => this.write(work, done)))
    if (!written.ok) this.end(work)
    must(written)
  }

  /**
   * Leaves the pending proposals with this origin to the background loop that completes unfinished work
   * (node/features/vms/work-completion.ts). The caller proposes nothing with that origin afterwards.
   */
  release(origin: string): void {
    if (this.#held.delete(origin)) this.#ports.changed()
  }

  end(work: Work): void {
    const at = keyOf(work)
    if (this.#records.delete(at)) this.#ports.store.write([{ kind: 'del', key: at }], false, () => {})
  }

  /** Stores a record. The record of a shutdown is not synced, because a power cut ends the guest too. */
  write(work: Work, done: Done<void>, afterMs = WRITE_HANG_MS): void {
    const { clock, store } = this.#ports
    const at = keyOf(work)
    const value = withSum(at, workRecord.encode(work))
    const late = (): void => done(failed({ code: 'TIMEOUT', what: 'a write to the data folder', afterMs }))
    this.#records.set(at, work)
    store.write(
      [{ kind: 'put', key: at, value }],
      work.kind !== 'shutdown',
      orAfter(clock, afterMs, late, done),
    )
  }
}
