/** A repository of backups: its marker, and the record of each backup. docs/reference/backup-format.md has the format. */
import { randomBytes } from 'node:crypto'
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { GodwitError } from '../../protocols/errors.ts'
import { imageId, name as siteName } from '../../protocols/ids.ts'
import { point } from '../../protocols/points.ts'
import {
  integer,
  list,
  matching,
  type Of,
  optional,
  record,
  type Shape,
  text,
} from '../../protocols/shape.ts'
import {
  damaged,
  ifDamaged,
  isDamage,
  isFolder,
  mapAtOnce,
  MARKER,
  type Objects,
  unusable,
} from './objects.ts'
import type { IndexCache } from './pack-index.ts'
import { encrypting, PLAIN, type Sealer } from './sealing.ts'

export type Repository = {
  readonly objects: Objects
  readonly sealer: Sealer
  readonly indexCache?: IndexCache
}

const FORMAT = 'godwit-backup'
const VERSION = 1

const count = integer(0, 2 ** 52)

const storedImage = record({
  image: imageId,
  bytes: count,
  chunkBytes: count,
  /** Ids of blobs, each of which names up to 256 parts. */
  groups: list(matching(/^[0-9a-f]{64}$/, 'the id of a blob'), 65_536),
})
export type StoredImage = Of<typeof storedImage>

export const backup = record({
  point,
  /** The site of the VM when it was written. Older peers neither write nor read it. */
  site: optional(siteName),
  images: list(storedImage, 256),
  /** By the clock of the peer that wrote it. */
  storedMs: count,
  /** What it has added to the repository. */
  addedBytes: count,
  /** Of one that a schedule has made: for how long the schedule had run by then, and its lifetime by that count. */
  schedule: optional(record({ runMs: count, keepMs: count })),
})
export type Backup = Of<typeof backup>

/** `why`: empty if it has passed. */
export const drill = record({ point: text(26), atMs: count, why: text(1_000, 0) })
export type Drill = Of<typeof drill>

/** Of a record once it is unpacked. A spec and the groups of the largest disks take less. */
const RECORD_BYTES_MAX = 16 * 1024 ** 2
export const RECORD = /^points\/[0-9a-z]{8}-[0-9A-Z]{26}\/[0-9A-Z]{26}$/

export const randomName = (): string => randomBytes(16).toString('hex')

/** Enough of a backup to name its record. */
export type Named = { readonly point: { readonly id: string; readonly vm: string } }
export const nameOf = ({ point: { id, vm } }: Named): string => `points/${vm}/${id}`

/** Undefined if the place has no repository. `fingerprint` is absent in a plain one. */
export async function readMarker(objects: Objects): Promise<{ fingerprint?: string } | undefined> {
  const content = await objects.get(MARKER, { start: 0, length: 4_096 })
  if (content === undefined) return undefined
  const { encryption, fingerprint, format, version } = parsedMarker(content)
  if (format === FORMAT && typeof version === 'number' && version > VERSION) {
    const why = `it has version ${version} of the format, and this peer reads version ${VERSION}`
    throw unusable(objects.place, why, 'upgrade godwit on this host')
  }
  if (format === FORMAT && version === VERSION) {
    if (encryption === 'none') return {}
    if (encryption === 'aes-256-gcm' && typeof fingerprint === 'string') return { fingerprint }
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

/** @param key Undefined for a plain repository. */
export async function createRepository(objects: Objects, key: string | undefined): Promise<void> {
  if ((await objects.list('points/')).some(({ name }) => RECORD.test(name)))
    throw damaged(objects.place, `it has backups, but no ${MARKER}`)
  const encryption = key === undefined ? 'none' : 'aes-256-gcm'
  const marker = { format: FORMAT, version: VERSION, encryption, fingerprint: sealerOf(key).fingerprint }
  await objects.create(MARKER, Buffer.from(`${JSON.stringify(marker, undefined, 2)}\n`))
}

/** @param key Undefined for a plain repository. With a key a plain one is refused: the marker is not authenticated. */
export async function openRepository(objects: Objects, key: string | undefined): Promise<Repository> {
  const { place } = objects
  const marker = await readMarker(objects)
  if (marker === undefined) throw noRepository(place)
  const sealer = sealerOf(key)
  if (sealer.fingerprint === marker.fingerprint) return { objects, sealer }
  if (marker.fingerprint === undefined)
    throw unusable(place, 'its backups are not encrypted', 'add --plain to use it all the same')
  throw new GodwitError({ code: 'BACKUP_KEY', place, isWrong: key !== undefined })
}

export const noRepository = (place: string, next?: string): GodwitError =>
  unusable(place, `it has no backups${isFolder(place) ? '; is its disk mounted?' : ''}`, next)

const sealerOf = (key: string | undefined): Sealer => (key === undefined ? PLAIN : encrypting(key))

export const writeBackup = (repository: Repository, made: Backup): Promise<void> =>
  writeRecord(repository, nameOf(made), made)

export type Listing = {
  /** In the order in which they were made. */
  readonly backups: readonly Backup[]
  /** Names of records that are damaged. */
  readonly unreadable: readonly string[]
}

/** @param vm The id of a VM; all without it. */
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
  const backups = read.filter((each) => each !== undefined).sort((a, b) => a.point.atMs - b.point.atMs)
  return { backups, unreadable }
}

/** The newest of a VM by the ids of its points; undefined if it has none, or that record is damaged. */
export async function readLastBackup(repository: Repository, vm: string): Promise<Backup | undefined> {
  const names = (await repository.objects.list(`points/${vm}/`)).map(({ name }) => name)
  const last = names
    .filter((name) => RECORD.test(name))
    .sort()
    .at(-1)
  return last === undefined ? undefined : readRecord(repository, last, backup).catch(ifDamaged)
}

export const writeDrill = (repository: Repository, vm: string, made: Drill): Promise<void> =>
  writeRecord(repository, `drills/${vm}`, made)

/** One that is damaged counts as none, so the next drill replaces it. */
export const readDrill = (repository: Repository, vm: string): Promise<Drill | undefined> =>
  readRecord(repository, `drills/${vm}`, drill).catch(ifDamaged)

const writeRecord = ({ objects, sealer }: Repository, name: string, value: object): Promise<void> =>
  objects.put(name, sealer.seal(name, zstdCompressSync(JSON.stringify(value))))

async function readRecord<T>(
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
