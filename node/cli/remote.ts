/**
 * `godwit --peer HOST`: sends commands from a laptop or another machine outside the mesh. `godwit login` has stored
 * this machine's key and the peers of the mesh (logins.ts). The server at an address must prove that it is a peer of
 * that mesh. A peer that this machine does not know yet is looked up at another peer.
 */
import type { Socket } from 'node:net'
import { GodwitError } from '../../protocols/errors.ts'
import { decodeToken } from '../../protocols/join/token.ts'
import type { Purpose } from '../../protocols/libp2p/operator-port.ts'
import { connectControl, onlyAnswer } from '../endpoints/control/client.ts'
import type { OperatorEndpoint, Welcome } from '../features/mesh/operators.ts'
import { VERSION } from '../base/version.ts'
import { usage } from './failures.ts'
import type { Io } from './invocation.ts'
import { chosenLogin, type Login, loginFile, readLogin, writeLogin } from './logins.ts'

const PORT = 4713
const DIAL_MS_MAX = 5_000
/** The timeout of a login, which commits an entry in the mesh's Raft group, possibly over a slow link. */
const LOGIN_MS_MAX = 15_000
/** How many peers are tried, one after the other, for the current list of peers. */
const ASKED_MAX = 3

/**
 * Registers this machine as an operator of the token's mesh. A second login to the same mesh keeps the machine's key.
 * @param name The name of this machine.
 */
export async function logIn(
  { env }: Io,
  text: string,
  name: string,
  login: string,
): Promise<{ mesh: string; name: string; peers: number }> {
  const decoded = decodeToken(text.replace(/^gwop1\./, 'gw1.'))
  if (!text.startsWith('gwop1.') || !decoded.ok)
    throw new GodwitError({ code: 'TOKEN_REFUSED', why: 'malformed' })
  const token = decoded.value
  const before = readLogin(env, login)
  if (before !== undefined && before.mesh !== token.mesh)
    usage(
      `${loginFile(env, login)} belongs to another mesh`,
      'godwit login NAME, and then godwit --mesh NAME COMMAND',
    )
  const { newPrivateKey } = await import('../../protocols/libp2p/identity.ts')
  const privateKey = before?.privateKey ?? Buffer.from(newPrivateKey()).toString('base64')
  const socket = await dial(privateKey, token.addresses, [token.issuer], 'login')
  try {
    const secret = Buffer.from(token.secret).toString('hex')
    socket.write(`${JSON.stringify({ tokenId: token.id, secret, name })}\n`)
    const { mesh, peers } = (await firstAnswer(socket, LOGIN_MS_MAX)) as Welcome
    // The peer that issued the login token is stored with the token's addresses, because those have just worked.
    const places = peers.map((each) =>
      each.id === token.issuer ? { ...each, addresses: token.addresses } : each,
    )
    writeLogin(env, login, { version: 1, mesh, name, privateKey, peers: places, home: token.issuer })
    return { mesh, name, peers: peers.length }
  } finally {
    socket.destroy()
  }
}

/**
 * Connects to a peer's operator port, and verifies the peer's identity.
 * @param expected The ids of the peers that may answer.
 * @throws GodwitError PEER_STRANGE if another peer answers.
 */
async function dial(
  key: string,
  addresses: readonly string[],
  expected: readonly string[],
  purpose: Purpose,
): Promise<Socket> {
  const { dialOperatorPort } = await import('../../protocols/libp2p/operator-port.ts')
  const privateKey = Buffer.from(key, 'base64')
  const timeoutMs = purpose === 'login' ? LOGIN_MS_MAX : DIAL_MS_MAX
  const { id, socket } = await dialOperatorPort({ privateKey, addresses, purpose, timeoutMs })
  if (expected.includes(id)) return socket
  socket.destroy()
  throw new GodwitError({ code: 'PEER_STRANGE', address: addresses.join(', ') })
}

/** Opens connections from this machine to one peer of the chosen login. */
export class Remote {
  readonly #io: Io
  readonly name: string

  constructor(io: Io, host: string) {
    this.#io = io
    this.name = host
  }

  /**
   * Connects to the peer.
   * @throws GodwitError
   */
  async open(purpose: Purpose = 'control'): Promise<Socket> {
    const { login: known, name } = chosenLogin(this.#io.env)
    const first = await this.#tryWith(known, purpose).catch((error: unknown) => error as Error)
    if (!(first instanceof Error)) return first
    // The peer may be new or have new addresses, so the list of peers is refreshed for a second attempt.
    const now = await this.#refreshed(known)
    if (now === undefined) throw first
    writeLogin(this.#io.env, name, now)
    return this.#tryWith(now, purpose)
  }

  async #tryWith({ peers, privateKey }: Login, purpose: Purpose): Promise<Socket> {
    const named = peers.filter(({ id, name, site }) => [name, `${site}/${name}`, id].includes(this.name))
    if (named.length > 1)
      throw new GodwitError({
        code: 'AMBIGUOUS',
        what: 'peer',
        name: this.name,
        choices: named.map(({ name, site }) => `${site}/${name}`),
      })
    const [peer] = named
    if (peer !== undefined) return dial(privateKey, peer.addresses, [peer.id], purpose)
    const ids = peers.map(({ id }) => id)
    return dial(privateKey, [withPort(this.name)], ids, purpose)
  }

  /** Returns the login with the mesh's current peers, or undefined if no other peer answers or nothing has changed. */
  async #refreshed(known: Login): Promise<Login | undefined> {
    const others = known.peers.filter(({ name }) => name !== this.name).slice(0, ASKED_MAX)
    for (const { addresses, id } of others) {
      const open = (): Promise<Socket> => dial(known.privateKey, addresses, [id], 'control')
      const client = await connectControl({ name: id, open }, VERSION)
      if (!client.ok) continue
      const answered = await client.value.ask('operator.places', {}, DIAL_MS_MAX)
      client.value.close()
      if (!answered.ok) continue
      const now = { ...known, peers: answered.value.value as OperatorEndpoint[] }
      return JSON.stringify(now) === JSON.stringify(known) ? undefined : now
    }
    return undefined
  }

  /** Opens a connection for the bytes of a file. The peer reads and writes that connection under `path`. */
  async openFile(): Promise<{ path: string; socket: Socket }> {
    const socket = await this.open('file')
    return { path: String(await firstAnswer(socket, DIAL_MS_MAX)), socket }
  }
}

const withPort = (host: string): string => {
  if (/^\[.*\]:\d+$|^[^:]+:\d+$/.test(host)) return host
  return host.includes(':') && !host.startsWith('[') ? `[${host}]:${PORT}` : `${host}:${PORT}`
}

const firstAnswer = (socket: Socket, timeoutMs: number): Promise<unknown> =>
  onlyAnswer(socket, 'the answer of the peer', timeoutMs, {
    code: 'PEER_UNREACHABLE',
    peer: 'the peer',
    afterMs: 0,
  })
