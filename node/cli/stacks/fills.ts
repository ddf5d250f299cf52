/**
 * Fills the mounts of a stack's container from the files beside its Compose file.
 *
 *   created: barred, `pending` in `applied` ──copied──▶ the fingerprint in `applied` ──all are copied──▶ no longer barred
 *
 * Invariant: only a mount that is `pending` is filled, and its container cannot have run with it.
 */
import { resolve } from 'node:path'
import type { Fill } from '../../vm/imports/compose.ts'
import { copyIn, type GuestPath } from '../guest/copy.ts'
import type { Session } from '../session.ts'
import { fillKey, fingerprintOf } from './fingerprints.ts'

export const BEING_FILLED = 'apply has not yet copied its files into it'

export async function fill(session: Session, name: string, pending: readonly Fill[]): Promise<void> {
  for (const each of pending) {
    const { from, isFolder, path, sidecar } = each
    const { mark } = fingerprintOf(from)
    await copyIn(session, { name, path, sidecar, keepsOwners: isFolder }, isFolder ? `${from}/.` : from)
    await session.get('vm.set', { name, changes: { applied: { [fillKey(each)]: mark } } })
  }
  await session.get('vm.set', { name, changes: { barred: null } })
}

/** Records that `vm cp` has copied the edited files, so that `diff` names them no longer. A failure loses only that. */
export async function noteCopy(session: Session, place: GuestPath, from: string): Promise<void> {
  const key = fillKey(place)
  const shown = await session.get('vm.show', { name: place.name }).catch(() => undefined)
  if (shown?.spec.applied?.[key] === undefined) return
  const applied = { [key]: fingerprintOf(resolve(session.io.cwd, from)).mark }
  await session.get('vm.set', { name: shown.vm.id, changes: { applied } }).catch(() => {})
}
