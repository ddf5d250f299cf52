/**
 * Replaces the key of a repository after a host was stolen. No data is encrypted again: later objects get the new key,
 * and the repository keeps the earlier keys sealed under it (docs/reference/backup-format.md).
 *
 *   lock ─▶ the earlier keys ─▶ the new key for the owner ─▶ the new key on this host ─▶ marker
 *
 * Invariant: the marker comes last, so nothing uses a key that the owner's key does not open. The lock is exclusive, so
 * two hosts cannot each make a key.
 */
import { GodwitError } from '../../protocols/errors.ts'
import { list, type Of, record, text } from '../../protocols/shape.ts'
import type { Renewal } from './backups.ts'
import { lockToSweep, type Owner } from './locks.ts'
import { ifDamaged, type Objects, unusable } from './objects.ts'
import { readMarker, readRecord, replaceMarker, writeRecord } from './repository.ts'
import { encrypting, fingerprintOfKey } from './sealing.ts'
import { sealedKeyName } from './setups.ts'

const history = record({
  earlier: list(text(128), 4_096),
  stolen: list(text(128), 4_096),
  site: text(64),
  owner: text(64),
})
/** A history says which keys a key has replaced, which stolen hosts lack it, and which site has made it for which owner. */
export type KeyHistory = Of<typeof history>

const nameOf = (key: string): string => `keys/${fingerprintOfKey(key)}`

/** Returns the history of a key, or undefined if the key has replaced none. */
export const readHistory = (objects: Objects, key: string): Promise<KeyHistory | undefined> =>
  readRecord({ objects, sealer: encrypting(key) }, nameOf(key), history).catch(ifDamaged)

/** Whether a key must be replaced. A new owner's key counts too, because the file of the old one may have been stolen. */
export const isRenewalDue = (last: KeyHistory | undefined, { owner, site, stolen }: Renewal): boolean =>
  stolen.some((peer) => !last?.stolen.includes(peer)) || (last?.site === site && last.owner !== owner)

export const historyAfter = (
  last: KeyHistory | undefined,
  earlier: readonly string[],
  { owner, site, stolen }: Renewal,
): KeyHistory => ({
  earlier: [...earlier],
  stolen: [...new Set([...(last?.stolen ?? []), ...stolen])],
  site,
  owner,
})

type Holder = {
  readonly owner: Owner
  /** The repository's present key. */
  readonly key: string
  readonly keys: readonly string[]
  /** Stores the new key on this host. */
  keep(): Promise<void>
}

/** Replaces the repository's key if that is due, and returns whether it did. */
export async function renewKey(objects: Objects, holder: Holder, renewal: Renewal): Promise<boolean> {
  const { place } = objects
  const { key, owner, sealed } = renewal
  const last = await readHistory(objects, holder.key)
  if (!isRenewalDue(last, renewal)) return false
  const lock = await lockToSweep(objects, holder.owner)
  if (lock === undefined)
    throw unusable(place, 'it needs a new key, because a host was stolen, and another job still uses it')
  try {
    const { earlier = [], fingerprint } = (await readMarker(objects)) ?? {}
    if (fingerprint !== fingerprintOfKey(holder.key))
      throw new GodwitError({ code: 'BACKUP_KEY', place, isWrong: true })
    await writeRecord(
      { objects, sealer: encrypting(key) },
      nameOf(key),
      historyAfter(last, holder.keys, renewal),
    )
    await objects.put(sealedKeyName(owner, fingerprintOfKey(key)), Buffer.from(sealed))
    await holder.keep()
    await lock.confirm()
    await replaceMarker(objects, { fingerprint: fingerprintOfKey(key), earlier: [fingerprint, ...earlier] })
    return true
  } finally {
    await lock.release()
  }
}
