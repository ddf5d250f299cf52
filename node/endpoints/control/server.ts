/**
 * Serves a control socket. A peer has one socket for operators, and one for viewers if they have a Unix group. File
 * permissions (mode 0660) decide who may open each socket, and the socket's role decides what its clients may ask
 * (node/rpc/roles.ts). The socket file of a killed peer is replaced, but if another peer answers on it, this peer does
 * not start. A deleted socket file is recreated.
 *
 * At CLIENTS_MAX, an idle client is dropped in favour of a new client, so that hung commands cannot lock an operator
 * out. A client that waits for an answer is never dropped.
 */
import { once } from 'node:events'
import { chmodSync, existsSync, rmSync } from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { dirname } from 'node:path'
import { everyOnBeat } from '../../../protocols/beat.ts'
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import { whyUnbounded } from '../../../protocols/json-bounds.ts'
import { REQUEST_KEYS_MAX } from '../../../protocols/limits.ts'
import type { Channel } from '../../../protocols/transport.ts'
import { closedToViewers, mayAsk, operationOf, type Role } from '../../rpc/roles.ts'
import { isMethod } from '../../rpc/operations.ts'
import type { Log } from '../../base/log.ts'
import { answer } from './answer.ts'
import { joinChannel } from './frame-socket.ts'
import type { Peer } from './peer.ts'
import {
  type Answer,
  ANSWER_BYTES_MAX,
  CLIENTS_MAX,
  CONNECT,
  CONTROL_MAJOR,
  lines,
  parseLine,
  REQUEST_BYTES_MAX,
  REQUESTS_MAX,
  STREAMS_MAX,
} from './protocol.ts'
import { giveToGroup, shareWithGroup } from './socket-group.ts'
import { makeFolder } from '../../../storage/files/system/folders.ts'

export type ControlServer = {
  /** Refuses new requests, and still answers earlier ones. */
  drain(): void
  close(): Promise<void>
  /** Returns whether this connection carries a stream to a guest, such as a console. */
  isStream(socket: Socket): boolean
  /** Serves a client that has connected over the network. `refuses` is asked about each request first. */
  adopt(socket: Socket, refuses: Refuses, ask: Peer['ask']): void
}

type Refuses = (method: string, params: unknown) => Failure | undefined

type Serving = {
  readonly socket: string
  readonly peer: Peer
  /** Name of the peer, for its hello. */
  readonly name: string
  readonly version: string
  readonly log: Log
  /** The role of the socket's clients, `operator` by default. */
  readonly role?: Role
  /** The Unix group that may open the socket. If it is empty, socket-group.ts chooses the group. */
  readonly group?: string
  readonly refuses?: Refuses
}

type Client = { readonly socket: Socket; waiting: number; idleSinceMs: number }

/**
 * The open connections. A stream to a guest, such as a console, does not count as a client, so it never keeps a client
 * out and is never closed to admit one.
 */
type Connections = {
  readonly clients: Map<Socket, Client>
  readonly streams: Set<Socket>
  isDraining: boolean
}

const SOCKET_MODE = 0o660
const OTHERS = 0o117
const PROBE_MS_MAX = 1_000
/** The time that a client gets to read why it is turned away. */
const TURN_AWAY_MS = 5_000
/** The interval between checks that the socket file still exists. */
const LOOK_MS = 1_000

/**
 * Opens a control socket and serves its clients.
 * @throws GodwitError DATA_LOCKED if a peer answers on that socket, IO if it cannot be created.
 */
