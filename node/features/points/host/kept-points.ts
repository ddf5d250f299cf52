/**
 * Makes a recovery point of each kept copy, and deletes files that a point has made needless.
 *
 *   disks that were set aside by   become                 their files
 *   a restore                      a snapshot             are deleted at once
 *   a move                         a point of role kept   stay, and speed up a move back. Once the VM is back, or has left again, they
 *                                                         are deleted, and the point stays for SUPERSEDED_MS
 *   anything else                  a point of role kept   stay until an operator deletes them: their writes exist nowhere else
 *
 * Invariants: files are deleted only after their point is on disk, and the store has all of its chunks. A point of role kept ends with
 * its copy. It also ends while the copy's folder is not mounted, because its chunks may be in those files, and is made again afterwards.
 */
import { hash } from 'node:crypto'
import type { Clock } from '../../../../protocols/clock.ts'
import { compareEpochs, type Epoch } from '../../../../protocols/epoch.ts'
import { describeFailure } from '../../../../protocols/errors.ts'
import { newUlid, type VmId } from '../../../../protocols/ids.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { attempt, type Routine, sleep, waitFor } from '../../../base/routine.ts'
import { backoffMs } from '../../../base/tasks.ts'
import { type KeptCopy, lookUpDisks } from '../../../drivers/disks.ts'
import type { Drivers } from '../../../drivers/drivers.ts'
import type { Events } from '../../../base/events/event-log.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import { askHere } from '../../../toolkit/ask.ts'
import { writeSpec } from '../../../vm/spec/stored-spec.ts'
import { countMissingChunks } from '../../images/store/stored-chunks.ts'
import type { Stores } from './attachments.ts'
import type { Capturer } from './capturer.ts'
import { type Holding, type Holdings, imagesIn } from './holdings.ts'
import type { Loop, Rest } from '../../../toolkit/loops.ts'

type Ports = Stores & {
  readonly clock: Clock
  readonly drivers: Pick<Drivers, 'disks'>
  readonly events: Events
  readonly rpc: Rpc
  readonly vms: Pick<Vms, 'grantOf'>
}

/**
 * The lifetime of a recovery point that was made from disks that were set aside (a kept copy), once its VM has
 * continued from that state and the files of those disks are deleted.
 */
const SUPERSEDED_MS = 7 * 86_400_000
/**
 * The delay before the disks that a move has left are read, so that the CPU stays free for that move or for a move
 * back.
 */
const SETTLE_MS = 10_000
/**
 * The first and the longest backoff after consecutive failures. Each attempt may read whole disks, but a volume on
 * those disks stays lost until an attempt succeeds.
 */
const RETRY_MS = [10_000, 300_000] as const
/**
 * The polling interval of the loop that makes recovery points of disks that were set aside. Polling is needed, because
 * the driver does not announce such disks.
 */
const REST = { restMs: 1_000 }

export const KEPT_POINTS: Loop<{ points: { kept: KeptPoints }; vms: Vms }> = {
  name: 'kept-points',
  on: 'every-peer',
  outlastsRemoval: true,
  due: () => true,
  delayMs: 0,
  isFailing: ({ points }) => points.kept.isFailing(),
  retryMs: REST.restMs,
  run: ({ points, vms }) => (vms.isStarted ? points.kept.advance() : REST),
}

export class KeptPoints {
  readonly #ports: Ports
  readonly #holdings: Holdings
  readonly #capturer: Capturer
  /**
   * The backoff for making a recovery point of each kept copy (a VM's disks that were set aside), keyed by the copy's
   * name. `why` describes its last failure.
   */
  readonly #waits = new Map<string, { untilMs: number; why?: string; failures?: number }>()

  constructor(ports: Ports, holdings: Holdings, capturer: Capturer) {
    this.#ports = ports
    this.#holdings = holdings
    this.#capturer = capturer
  }

  /**
   * Returns `running` while disks that a restore has replaced have yet to become a recovery point, or the reason why
   * that has failed.
   */
  conversionOf(vm: VmId): 'running' | { readonly why: string } | undefined {
    const copy = this.#ports.drivers.disks.keptCopies().find((each) => each.vm === vm && isReplaced(each))
    if (copy === undefined) return undefined
    const why = this.#waits.get(copy.name)?.why
    return why === undefined ? 'running' : { why }
  }

  isFailing(): boolean {
    return this.#waits.values().some(({ why }) => why !== undefined)
  }

