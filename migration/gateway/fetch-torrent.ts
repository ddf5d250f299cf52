/**
 * Fetches an image from BitTorrent clients through webtorrent: first the metadata if only the hash is known, then the
 * chunks of the chosen file in a moving window (chunk-window.ts). webtorrent verifies each piece before it arrives
 * here.
 *
 *   fetching metadata ──▶ first chunk ──▶ the rest, window by window ──▶ complete
 *            └─ TORRENT_METADATA_MS ─▶ silent   └── OUTSIDE_SILENCE_MS without a new chunk ──▶ silent
 */
import { join } from 'node:path'
import { GodwitError } from '../../protocols/errors.ts'
import {
  CHUNK_BYTES,
  OUTSIDE_SILENCE_MS,
  OUTSIDE_WINDOW_BYTES,
  TORRENT_METADATA_MS,
} from '../../protocols/limits.ts'
import { Assembly, chunksOf, type FilePosition, piecesOf } from '../torrent/assembly.ts'
import type { FetchFigures } from '../torrent/gateway.ts'
import type { Magnet } from '../torrent/magnet.ts'
import { chooseFile, type Metainfo, parseMetainfo, pieceCount } from '../torrent/metainfo.ts'
import { nextChunks } from '../torrent/chunk-window.ts'
import { closeClient, openClient, type Torrent, type TorrentOptions } from '../webtorrent/client.ts'
import { rateLimiters } from '../../storage/files/import/outside-rate.ts'
import { type FetchedFile, Intake, type IntakeTerms } from './intake.ts'
import type { ThreadCalls } from '../../storage/files/workers/thread-calls.ts'
import { openPieceStore, readChunks } from './piece-store.ts'

export type TorrentRequest = IntakeTerms & {
  /** The name of the source, for error messages. */
  readonly source: string
  readonly from: { readonly torrent: Uint8Array } | { readonly magnet: Magnet }
  /**
   * The wanted file of the torrent, by its path, the end of its path, or its number. It is empty if the torrent has a
   * single file.
   */
  readonly file: string
  /** The BitTorrent peers that the operator named, as `address:port`. */
  readonly peers: readonly string[]
  readonly dht: boolean
  /** The folder that holds pending imports. */
  readonly folder: string
}

export type Report = (figures: FetchFigures) => void

/**
 * The interval at which the download window advances. DIAL_MS is the interval at which the peers that the operator
 * named are dialled.
 */
const CHECK_MS = 250
const DIAL_MS = 5_000
/** The number of concurrent uploads to other downloaders. */
const UPLOADS = 8

export async function fetchTorrent(
  request: TorrentRequest,
  calls: ThreadCalls,
  report: Report,
): Promise<FetchedFile> {
  const { from, source } = request
  const named = 'magnet' in from ? from.magnet : parseMetainfo(from.torrent, source)
  const peers = [...new Set([...request.peers, ...('peers' in named ? named.peers : [])])]
  if (named.trackers.length === 0 && peers.length === 0 && !request.dht)
    throw new GodwitError({
      code: 'USAGE',
      why: `${source} names no tracker and no peer to ask`,
      next: 'add --peer ADDRESS:PORT, or --dht to ask the public DHT',
    })
  const broken = Promise.withResolvers<never>()
  broken.promise.catch(() => {})
  const client = await openClient({ dht: request.dht, limiters: rateLimiters(calls) }, broken.reject)
  const download = new TorrentFetch(request, calls, report)
  try {
    const options = await download.options(named)
    const { infoHash, trackers } = named
    const torrent = client.add('torrent' in from ? from.torrent : { infoHash, announce: trackers }, options)
    torrent.on('error', broken.reject)
    return await Promise.race([download.run(torrent, peers), broken.promise])
  } finally {
    download.stop()
    await closeClient(client)
    await download.close()
  }
}

class TorrentFetch {
  readonly #request: TorrentRequest
  readonly #calls: ThreadCalls
  readonly #report: Report
  readonly #ended = Promise.withResolvers<void>()
  readonly #requested = new Set<number>()
  #torrent: Torrent | undefined
  #position: FilePosition | undefined
  #intake: Intake | undefined
  #assembly: Assembly | undefined
  #selected = new Uint8Array()
  #timers: NodeJS.Timeout[] = []
  #first = 0
  #lastChunkMs = performance.now()
  #doneBytes = 0

