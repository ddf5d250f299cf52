/**
 * The port that imports images from outside the mesh, and publishes images to BitTorrent clients. Implemented by
 * migration/gateway. Whatever other hosts send, at worst an import fails.
 */
import type { Done } from '../../protocols/outcome.ts'
import type { ChunkNames } from '../../storage/images/chunk-names.ts'
import type { ContainerTerms } from '../../storage/images/container-source.ts'
import type { ImageFormat } from '../../storage/images/image-reader.ts'
import type { Manifest } from '../../storage/images/manifest.ts'

export type FetchTerms = {
  /** A magnet link, a path that ends in .torrent, or an http or https URL of a .torrent or an image. */
  readonly source: string
  readonly format: ImageFormat | 'auto'
  /**
   * The wanted file of a torrent, by its path, the end of its path, or its number. It is empty if the torrent has a
   * single file.
   */
  readonly file: string
  /** `address:port` of BitTorrent clients to connect to. */
  readonly peers: readonly string[]
  /** Whether to search for clients in the public DHT. */
  readonly dht: boolean
  /** The expected checksum of the file, as `sha256:HEX` or `sha512:HEX`. It is empty if unknown. */
  readonly checksum: string
  /** Whether to refuse a URL that leads to this host's loopback, or to a link-local address. */
  readonly isRemoteOnly?: boolean | undefined
  readonly container?: ContainerTerms | undefined
  /** The rate limit for the import's download. */
  readonly bytesPerSecond?: number | undefined
}

export type FetchFigures = {
  readonly phase: string
  readonly doneBytes: number
  readonly totalBytes: number
  readonly wireBytes: number
  /** The number of connected BitTorrent clients. */
  readonly sources: number
}

export type ImportedImage = {
  readonly manifest: Manifest
  readonly dataBytes: number
  readonly newBytes: number
}

/**
 * The address on which an image is published. It is one address of this host, unless the operator asks for all
 * addresses.
 */
export type Listen = { readonly host: string; readonly port: number }

export type Publication = {
  readonly manifest: Manifest
  readonly torrent: Uint8Array
  readonly listen: Listen
}

export type PublicationStatus = {
  readonly infoHash: string
  /** The address on which the image is served, or empty while it is not served. */
  readonly address: string
  readonly peers: number
  /** The bytes uploaded since this peer started. */
  readonly uploadedBytes: number
}

/** An import that was interrupted and is not running. Repeating the import continues where it stopped. */
export type UnfinishedImport = {
  readonly id: string
  /** The source as the operator named it, with secrets removed. */
  readonly source: string
  /** The size of the chunks that the import has stored. */
  readonly storeBytes: number
  /** The disk space taken by the partly downloaded file, if the image has to be converted. */
  readonly fileBytes: number
}

export type Gateway = {
  /**
   * Imports an image. The received data is kept if the import fails or the peer dies, and the next call for the same
   * source resumes from there.
   */
  fetch(
    terms: FetchTerms,
    onProgress: (figures: FetchFigures) => void,
    done: Done<ImportedImage>,
  ): { cancel(): void }
  /** Computes the SHA-1 of each piece of a complete image. `pieceBytes` is a multiple of the chunk size. */
  hash(
    manifest: Manifest,
    pieceBytes: number,
    onProgress: (doneBytes: number, totalBytes: number) => void,
    done: Done<Uint8Array>,
  ): { cancel(): void }
  /** Publishes an image on the given address until `unserve`, or until this peer stops. */
  serve(serving: Publication, done: Done<{ address: string }>): void
  unserve(infoHash: string, done: Done<void>): void
  publications(done: Done<PublicationStatus[]>): void
  /** Stores a .torrent for the next start of this peer, and writes it to `path` unless that is empty. */
  saveTorrent(infoHash: string, torrent: Uint8Array, path: string, done: Done<void>): void
  readTorrent(infoHash: string, done: Done<Uint8Array>): void
  deleteTorrent(infoHash: string, done: Done<void>): void
  /**
   * Marks the chunks of pending imports, except those in `without`, so that they are not collected as garbage. An
   * import that was not continued for a week is deleted.
   */
  mark(marked: ChunkNames, without: ReadonlySet<string>, done: Done<void>): void
  /**
   * Lists the unfinished imports.
   * @param counted The chunks to leave out of `storeBytes`. Every chunk that this call counts is added to the set.
   */
  unfinished(done: Done<UnfinishedImport[]>, counted?: ChunkNames): void
  /** Deletes an unfinished import; its chunks become garbage. */
  deleteUnfinished(id: string, done: Done<void>): void
}

/** Parses `ADDRESS:PORT` with an IP address, where port 0 means any free port. Returns undefined for any other form. */
export function parseListen(text: string): Listen | undefined {
  const [, six, four, port] =
    /^(?:\[([0-9a-fA-F:.]+)\]|([0-9]+\.[0-9]+\.[0-9]+\.[0-9]+)):([0-9]{1,5})$/.exec(text) ?? []
  if (Number(port ?? Number.NaN) > 65_535 || !URL.canParse(`http://${text}`)) return undefined
  const host = six ?? four
  return host === undefined ? undefined : { host, port: Number(port) }
}
