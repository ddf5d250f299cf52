/** The host's end of `vm forward` and `vm ssh`: one TCP connection to a port of a guest. */
import type { Failure } from '../../../protocols/errors.ts'
import { encodeFailure } from '../../../protocols/failure.ts'
import { GuestStream } from '../../../protocols/guest/stream.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { Channel } from '../../../protocols/transport.ts'
import { firstFound } from '../../base/tasks.ts'
import type { GuestPath, GuestPort, GuestSocket } from '../guest-port.ts'
import { type Guest, guestAddresses } from './addresses.ts'
import { type Splice, splice } from './splice.ts'
import { isOnLink } from '../../vm/nic-rules.ts'

/** The most addresses of bridged NICs that are tried, because each attempt may take seconds. */
const ADDRESSES_MAX = 3

export const forward = (guests: GuestPort, guest: Guest, port: number, channel: Channel): GuestStream =>
  joinSocket(
    (done) => dial(guests, guest, port, done),
    channel,
    ({ errored }) => unreachable(guest, port, errored === null ? 'ended' : 'the connection was reset'),
  )

/**
 * Opens a socket and relays it over a channel. The operator's end closes the channel after `exit` or `bye`, because
 * closing it here could lose data in flight.
 */
export function joinSocket(
  open: (done: Done<GuestSocket>) => void,
  channel: Channel,
  whyCut: (socket: GuestSocket) => Failure,
): GuestStream {
  let joined: Splice | undefined
  let isClosed = false
  const stream = new GuestStream(channel, {
    data: (bytes) => joined?.data(bytes),
    drained: () => joined?.drained(),
    ended: () => joined?.ended(),
  })
  const fail = (failure: Failure): void => stream.end({ kind: 'bye', failure: encodeFailure(failure) })
  channel.onClose(() => (isClosed = true))
  open((outcome) => {
    if (!outcome.ok) return fail(outcome.failure)
    const socket = outcome.value
    if (isClosed) return void socket.destroy()
    channel.onClose(() => socket.destroy())
    socket.on('error', () => {})
    socket.on('close', () => {
      if (socket.readableEnded) stream.end({ kind: 'exit', code: 0 })
      else fail(whyCut(socket))
    })
    stream.control({ kind: 'connected' })
    joined = splice(stream, socket, socket)
  })
  return stream
}

/** Connects to a guest's port by trying its NICs in order. If all fail, it reports the first failure. */
function dial(guests: GuestPort, guest: Guest, port: number, done: Done<GuestSocket>): void {
  guestAddresses(guests, guest, '', ({ addresses }) => {
    const { nics } = guest.spec
    const fixed = nics.flatMap((nic) => (isOnLink(nic) && nic.address?.split('/')[0]) || [])
    const bridged = [...new Set([...addresses.map(({ address }) => address), ...fixed])].slice(
      0,
      ADDRESSES_MAX,
    )
    const paths = nics.flatMap(({ kind, network = '' }, card): GuestPath[] => {
      if (kind === 'user') return [{ kind, card }]
      if (kind === 'network') return [{ kind, network }]
      const isFirst = nics.findIndex(isOnLink) === card
      return isFirst ? bridged.map((address) => ({ kind: 'bridge', address })) : []
    })
    let first: Failure | undefined
    const attempt = (path: GuestPath, next: (socket: GuestSocket | undefined) => void): void =>
      guests.dial(guest, path, port, (outcome) => {
        if (!outcome.ok) first ??= outcome.failure
        next(outcome.ok ? outcome.value : undefined)
      })
    const noPath = unreachable(guest, port, nics.length === 0 ? 'no-card' : 'no-address')
    firstFound(paths, attempt, (socket) => done(socket === undefined ? failed(first ?? noPath) : ok(socket)))
  })
}

export const unreachable = ({ name: vm }: { readonly name: string }, port: number, why: string): Failure => ({
  code: 'GUEST_UNREACHABLE',
  vm,
  what: `port ${port}`,
  why,
})
