/**
 * Reads and writes a backup repository's marker, and the record of each backup. docs/reference/backup-format.md has the
 * format.
 */
import { randomBytes } from 'node:crypto'
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { mapAtOnce } from '../files/system/at-once.ts'
import { CLOCK_SET_MS, isPostdated } from '../../protocols/dates.ts'
import { GodwitError } from '../../protocols/errors.ts'
import { imageId, name as siteName } from '../../protocols/ids.ts'
import { point } from '../../protocols/points.ts'
import {
  boolean,
  integer,
  list,
  matching,
  type Of,
  optional,
  record,
  type Shape,
  text,
} from '../../protocols/shape.ts'
import { damaged, ifDamaged, isDamage, isFolder, MARKER, type Objects, unusable } from './objects.ts'
import { inOrder } from './order.ts'
import type { IndexCache } from './pack-index.ts'
import { encrypting, fingerprintOfKey, PLAIN, type Sealer } from './sealing.ts'

export type Repository = {
  /** Whether the key has been replaced, and so opens only the earlier objects. */
  readonly isReplaced?: true
  readonly objects: Objects
  readonly sealer: Sealer
  readonly indexCache?: IndexCache
}

const FORMAT = 'godwit-backup'
/** Version 2 is for a repository whose key was replaced. A peer that knows only one key would take its older objects for damage. */
const VERSION = 2
const MARKER_BYTES_MAX = 65_536

/**
 * `fingerprint` is that of the present key, and `earlier` has those of the keys that it has replaced, newest first. An
 * unencrypted repository has neither, but a random `id`, unless release 0.3.0 has made it.
 */
export type Marker = {
  readonly fingerprint?: string
  readonly earlier?: readonly string[]
  readonly id?: string
}

/** Returns the fingerprints of the keys that open a repository, newest first. An earlier key opens the backups of its time. */
export const fingerprintsIn = ({ earlier = [], fingerprint }: Marker): string[] =>
  fingerprint === undefined ? [] : [fingerprint, ...earlier]

const count = integer(0, 2 ** 52)

const storedImage = record({
  image: imageId,
  bytes: count,
  chunkBytes: count,
  /** The ids of the blobs for the groups of the image's manifest. Each such blob lists up to 256 parts. */
  groups: list(matching(/^[0-9a-f]{64}$/, 'the id of a blob'), 65_536),
})
export type StoredImage = Of<typeof storedImage>

export const backup = record({
  point,
  /** The VM's site at the time of the backup. Peers of older releases neither write nor read this field. */
  site: optional(siteName),
  /** Set in the backup of a free volume or an image, whose point is of no VM (node/features/backups/free-volumes.ts). */
  volume: optional(
    record({
      name: siteName,
      project: text(63, 0),
      sizeMiB: count,
      isMountable: boolean,
      dataBytes: count,
      isImage: optional(boolean),
    }),
  ),
  images: list(storedImage, 256),
  /** The time at which the backup was stored, by the clock of the peer that wrote it. */
  storedMs: count,
  /**
   * The backup's place in the order of backups (order.ts). It is absent in records of older releases, and in the backup
   * of a point that existed before.
   */
  position: optional(count),
  /** The number of bytes that this backup added to the repository. */
  addedBytes: count,
  /**
   * The retention of a scheduled backup. `runMs` is how long the schedule had run when it made the backup, and `keepMs`
   * is the backup's lifetime, counted in the schedule's running time.
   */
  schedule: optional(record({ runMs: count, keepMs: count })),
})
export type Backup = Of<typeof backup>

/**
 * The result of a restore drill. `why` is the reason for its failure, or empty if it has not failed. `hasBooted` says
 * that this drill or an earlier one has seen the VM's guest boot.
 */
export const drill = record({
  point: text(26),
  atMs: count,
  why: text(1_000, 0),
  hasBooted: optional(boolean),
})
export type Drill = Of<typeof drill>