  constructor(request: TorrentRequest, calls: ThreadCalls, report: Report) {
    this.#request = request
    this.#calls = calls
    this.#report = report
    this.#ended.promise.catch(() => {})
  }

  /**
   * Returns the options for webtorrent. If the torrent's metadata is known already, they include a bitfield of the
   * pieces that are stored locally.
   */
  async options(named: Magnet | Metainfo): Promise<TorrentOptions> {
    const store = openPieceStore({
      put: (piece, content) => this.#put(piece, content),
      read: (start, length) => this.#read(start, length),
      pieceBytes: () => this.#position?.pieceBytes ?? CHUNK_BYTES,
    })
    const options = {
      preloadedStore: store,
      storeCacheSlots: 0,
      deselect: true,
      announce: [],
      strategy: 'sequential',
      uploads: UPLOADS,
    } as const
    return 'pieces' in named ? { ...options, bitfield: await this.#openIntake(named) } : options
  }

  async run(torrent: Torrent, peers: readonly string[]): Promise<FetchedFile> {
    this.#torrent = torrent
    if (this.#intake === undefined) this.#checkMetadata(torrent)
    const dial = (): void => {
      if (!torrent.destroyed) for (const peer of peers) torrent.addPeer(peer)
    }
    torrent.once('infoHash', dial)
    this.#timers.push(
      setInterval(dial, DIAL_MS),
      setInterval(() => this.#tick(), CHECK_MS),
    )
    this.#tick()
    await this.#ended.promise
    return (this.#intake as Intake).finish((doneBytes) => this.#reportProgress('checking', doneBytes))
  }

  stop(): void {
    for (const timer of this.#timers) clearInterval(timer)
  }

  async close(): Promise<void> {
    await this.#intake?.close()
  }

  /**
   * Parses the torrent metadata that BitTorrent peers have sent as strictly as a .torrent before webtorrent reads it.
   * Its hash is verified already.
   */
  #checkMetadata(torrent: Torrent): void {
    const onMetadata = torrent._onMetadata.bind(torrent)
    let taken = false
    torrent._onMetadata = (metadata) => {
      if (taken || !(metadata instanceof Uint8Array)) return
      taken = true
      this.#openIntake(metadata).then(
        (bitfield) => {
          torrent._startupBitfield = bitfield
          onMetadata(metadata)
        },
        (error: unknown) => this.#ended.reject(error),
      )
    }
  }

  /** Opens the import, and returns a bitfield of the pieces that are stored already. */
  async #openIntake(torrent: Uint8Array | Metainfo): Promise<Uint8Array> {
    const request = this.#request
    const metainfo = torrent instanceof Uint8Array ? parseMetainfo(torrent, request.source) : torrent
    const file = this.#chooseFile(metainfo)
    const { pieceBytes, bytes: torrentBytes, infoHash } = metainfo
    const position: FilePosition = { offset: file.offset, bytes: file.bytes, pieceBytes, torrentBytes }
    const folder = join(request.folder, `${infoHash}-${file.offset}`)
    const intake = await Intake.open(request.source, folder, file.bytes, request, this.#calls)
    this.#position = position
    this.#assembly = new Assembly(position)
    const pieces = pieceCount(metainfo)
    this.#selected = new Uint8Array(pieces)
    const bitfield = new Uint8Array(Math.ceil(pieces / 8))
    for (let piece = 0; piece < pieces; piece++)
      if (isServable(position, piece, intake))
        bitfield[piece >> 3] = (bitfield[piece >> 3] ?? 0) | (0x80 >> (piece & 7))
    this.#intake = intake
    this.#lastChunkMs = performance.now()
    return bitfield
  }

  #chooseFile({ files }: Metainfo): Metainfo['files'][number] {
    const { file, source } = this.#request
    const chosen = chooseFile(files, file === '' ? undefined : file)
    if (chosen !== undefined) return chosen
    throw new GodwitError({
      code: 'FILE_UNCHOSEN',
      source,
      wanted: file,
      choices: files.slice(0, CHOICES_MAX).map(({ path }) => path),
      more: Math.max(0, files.length - CHOICES_MAX),
    })
  }

  #tick(): void {
    const intake = this.#intake
    if (intake?.isWhole === true) return this.#ended.resolve()
    this.#reportProgress(intake === undefined ? 'asking for metadata' : 'fetching', intake?.doneBytes ?? 0)
    if (intake !== undefined && intake.doneBytes !== this.#doneBytes) {
      this.#doneBytes = intake.doneBytes
      this.#lastChunkMs = performance.now()
    }
    const afterMs = intake === undefined ? TORRENT_METADATA_MS : OUTSIDE_SILENCE_MS
    if (performance.now() - this.#lastChunkMs > afterMs)
      return this.#ended.reject(
        new GodwitError({
          code: 'SOURCE_SILENT',
          source: this.#request.source,
          what: intake === undefined ? 'metadata' : 'data',
          afterMs,
          peers: this.#torrent?.wires.length ?? 0,
        }),
      )
    if (intake !== undefined) this.#moveWindow(intake)
  }

