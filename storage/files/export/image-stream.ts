/** Writes an image from its first byte to its last: as a raw disk, or as a qcow2 file. */
import { free } from '../../../protocols/buffers.ts'
import { noteBulk } from '../../../protocols/engine-flags.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { ChunkStore } from '../../images/chunk-store.ts'
import type { ExportFormat } from '../../images/image-reader.ts'
import { chunkAt, chunkCount, dataBytesOf, type Manifest, nextContent } from '../../images/manifest.ts'
import { qcow2Tables } from '../../images/qcow2-layout.ts'
import { zeroPieces } from '../../zeros.ts'
import type { Parts } from '../import/byte-stream.ts'
import { fileFailure, writeForOwner } from '../system/durable.ts'
import { contentOf, countMissing, type ExportOptions, materialise } from './export.ts'
import { connectPipe } from '../import/pipe-source.ts'

/** The number of chunks that are read ahead, which take 2 MiB of memory. */
const READ_AHEAD = 8

/**
 * Writes the disk to a file, which appears complete or not at all, or to the standard output of a command
 * (../import/pipe-source.ts). A raw file is sparse. Fails as `materialise` does.
 */
export async function exportImage(
  manifest: Manifest,
  chunks: ChunkStore,
  to: { readonly path: string; readonly format: ExportFormat },
  options: ExportOptions = {},
): Promise<Outcome<void>> {
  const { path, format } = to
  const hold = chunks.hold()
  try {
    using pipe = await connectPipe(path, options.signal)
    if (pipe === undefined && format === 'raw')
      return await materialise(manifest, chunks, path, options, writeForOwner)
    const missing = options.standIn ? 0 : await countMissing(manifest, chunks)
    if (missing > 0) throw new GodwitError({ code: 'CHUNK_MISSING', image: manifest.image, chunks: missing })
    // A file has taken a chunk when the next one is asked for. A pipe may still have it in its queue.
    const read = contents(manifest, chunks, options, pipe === undefined ? free : leaveAsGarbage)
    const parts = (format === 'raw' ? rawParts : qcow2Parts)(manifest, read, options)
    if (pipe !== undefined) await pipe.send(parts)
    else
      await writeForOwner(path, async (file) => {
        for await (const part of parts) await file.appendFile(part)
      })
    return ok(undefined)
  } catch (error) {
    return failed(fileFailure(error, path))
  } finally {
    hold.release()
  }
}

const leaveAsGarbage = ({ length }: Uint8Array): void => noteBulk(length, { leavesGarbage: true })

async function* rawParts(manifest: Manifest, read: AsyncIterable<Content>, options: ExportOptions): Parts {
  let at = 0
  for await (const { index, content } of read) {
    yield* zeroPieces(index * manifest.chunkBytes - at)
    yield content
    at = index * manifest.chunkBytes + content.length
    options.onProgress?.(at, manifest.bytes)
  }
  yield* zeroPieces(manifest.bytes - at)
  options.onProgress?.(manifest.bytes, manifest.bytes)
}

/** Yields the image as a qcow2 file. Progress counts only data, because the holes of a disk take no time in this format. */
async function* qcow2Parts(manifest: Manifest, read: AsyncIterable<Content>, options: ExportOptions): Parts {
  const totalBytes = dataBytesOf(manifest)
  let doneBytes = 0
  yield* qcow2Tables(manifest)
  for await (const { content } of read) {
    yield content
    yield* zeroPieces(manifest.chunkBytes - content.length)
    doneBytes += content.length
    options.onProgress?.(doneBytes, totalBytes)
  }
}

type Content = { readonly index: number; readonly content: Uint8Array }

/** Yields the chunks that are not all zeros, in order. Each is passed to `release` when the next one is asked for. */
async function* contents(
  manifest: Manifest,
  chunks: ChunkStore,
  { signal, standIn }: ExportOptions,
  release: (content: Uint8Array) => void,
): AsyncGenerator<Content> {
  const count = chunkCount(manifest)
  const reading: Promise<Content>[] = []
  let next = nextContent(manifest, 0)
  const read = async (index: number): Promise<Content> => {
    const id = chunkAt(manifest, index) ?? ''
    return { index, content: await contentOf(manifest, chunks, id, index, standIn) }
  }
  const start = (): void => {
    if (next >= count) return
    const content = read(next)
    // This prevents an unhandled rejection if the read fails before it is awaited.
    content.catch(() => {})
    reading.push(content)
    next = nextContent(manifest, next + 1)
  }
  for (let ahead = 0; ahead < READ_AHEAD; ahead++) start()
  for (let first = reading.shift(); first !== undefined; first = reading.shift()) {
    signal?.throwIfAborted()
    const content = await first
    start()
    yield content
    release(content.content)
  }
}
