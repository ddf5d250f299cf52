/**
 * Types for the part of webtorrent 3.0.21 that Godwit uses; the package has none. Names that begin with _ are internal
 * to it.
 */
declare module 'webtorrent' {
  import type { EventEmitter } from 'node:events'
  import type { Server } from 'node:net'

  export type ClientOptions = {
    readonly dht: boolean
    readonly tracker: boolean
    readonly lsd: boolean
    readonly utPex: boolean
    readonly natUpnp: boolean
    readonly natPmp: boolean
    readonly utp: boolean
    readonly webSeeds: boolean
    readonly maxConns: number
    /** webtorrent passes this value unchanged to `net.Server.listen`, so it can name a host as well as a port. */
    readonly torrentPort: { readonly host: string; readonly port: number }
    /** The rate limits in bytes per second. Without them webtorrent does not consult its limiters. */
    readonly uploadLimit: number
    readonly downloadLimit: number
  }

  /**
   * A rate limiter from the package speed-limiter. All connections of a client ask it before they transfer bytes in one
   * direction.
   */
  export type ThrottleGroup = {
    setChunksize(bytes: number): void
    bucket: {
      readonly tokensPerInterval: number
      tryRemoveTokens(bytes: number): boolean
      removeTokens(bytes: number, done: (error: Error | null) => void): void
    }
  }

  export type Store = {
    readonly chunkLength: number
    get(
      index: number,
      options: { offset?: number; length?: number } | null,
      done: (error: Error | null, content?: Uint8Array) => void,
    ): void
    put(index: number, content: Uint8Array, done: (error: Error | null) => void): void
    close(done: (error: Error | null) => void): void
    destroy(done: (error: Error | null) => void): void
  }

  export type TorrentOptions = {
    readonly preloadedStore: Store
    readonly storeCacheSlots: 0
    readonly skipVerify?: boolean
    readonly deselect?: boolean
    readonly bitfield?: Uint8Array
    readonly announce: readonly string[]
    readonly strategy: 'sequential'
    readonly uploads: number
  }

  export type Wire = {
    readonly peerPieces: { get(index: number): boolean }
  }

  export type Torrent = EventEmitter & {
    readonly infoHash: string
    readonly wires: readonly Wire[]
    readonly received: number
    readonly uploaded: number
    readonly destroyed: boolean
    addPeer(address: string): boolean
    select(from: number, to: number): void
    destroy(options: { destroyStore: boolean }, done: () => void): void
    /** Receives a .torrent with only its info dictionary, from another peer. */
    _onMetadata(metadata: unknown): unknown
    _startupBitfield: Uint8Array | undefined
  }

  export type Link = { readonly infoHash: string; readonly announce: readonly string[] }

  export default class WebTorrent extends EventEmitter {
    constructor(options: ClientOptions)
    readonly torrents: readonly Torrent[]
    readonly throttleGroups: { readonly up: ThrottleGroup; readonly down: ThrottleGroup }
    readonly torrentPort: number
    readonly _connPool: { readonly tcpServer: Server }
    add(torrent: Uint8Array | Link, options: TorrentOptions): Torrent
    destroy(done: (error?: Error) => void): void
  }
}
