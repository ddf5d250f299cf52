/**
 * Serves operators at machines that run no peer. Their port is open while the mesh has such an operator, or a token
 * that admits one. Over it they use the protocol of the control socket, as far as their rights go. The files that a
 * command reads or writes are on the operator's machine:
 *
 *   the command asks for a path ──file──▶ this peer names a socket of this host ──▶ the command passes that on as the path
 *
 * so the peer opens it like standard input (storage/files/import/pipe-source.ts). No other path of the host is accepted
 * from them.
 */
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isRegistry } from '../../../storage/images/container-source.ts'
import { sourceKind } from '../../../migration/torrent/source.ts'
import { describeFailure, type Failure, failureOf } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { Attempts } from '../../../protocols/libp2p/join-listener.ts'
import { type Caller, openOperatorPort, type OperatorPort } from '../../../protocols/libp2p/operator-port.ts'
import { barePipePath, pipePath } from '../../../storage/pipe-path.ts'
import { isMethod, OPERATIONS } from '../../rpc/operations.ts'
import type { Log } from '../../base/log.ts'
import type { Login } from '../../features/mesh/operators.ts'
import type { Peer } from './peer.ts'
import { lines, parseLine } from './protocol.ts'
import type { ControlServer } from './server.ts'

type Serving = {
  readonly peer: Pick<Peer, 'ask' | 'operators'>
  readonly control: Pick<ControlServer, 'adopt' | 'isStream'>
  /** Returns the peer's private key. It is called when the port for remote operators opens. */
  readonly privateKey: () => Uint8Array
  readonly listen: readonly string[]
  readonly log: Log
  /** The interval at which the list of operators and their rights is checked. */
  readonly lookMs?: number
}

/** How soon the port for remote operators opens after a token was made, and a removed operator is disconnected. */
const LOOK_MS = 1_000
const LOGIN_BYTES_MAX = 4 * 1024
/** The most concurrent file transfers of all operators together. */
const FILES_MAX = 16

export function serveOperators({ control, listen, log, lookMs = LOOK_MS, peer, privateKey }: Serving): {
  close(): Promise<void>
} {
  const { operators } = peer
  const connected = new Map<Socket, { readonly id: PeerId; readonly rights: string | undefined }>()
  /** The paths of the local sockets that stand in for operators' files, each with the id of its operator. */
  const files = new Map<string, PeerId>()
  const attempts = new Attempts()
  let port: Promise<OperatorPort | undefined> | undefined
  const open = async (): Promise<OperatorPort | undefined> => {
    try {
      const opened = await openOperatorPort(privateKey(), listen, called)
      log.info({ listen, ports: opened.ports }, 'the port for operators is open')
      return opened
    } catch (error) {
      log.warn({ listen }, `operators cannot connect: ${describeFailure(failureOf(error))}`)
      return undefined
    }
  }
  const close = async (): Promise<void> => {
    const closing = port
    port = undefined
    await (await closing)?.close()
  }
  const timer = setInterval(() => {
    if (operators.isWanted()) port ??= open()
    else if (port !== undefined) void close()
    // Removed operators are disconnected. A console is also closed when its operator's rights change, or it would
    // outlast the role that opened it.
    for (const [socket, { id, rights }] of connected)
      if (
        operators.nameOf(id) === undefined ||
        (control.isStream(socket) && operators.rightsOf?.(id) !== rights)
      )
        socket.destroy()
  }, lookMs)
  timer.unref()

  function called(caller: Caller): void {
    const { address, id, purpose, socket } = caller
    if (purpose === 'login') return login(caller)
    const name = operators.nameOf(id)
    if (name === undefined) return end(socket, { code: 'OPERATOR_UNKNOWN' })
    caller.admitted()
    connected.set(socket, { id, rights: operators.rightsOf?.(id) })
    socket.on('close', () => connected.delete(socket))
    if (purpose === 'file') return void openFile(socket, id)
    log.debug({ operator: name, from: address }, 'an operator has connected')
    control.adopt(
      socket,
      (method, params) => {
        if (isMethod(method) && OPERATIONS[method].changes)
          log.info({ operator: name, from: address, method, subject: subjectOf(params) }, 'an operator asks')
        return refusal(files, id, method, params) ?? operators.refusesEntry?.(id, method, params)
      },
      (method, params, done) =>
        operators.ask(id, {
          method,
          params,
          done,
          send: (passed, answered) => peer.ask(method, passed, answered),
        }),
    )
  }

  function login({ address, id, socket }: Caller): void {
    const retryAfterMs = Math.ceil(attempts.refuse(address, performance.now()))
    if (retryAfterMs > 0)
      return end(socket, { code: 'RATE_LIMITED', what: 'attempts to log in', retryAfterMs })
    const hear = (text: string): void => {
      const hello = loginOf(text)
      if (hello === undefined) return end(socket, { code: 'TOKEN_REFUSED', why: 'malformed' })
      operators.login(id, hello, (outcome) => {
        log.info({ name: hello.name, from: address, admitted: outcome.ok }, 'an operator asks to log in')
        if (outcome.ok) socket.end(`${JSON.stringify({ ok: true, value: outcome.value })}\n`)
        else end(socket, outcome.failure)
      })
    }
    socket.on(
      'data',
      lines(LOGIN_BYTES_MAX, hear, () => socket.destroy()),
    )
  }

  async function openFile(remote: Socket, id: PeerId): Promise<void> {
    if (files.size >= FILES_MAX) return end(remote, { code: 'PEER_BUSY', peer: 'this peer', what: 'files' })
    const folder = await mkdtemp(join(tmpdir(), 'godwit-'))
    const socket = join(folder, 'file')
    const path = pipePath(socket)
    const server = createServer((local) => {
      server.close()
      joinSockets(local, remote)
    })
    const over = (): void => {
      files.delete(path)
      server.close()
      void rm(folder, { recursive: true, force: true })
    }
    remote.on('close', over)
    server.listen(socket)
    await once(server, 'listening')
    files.set(path, id)
    if (remote.destroyed) return over()
    remote.write(`${JSON.stringify({ ok: true, value: path })}\n`)
  }

  return {
    async close() {
      clearInterval(timer)
      await close()
    },
  }
}

