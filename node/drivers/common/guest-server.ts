/** Checks whether a TCP server of a guest accepts connections, or answers an HTTP request. */
import { BlockList, connect, isIP, type Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ServerAddress } from '../guest-port.ts'
import { routeToGuest } from './lan-shim.ts'

/** The time within which a guest's refusal of a connection arrives, even under TCG. */
const REFUSAL_MS = 1_000

export const REASONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'connection refused',
  ENETUNREACH:
    'this host has no route to it; give the host an address in that network, or check with a command',
  EHOSTUNREACH: 'nothing answers at that address',
}

const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 6 ? 'ipv6' : 'ipv4')

/**
 * The addresses that cannot be a guest's. A guest agent can report any address, and must not direct this host to the
 * host's own servers. Each family has its own list, because a BlockList matches every IPv4 address against
 * `::ffff:0:0/96`.
 */
const NEVER_GUESTS = {
  ipv4: listOf(['0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3']),
  ipv6: listOf(['::/96', '::ffff:0:0/96', 'fe80::/10', 'ff00::/8']),
}

function listOf(subnets: readonly string[]): BlockList {
  const list = new BlockList()
  for (const [network = '', bits] of subnets.map((each) => each.split('/')))
    list.addSubnet(network, Number(bits), familyOf(network))
  return list
}

/**
 * Returns whether `address` can belong to a guest. This host's addresses in `own` are refused, because a guest may
 * report the same address, as for `docker0`.
 */
export function mayBeGuest(address: string, own: readonly string[]): boolean {
  if (isIP(address) === 0) return false
  const host = new BlockList()
  for (const each of own) host.addAddress(each, familyOf(each))
  const family = familyOf(address)
  return !NEVER_GUESTS[family].check(address, family) && !host.check(address, family)
}

export const ownAddresses = (): string[] =>
  Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address))

/**
 * Resolves if the guest's server accepts a connection, or answers an HTTP request for `path`.
 *
 * QEMU accepts a connection to a forwarded port itself, before the guest does. So such a connection must survive
 * REFUSAL_MS, and is then half-closed. The server's reaction to that, or its greeting, proves that the guest has
 * accepted it.
 */
export async function connectServer(
  {
    address,
    isForward,
    localAddress,
    network,
    path,
    port,
  }: ServerAddress & { readonly localAddress?: string },
  timeoutMs: number,
): Promise<void> {
  const family = isIP(address)
  const at = family === 6 ? `[${address}]:${port}` : `${address}:${port}`
  const refused = (why: string): GodwitError => new GodwitError({ code: 'IO', path: at, why })
  if (!isForward && mayBeGuest(address, ownAddresses())) await routeToGuest(address)
  return new Promise((resolve, reject) => {
    if (network !== undefined && localAddress === undefined)
      return reject(
        new GodwitError({
          code: 'IO',
          path: `network ${network}`,
          why: 'this host has no router for the card',
        }),
      )
    if (family === 0 || (!isForward && !mayBeGuest(address, ownAddresses())))
      return reject(refused('is no address of a guest'))
    const socket = connect({ host: address, port, localAddress, allowHalfOpen: true })
    let asking: NodeJS.Timeout | undefined
    /** Ends the check: as a failure if `why` is given, or else as a success. */
    const end = (why?: string): void => {
      clearTimeout(asking)
      clearTimeout(timer)
      socket.destroy()
      if (why === undefined) resolve()
      else reject(refused(why))
    }
    const timer = setTimeout(() => end(`no answer within ${timeoutMs / 1_000} s`), timeoutMs)
    socket.on('error', ({ code, message }: NodeJS.ErrnoException) =>
      end(REASONS[code ?? ''] ?? code ?? message),
    )
    if (path !== undefined) return get(socket, at, path, end)
    socket.on('connect', () => {
      if (isForward) asking = setTimeout(() => socket.end(), REFUSAL_MS)
      else end()
    })
    socket.on('data', () => end())
    socket.on('end', () => end(socket.writableEnded ? undefined : 'connection refused'))
  })
}

/** The length of `HTTP/1.1 200 `, which is all that is read of a response. */
const STATUS_LENGTH = 13

/**
 * Sends an HTTP GET and checks the status. A redirect counts as a success and is not followed, because a guest must not
 * direct its host to other servers.
 */
function get(socket: Socket, host: string, path: string, end: (why?: string) => void): void {
  let answer = ''
  socket.write(`GET ${path} HTTP/1.1\r\nHost: ${host}\r\nUser-Agent: godwit\r\nConnection: close\r\n\r\n`)
  socket.on('data', (bytes: Buffer) => {
    answer += bytes.toString('latin1', 0, STATUS_LENGTH)
    if (answer.length < STATUS_LENGTH) return
    const status = /^HTTP\/1\.[01] (\d{3})\s/.exec(answer)?.[1]
    if (status === undefined) end('the answer is not HTTP')
    else end(/^[23]/.test(status) ? undefined : `HTTP status ${status}`)
  })
  socket.on('end', () =>
    end(answer === '' ? 'connection closed without an answer' : 'the answer is not HTTP'),
  )
}
