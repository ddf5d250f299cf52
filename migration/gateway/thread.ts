/**
 * Entry of the gateway's threads. Data from outside the mesh is parsed, hashed and packed only here. The thread gets
 * chunks from the peer by calls (thread-calls.ts), as the peer gives it work; gateway-thread.ts ends a thread that
 * hangs.
 */
import { hash } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import { GodwitError } from '../../protocols/errors.ts'
import { TORRENT_BYTES_MAX } from '../../protocols/limits.ts'
import { namingFullDisk } from '../../storage/files/system/durable.ts'
import { openPipe } from '../../storage/files/import/pipe-source.ts'
import { unpackSync } from '../../storage/images/chunk-content.ts'
import { chunkCount, chunkLength } from '../../storage/images/manifest.ts'
import { shownPath } from '../../storage/pipe-path.ts'
import type { FetchFigures } from '../torrent/gateway.ts'
import { parseMagnet } from '../torrent/magnet.ts'
import { SHA1_BYTES } from '../torrent/metainfo.ts'
import { sourceKind } from '../torrent/source.ts'
import { fetchTorrent, type TorrentRequest } from './fetch-torrent.ts'
import { fetchUrl, type UrlRequest } from './fetch-url.ts'
import type { FetchedFile } from './intake.ts'
import type { ThreadCalls } from '../../storage/files/workers/thread-calls.ts'
import { serve } from '../../storage/files/workers/thread.ts'
import { TorrentSeeder, type SeedTerms } from './seed.ts'

/** Request to import an image. */
export type Fetch = Omit<TorrentRequest, 'from'> & UrlRequest
/** Request to hash the pieces of an image. */
export type Hash = {
  readonly image: string
  readonly bytes: number
  readonly chunkBytes: number
  readonly pieceBytes: number
}

const calls: ThreadCalls = serve({
  ping: () => ({}),
  fetch: async (request: Fetch) => {
    const arrived = await fetchAny(request).catch((error: unknown) => {
      throw namingFullDisk(error, request.folder)
    })
    return { value: arrived, transfer: [arrived.hashes.buffer] }
  },
  hash: async (request: Hash) => {
    const pieces = await hashPieces(request)
    return { value: pieces, transfer: [pieces.buffer as ArrayBuffer] }
  },
  seed: async (seeding: SeedTerms) => ({ value: await seeder.add(seeding) }),
  unseed: async (infoHash: string) => {
    await seeder.remove(infoHash)
    return {}
  },
  figures: () => ({ value: seeder.figures() }),
})
const seeder = new TorrentSeeder(calls)

const report = (figures: FetchFigures): void => void calls.call('progress', figures).catch(() => {})

async function fetchAny(request: Fetch): Promise<FetchedFile> {
  const { source } = request
  switch (sourceKind(source)) {
    case 'magnet': {
      const magnet = parseMagnet(source)
      // Messages name the torrent by its info hash, because a magnet link may be long.
      const named = { ...request, source: `torrent ${magnet.infoHash}` }
      return fetchTorrent({ ...named, from: { magnet } }, calls, report)
    }
    case 'url': {
      const found = await fetchUrl(request, calls, report)
      return 'torrent' in found ? fetchTorrent({ ...request, from: found }, calls, report) : found
    }
    default: {
      const named = { ...request, source: shownPath(source) }
      return fetchTorrent({ ...named, from: { torrent: await readTorrent(source) } }, calls, report)
    }
  }
}

async function readTorrent(path: string): Promise<Uint8Array> {
  const label = shownPath(path)
  const tooLarge = (): GodwitError =>
    new GodwitError({
      code: 'IMAGE_INVALID',
      path: label,
      why: `it is no file of at most ${TORRENT_BYTES_MAX} bytes`,
    })
  const closers: (() => void)[] = []
  const pipe = await openPipe(path, label, {}, closers)
  if (pipe === undefined) {
    const found = await stat(path)
    if (!found.isFile() || found.size > TORRENT_BYTES_MAX) throw tooLarge()
    return readFile(path)
  }
  try {
    const parts: Uint8Array[] = []
    for await (const part of pipe.parts) {
      if (pipe.progress().doneBytes > TORRENT_BYTES_MAX) throw tooLarge()
      parts.push(part)
    }
    return Buffer.concat(parts)
  } finally {
    for (const close of closers) close()
  }
}

/** Computes the SHA-1 of each piece. Every piece except the last consists of whole chunks. */
async function hashPieces({ image, bytes, chunkBytes, pieceBytes }: Hash): Promise<Uint8Array> {
  const count = Math.ceil(bytes / pieceBytes)
  const pieces = new Uint8Array(count * SHA1_BYTES)
  const perPiece = pieceBytes / chunkBytes
  const chunks = chunkCount({ bytes, chunkBytes })
  const ask = (index: number): Promise<Uint8Array> =>
    index < chunks
      ? contentOf(image, index, chunkLength({ bytes, chunkBytes }, index))
      : Promise.resolve(new Uint8Array())
  // The next chunk is read while the current piece is hashed.
  let next = ask(0)
  for (let piece = 0; piece < count; piece++) {
    const parts: Uint8Array[] = []
    for (let i = 0; i < perPiece; i++) {
      parts.push(await next)
      next = ask(piece * perPiece + i + 1)
      next.catch(() => {})
    }
    pieces.set(
      hash('sha1', parts.length === 1 ? (parts[0] as Uint8Array) : Buffer.concat(parts), 'buffer'),
      piece * SHA1_BYTES,
    )
    if (piece % 64 === 0)
      report({ phase: 'hashing', doneBytes: piece * pieceBytes, totalBytes: bytes, wireBytes: 0, sources: 0 })
  }
  return pieces
}

async function contentOf(image: string, index: number, length: number): Promise<Uint8Array> {
  const chunk = await calls.call<{ id: string; frame: Uint8Array } | undefined>('chunk', { image, index })
  if (chunk === undefined) return new Uint8Array(length)
  const content = unpackSync(chunk.id, chunk.frame, length)
  if (content === undefined)
    throw new GodwitError({ code: 'CHUNK_CORRUPT', chunk: chunk.id, from: 'the disk' })
  return content
}
