/**
 * Stores the small files of a recovery point as images, and reads them back: UEFI variables and user data. They are
 * held in memory.
 */
import type { DiskImage } from '../../../../protocols/disk-state.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { CHUNK_BYTES } from '../../../../protocols/limits.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { chunkIdOf, contentOf, pack } from '../../../../storage/images/chunk-content.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { buildManifest, chunkCount, readableChunkAt } from '../../../../storage/images/manifest.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'
import type { UserDataFiles } from '../../../vm/user-data/user-data-files.ts'
import { readManifest, readOrRefuse } from '../../images/store/stored-chunks.ts'

export type Stores = { readonly chunks: ChunkStore; readonly manifests: ManifestStore }

/**
 * Stores bytes as an image, and returns once the image is synced. Returns `undefined` for empty input. Chunks of zeros
 * need no special case, because neither text nor compressed data contains one.
 */
export function* storeBytes(
  { chunks, manifests }: Stores,
  bytes: Uint8Array | undefined,
): Routine<DiskImage | undefined> {
  if (bytes === undefined || bytes.length === 0) return undefined
  const parts = Array.from({ length: Math.ceil(bytes.length / CHUNK_BYTES) }, (_, index) =>
    bytes.subarray(index * CHUNK_BYTES, (index + 1) * CHUNK_BYTES),
  )
  const ids = parts.map(chunkIdOf)
  const manifest = buildManifest(bytes.length, CHUNK_BYTES, Buffer.from(ids.join(''), 'hex'))
  const stored = { image: manifest.image, bytes: bytes.length }
  const hold = chunks.hold()
  try {
    // UEFI variables and user data seldom change, so for most recovery points the image is already stored.
    const known = yield* attempt(readManifest(manifests, manifest.image))
    const held = known.ok ? yield* attempt(waitFor<boolean[]>((done) => chunks.has(ids, done))) : known
    if (held.ok && held.value.every(Boolean)) return stored
    const packed = parts.map((part) => ({ id: chunkIdOf(part), frame: pack(part), chunkBytes: part.length }))
    yield* waitFor((done) => chunks.put(packed, done))
    yield* waitFor((done) => chunks.sync(done, hold))
    yield* waitFor((done) => manifests.put(manifest, done))
    return stored
  } finally {
    hold.release()
  }
}

export function* readBytes(
  { chunks, manifests }: Stores,
  from: DiskImage | undefined,
): Routine<Uint8Array | undefined> {
  if (from === undefined) return undefined
  const manifest = yield* readManifest(manifests, from.image)
  const parts: Uint8Array[] = []
  for (let index = 0; index < chunkCount(manifest); index++) {
    const id = readableChunkAt(manifest, index)
    if (id === undefined) refuse({ code: 'CHUNK_MISSING', image: from.image, chunks: 1 })
    const frame = yield* waitFor<Uint8Array>((done) => chunks.read(id, done))
    parts.push(readOrRefuse(() => contentOf({ id, frame })))
  }
  return Buffer.concat(parts)
}

/** Stores a recovery point's cloud-init user data, if it has any, as the user data of a VM. */
export function* restoreUserData(
  ports: Stores & { readonly userData: Pick<UserDataFiles, 'put'> },
  vm: VmId,
  from: DiskImage | undefined,
): Routine {
  const bytes = yield* readBytes(ports, from)
  if (bytes) yield* waitFor((done) => ports.userData.put(vm, Buffer.from(bytes).toString(), done))
}
