/** The host of a guest of our own making, as replies of a served peer. */
import { localChannels } from '../../../node/drivers/guest-access/local-channel.ts'
import { type GuestEvents, GuestStream } from '../../../protocols/guest/stream.ts'
import { ok } from '../../../protocols/outcome.ts'
import type { Channel } from '../../../protocols/transport.ts'
import type { Replies } from './support.ts'

export const TICKET = { peer: 'p', host: 'crane', vm: 'web', ticket: 'a'.repeat(32) }
export const clock = {
  after(_: number, run: () => void) {
    const timer = setImmediate(run)
    return { cancel: () => clearImmediate(timer) }
  },
}

/** @param host The host's end of each connection. */
export function guest(host: (stream: GuestStream) => GuestEvents): Replies {
  const open = (): Channel => {
    const [near, far] = localChannels('crane', clock)
    const stream: GuestStream = new GuestStream(
      { send: (frame) => void far.send(frame), close: () => far.close() },
      { data: (bytes, isError) => events.data(bytes, isError), ended: () => events.ended?.() },
    )
    const events = host(stream)
    far.onFrame((frame) => stream.receive(frame))
    return near
  }
  return { 'vm.exec': TICKET, 'vm.console': TICKET, 'guest.connect': () => ok(open()) }
}