/**
 * The size limit of a backup's decompressed record. A VM's spec and the ids of the manifest groups of the largest disks
 * take less.
 */
const RECORD_BYTES_MAX = 16 * 1024 ** 2
export const RECORD = /^points\/[0-9a-z]{8}-[0-9A-Z]{26}\/[0-9A-Z]{26}$/

export const randomName = (): string => randomBytes(16).toString('hex')

/** The fields of a backup from which the name of its record is made. */
export type Named = { readonly point: { readonly id: string; readonly vm: string } }
export const nameOf = ({ point: { id, vm } }: Named): string => `points/${vm}/${id}`

/** Reads the repository's marker, or returns `undefined` if there is no repository. */
export async function readMarker(objects: Objects): Promise<Marker | undefined> {
  const content = await objects.get(MARKER, { start: 0, length: MARKER_BYTES_MAX })
  if (content === undefined) return undefined
  const { earlier, encryption, fingerprint, format, id, version } = parsedMarker(content)
  if (format === FORMAT && typeof version === 'number' && version > VERSION) {
    const why = `it has version ${version} of the format, and this peer reads version ${VERSION}`
    throw unusable(objects.place, why, 'upgrade godwit on this host')
  }
  if (format === FORMAT && (version === 1 || version === VERSION)) {
    if (encryption === 'none') return typeof id === 'string' ? { id } : {}
    if (encryption === 'aes-256-gcm' && typeof fingerprint === 'string')
      return { fingerprint, ...(Array.isArray(earlier) && { earlier: earlier.map(String) }) }
  }
  throw damaged(objects.place, `${MARKER} is not valid`)
}

function parsedMarker(content: Buffer): Record<string, unknown> {
  try {
    return { ...(JSON.parse(content.toString().trim()) as object) }
  } catch {
    return {}
  }
}

/**
 * Creates a backup repository by writing its marker file, which names its format and encryption. Without a `key` the
 * repository is unencrypted.
 */
export async function createRepository(objects: Objects, key: string | undefined): Promise<void> {
  if ((await objects.list('points/')).some(({ name }) => RECORD.test(name)))
    throw damaged(objects.place, `it has backups, but no ${MARKER}`)
  await objects.create(
    MARKER,
    markerBytes(key ? { fingerprint: fingerprintOfKey(key) } : { id: randomName() }),
  )
}

export const replaceMarker = (objects: Objects, marker: Marker): Promise<void> =>
  objects.put(MARKER, markerBytes(marker))

function markerBytes(marker: Marker): Buffer {
  const encryption = marker.fingerprint === undefined ? 'none' : 'aes-256-gcm'
  const head = { format: FORMAT, version: marker.earlier === undefined ? 1 : VERSION, encryption }
  return Buffer.from(`${JSON.stringify({ ...head, ...marker }, undefined, 2)}\n`)
}

/**
 * Opens a backup repository. `key` is `undefined` for an unencrypted repository. With a key, an unencrypted repository
 * is refused, because the marker file that states its encryption is not authenticated and may have been replaced.
 * @param others Further keys, which are tried if the repository's key was replaced.
 */
export async function openRepository(
  objects: Objects,
  key: string | undefined,
  others: readonly string[] = [],
): Promise<Repository> {
  const { place } = objects
  const marker = await readMarker(objects)
  if (marker === undefined) throw noRepository(place)
  const sealer = key === undefined ? PLAIN : encrypting(key, marker.earlier && others)
  if (sealer.fingerprint === marker.fingerprint) return { objects, sealer }
  if (marker.earlier?.includes(sealer.fingerprint ?? '')) return { objects, sealer, isReplaced: true }
  if (marker.fingerprint === undefined)
    throw unusable(place, 'its backups are not encrypted', 'add --plain to use it all the same')
  throw new GodwitError({ code: 'BACKUP_KEY', place, isWrong: key !== undefined })
}

