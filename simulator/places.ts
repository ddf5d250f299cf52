/**
 * A fake of the backup repositories in folders and buckets, and of the rules by which a host may use a repository
 * (storage/backup/place.ts). A *place* is a repository's path or URL.
 */
import { hash } from 'node:crypto'
import { GodwitError } from '../protocols/errors.ts'
import type { ChunkId, ImageId } from '../protocols/ids.ts'
import {
  type Backup,
  type Login,
  type Marker,
  type Opened,
  type Opening,
  type Renewal,
  silentPlace,
} from '../storage/backup/backups.ts'
import { unusable } from '../storage/backup/objects.ts'
import { inOrder } from '../storage/backup/order.ts'
import { historyAfter, isRenewalDue, type KeyHistory } from '../storage/backup/renewal.ts'
import { type Drill, noRepository } from '../storage/backup/repository.ts'
import { fingerprintOfKey, keyIn } from '../storage/backup/sealing.ts'
import type { Manifest } from '../storage/images/manifest.ts'

export type SimRepository = {
  /** The encryption key, or undefined for an unencrypted repository. */
  key: string | undefined
  /** The history of that key, if it has replaced others. */
  history?: KeyHistory
  /** The backup records, keyed by the names that they have in a real repository. */
  readonly records: Map<string, Backup>
  readonly manifests: Map<ImageId, Manifest>
  readonly frames: Map<ChunkId, Uint8Array>
  readonly drills: Map<string, Drill>
  /** The JSON of each version of a set-up, keyed by its name in a real repository. */
  readonly setups: Map<string, string>
  /** The repository's key as it was last sealed for each owner. */
  readonly sealedKeys: Map<string, { readonly key: string; readonly sealed: string }>
  /** The locks of backups in progress. A lock ends with its peer. */
  readonly locks: Set<{ readonly life: { readonly alive: boolean } }>
}

/** The settings that a host remembers for a repository that it has opened. */
export type KnownPlace = {
  readonly keys: readonly string[]
  readonly plain: boolean
  readonly allowsSecrets: boolean
  readonly login: Login | undefined
  readonly sharesLogin: boolean | undefined
  readonly isDisconnected?: true
}

export class SimPlaces {
  /** If set, no repository can be read or written. */
  isDown = false
  /** The repositories, keyed by path or URL. */
  readonly repositories = new Map<string, SimRepository>()

  /** Returns the backups in a repository, oldest first. */
  backupsIn(place: string): Backup[] {
    return inOrder([...(this.repositories.get(place)?.records.values() ?? [])])
  }

  /**
   * Opens a repository, and creates it if the options allow that.
   * @param known The repositories that the host remembers, to which this repository is added.
   * @throws GodwitError
   */
  open(place: string, opening: Opening, known: Map<string, KnownPlace>): Opened {
    const { isNew, key: typed, login, plain, writes } = opening
    const given =
      typed === undefined
        ? undefined
        : (keyIn(typed) ?? refuse('the file has no key of backups, or a digit of the key is wrong'))
    const before = known.get(place)
    const keys = [...new Set([given ?? [], before?.keys ?? []].flat())]
    if (this.#reach(place) === undefined) {
      if (!writes) throw noRepository(place)
      if (before !== undefined && !isNew)
        throw unusable(place, 'the backups that it had are gone', 'to start new backups there, add --new')
      if (!plain && keys.length === 0) keys.push(simKey(place))
      this.repositories.set(place, emptyRepository(plain ? undefined : keys[0]))
    }
    const { history, key } = this.#reach(place) as SimRepository
    if (plain && key !== undefined) refuse(`the backups in ${place} are encrypted: leave --plain out`)
    if (key !== undefined && given !== undefined && key !== given && !history?.earlier.includes(given))
      throw new GodwitError({ code: 'BACKUP_KEY', place, isWrong: true })
    const now = {
      keys,
      plain: plain || before?.plain === true,
      allowsSecrets: opening.allowsSecrets === true || before?.allowsSecrets === true,
      login: login ? { ...before?.login, ...login } : before?.login,
      sharesLogin: opening.sharesLogin ?? before?.sharesLogin,
    }
    this.connect(place, now, writes)
    known.set(place, now)
    if (key !== undefined && !keys.includes(key))
      return { key: keys[0] as string, isFresh: false, isReplaced: true }
    return { ...(key && { key }), isFresh: key !== undefined && key !== given && !before?.keys.includes(key) }
  }

  /**
   * Returns a repository that the host has opened before.
   * @throws GodwitError if it is missing or down, or its encryption does not match the host's settings.
   */
  connect(place: string, known: KnownPlace | undefined, writes: boolean): SimRepository {
    if (known === undefined)
      throw unusable(place, 'this peer has never used it', `godwit vm backup VM --to ${place}`)
    const repository = this.#reach(place)
    if (repository === undefined) throw noRepository(place)
    const hasKey = known.keys.length > 0
    if (repository.key === undefined && !known.plain && (writes || hasKey))
      throw unusable(place, 'its backups are not encrypted', 'add --plain to use it all the same')
    const usable = [repository.key, ...(writes ? [] : (repository.history?.earlier ?? []))]
    if (repository.key !== undefined && !known.keys.some((key) => usable.includes(key)))
      throw new GodwitError({ code: 'BACKUP_KEY', place, isWrong: hasKey })
    return repository
  }

  /** @throws GodwitError if the repository is missing or down. */
  sealedKey(place: string, owner: string): string | undefined {
    const repository = this.#reach(place)
    if (repository === undefined) throw noRepository(place)
    return repository.sealedKeys.get(owner)?.sealed
  }

  /** @throws GodwitError if the repository is missing or down, or is a bucket and there are no credentials. */
  marker(place: string, login: Login | undefined): Marker {
    if (place.startsWith('s3://') && !login?.secretAccessKey)
      throw unusable(place, 'this peer has no credentials for it')
    const repository = this.#reach(place)
    if (repository === undefined) throw noRepository(place)
    return repository.key === undefined ? {} : { fingerprint: fingerprintOfKey(repository.key) }
  }

  renewKey(place: string, renewal: Renewal, known: Map<string, KnownPlace>): boolean {
    const own = known.get(place) as KnownPlace
    const repository = this.connect(place, own, true)
    if (repository.key === undefined || !isRenewalDue(repository.history, renewal)) return false
    repository.history = historyAfter(repository.history, own.keys, renewal)
    repository.key = renewal.key
    repository.sealedKeys.set(renewal.owner, renewal)
    known.set(place, { ...own, keys: [renewal.key, ...own.keys] })
    return true
  }

  #reach(place: string): SimRepository | undefined {
    if (this.isDown) throw silentPlace(place)
    return this.repositories.get(place)
  }
}

/** Returns the encryption key that a simulated host generates for a repository. */
export function simKey(place: string): string {
  const key = hash('sha256', place, 'buffer')
  return keyIn(`godwit-key-${key.toString('hex')}${hash('sha256', key)}`) as string
}

const emptyRepository = (key: string | undefined): SimRepository => ({
  key,
  records: new Map(),
  manifests: new Map(),
  frames: new Map(),
  drills: new Map(),
  setups: new Map(),
  sealedKeys: new Map(),
  locks: new Set(),
})

function refuse(why: string): never {
  throw new GodwitError({ code: 'USAGE', why })
}
