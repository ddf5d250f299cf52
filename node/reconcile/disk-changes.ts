/**
 * Changes the disks of a VM to match its spec, before its guest starts (node/vm/disk-slots.ts).
 *
 *   download the images of new disks ─▶ if a disk is to be removed: make a snapshot ─▶ change the disks
 *
 * Invariant: a disk is removed only after a snapshot has all that the guest wrote to it. If no snapshot can be made,
 * the disk stays on the host until the next start, and the guest starts without it, so a full store never stops a
 * guest. A detached volume that is not stored yet stays in the same way.
 */
import type { DiskState } from '../../protocols/disk-state.ts'
import { describeFailure } from '../../protocols/errors.ts'
import type { VmId } from '../../protocols/ids.ts'
import type { Outcome } from '../../protocols/outcome.ts'
import type { Grant } from '../../storage/records.ts'
import { attempt, type Routine, waitFor } from '../base/routine.ts'
import {
  changesFor,
  type DiskChange,
  diskIn,
  getsImage,
  imagesFor,
  isGap,
  leavingSlots,
} from '../vm/disk-slots.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { CapturedDisk, Disks } from '../drivers/disks.ts'
import type { Drivers } from '../drivers/drivers.ts'
import type { Events } from '../base/events/event-log.ts'
import type { Steps } from './steps.ts'
import type { Dependencies } from './wanted-state.ts'
import type { Renewal } from '../../protocols/renewal.ts'
import type { UserDataFiles } from '../vm/user-data/user-data-files.ts'
import { UPDATE_SNAPSHOT_MS } from '../../protocols/limits.ts'
import { isStack } from '../vm/containers/container-members.ts'
import { CHANGES_SLOT, isContainer, isImageOf } from '../vm/runtimes.ts'

export type DiskChangePorts = {
  readonly deps: Dependencies
  readonly disks: Disks
  readonly drivers: Pick<Drivers, 'capture' | 'of'>
  readonly userData: UserDataFiles
  readonly events: Events
  readonly steps: Pick<Steps, 'wait'>
}

export function* changeDisks(grant: Grant, ports: DiskChangePorts): Routine {
  const { vm } = grant
  const state = ports.disks.stateOf(vm)
  const spec = specOf(grant)
  const stays = (slot: number): boolean =>
    !isGap(state?.[slot]) && spec.removedDisks?.find((disk) => disk.slot === slot)?.volume !== undefined
  const changes = state === undefined ? [] : changesFor(state, spec).filter(({ slot }) => !stays(slot))
  if (state === undefined || changes.length === 0) return
  const leaving = leavingSlots(state, spec).filter((slot) => !stays(slot))
  yield* fetchImages(vm, imagesFor(changes, spec), ports)
  const isSaved = leaving.length === 0 || (yield* saveDisks(grant, leaving, getsImage(state, spec), ports))
  const safe = isSaved ? changes : changes.filter(({ slot }) => !leaving.includes(slot))
  const needed = yield* keepingVolumes(grant, safe, ports)
  yield* waitFor((done) => ports.disks.change(vm, needed, done))
}

/**
 * Returns the changes to apply. A container's writable disk is not replaced if it may hold folders that the new image
 * declares as VOLUME.
 */
function* keepingVolumes(
  grant: Grant,
  changes: readonly DiskChange[],
  { disks }: DiskChangePorts,
): Routine<readonly DiskChange[]> {
  const spec = specOf(grant)
  const { keepChanges } = disks
  const own = changes.find(({ image, slot }) => slot === CHANGES_SLOT && image !== undefined)
  const present = disks.stateOf(grant.vm)?.[CHANGES_SLOT]
  if (!own || !present || !keepChanges || !isContainer(spec) || spec.container?.system === true)
    return changes
  const images = changes.flatMap(({ image, slot }) =>
    image !== undefined && isImageOf(spec, diskIn(spec, slot) ?? { slot }) ? { slot, image } : [],
  )
  if (!(yield* waitFor<boolean>((done) => keepChanges(grant.vm, { images, isShared: isStack(spec) }, done))))
    return changes
  const grown = own.bytes > present.bytes ? [{ slot: CHANGES_SLOT, bytes: own.bytes }] : []
  return [...changes.filter((each) => each !== own), ...grown]
}

export const fetchImages = (vm: VmId, images: DiskState, { deps, steps }: DiskChangePorts): Routine =>
  steps.wait(vm, 'images.fetch', (done, progressed) => deps.fetch(images, done, progressed))

/**
 * Applies a fleet's disk update while the guest is off, after a snapshot. It continues if the snapshot fails, because
 * the site's leader has made a recovery point just before.
 */
export function* renewDisks(grant: Grant, renewal: Renewal, ports: DiskChangePorts): Routine {
  const { disks, drivers, events } = ports
  const { description, id, userData, was } = renewal
  const { name, vm } = grant
  const { resumeFrom } = drivers.of(vm)
  // Only existing disks are changed here. The next start makes the disks that are still to be added.
  const changes = renewal.disks.filter(({ slot }) => disks.stateOf(vm)?.[slot] !== undefined)
  const terms = { id, description, keepMs: UPDATE_SNAPSHOT_MS }
  const saved = yield* attempt(makeSnapshot({ ...grant, spec: was }, terms, ports))
  tellSaved(events, { vm, name, description }, saved)
  // Discard any saved memory from a snapshot, because it would not match the new disks.
  if (resumeFrom) yield* waitFor((done) => resumeFrom(vm, undefined, done))
  if (userData !== undefined) yield* waitFor((done) => ports.userData.put(vm, userData, done))
  const needed = yield* keepingVolumes(grant, changes, ports)
  yield* waitFor((done) => disks.change(vm, needed, done, id))
}

/** @returns Whether the snapshot was made. */
function* saveDisks(
  grant: Grant,
  leaving: readonly number[],
  isUpdate: boolean,
  ports: DiskChangePorts,
): Routine<boolean> {
  const { events } = ports
  const { name, vm } = grant
  const disks = leaving.join(', ')
  const description = isUpdate ? 'before its new image' : `before the removal of disk ${disks}`
  // A snapshot with a disk that was removed stays until an operator deletes it.
  const expiry = isUpdate && leaving.length === 1 && { keepMs: UPDATE_SNAPSHOT_MS }
  const outcome = yield* attempt(makeSnapshot(grant, { description, ...expiry }, ports))
  if (isUpdate) tellSaved(events, { vm, name, description }, outcome)
  else if (outcome.ok) events.record('vm-disk-removed', { vm, name, disks, snapshot: outcome.value })
  else events.record('vm-disk-kept', { vm, name, disks, why: describeFailure(outcome.failure) })
  return outcome.ok
}

type SnapshotTerms = Parameters<Dependencies['keepSnapshot']>[2]

/** Captures the disks and keeps them as a snapshot. It sets no deadline, because the capture has its own. */
function* makeSnapshot(grant: Grant, terms: SnapshotTerms, ports: DiskChangePorts): Routine<string> {
  const captured = yield* waitFor<CapturedDisk[]>((done) => ports.drivers.capture(grant.vm, done))
  return yield* waitFor<string>((done) => ports.deps.keepSnapshot(grant, captured, terms, done))
}

function tellSaved(
  events: Events,
  of: Pick<Grant, 'name' | 'vm'> & { description: string },
  outcome: Outcome<string>,
): void {
  if (outcome.ok) events.record('vm-saved', { ...of, snapshot: outcome.value })
  else events.record('vm-not-saved', { ...of, why: describeFailure(outcome.failure) })
}