  /**
   * Performs the next due step: removes an obsolete recovery point, makes a recovery point of a kept copy (disks that a
   * move or a restore has set aside), or deletes such a copy's files.
   */
  *advance(): Routine<Rest | void> {
    const { clock, drivers, events } = this.#ports
    const copies = drivers.disks.keptCopies()
    const names = new Set(copies.map(({ name }) => name))
    for (const name of this.#waits.keys()) if (!names.has(name)) this.#waits.delete(name)
    const ended = this.#holdings.ofCopies().find(({ copy = '' }) => !names.has(copy))
    if (ended !== undefined)
      return yield* waitFor<void>((done) => this.#holdings.remove(ended.point.vm, [ended.point], done))
    const copy = copies.find((each) => this.#isDue(each) && this.#needsWork(each, copies))
    if (copy === undefined) return REST
    const outcome = yield* attempt(this.#work(copy))
    if (outcome.ok) return
    if (outcome.failure.code === 'BUSY') return yield* sleep(REST.restMs)
    const why = describeFailure(outcome.failure)
    const { failures = 0 } = this.#waits.get(copy.name) ?? {}
    if (failures === 0) events.record('disks-not-stored', { vm: copy.vm, copy: copy.name, why })
    const untilMs = clock.nowMs() + backoffMs(...RETRY_MS, failures)
    this.#waits.set(copy.name, { untilMs, why, failures: failures + 1 })
    refuse(outcome.failure)
  }

  #isDue(copy: KeptCopy): boolean {
    const nowMs = this.#ports.clock.nowMs()
    // Only disks left by a move may wait before they become a recovery point. Any other kept disks may have the newest
    // writes, which a failover cannot use until they are a point.
    const isOfMove = !isReplaced(copy) && copy.content.length > 0
    const wait = this.#waits.get(copy.name) ?? { untilMs: nowMs + (isOfMove ? SETTLE_MS : 0) }
    this.#waits.set(copy.name, wait)
    return nowMs >= wait.untilMs
  }

  #needsWork(copy: KeptCopy, all: readonly KeptCopy[]): boolean {
    const { drivers, vms } = this.#ports
    if (isReplaced(copy) || this.#holdingOf(copy) === undefined) return true
    const isBack = vms.grantOf(copy.vm) !== undefined && lookUpDisks(drivers.disks, copy.vm) === 'present'
    const own = all.filter(({ vm }) => vm === copy.vm).sort((a, b) => compareEpochs(epochOf(a), epochOf(b)))
    return copy.content.length > 0 && (isBack || own.at(-1) !== copy)
  }

  #holdingOf(copy: KeptCopy): Holding | undefined {
    const id = idOf(copy)
    return this.#holdings.of(copy.vm).find(({ point }) => point.id === id)
  }

  *#work(copy: KeptCopy): Routine {
    const holding = this.#holdingOf(copy)
    if (holding !== undefined) return yield* this.#deleteFiles(copy, holding)
    const record = copy.point ?? (yield* this.#guessRecord(copy))
    yield* this.#capturer.captureKept(copy, { ...record, id: idOf(copy) })
  }

  *#deleteFiles(copy: KeptCopy, { point, role }: Holding): Routine {
    for (const image of imagesIn(point)) {
      const chunks = yield* countMissingChunks(this.#ports, image)
      if (chunks > 0) refuse({ code: 'CHUNK_MISSING', image, chunks })
    }
    if (role === 'kept')
      yield* waitFor((done) => this.#holdings.add({ point, role: 'own', keepMs: SUPERSEDED_MS }, done))
    yield* waitFor((done) => this.#ports.drivers.disks.dropKeptCopy(copy.name, done))
  }

  /**
   * Builds the record for a kept copy (disks that stayed here after their VM left) of an older release, which stored no
   * spec with it. The VM's current spec is used, because the set of a VM's disks never changed in those releases.
   */
  *#guessRecord(copy: KeptCopy): Routine<NonNullable<KeptCopy['point']>> {
    const { spec } = yield* askHere(this.#ports, 'vm.show', { name: copy.vm })
    return { cause: 'kept', epoch: epochOf(copy), name: spec.name, spec: writeSpec(spec) }
  }
}

/**
 * Returns the epoch under which a VM last used these kept disks. An older release recorded it only in the copy's name.
 * If that name has no epoch, or the epoch of a recovered group, the copy counts as the oldest.
 */
function epochOf({ name, point, vm }: KeptCopy): Epoch {
  const [, home = 0, placement = 0] = (/^\.(\d+)\.(\d+)/.exec(name.slice(vm.length)) ?? []).map(Number)
  return point?.epoch ?? [0, home, 0, placement]
}

const isReplaced = ({ point }: KeptCopy): boolean => point?.cause === 'replaced'

/**
 * Derives a recovery point's id from its kept copy (the disks that a move or a restore has set aside). The id is the
 * same after a restart, so that a copy becomes only one point.
 */
function idOf({ atMs, name }: KeptCopy): string {
  const digest = hash('sha256', `${name} ${atMs}`, 'buffer')
  let at = 0
  return newUlid(Math.floor(atMs), () => (digest[at++] ?? 0) / 256)
}
