/**
 * Makes recovery points: of a VM of this host, of disks that were set aside, and of the state to which a VM is
 * restored. It reads disks through the same capture as moves do, so a point and a move each continue from the changes
 * that the other has stored.
 *
 *   capture the disks ─▶ store variables and user data ─▶ check that all images are still here ─▶ sync the record
 *
 * Invariant: a point that is returned to the caller is complete. A crash before that leaves only images without a
 * reference.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { compareEpochs, type Epoch, printEpoch } from '../../../../protocols/epoch.ts'
import { type DiskState, imagesOf } from '../../../../protocols/disk-state.ts'
import { type ImageId, newUlid, type VmId } from '../../../../protocols/ids.ts'
import { type Done, must, refuse, refuseIf } from '../../../../protocols/outcome.ts'
import {
  attachedTo,
  type Cause,
  contentOf,
  type Origin,
  type Point,
  withoutMemory,
} from '../../../../protocols/points.ts'
import type { Grant } from '../../../../storage/records.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'
import type { CapturedDisk, KeptCopy } from '../../../drivers/disks.ts'
import type { Drivers } from '../../../drivers/drivers.ts'
import type { Moment, Taken } from '../../../drivers/moment.ts'
import { asRunning } from '../../../vm/spec/changed-spec.ts'
import { specOf, writeSpec } from '../../../vm/spec/stored-spec.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { UserDataFiles } from '../../../vm/user-data/user-data-files.ts'
import type { IncompleteImages } from '../../images/store/incomplete-images.ts'
import type { Reservation } from '../../images/store/quota.ts'
import { readManifest } from '../../images/store/stored-chunks.ts'
import { readBytes, restoreUserData, storeBytes, type Stores } from './attachments.ts'
import { chainsAfter, hasRoomForStep } from './delta-chains.ts'
import { type Holding, type Holdings, imagesIn } from './holdings.ts'
import { describing } from '../../../vm/disk-slots.ts'
import type { SnapshotTerms } from '../../../reconcile/wanted-state.ts'
import type { DiskRevision } from '../../../../protocols/fleets.ts'
import type { Use } from '../../images/store/references.ts'

export type CapturerPorts = Stores & {
  readonly clock: Clock
  readonly dice: () => number
  readonly drivers: Drivers
  readonly userData: UserDataFiles
  readonly vms: Pick<Vms, 'capture' | 'grantOf' | 'startedSpec'>
  /** Returns the fleet revision of a VM's disks, or `undefined` for a VM that is in no fleet. */
  revisionOf(vm: VmId): DiskRevision | undefined
  /** Returns what a scheduled point must say about the VM's home, for the way back after the loss of the site. */
  homeOf(spec: string): Pick<Point, 'byDefault' | 'host'>
  /** Provides the VM's user data with its secrets sealed so that the holders of its replicas can open them. */
  forReplicas(vm: VmId, userData: string, done: Done<string>): void
  readonly isDamaged: (image: ImageId) => boolean
  readonly incomplete: Pick<IncompleteImages, 'has' | 'refusal'>
  /**
   * Returns whether all peers that may receive or read a recovery point of this peer support points that are stored as
   * deltas.
   */
  readonly mayUseDeltas: () => boolean
  readonly use: (...images: string[]) => Use
  readonly discard: (images: readonly string[]) => void
  /** Reserves space in the store, and frees space first if necessary. Fails with QUOTA if that is not enough. */
  reserve(what: string, bytes: number, done: Done<Reservation>): void
}

/** A request for a recovery point. Without `keepMs`, the point is kept until an operator deletes it. */
export type Order = Pick<Point, 'snapshot' | 'description'> & {
  readonly cause: Cause
  readonly keepMs?: number
  readonly moment?: Moment
}

type Draft = Omit<Point, 'disks' | 'lineage' | 'number'> & {
  readonly disks: DiskState
  readonly lineage?: Point['lineage']
}

type HoldingOptions = Omit<Holding, 'point' | 'storedMs'>
/** The UEFI variables of a guest, if it has any. */
type Variables = Uint8Array | undefined

/**
 * The space that is reserved for a new recovery point. The chunk store leaves a share of the disk to guests
 * (node/features/images/store/quota.ts).
 */
const POINT_BYTES = 1024 ** 2
/** The lifetime of the recovery point that records a restore in a VM's history. */
const RESTORE_KEEP_MS = 86_400_000