export async function serveControl(serving: Serving): Promise<ControlServer> {
  const { log, socket: path } = serving
  await refuseWhenLive(path)
  const connections: Connections = { clients: new Map(), streams: new Set(), isDraining: false }
  const open = async (): Promise<Server> => {
    const server = createServer((socket) => accept(socket, serving, connections))
    await listen(server, serving)
    return server
  }
  const file = keepFile(await open(), open, serving)
  log.debug({ socket: path }, 'control socket is open')
  return {
    drain: () => {
      connections.isDraining = true
    },
    isStream: (socket) => connections.streams.has(socket),
    adopt: (socket, refuses, ask) =>
      accept(socket, { ...serving, refuses, peer: { ...serving.peer, ask } }, connections),
    close: async () => {
      connections.isDraining = true
      const closed = file.close()
      for (const socket of [...connections.clients.keys(), ...connections.streams]) socket.destroySoon()
      await closed
    },
  }
}

/** Listens again when the socket file is deleted. A socket that another process has put at that path is left alone. */
function keepFile(
  first: Server,
  open: () => Promise<Server>,
  { log, socket: path }: Serving,
): { close(): Promise<void> } {
  let server = first
  let reopening: Promise<void> | undefined
  const reopen = async (): Promise<void> => {
    // The old server is closed first, because closing it removes any file at that path. Its connections stay open.
    server.close()
    try {
      server = await open()
      log.warn({ socket: path }, 'the control socket was deleted, and is made again')
    } catch (error) {
      log.warn(
        { socket: path, why: String(error) },
        'the control socket was deleted, and cannot be made again',
      )
    }
  }
  const timer = everyOnBeat(LOOK_MS, () => {
    // A missing folder is not recreated. It means that the whole data folder is gone, and a new folder would hide that.
    if (reopening !== undefined || existsSync(path) || !existsSync(dirname(path))) return
    reopening = reopen().finally(() => (reopening = undefined))
  })
  return {
    async close() {
      timer.cancel()
      await reopening
      if (server.listening) await new Promise<void>((resolve) => server.close(() => resolve()))
    },
  }
}

function accept(socket: Socket, serving: Serving, connections: Connections): void {
  const { clients, streams } = connections
  const idle = clients.size < CLIENTS_MAX ? undefined : longestIdle(clients.values())
  // A client that seems idle may just have sent a request. Otherwise it reconnects at its next one.
  if (idle !== undefined) {
    clients.delete(idle.socket)
    turnAway(idle.socket, serving)
  }
  if (clients.size >= CLIENTS_MAX) return turnAway(socket, serving)
  const client: Client = { socket, waiting: 0, idleSinceMs: performance.now() }
  clients.set(socket, client)
  socket.on('close', () => {
    clients.delete(socket)
    streams.delete(socket)
  })
  serve(client, serving, connections)
}

/** Tells a client that the peer is busy. Its requests are read and dropped, because a failed write would hide the reason. */
function turnAway(socket: Socket, { name: peer }: Serving): void {
  socket.removeAllListeners('data').on('error', () => {})
  say(socket, { id: 0, ok: false, failure: { code: 'PEER_BUSY', peer, what: 'control clients' } })
  socket.resume().end().unref()
  setTimeout(() => socket.destroy(), TURN_AWAY_MS).unref()
}

function longestIdle(clients: Iterable<Client>): Client | undefined {
  let found: Client | undefined
  for (const client of clients)
    if (client.waiting === 0 && client.idleSinceMs < (found?.idleSinceMs ?? Infinity)) found = client
  return found
}