/** Pipes two sockets into each other, with backpressure in both directions. */
function joinSockets(a: Socket, b: Socket): void {
  for (const [from, to] of [
    [a, b],
    [b, a],
  ] as const) {
    from.pipe(to)
    from.on('error', () => to.destroy())
    from.on('close', () => to.destroySoon())
  }
}

const end = (socket: Socket, failure: Failure): void => {
  socket.end(`${JSON.stringify({ id: 0, ok: false, failure })}\n`)
}

const subjectOf = (params: unknown): string => {
  const { name, spec } = { ...(params as object) } as { name?: unknown; spec?: { name?: unknown } }
  const subject = name ?? spec?.name
  return typeof subject === 'string' ? subject.slice(0, 64) : ''
}

/** Returns why a remote operator may not make this request, or undefined if it is allowed. */
function refusal(
  files: ReadonlyMap<string, PeerId>,
  id: PeerId,
  method: string,
  params: unknown,
): Failure | undefined {
  if (isMethod(method) && OPERATIONS[method].isLocal)
    return {
      code: 'USAGE',
      why: `${method}: a command from another machine cannot do this`,
      next: 'the same command on the peer',
    }
  const { path } = { ...(params as object) } as { path?: unknown }
  if (typeof path !== 'string' || files.get(barePipePath(path)) === id) return undefined
  // The path of `vm.files` names a file in the guest, not on the host.
  if (method === 'vm.files') return undefined
  if (method.startsWith('backup.') && path.startsWith('s3://')) return undefined
  if (method === 'image.import' && (isRegistry(path) || ['magnet', 'url'].includes(sourceKind(path))))
    return undefined
  return {
    code: 'USAGE',
    why: `${method}: a command from another machine cannot name a file of the peer`,
    next: 'the same command on the peer',
  }
}

function loginOf(text: string): Login | undefined {
  const { name, secret, tokenId } = parseLine(text) ?? {}
  if (typeof name !== 'string' || typeof secret !== 'string' || typeof tokenId !== 'string') return undefined
  const isWhole =
    /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/.test(name) &&
    /^[0-9A-HJKMNP-TV-Z]{26}$/.test(tokenId) &&
    /^[0-9a-f]{64}$/.test(secret)
  return isWhole ? { name, secret, tokenId } : undefined
}