export const noRepository = (place: string): GodwitError =>
  unusable(place, `it has no backups${isFolder(place) ? '; is its disk mounted?' : ''}`)

export const writeBackup = (repository: Repository, made: Backup): Promise<void> =>
  writeRecord(repository, nameOf(made), made)

export type Listing = {
  /** The backups, oldest first. */
  readonly backups: readonly Backup[]
  /** The names of the backup records that cannot be read. They are damaged, unless `isReplaced` is set. */
  readonly unreadable: readonly string[]
  /** Later backups have a key that this peer lacks. */
  readonly isReplaced?: true
  /**
   * The ids of the recovery points, if there are any, whose dates are later than the time at which, by the repository's
   * clock, their records were written.
   */
  readonly postdated?: readonly string[]
}

/**
 * Reads the records of a VM's backups.
 * @param vm The id of the VM. Without it, the backups of all VMs are read.
 */
export async function readBackups(repository: Repository, vm?: string): Promise<Listing> {
  const listed = await repository.objects.list(vm === undefined ? 'points/' : `points/${vm}/`)
  const unreadable: string[] = []
  const read = await mapAtOnce(
    listed.filter(({ name }) => RECORD.test(name)),
    ({ name }) =>
      readRecord(repository, name, backup).catch((error: unknown) => {
        if (!isDamage(error)) throw error
        unreadable.push(name)
      }),
  )
  const backups = inOrder(read.filter((each) => each !== undefined))
  // A repository whose clock was not set would put every date in doubt, and no backup would ever be pruned.
  const dated = listed.filter(({ changedMs }) => changedMs >= CLOCK_SET_MS)
  const writtenMs = new Map(dated.map(({ changedMs, name }) => [name, changedMs]))
  const postdated = backups
    .filter((each) => isPostdated(each.point.atMs, writtenMs.get(nameOf(each)) ?? Infinity))
    .map((each) => each.point.id)
  const { isReplaced } = repository
  return {
    backups,
    unreadable,
    ...(isReplaced && { isReplaced }),
    ...(postdated.length > 0 && { postdated }),
  }
}

/**
 * Returns the backup on which the patches of `next` are based: the VM's previous backup, judged by the ids of the
 * points. A wrong choice only costs space. Returns `undefined` if the VM has no backup, or that record is damaged.
 */
export async function readLastBackup(repository: Repository, next: Named): Promise<Backup | undefined> {
  const listed = await repository.objects.list(`points/${next.point.vm}/`)
  const names = listed.flatMap(({ name }) => (RECORD.test(name) ? name : [])).sort()
  const last = names.findLast((name) => name <= nameOf(next)) ?? names.at(-1)
  return last === undefined ? undefined : readRecord(repository, last, backup).catch(ifDamaged)
}

export const writeDrill = (repository: Repository, vm: string, made: Drill): Promise<void> =>
  writeRecord(repository, `drills/${vm}`, made)

/** Returns the result of the VM's last restore drill. A damaged record counts as absent, so the next drill replaces it. */
export const readDrill = (repository: Repository, vm: string): Promise<Drill | undefined> =>
  readRecord(repository, `drills/${vm}`, drill).catch(ifDamaged)

export const writeRecord = ({ objects, sealer }: Repository, name: string, value: object): Promise<void> =>
  objects.put(name, sealer.seal(name, zstdCompressSync(JSON.stringify(value))))

export async function readRecord<T>(
  { objects, sealer }: Repository,
  name: string,
  shape: Shape<T>,
): Promise<T | undefined> {
  const sealed = await objects.get(name)
  if (sealed === undefined) return undefined
  try {
    const packed = sealer.open(name, sealed) ?? Buffer.alloc(0)
    return shape(
      JSON.parse(zstdDecompressSync(packed, { maxOutputLength: RECORD_BYTES_MAX }).toString()),
      name,
    )
  } catch {
    throw damaged(objects.place, `${name} has changed`)
  }
}
