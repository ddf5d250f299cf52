/**
 * Opens webtorrent with safe settings: it listens only where it is told to, searches for peers only if allowed, loads
 * no native code, and accepts no more from other peers than guards.ts allows. Run it in a thread of its own
 * (migration/gateway/thread.ts), because it hashes on the thread that it runs on, and its picker takes time for every
 * block.
 */
import { registerHooks } from 'node:module'
import { extname } from 'node:path'
import type { default as WebTorrent, ThrottleGroup } from 'webtorrent'
import { GodwitError } from '../../protocols/errors.ts'
import { TORRENT_BLOCK_BYTES, TORRENT_PEERS_MAX } from '../../protocols/limits.ts'
import type { Listen } from '../torrent/gateway.ts'
import { guard, type WireClass } from './guards.ts'

export type { Store, Torrent, TorrentOptions } from 'webtorrent'
export type Client = WebTorrent
type ClientClass = typeof WebTorrent

const beside = (name: string): string =>
  new URL(`./${name}${extname(import.meta.filename)}`, import.meta.url).href
/** Modules that replace dependencies of webtorrent. */
const REPLACEMENTS: Readonly<Record<string, string>> = {
  'webrtc-polyfill': beside('absent'),
  'utp-native': beside('absent'),
  bencode: beside('bencode'),
  'cross-fetch-ponyfill': beside('fetch'),
}

let loaded: Promise<ClientClass> | undefined

/** Loads webtorrent, once in each thread. */
const load = (): Promise<ClientClass> => (loaded ??= loadGuarded())

async function loadGuarded(): Promise<ClientClass> {
  let wires = ''
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      const replacement = REPLACEMENTS[specifier]
      if (replacement !== undefined) return { url: replacement, shortCircuit: true }
      const found = next(specifier, context)
      if (specifier === 'bittorrent-protocol') wires = found.url
      return found
    },
  })
  const { default: client } = await import('webtorrent')
  const protocol = (await import(wires)) as { default: WireClass }
  hooks.deregister()
  guard(protocol.default)
  return client
}

/** A rate limiter for one direction, which is asked before bytes are transferred. */
type Limiter = {
  /** Counts the bytes and returns true if they may be transferred without waiting. */
  tryPass(bytes: number): boolean
  /** Resolves when the bytes may be transferred. */
  pass(bytes: number): Promise<void>
}

type ClientTerms = {
  /** The address to listen on. Without it the client accepts no connections. */
  readonly listen?: Listen
  /** Searches for peers in the public DHT, from a UDP port on all interfaces. */
  readonly dht: boolean
  readonly limiters: { readonly up: Limiter; readonly down: Limiter }
}

/**
 * Opens a client that uses only the trackers with which a torrent is added.
 *
 * @throws GodwitError ADDRESS_IN_USE, IO.
 */
export async function openClient(
  { listen, dht, limiters }: ClientTerms,
  broken: (error: Error) => void,
): Promise<Client> {
  const Client = await load()
  const client = new Client({
    dht,
    tracker: true,
    lsd: false,
    utPex: listen === undefined,
    natUpnp: false,
    natPmp: false,
    utp: false,
    webSeeds: false,
    maxConns: TORRENT_PEERS_MAX,
    torrentPort: listen ?? { host: '127.0.0.1', port: 0 },
    uploadLimit: UNLIMITED,
    downloadLimit: UNLIMITED,
  })
  const { up, down } = client.throttleGroups
  setLimiter(up, limiters.up)
  setLimiter(down, limiters.down)
  const { tcpServer } = client._connPool
  tcpServer.maxConnections = TORRENT_PEERS_MAX
  await new Promise<void>((resolve, reject) => {
    client.once('listening', resolve)
    client.once('error', (error: Error) => reject(listenError(error, listen)))
  })
  client.removeAllListeners('error')
  client.on('error', broken)
  // webtorrent always listens. Without an address it does so on loopback, and only until this line.
  if (listen === undefined) await new Promise((resolve) => tcpServer.close(resolve))
  return client
}

/**
 * A rate that never limits. Some rate must be set, because webtorrent consults its limiters only then. Its own limiters
 * are not used, because after a pause each would let a second's worth of bytes pass at once.
 */
const UNLIMITED = Number.MAX_SAFE_INTEGER

/** Replaces the bucket that all connections of a client share by `limiter`. */
function setLimiter(group: ThrottleGroup, limiter: Limiter): void {
  group.setChunksize(TORRENT_BLOCK_BYTES)
  group.bucket = {
    tokensPerInterval: UNLIMITED,
    tryRemoveTokens: (bytes) => limiter.tryPass(bytes),
    removeTokens: (bytes, done) => void limiter.pass(bytes).then(() => done(null), done),
  }
}

const listenError = (error: Error, listen: Listen | undefined): Error => {
  if (listen === undefined) return error
  const address = printListen(listen)
  const { code } = error as NodeJS.ErrnoException
  return new GodwitError(
    code === 'EADDRINUSE'
      ? { code: 'ADDRESS_IN_USE', address }
      : { code: 'IO', path: address, why: error.message.slice(0, 300) },
  )
}

export const printListen = ({ host, port }: Listen): string =>
  host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`

export const closeClient = (client: Client): Promise<void> =>
  new Promise((resolve) => client.destroy(() => resolve()))
