/**
 * Keeps the keys and credentials of one backup repository, in a file that only the peer's user can read.
 *
 * Invariants: a key is on disk before anything is encrypted with it, and is never deleted. A repository is made only
 * for an operator's command. Where this peer has seen a repository before, that also takes `isNew`.
 */
import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { GodwitError } from '../../protocols/errors.ts'
import { writeWhole } from '../files/system/durable.ts'
import { turns } from '../files/system/turns.ts'
import type { Login, Opened, Opening, Renewal, Task } from './backups.ts'
import type { Link } from './bucket-client.ts'
import { folderObjects, whyUnmounted } from './folder.ts'
import type { Owner } from './locks.ts'
import { counting, isFolder, type Objects, unusable } from './objects.ts'
import { readHistory, renewKey } from './renewal.ts'
import {
  createRepository,
  fingerprintsIn,
  type Marker,
  noRepository,
  openRepository,
  readMarker,
  type Repository,
} from './repository.ts'
import { fingerprintOfKey, keyIn, keyWith, newKey } from './sealing.ts'
import { SEALED_KEY_BYTES_MAX, sealedKeyName } from './setups.ts'
import type { SilenceWatch } from './silence.ts'
import { accessIn, type Known, markConnected, readKnown } from './known-places.ts'

export class RepositoryAccess {
  readonly #place: string
  readonly #file: string
  readonly #silence: SilenceWatch
  readonly #link: Link
  readonly #inTurn = turns()

  constructor(place: string, file: string, silence: SilenceWatch, link: Link) {
    this.#place = place
    this.#file = file
    this.#silence = silence
    this.#link = link
  }

  /**
   * Opens or creates the repository. Calls run one at a time, because each may rewrite the file of keys and
   * credentials.
   */
  open(opening: Opening): Promise<Opened> {
    return this.#inTurn(() => this.#open(opening))
  }

