/**
 * Brings the disks of a VM to its spec, before its guest starts (node/vm/disk-slots.ts).
 *
 *   download the images of new disks ─▶ if a disk is to go: make a snapshot ─▶ change the disks
 *
 * Invariant: a disk goes only after a snapshot has all that the guest wrote to it. If none can be made, the disk stays on the host until
 * the next start, and the guest starts without it: a full store never stops a guest. So does a volume that is not stored yet.
 */
import { describeFailure } from '../../protocols/errors.ts'
import { type Done, ok, type Outcome } from '../../protocols/outcome.ts'
import type { Grant } from '../../storage/records.ts'
import { changesFor, type DiskChange, diskIn, GAP, getsImage, isGap, leavingSlots } from '../vm/disk-slots.ts'
import { specOf } from '../vm/stored-spec.ts'
import type { Disks } from '../drivers/disks.ts'
import type { Drivers } from '../drivers/drivers.ts'
import type { Events } from '../base/events/event-log.ts'
import type { Steps } from './steps.ts'
import type { Dependencies } from './wanted-state.ts'
import type { Renewal } from '../../protocols/renewal.ts'
import type { UserDataFiles } from '../vm/user-data-files.ts'
import { inOrder } from '../base/tasks.ts'
import { UPDATE_SNAPSHOT_MS } from '../../protocols/limits.ts'

export type DiskChangePorts = {
  readonly deps: Dependencies
  readonly disks: Disks
  readonly drivers: Pick<Drivers, 'capture' | 'of'>
  readonly userData: UserDataFiles
  readonly events: Events
  readonly steps: Pick<Steps, 'run'>
}

export function changeDisks(grant: Grant, ports: DiskChangePorts, done: Done<void>): void {
  const { deps, disks, steps } = ports
  const { vm } = grant
  const [state, spec] = [disks.stateOf(vm), specOf(grant)]
  const stays = (slot: number): boolean =>
    !isGap(state?.[slot]) && spec.removedDisks?.find((disk) => disk.slot === slot)?.volume !== undefined
  const changes = state === undefined ? [] : changesFor(state, spec).filter(({ slot }) => !stays(slot))
  if (state === undefined || changes.length === 0) return done(ok(undefined))
  const leaving = leavingSlots(state, spec).filter((slot) => !stays(slot))
  const images = changes.flatMap(({ image, slot }) => {
    const source = diskIn(spec, slot)?.source
    return image === undefined ? [] : [source ?? GAP]
  })
  const change = (only: readonly DiskChange[]): void => disks.change(vm, only, done)
  steps.run<void>(
    vm,
    'images.fetch',
    (own, progressed) => deps.fetch(images, own, progressed),
    (fetched) => {
      if (!fetched.ok) return done(fetched)
      if (leaving.length === 0) return change(changes)
      saveDisks(grant, leaving, getsImage(state, spec), ports, (isSaved) =>
        change(isSaved ? changes : changes.filter(({ slot }) => !leaving.includes(slot))),
      )
    },
  )
}

/** While the guest is off. It goes on without the snapshot: the site's leader has made a recovery point just before. */
export function renewDisks(
  grant: Grant,
  { description, id, was, ...renewal }: Renewal,
  ports: DiskChangePorts,
  done: Done<void>,
): void {
  const [{ deps, disks, drivers, events, userData }, { name, vm }] = [ports, grant]
  const { resumeFrom } = drivers.of(vm)
  // The start makes those that are still to be added.
  const changes = renewal.disks.filter(({ slot }) => disks.stateOf(vm)?.[slot] !== undefined)
  const steps: ((next: Done<void>) => void)[] = [
    // Memory from a snapshot does not fit other disks.
    (next) => (resumeFrom ? resumeFrom(vm, undefined, next) : next(ok(undefined))),
    (next) =>
      renewal.userData === undefined ? next(ok(undefined)) : userData.put(vm, renewal.userData, next),
    (next) => disks.change(vm, changes, next, id),
  ]
  const saved: Done<string> = (outcome) => {
    tellSaved(events, { vm, name, description }, outcome)
    inOrder(
      steps,
      (step, next: Done<void>) => step(next),
      (ended) => done(ended.ok ? ok(undefined) : ended),
    )
  }
  drivers.capture(vm, (captured) =>
    captured.ok
      ? deps.keepSnapshot(
          { ...grant, spec: was },
          captured.value,
          { id, description, keepMs: UPDATE_SNAPSHOT_MS },
          saved,
        )
      : saved(captured),
  )
}

/** The capture has deadlines of its own. */
function saveDisks(
  grant: Grant,
  leaving: readonly number[],
  isUpdate: boolean,
  { deps, drivers, events }: DiskChangePorts,
  done: (isSaved: boolean) => void,
): void {
  const { name, vm } = grant
  const disks = leaving.join(', ')
  const description = isUpdate ? 'before its new image' : `before the removal of disk ${disks}`
  // A snapshot with a disk that was removed stays until an operator deletes it.
  const expiry = isUpdate && leaving.length === 1 && { keepMs: UPDATE_SNAPSHOT_MS }
  const saved: Done<string> = (outcome) => {
    if (isUpdate) tellSaved(events, { vm, name, description }, outcome)
    else if (outcome.ok) events.record('vm-disk-removed', { vm, name, disks, snapshot: outcome.value })
    else events.record('vm-disk-kept', { vm, name, disks, why: describeFailure(outcome.failure) })
    done(outcome.ok)
  }
  drivers.capture(vm, (captured) =>
    captured.ok
      ? deps.keepSnapshot(grant, captured.value, { description, ...expiry }, saved)
      : saved(captured),
  )
}

function tellSaved(
  events: Events,
  of: Pick<Grant, 'name' | 'vm'> & { description: string },
  outcome: Outcome<string>,
): void {
  if (outcome.ok) events.record('vm-saved', { ...of, snapshot: outcome.value })
  else events.record('vm-not-saved', { ...of, why: describeFailure(outcome.failure) })
}
