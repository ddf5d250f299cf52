/**
 * Imports image files of this host into the chunk store, and exports and verifies images. storage/files does the work,
 * and QEMU's tools read the formats.
 */
import { GodwitError } from '../../protocols/errors.ts'
import { CHUNK_BYTES } from '../../protocols/limits.ts'
import { type Done, must } from '../../protocols/outcome.ts'
import type { SourceTerms } from '../../storage/files/import/image-source.ts'
import { verifyImage } from '../../storage/files/export/export.ts'
import { exportImage } from '../../storage/files/export/image-stream.ts'
import { soundBlocksOf } from '../../storage/files/export/skipped-blocks.ts'
import type { PieceHashes } from '../../migration/gateway/piece-hashes.ts'
import {
  importImage,
  type Ingested,
  type Stores,
  type ImportOptions,
} from '../../storage/files/import/ingest.ts'
import { answer, toPromise } from '../../storage/images/answer-promise.ts'
import type { BlockLists } from '../../storage/images/block-lists.ts'
import type { ExportFormat, Extent, ImageFormat, ImageReader } from '../../storage/images/image-reader.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import type { ImageId } from '../../protocols/ids.ts'
import type { ContainerSettings } from '../../storage/images/container-settings.ts'

type OnProgress = (doneBytes: number, totalBytes: number) => void

type ImportTerms = Pick<SourceTerms, 'checksum' | 'container' | 'file' | 'label' | 'onPulled'>
export type Imported = Ingested
export type BadChunks = { readonly missing: number; readonly corrupt: number }

/** The operations on image files. Each calls `done` once, and its progress never decreases. */
export type ImageFiles = {
  /**
   * Imports a file as an image. Fails with IMAGE_INVALID if the file holds no disk, or no disk of the given format. The
   * chunks stored before a failure are left to garbage collection.
   */
  import(
    path: string,
    format: ImageFormat | 'auto',
    onProgress: OnProgress,
    done: Done<Imported>,
    terms?: ImportTerms,
  ): { cancel(): void }
  /**
   * Writes the disk to a file, or to the standard output of a command. With `onSkipped` damaged blocks become zeros,
   * and are reported to that callback.
   */
  export(
    manifest: Manifest,
    to: {
      readonly path: string
      readonly format: ExportFormat
      readonly onSkipped?: (extent: Extent) => void
    },
    onProgress: OnProgress,
    done: Done<void>,
  ): { cancel(): void }
  /** Reads the settings of a container's image. Fails if this host lacks the image. */
  readonly settings?: (image: ImageId, done: Done<ContainerSettings>) => void
  /** Reads every chunk and compares it with its hash. */
  verify(manifest: Manifest, onProgress: OnProgress, done: Done<BadChunks>): { cancel(): void }
}

/**
 * Implements `ImageFiles` on the real stores.
 * @param pieces Given if this peer publishes images. The hashes for a .torrent are then computed during the import.
 */
export function imageFiles(
  reader: ImageReader,
  stores: Stores,
  lists: BlockLists,
  pieces?: Pick<PieceHashes, 'draft'>,
): ImageFiles {
  return {
    settings: (image, done) =>
      answer(done, async () =>
        (await import('../../storage/files/containers/read-settings.ts')).readSettings(stores, image),
      ),
    import(path, format, onProgress, done, terms) {
      const abort = new AbortController()
      const draft = lists.draft(CHUNK_BYTES)
      const hashes = pieces?.draft()
      const watching: ImportOptions = {
        onProgress,
        signal: abort.signal,
        onFingerprints: (index, list) => draft.set(index, list),
        ...(hashes !== undefined && { pieces: hashes }),
      }
      answer(done, async () => {
        const imported = await importImage({ path, format, ...terms }, reader, stores, watching)
        if (!imported.ok) draft.drop()
        // A failure to write the block list is ignored. The image is complete without it, and the list is made later
        // (migration/block-dedup/list-upkeep.ts).
        else await toPromise<void>((over) => draft.finish(imported.value.manifest, over)).catch(() => {})
        // A failure to store the piece hashes is ignored, because publishing computes missing hashes.
        if (imported.ok) await hashes?.finish(imported.value.manifest).catch(() => {})
        return must(imported)
      })
      return { cancel: () => abort.abort() }
    },
    export(manifest, to, onProgress, done) {
      const abort = new AbortController()
      const { onSkipped } = to
      const standIn =
        onSkipped && ((index: number) => soundBlocksOf({ ...stores, lists }, manifest, index, onSkipped))
      const options = { onProgress, signal: abort.signal, standIn }
      answer(done, async () => must(await exportImage(manifest, stores.chunks, to, options)))
      return { cancel: () => abort.abort(new GodwitError({ code: 'CANCELLED', what: 'the export' })) }
    },
    verify(manifest, onProgress, done) {
      const abort = new AbortController()
      const options = { onProgress, signal: abort.signal }
      answer(done, async () => {
        const { missing, corrupt } = must(await verifyImage(manifest, stores.chunks, options))
        return { missing, corrupt }
      })
      return { cancel: () => abort.abort(new GodwitError({ code: 'CANCELLED', what: 'the verification' })) }
    },
  }
}
