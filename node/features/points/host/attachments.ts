/** Stores the small files of a point as images, and reads them back: UEFI variables and user data. They are held in memory. */
import type { DiskImage } from '../../../../protocols/disk-state.ts'
import { failureOf } from '../../../../protocols/errors.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { CHUNK_BYTES } from '../../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import { chunkIdOf, contentOf, pack } from '../../../../storage/images/chunk-content.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { buildManifest, chunkCount, readableChunkAt } from '../../../../storage/images/manifest.ts'
import { inOrder } from '../../../base/tasks.ts'
import type { UserDataFiles } from '../../../vm/user-data-files.ts'
import { waitingFor } from '../../../toolkit/old/bridge.ts'

export type Stores = { readonly chunks: ChunkStore; readonly manifests: ManifestStore }

/** Done when the image is synced. Undefined for no bytes. Neither text nor compressed bytes have a chunk of zeros. */
export function storeBytesCb(
  { chunks, manifests }: Stores,
  bytes: Uint8Array | undefined,
  done: Done<DiskImage | undefined>,
): void {
  if (bytes === undefined || bytes.length === 0) return done(ok(undefined))
  const parts = Array.from({ length: Math.ceil(bytes.length / CHUNK_BYTES) }, (_, index) =>
    bytes.subarray(index * CHUNK_BYTES, (index + 1) * CHUNK_BYTES),
  )
  const ids = parts.map(chunkIdOf)
  const manifest = buildManifest(bytes.length, CHUNK_BYTES, Buffer.from(ids.join(''), 'hex'))
  const hold = chunks.hold()
  const end: Done<unknown> = (outcome) => {
    hold.release()
    done(outcome.ok ? ok({ image: manifest.image, bytes: bytes.length }) : outcome)
  }
  const write = (): void => {
    const packed = parts.map((part) => ({ id: chunkIdOf(part), frame: pack(part), chunkBytes: part.length }))
    const steps: ((next: Done<void>) => void)[] = [
      (next) => chunks.put(packed, next),
      (next) => chunks.sync(next, hold),
      (next) => manifests.put(manifest, next),
    ]
    inOrder(steps, (step, next: Done<void>) => step(next), end)
  }
  // They seldom change, so most points find them here.
  manifests.get(manifest.image, (known) =>
    known.ok
      ? chunks.has(ids, (held) => (held.ok && held.value.every(Boolean) ? end(held) : write()))
      : write(),
  )
}

export function readBytesCb(
  { chunks, manifests }: Stores,
  from: DiskImage | undefined,
  done: Done<Uint8Array | undefined>,
): void {
  if (from === undefined) return done(ok(undefined))
  manifests.get(from.image, (found) => {
    if (!found.ok) return done(found)
    const read = (index: number, next: Done<Uint8Array>): void => {
      const id = readableChunkAt(found.value, index)
      if (id === undefined) return next(failed({ code: 'CHUNK_MISSING', image: from.image, chunks: 1 }))
      chunks.read(id, (frame) => next(frame.ok ? unpacked(id, frame.value) : frame))
    }
    const indexes = Array.from({ length: chunkCount(found.value) }, (_, index) => index)
    inOrder(indexes, read, (parts) => done(parts.ok ? ok(Buffer.concat(parts.value)) : parts))
  })
}

/** Stores the user data of a point as that of a VM. Done at once for a point without any. */
export function restoreUserData(
  ports: Stores & { readonly userData: Pick<UserDataFiles, 'put'> },
  vm: VmId,
  from: DiskImage | undefined,
  done: Done<unknown>,
): void {
  readBytesCb(ports, from, (read) =>
    read.ok && read.value ? ports.userData.put(vm, Buffer.from(read.value).toString(), done) : done(read),
  )
}

function unpacked(id: string, frame: Uint8Array): Parameters<Done<Uint8Array>>[0] {
  try {
    return ok(contentOf({ id, frame }))
  } catch (error) {
    return failed(failureOf(error))
  }
}

export const readBytes = waitingFor(readBytesCb)

export const storeBytes = waitingFor(storeBytesCb)