function serve(client: Client, serving: Serving, connections: Connections): void {
  const { socket } = client
  const { log, name, peer, role = 'operator', version } = serving
  const refuse = (id: number, failure: Failure): void => say(socket, { id, ok: false, failure })
  const take = (text: string): void => {
    const said = parseLine(text)
    if (said === undefined) return refuse(0, { code: 'USAGE', why: 'each line must be a JSON object' })
    const id = Number.isSafeInteger(said['id']) ? Number(said['id']) : 0
    const unbounded = whyUnbounded(said, REQUEST_KEYS_MAX)
    if (unbounded !== undefined) return refuse(id, { code: 'USAGE', why: `the request ${unbounded}` })
    const { hello } = said
    if (hello !== undefined) {
      const { protocol } = { ...hello } as { protocol?: unknown }
      if (protocol === CONTROL_MAJOR) return
      refuse(0, { code: 'UNSUPPORTED', what: `control protocol ${JSON.stringify(protocol)?.slice(0, 16)}` })
      return socket.destroySoon()
    }
    if (connections.isDraining) return refuse(id, { code: 'STOPPING', peer: name })
    if (client.waiting >= REQUESTS_MAX) return refuse(id, { code: 'PEER_BUSY', peer: name, what: 'requests' })
    const method = operationOf(typeof said['method'] === 'string' ? said['method'] : '', said['params'])
    if (isMethod(method) && !mayAsk(role, method))
      return refuse(id, { code: 'ROLE_NEEDED', what: method, why: closedToViewers(method) ?? '' })
    const refused = serving.refuses?.(method, said['params'])
    if (refused !== undefined) return refuse(id, refused)
    if (method === CONNECT && connections.streams.size >= STREAMS_MAX)
      return refuse(id, { code: 'PEER_BUSY', peer: name, what: 'consoles' })
    client.waiting++
    void answer(peer, log, method, said['params']).then((outcome) => {
      client.waiting--
      client.idleSinceMs = performance.now()
      const asOf = new Date().toISOString()
      if (!outcome.ok) return say(socket, { id, ...outcome })
      if (method !== CONNECT) return say(socket, { id, ok: true, value: outcome.value ?? null, asOf })
      if (socket.destroyed) return (outcome.value as Channel).close()
      say(socket, { id, ok: true, value: {}, asOf })
      connections.clients.delete(socket)
      connections.streams.add(socket)
      socket.off('data', read)
      joinChannel(socket, outcome.value as Channel)
    })
  }
  const read = lines(REQUEST_BYTES_MAX, take, () => {
    refuse(0, { code: 'FRAME_TOO_LARGE', bytes: REQUEST_BYTES_MAX + 1, bytesMax: REQUEST_BYTES_MAX })
    socket.destroySoon()
  })
  socket.on('data', read)
  // A socket error means that the client has closed its end.
  socket.on('error', () => socket.destroy())
  write(socket, {
    hello: { version, protocol: CONTROL_MAJOR, peer: name, checksNames: true, announcesChanges: true },
  })
}
const say = (socket: Socket, line: Answer): void => write(socket, line)

function write(socket: Socket, line: object): void {
  if (socket.destroyed || !socket.writable) return
  // A client that does not read is disconnected, so that its answers do not fill the memory.
  if (socket.writableLength > ANSWER_BYTES_MAX) return void socket.destroy()
  socket.write(`${JSON.stringify(line)}\n`)
}

async function refuseWhenLive(path: string): Promise<void> {
  const live = await new Promise<boolean>((resolve) => {
    const socket = connect(path)
    const end = (answers: boolean): void => {
      socket.destroy()
      resolve(answers)
    }
    socket.setTimeout(PROBE_MS_MAX, () => end(true))
    socket.on('connect', () => end(true))
    socket.on('error', () => end(false))
  })
  if (live) throw new GodwitError({ code: 'DATA_LOCKED', folder: dirname(path) })
}

async function listen(server: Server, { group = '', log, socket: path }: Serving): Promise<void> {
  try {
    makeFolder(dirname(path), 0o700)
    rmSync(path, { force: true })
    // The umask is set because any user could connect between bind and chmod.
    const umask = process.umask(OTHERS)
    try {
      server.listen(path)
    } finally {
      process.umask(umask)
    }
    await once(server, 'listening')
    chmodSync(path, SOCKET_MODE)
    const problem = group === '' ? shareWithGroup(path) : giveToGroup(path, group)
    if (problem !== undefined)
      log.warn({ socket: path, group }, `the members of the group cannot use the socket: ${problem}`)
  } catch (error) {
    throw new GodwitError(failureOf(error), { cause: error })
  }
}
