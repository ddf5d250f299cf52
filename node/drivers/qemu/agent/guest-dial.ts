/**
 * Opens TCP connections to a guest of this host, through any kind of NIC. The connections are closed when the guest
 * ends.
 */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { GodwitError } from '../../../../protocols/errors.ts'
import { GUEST_DIAL_MS } from '../../../../protocols/limits.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import type { Taps } from '../../network/taps.ts'
import type { GuestPath, GuestVm } from '../../guest-port.ts'
import type { Guest } from '../guest.ts'
import { mayBeGuest, ownAddresses, REASONS } from '../../common/guest-server.ts'
import { DIAL_ADDRESS } from '../../common/loopback-ruleset.ts'
import type { QemuHypervisor } from '../hypervisor.ts'
import { idle, turns } from '../../common/waits.ts'
import { routeToGuest } from '../../common/lan-shim.ts'

/** The interval at which QEMU's TCP handshake with the guest is polled. */
const POLL_MS = 20

type Dialled = { readonly sockets: Set<Socket>; hasEnded: boolean; readonly inTurn: ReturnType<typeof turns> }
const dialled = new WeakMap<Guest, Dialled>()

/**
 * Connects to a TCP port of a guest.
 * @throws GodwitError GUEST_UNREACHABLE
 */
export async function dialGuest(
  hypervisor: QemuHypervisor,
  { id, name }: GuestVm,
  path: GuestPath,
  port: number,
): Promise<Socket> {
  const refused = (why: string): GodwitError =>
    new GodwitError({ code: 'GUEST_UNREACHABLE', vm: name, what: `port ${port}`, why })
  const guest = await hypervisor.guestOf(id)
  if (guest === undefined) throw refused('ended')
  const state = dialled.get(guest) ?? watch(guest)
  const opening =
    path.kind === 'user'
      ? throughQemu(guest, state, path.card, port)
      : dialCard(hypervisor.taps, id, path, port)
  const socket = await opening.catch(({ code = '', message }: NodeJS.ErrnoException) => {
    throw refused(state.hasEnded || guest.process.qmp === undefined ? 'ended' : (REASONS[code] ?? message))
  })
  if (state.hasEnded || socket.destroyed) {
    socket.destroy()
    throw refused(state.hasEnded ? 'ended' : 'the connection was reset')
  }
  state.sockets.add(socket)
  return socket.once('close', () => state.sockets.delete(socket))
}

export async function dialCard(
  taps: Taps | undefined,
  vm: VmId,
  path: Exclude<GuestPath, { kind: 'user' }>,
  port: number,
): Promise<Socket> {
  if (path.kind === 'network') {
    const card = taps?.pathsTo(vm).find(({ network }) => network === path.network)
    if (card === undefined) throw new Error(`its host has no router for ${path.network}`)
    return connected(card.address, port, card.localAddress)
  }
  if (!mayBeGuest(path.address, ownAddresses()))
    throw new Error('it reports an address that no guest can have')
  await routeToGuest(path.address)
  return connected(path.address, port)
}

/**
 * Closes the connections to a guest when it ends. A guest that has moved away sends no TCP reset, so they would hang
 * otherwise.
 */
function watch(guest: Guest): Dialled {
  const state: Dialled = { sockets: new Set(), hasEnded: false, inTurn: turns() }
  dialled.set(guest, state)
  void guest.ended.then(() => {
    state.hasEnded = true
    for (const socket of state.sockets) socket.destroy()
  })
  return state
}

async function connected(host: string, port: number, localAddress?: string): Promise<Socket> {
  const socket = connect({ host, port, localAddress, allowHalfOpen: true, noDelay: true }).on(
    'error',
    () => {},
  )
  const timer = setTimeout(() => socket.destroy(lateDial()), GUEST_DIAL_MS)
  await once(socket, 'connect').finally(() => clearTimeout(timer))
  return socket
}

/**
 * Connects through a user-mode NIC, which is reachable only by a port forward. The forward exists only until QEMU has
 * accepted this connection.
 */
async function throughQemu(guest: Guest, state: Dialled, card: number, port: number): Promise<Socket> {
  const qmp = await guest.process.connected()
  const type = async (line: string): Promise<string> =>
    String(await qmp.execute('human-monitor-command', { 'command-line': line })).trim()
  const table = async (): Promise<{ tcp: string; at: number }[]> =>
    [...(await type('info usernet')).matchAll(/TCP\[(\w+)\] +\S+ +(\S+) +(\d+)/g)].flatMap(
      ([, tcp = '', address, at]) => (address === DIAL_ADDRESS ? [{ tcp, at: Number(at) }] : []),
    )
  const forwards = async (): Promise<number[]> =>
    (await table()).flatMap(({ tcp, at }) => (tcp === 'HOST_FORWARD' ? [at] : []))
  const { at, socket } = await state.inTurn(async () => {
    const earlier = await forwards()
    const said = await type(`hostfwd_add net${card} tcp:${DIAL_ADDRESS}:0-:${port}`)
    try {
      const at = (await forwards()).find((each) => !earlier.includes(each))
      if (at === undefined) throw new Error(said)
      return { at, socket: await connected(DIAL_ADDRESS, at) }
    } finally {
      // The forward can be removed, because QEMU has accepted the connection by the time that it answers this query.
      for (const at of await forwards()) await type(`hostfwd_remove net${card} tcp:${DIAL_ADDRESS}:${at}`)
    }
  })
  try {
    // QEMU then performs its own TCP handshake with the guest, and this loop waits for the result.
    for (
      const untilMs = performance.now() + GUEST_DIAL_MS;
      performance.now() < untilMs;
      await idle(POLL_MS)
    ) {
      const tcp = (await table()).find((each) => each.at === at)?.tcp
      if (tcp === undefined && socket.bytesRead === 0) throw new Error('connection refused')
      if (tcp !== 'SYN_SENT') return socket
    }
    throw lateDial()
  } catch (error) {
    socket.destroy()
    throw error
  }
}

export const lateDial = (): Error => new Error(`no answer within ${GUEST_DIAL_MS / 1_000} s`)