  async endpoint(): Promise<string | undefined> {
    return (await readKnown(this.#file))?.login?.endpoint
  }

  async connect(writes: boolean, count?: Task['count']): Promise<Repository> {
    const place = this.#place
    const known = await readKnown(this.#file)
    if (known?.isUsed !== true)
      throw unusable(place, 'this peer has never used it', `godwit vm backup VM --to ${place}`)
    const objects = await this.#objects(known)
    const marker = await readMarker(objects)
    if (marker === undefined) throw noRepository(place)
    return openRepository(
      count ? counting(objects, count) : objects,
      keyFor(marker, known, writes),
      known.keys,
    )
  }

  async marker(login?: Login): Promise<Marker> {
    return (await this.#look(login)).marker
  }

  renewKey(renewal: Renewal, owner: Owner): Promise<boolean> {
    return this.#inTurn(async () => {
      const { known, marker, objects } = await this.#look()
      const key = known && keyFor(marker, known, true)
      if (known === undefined || key === undefined || marker.fingerprint === undefined) return false
      const keep = () => this.#write({ ...known, keys: [renewal.key, ...known.keys] })
      return renewKey(objects, { owner, key, keys: known.keys, keep }, renewal)
    })
  }

  async keyToSeal(owner: string): Promise<string | undefined> {
    const { objects, sealer } = await this.connect(true)
    const { fingerprint } = sealer
    if (fingerprint === undefined || (await readSealedKey(objects, owner, fingerprint))) return undefined
    return keyWith((await readKnown(this.#file))?.keys ?? [], [fingerprint])
  }

  async sealedKey(owner: string, login?: Login): Promise<string | undefined> {
    const { marker, objects } = await this.#look(login)
    for (const fingerprint of fingerprintsIn(marker)) {
      const sealed = await readSealedKey(objects, owner, fingerprint)
      if (sealed !== undefined) return sealed
    }
    return undefined
  }

  /** Reaches the repository without a key. */
  async #look(login?: Login): Promise<{ known: Known | undefined; marker: Marker; objects: Objects }> {
    const known = await readKnown(this.#file)
    const objects = await this.#objects({ place: this.#place, login: { ...known?.login, ...login } })
    const marker = await readMarker(objects)
    if (marker === undefined) throw noRepository(this.#place)
    return { known, marker, objects }
  }

  async #open({
    allowsSecrets,
    isNew,
    key: typed,
    login,
    plain,
    sharesLogin,
    writes,
  }: Opening): Promise<Opened> {
    const place = this.#place
    const given =
      typed === undefined
        ? undefined
        : (keyIn(typed) ?? refuse('the file has no key of backups, or a digit of the key is wrong'))
    const before: Known = (await readKnown(this.#file)) ?? { place, keys: [], plain: false, isUsed: false }
    const keys = [...new Set([given ?? [], before.keys].flat())]
    // Credentials with which an operator only reads do not replace those that scheduled backups need.
    const keepsLogin =
      !writes && login !== undefined && isSameServer(before, login) && (await this.#isReachable(before))
    let known: Known = {
      ...before,
      keys,
      plain: before.plain || plain,
      allowsSecrets: accessIn(before).allowsSecrets || allowsSecrets === true,
      sharesLogin: sharesLogin ?? before.sharesLogin,
      login: keepsLogin ? before.login : { ...before.login, ...login },
    }
    const objects = await this.#objects(known)
    let marker = await readMarker(objects)
    if (marker === undefined) {
      if (!writes) throw noRepository(place)
      if (!isNew) await refuseUnmounted(known)
      if (!plain && keys.length === 0) known = { ...known, keys: [newKey()] }
      await this.#write(known)
      await createRepository(objects, plain ? undefined : known.keys[0])
      marker = (await readMarker(objects)) ?? {}
    }
    if (plain && marker.fingerprint !== undefined)
      refuse(`the backups in ${place} are encrypted: leave --plain out`)
    if (given !== undefined && marker.fingerprint !== undefined) {
      if (keyWith([given], fingerprintsIn(marker)) === undefined)
        throw new GodwitError({ code: 'BACKUP_KEY', place, isWrong: true })
      const history = marker.earlier && (await readHistory(objects, given))
      known = { ...known, keys: [...new Set([...known.keys, ...(history?.earlier ?? [])])] }
    }
    const key = keyFor(marker, known, writes)
    await openRepository(objects, key)
    known = { ...known, isUsed: true }
    if (JSON.stringify(known) !== JSON.stringify(before)) await this.#write(known)
    await markConnected(this.#file)
    const isFresh = key !== undefined && key !== given && !(before.isUsed && before.keys.includes(key))
    const isReplaced = key !== undefined && fingerprintOfKey(key) !== marker.fingerprint
    return { ...(key && { key }), isFresh, ...(isReplaced && { isReplaced }) }
  }

  async #write(known: Known): Promise<void> {
    await mkdir(dirname(this.#file), { recursive: true, mode: 0o700 })
    await writeWhole(this.#file, (file) => file.writeFile(JSON.stringify(known)), 0o600)
  }

  /** Returns the storage of the repository's objects. The S3 client is imported only for a bucket. */
  async #objects({ login, place }: Pick<Known, 'login' | 'place'>): Promise<Objects> {
    if (!place.startsWith('s3://')) return this.#silence.watch(folderObjects(place))
    const { bucketObjects } = await import('./bucket.ts')
    return this.#silence.watch(bucketObjects(place, login, this.#link))
  }

  #isReachable(known: Known): Promise<boolean> {
    return this.#objects(known)
      .then(readMarker)
      .then(Boolean, () => false)
  }
}

const isSameServer = ({ login }: Known, { endpoint = login?.endpoint }: Login): boolean =>
  endpoint === login?.endpoint

/**
 * Returns the key with which to open the repository, or a key that makes `openRepository` report why it cannot be used.
 * Anyone who can write to the repository can replace its marker file, which says whether it is encrypted. So an
 * unencrypted repository is accepted only if an operator has allowed that, or only reads and has no key.
 */
function keyFor(marker: Marker, { keys, place, plain }: Known, writes: boolean): string | undefined {
  if (marker.fingerprint === undefined)
    return plain ? undefined : (keys[0] ?? (writes ? newKey() : undefined))
  // Nothing is written with a key that was replaced, because a thief may have that key.
  const key = keyWith(keys, writes ? [marker.fingerprint] : fingerprintsIn(marker))
  if (key === undefined) throw new GodwitError({ code: 'BACKUP_KEY', place, isWrong: keys.length > 0 })
  return key
}

const readSealedKey = async (objects: Objects, owner: string, key: string): Promise<string | undefined> =>
  (await objects.get(sealedKeyName(owner, key), { start: 0, length: SEALED_KEY_BYTES_MAX }))?.toString()

async function refuseUnmounted({ isUsed, place }: Known): Promise<void> {
  const next = `${isFolder(place) ? 'mount the disk; ' : ''}to start new backups there, add --new`
  if (isUsed) throw unusable(place, 'the backups that it had are gone', next)
  const why = isFolder(place) ? await whyUnmounted(place) : undefined
  if (why !== undefined) throw unusable(place, why, next)
}

function refuse(why: string): never {
  throw new GodwitError({ code: 'USAGE', why })
}