  #moveWindow(intake: Intake): void {
    const { torrent, position } = { torrent: this.#torrent, position: this.#position }
    if (torrent === undefined || position === undefined || torrent.destroyed) return
    while (this.#first < intake.chunks && intake.isHere(this.#first)) this.#first++
    for (const chunk of this.#requested) if (intake.isHere(chunk)) this.#requested.delete(chunk)
    const windowBytes = Math.max(OUTSIDE_WINDOW_BYTES, 2 * position.pieceBytes)
    const next = nextChunks({
      chunks: intake.isFormatKnown ? intake.chunks : 1,
      isHere: (chunk) => intake.isHere(chunk),
      requested: this.#requested,
      isAvailable: (chunk) => isAvailable(torrent, piecesOf(position, chunk)),
      window: Math.ceil(windowBytes / CHUNK_BYTES),
      from: this.#first,
    })
    for (const chunk of next) {
      this.#requested.add(chunk)
      const { from, to } = piecesOf(position, chunk)
      for (let piece = from; piece <= to; piece++) {
        if (this.#selected[piece] === 1) continue
        this.#selected[piece] = 1
        torrent.select(piece, piece)
      }
    }
  }

  async #put(piece: number, content: Uint8Array): Promise<void> {
    const intake = this.#intake as Intake
    try {
      for (const whole of (this.#assembly as Assembly).add(piece, content))
        await intake.put(whole.index, whole.content)
    } catch (error) {
      this.#ended.reject(error)
      throw error
    }
    this.#tick()
  }

  /** Reads bytes of the torrent. Returns undefined for bytes outside the chosen file, which are not stored. */
  async #read(start: number, length: number): Promise<Uint8Array | undefined> {
    const { position, intake } = { position: this.#position, intake: this.#intake }
    if (position === undefined || intake === undefined) return undefined
    const from = start - position.offset
    if (from < 0 || from + length > position.bytes) return undefined
    return readChunks({ from, length, chunkBytes: CHUNK_BYTES }, (index) => intake.get(index))
  }

  #reportProgress(phase: string, doneBytes: number): void {
    const { received = 0, uploaded = 0, wires = [] } = this.#torrent ?? {}
    this.#report({
      phase,
      doneBytes,
      totalBytes: this.#intake?.bytes ?? 0,
      wireBytes: received + uploaded,
      sources: wires.length,
    })
  }
}

/** The most files that a FILE_UNCHOSEN error lists. */
const CHOICES_MAX = 20

/** Returns whether a piece lies inside the file and all of its chunks are stored. */
function isServable(position: FilePosition, piece: number, intake: Intake): boolean {
  const { offset, bytes, pieceBytes, torrentBytes } = position
  const start = piece * pieceBytes
  const end = Math.min(start + pieceBytes, torrentBytes)
  if (start < offset || end > offset + bytes) return false
  const { from, to } = chunksOf(position, piece)
  for (let index = from; index <= to; index++) if (!intake.isHere(index)) return false
  return true
}

function isAvailable({ wires }: Torrent, { from, to }: { from: number; to: number }): boolean {
  for (let piece = from; piece <= to; piece++)
    if (!wires.some(({ peerPieces }) => peerPieces.get(piece))) return false
  return true
}
