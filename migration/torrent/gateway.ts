/**
 * Port: imports images from outside the mesh, and publishes images to BitTorrent clients. Implemented by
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
  /** Path, end of a path or number of the file in a torrent; empty: the torrent has a single file. */
  readonly file: string
  /** `address:port` of BitTorrent clients to connect to. */
  readonly peers: readonly string[]
  /** Whether to search for clients in the public DHT. */
  readonly dht: boolean
  /** `sha256:HEX` or `sha512:HEX` of the file; empty: unknown. */
  readonly checksum: string
  readonly container?: ContainerTerms | undefined
  /** Limit on what the import receives. */
  readonly bytesPerSecond?: number | undefined
}

export type FetchFigures = {
  readonly phase: string
  readonly doneBytes: number
  readonly totalBytes: number
  readonly wireBytes: number
  /** Connected clients. */
  readonly sources: number
}

export type ImportedImage = {
  readonly manifest: Manifest
  readonly dataBytes: number
  readonly newBytes: number
}

/** Address on which an image is published: one of this host, and all of them only if the operator says so. */
export type Listen = { readonly host: string; readonly port: number }

export type Publication = {
  readonly manifest: Manifest
  readonly torrent: Uint8Array
  readonly listen: Listen
}

export type PublicationStatus = {
  readonly infoHash: string
  /** The address in use; empty while there is none. */
  readonly address: string
  readonly peers: number
  /** Since this peer started. */
  readonly uploadedBytes: number
}

/** An import that was interrupted and is not running. The same import continues where it stopped. */
export type UnfinishedImport = {
  readonly id: string
  /** As the operator named it, without secrets. */
  readonly source: string
  /** Size of the chunks that it stored. */
  readonly storeBytes: number
  /** Size of its file, if that has to be converted. */
  readonly fileBytes: number
}

export type Gateway = {
  /** What has arrived stays when the import fails or the peer dies; the next call for the same source continues. */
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
  /** @param counted Chunks that do not count for `storeBytes`; the others are added to them. */
  unfinished(done: Done<UnfinishedImport[]>, counted?: ChunkNames): void
  /** Deletes an unfinished import; its chunks become garbage. */
  deleteUnfinished(id: string, done: Done<void>): void
}

/** `ADDRESS:PORT` with an IP address; port 0 means any free port. Undefined when it is not of this form. */
export function parseListen(text: string): Listen | undefined {
  const [, six, four, port] =
    /^(?:\[([0-9a-fA-F:.]+)\]|([0-9]+\.[0-9]+\.[0-9]+\.[0-9]+)):([0-9]{1,5})$/.exec(text) ?? []
  if (Number(port ?? Number.NaN) > 65_535 || !URL.canParse(`http://${text}`)) return undefined
  const host = six ?? four
  return host === undefined ? undefined : { host, port: Number(port) }
}