export class Capturer {
  readonly #ports: CapturerPorts
  readonly #holdings: Holdings
  readonly #inProgress = new Set<VmId>()
  /** The fleet revisions of disks that restores are replacing, by `keyOf`. After a restart of the peer they are unknown. */
  readonly #replaced = new Map<string, DiskRevision>()

  constructor(ports: CapturerPorts, holdings: Holdings) {
    this.#ports = ports
    this.#holdings = holdings
  }

  isCapturing(vm: VmId): boolean {
    return this.#inProgress.has(vm)
  }

  /** Makes a recovery point of a VM. Fails with BUSY while the VM is being started, stopped, captured or handed over. */
  *capture(vm: VmId, { keepMs, moment, ...order }: Order): Routine<Point> {
    const { clock, dice, drivers, vms } = this.#ports
    const grant = vms.grantOf(vm) ?? refuse({ code: 'NOT_GRANTED', vm, why: 'this host holds no grant' })
    const { epoch, name } = grant
    refuseIf(drivers.whyNotCaptured(vm))
    if (this.#inProgress.has(vm)) refuse({ code: 'BUSY', vm: name, by: 'another recovery point' })
    this.#inProgress.add(vm)
    let room: Reservation | undefined
    let taken: Taken = {}
    const note = (now: Taken): void => {
      taken = now
      moment?.taken?.(now)
    }
    try {
      const isLeaving = order.cause === 'backup' || order.cause === 'export'
      if (!isLeaving) room = yield* this.#reserveRoom(name)
      // The time is read before the capture, so that the point contains everything that the guest has written by that
      // time.
      const atMs = Math.round(clock.wallMs())
      const { renewal, spec: granted } = vms.grantOf(vm) ?? grant
      // During a fleet update, the recovery point gets the VM's old spec until the disks have been replaced.
      const spec = renewal && renewal.id !== drivers.disks.renewalOf(vm) ? renewal.was : granted
      const revision = this.#ports.revisionOf(vm)
      const started = vms.startedSpec(vm)
      const id = newUlid(atMs, dice)
      const isOfSeries = order.cause === 'schedule' && this.#ports.mayUseDeltas()
      const after = isOfSeries ? this.#previousOfSeries(grant) : undefined
      using _after = this.#ports.use(...(after === undefined ? [] : imagesIn(after)))
      const terms = {
        ...moment,
        ...(isLeaving && { isLeaving }),
        ...(isOfSeries && { series: { id, after } }),
      }
      const { disks, guest } = yield* waitFor<{ disks: CapturedDisk[]; guest: Draft['guest'] }>((done) =>
        vms.capture(vm, done, { ...terms, taken: note }),
      )
      // The previous point is looked up again, because its deltas may have been hashed into whole images meanwhile.
      const deltas = after && chainsAndStep(disks, this.#holdings.find(after)?.point ?? after)
      using _deltas = this.#ports.use(...imagesOf(contentOf([], deltas)))
      const home = order.cause === 'schedule' && this.#ports.homeOf(spec)
      const captured = { id, vm, name, epoch, atMs, guest, spec, disks, ...deltas, ...home }
      const draft = { ...captured, ...order, ...(revision && { revision }), ...partsOf(taken, spec, started) }
      const variables = yield* waitFor<Variables>((done) => drivers.disks.variables(vm, done))
      return yield* this.#attach(draft, variables, { role: 'own', ...(keepMs !== undefined && { keepMs }) })
    } finally {
      room?.release()
      this.#inProgress.delete(vm)
      if (taken.unused !== undefined) this.#ports.discard(imagesOf(taken.unused))
    }
  }

  /**
   * Makes a snapshot of disks that the reconciler has captured while the guest was off, and returns the snapshot's
   * name.
   */
  *keep(
    { epoch, name, spec, vm }: Grant,
    disks: DiskState,
    { keepMs, ...terms }: SnapshotTerms,
  ): Routine<string> {
    const { clock, dice, drivers } = this.#ports
    const earlier = this.#holdings.of(vm).find(({ point }) => point.id === terms.id)?.point.snapshot
    if (earlier !== undefined) return earlier
    const atMs = Math.round(clock.wallMs())
    const snapshot = this.#freeName(vm, atMs)
    const revision = this.#ports.revisionOf(vm)
    const named = { id: newUlid(atMs, dice), cause: 'snapshot', snapshot, ...terms, guest: 'off' } as const
    const draft = { ...named, vm, name, epoch, atMs, spec, disks, ...(revision && { revision }) }
    const variables = yield* waitFor<Variables>((done) => drivers.disks.variables(vm, done))
    yield* this.#attach(draft, variables, { role: 'own', ...(keepMs && { keepMs }) })
    return snapshot
  }

  /**
   * Notes the fleet revision of the disks that a restore is about to replace, for their snapshot. Without it, the fleet
   * would take the site's own changes in that snapshot for the values of another revision, and later drop them.
   */
  noteReplacement(vm: VmId, epoch: Epoch): Disposable {
    const revision = this.#ports.revisionOf(vm)
    if (revision !== undefined) this.#replaced.set(keyOf(vm, epoch), revision)
    return { [Symbol.dispose]: () => void this.#replaced.delete(keyOf(vm, epoch)) }
  }

  /**
   * Makes a recovery point of a kept copy (a VM's disks that were set aside). Disks that a restore has replaced become
   * a snapshot, and all other disks become a point with the role `kept`.
   */
  *captureKept(copy: KeptCopy, record: NonNullable<KeptCopy['point']> & { id: string }): Routine<Point> {
    const { name, vm } = copy
    refuseIf(this.#ports.incomplete.refusal(record.name, copy.neededImages))
    const room = yield* this.#reserveRoom(record.name)
    try {
      const captured = yield* waitFor<{ disks: DiskState; variables: Variables; writtenAtMs?: number }>(
        (done) => this.#ports.drivers.disks.captureKept(name, done),
      )
      const { disks, variables, writtenAtMs = Infinity } = captured
      const atMs = Math.round(Math.min(record.atMs ?? copy.atMs, writtenAtMs))
      const draft = { guest: 'running', ...record, vm, atMs, disks } as const
      if (record.cause !== 'replaced')
        return yield* this.#attach(draft, variables, { role: 'kept', copy: name })
      const snapshot = this.#freeName(vm, copy.atMs)
      const revision = this.#replaced.get(keyOf(vm, record.epoch))
      return yield* this.#attach({ ...draft, snapshot, ...(revision && { revision }) }, variables, {
        role: 'own',
      })
    } finally {
      room.release()
    }
  }

  /**
   * Prepares a VM whose disks are about to be made from a recovery point (its origin). It stores the user data, and
   * records that state as the VM's newest point, so that later points descend from it. The call is idempotent.
   */
  *prepare(grant: Grant, origin: Origin): Routine<Variables> {
    const { clock } = this.#ports
    const { disks, epoch, name, spec, vm } = grant
    const { id } = origin
    const lineage = lineageFrom(origin)
    const atMs = Math.round(clock.wallMs())
    const draft = { id, vm, name, epoch, atMs, cause: 'restore', guest: 'off', spec, disks, lineage } as const
    const { resumeFrom } = this.#ports.drivers.of(vm)
    const saved = origin.memory && { image: origin.memory.image, spec }
    if (resumeFrom !== undefined) yield* waitFor((done) => resumeFrom(vm, saved, done))
    yield* restoreUserData(this.#ports, vm, origin.userData)
    // After an early start that point is left out, because this host must not offer a point of which it lacks a part.
    if (!this.#holdings.has(vm, id) && !disks.some(({ image }) => this.#ports.incomplete.has(image))) {
      const attached = attachedTo(withoutMemory(origin))
      yield* this.#hold({ ...draft, ...attached }, { role: 'own', keepMs: RESTORE_KEEP_MS })
    }
    return yield* readBytes(this.#ports, origin.variables)
  }

  /**
   * Returns the scheduled recovery point on top of which the next point may store deltas. It returns none if an image
   * of that point or of the VM's disks is damaged, because only a capture that computes chunk ids repairs or records
   * the damage.
   */
  #previousOfSeries({ epoch, vm }: Grant): Point | undefined {
    const { drivers, isDamaged } = this.#ports
    const { point } =
      this.#holdings.of(vm).findLast((each) => each.role === 'own' && each.point.cause === 'schedule') ?? {}
    if (point === undefined || compareEpochs(point.epoch, epoch) !== 0 || !hasRoomForStep(point))
      return undefined
    return [...imagesIn(point), ...drivers.disks.neededImages(vm)].some(isDamaged) ? undefined : point
  }

  #reserveRoom(name: string): Routine<Reservation> {
    return waitFor((done) => this.#ports.reserve(`a recovery point of ${name}`, POINT_BYTES, done))
  }

  *#attach(draft: Draft, uefi: Variables, terms: HoldingOptions): Routine<Point> {
    const stored = yield* waitFor<string | undefined>((done) => this.#ports.userData.get(draft.vm, done))
    const text =
      stored !== undefined && draft.cause === 'schedule'
        ? yield* waitFor<string>((done) => this.#ports.forReplicas(draft.vm, stored, done))
        : stored
    const variables = yield* storeBytes(this.#ports, uefi)
    const userData = yield* storeBytes(this.#ports, text === undefined ? undefined : Buffer.from(text))
    const attached = { ...(variables && { variables }), ...(userData && { userData }) }
    return yield* this.#hold({ ...draft, ...attached }, terms)
  }

  *#hold(draft: Draft, terms: HoldingOptions): Routine<Point> {
    const { lineage, number } = this.#holdings.nextPlace(draft.vm, draft.epoch)
    const { addresses, epoch = draft.epoch, origin } = this.#ports.vms.grantOf(draft.vm) ?? {}
    const isFirstOfEarly = origin?.early === true && number === 1 && compareEpochs(epoch, draft.epoch) === 0
    const point = {
      lineage: isFirstOfEarly ? lineageFrom(origin) : lineage,
      ...(addresses && { addresses }),
      ...draft,
      disks: sized(draft.disks),
      spec: specFor(draft),
      number,
    }
    using _use = this.#ports.use(...imagesIn(point))
    // Until now the images had no reference, so `image prune` may have deleted one.
    for (const image of imagesIn(point)) {
      const found = yield* attempt(readManifest(this.#ports.manifests, image))
      if (!found.ok && found.failure.code === 'NOT_FOUND')
        refuse({ code: 'BUSY', vm: point.name, by: 'the deletion of unused images' })
      must(found)
    }
    yield* waitFor((done) => this.#holdings.add({ point, ...terms }, done))
    return point
  }

  #freeName(vm: VmId, atMs: number): string {
    const plain = `before-${new Date(atMs).toISOString().slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')}`
    const same = this.#holdings.of(vm).filter(({ point }) => point.snapshot?.startsWith(plain))
    return same.length === 0 ? plain : `${plain}.${same.length + 1}`
  }
}

/**
 * Returns the fields of a point that describe the guest's state. Saved memory fits only the running machine, so the
 * spec then leaves out changes that are pending until the next start.
 */
function partsOf({ engine, isFrozen, memory }: Taken, spec: string, started = spec): Partial<Draft> {
  if (memory === undefined) return isFrozen ? { guest: 'frozen' } : {}
  return {
    memory,
    ...(engine && { engine }),
    spec: writeSpec(asRunning(specOf({ spec }), specOf({ spec: started }))),
  }
}

/**
 * Returns the lineage (the list of ancestors) of the state that disks were made from. It must not be empty, because an
 * empty lineage would be inherited from the previous epoch, from which this state does not descend.
 */
const lineageFrom = ({ id, lineage }: Origin): Point['lineage'] => (lineage.length === 0 ? [id] : lineage)

function chainsAndStep(disks: readonly CapturedDisk[], before: Point): Pick<Point, 'chains' | 'step'> {
  const deltas = disks.flatMap(({ delta, image }, slot) =>
    delta ? [{ slot, image, bytes: delta.bytes }] : [],
  )
  if (deltas.length === 0) return {}
  const step = { after: before.id, deltas }
  const bases = disks.map(({ delta }) => delta?.base)
  return { chains: chainsAfter(before, disks, step, bases), step }
}

const keyOf = (vm: VmId, epoch: Epoch): string => `${vm} ${printEpoch(epoch)}`

const sized = (disks: DiskState): Point['disks'] => disks.map(({ image, bytes }) => ({ image, bytes }))

/** Returns the spec to store in a recovery point. It leaves out changes of disks that are pending until the next start. */
function specFor(draft: Draft): string {
  const spec = specOf(draft)
  const own = draft.cause === 'restore' ? spec : describing(sized(draft.disks), spec)
  return own === spec ? draft.spec : writeSpec(own)
}
