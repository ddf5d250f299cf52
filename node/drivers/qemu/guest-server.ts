/** Whether a TCP server of a guest accepts connections, for checks after a move. */
import { BlockList, connect, isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ServerAddress } from '../guest-port.ts'

/** The guest's refusal arrives within this time, on TCG as well. */
const REFUSAL_MS = 1_000

const REASONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'connection refused',
  ENETUNREACH:
    'this host has no route to it; give the host an address in that network, or check with a command',
  EHOSTUNREACH: 'nothing answers at that address',
}

/**
 * Addresses that cannot be a guest's. Its agent reports what it likes, and this host must not be sent to its own servers. A list for each
 * family, because a BlockList finds every IPv4 address in `::ffff:0:0/96`.
 */
const NEVER_GUESTS = { ipv4: new BlockList(), ipv6: new BlockList() }
for (const [network, bits] of [
  ['0.0.0.0', 8],
  ['127.0.0.0', 8],
  ['169.254.0.0', 16],
  ['224.0.0.0', 3],
] as const)
  NEVER_GUESTS.ipv4.addSubnet(network, bits, 'ipv4')
for (const [network, bits] of [
  ['::', 96],
  ['::ffff:0:0', 96],
  ['fe80::', 10],
  ['ff00::', 8],
] as const)
  NEVER_GUESTS.ipv6.addSubnet(network, bits, 'ipv6')

/** `own`: the addresses of this host, such as that of a bridge, which a guest may report as well (`docker0`). */
export function mayBeGuest(address: string, own: readonly string[]): boolean {
  if (isIP(address) === 0) return false
  const host = new BlockList()
  for (const each of own) host.addAddress(each, familyOf(each))
  const family = familyOf(address)
  return !NEVER_GUESTS[family].check(address, family) && !host.check(address, family)
}

const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 6 ? 'ipv6' : 'ipv4')

const ownAddresses = (): string[] =>
  Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address))

/**
 * QEMU accepts the connections of a port forward itself, before the guest has. So the connection has to outlive the time of a refusal;
 * then this end closes its half, and the server's answer to that, or its greeting, proves that the guest has it.
 */
export function connectServer({ address, isForward, port }: ServerAddress, timeoutMs: number): Promise<void> {
  const family = isIP(address)
  const at = family === 6 ? `[${address}]:${port}` : `${address}:${port}`
  const refused = (why: string): GodwitError => new GodwitError({ code: 'IO', path: at, why })
  return new Promise((resolve, reject) => {
    if (family === 0 || (!isForward && !mayBeGuest(address, ownAddresses())))
      return reject(refused('is no address of a guest'))
    const socket = connect({ host: address, port, allowHalfOpen: true })
    let hasAsked = false
    let asking: NodeJS.Timeout | undefined
    const end = (settle: () => void): void => {
      clearTimeout(asking)
      clearTimeout(timer)
      socket.destroy()
      settle()
    }
    const timer = setTimeout(
      () => end(() => reject(refused(`no answer within ${timeoutMs / 1_000} s`))),
      timeoutMs,
    )
    socket.on('error', (error: NodeJS.ErrnoException) =>
      end(() => reject(refused(REASONS[error.code ?? ''] ?? error.code ?? error.message))),
    )
    socket.on('connect', () => {
      if (!isForward) return end(resolve)
      asking = setTimeout(() => {
        hasAsked = true
        socket.end()
      }, REFUSAL_MS)
    })
    socket.on('data', () => end(resolve))
    socket.on('end', () => end(() => (hasAsked ? resolve() : reject(refused('connection refused')))))
  })
}
