/** The store interface of webtorrent (abstract-chunk-store), over the bytes of a torrent that are stored elsewhere. */
import type { Store } from '../webtorrent/client.ts'

type Pieces = {
  readonly pieceBytes: () => number
  /** Receives a verified piece. */
  readonly put: (piece: number, content: Uint8Array) => Promise<void>
  /** Reads bytes of the torrent. Returns undefined if they are not stored. */
  readonly read: (start: number, length: number) => Promise<Uint8Array | undefined>
}

export function openPieceStore({ pieceBytes, put, read }: Pieces): Store {
  return {
    get chunkLength() {
      return pieceBytes()
    },
    get(piece, options, done) {
      const { offset = 0, length = pieceBytes() - offset } = options ?? {}
      read(piece * pieceBytes() + offset, length).then(
        (content) => (content === undefined ? done(new Error('not here')) : done(null, content)),
        (error: unknown) => done(asError(error)),
      )
    },
    put: (piece, content, done) =>
      void put(piece, content).then(
        () => done(null),
        (error: unknown) => done(asError(error)),
      ),
    close: (done) => done(null),
    destroy: (done) => done(null),
  }
}

const asError = (error: unknown): Error => (error instanceof Error ? error : new Error(String(error)))

/** Reads a byte range of a file from its chunks. Returns undefined if a chunk is missing. */
export async function readChunks(
  {
    from,
    length,
    chunkBytes,
  }: { readonly from: number; readonly length: number; readonly chunkBytes: number },
  chunk: (index: number) => Promise<Uint8Array | undefined>,
): Promise<Uint8Array | undefined> {
  const bytes = Buffer.allocUnsafeSlow(length)
  for (let at = 0; at < length;) {
    const index = Math.floor((from + at) / chunkBytes)
    const content = await chunk(index)
    const start = from + at - index * chunkBytes
    const part = content?.subarray(start, start + length - at)
    if (part === undefined || part.length === 0) return undefined
    bytes.set(part, at)
    at += part.length
  }
  return bytes
}
