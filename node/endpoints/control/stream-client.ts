/** The client's end of a console, a screen or a command in a guest: one connection to the control socket for each. */
import { type GuestEvents, GuestStream } from '../../../protocols/guest/stream.ts'
import { type FrameSocket, frameSocket } from './frame-socket.ts'
import { type Endpoint, onlyAnswer, openEndpoint } from './client.ts'
import { CONNECT, CONTROL_MAJOR } from './protocol.ts'

export type OpenStream = {
  readonly socket: Endpoint
  readonly version: string
  readonly params: { readonly peer: string; readonly ticket: string }
  readonly timeoutMs: number
}

/**
 * Opens a stream to a guest through the control socket. `events.closed` is called once, after the last frame.
 *
 * @throws GodwitError the peer's failure, DAEMON_UNREACHABLE or TIMEOUT
 */
export async function openGuestStream(
  { socket: endpoint, version, params, timeoutMs }: OpenStream,
  events: GuestEvents & { closed(): void },
): Promise<GuestStream> {
  const path = typeof endpoint === 'string' ? endpoint : endpoint.name
  const socket = await openEndpoint(endpoint)
  socket.write(`${JSON.stringify({ hello: { version, protocol: CONTROL_MAJOR } })}\n`)
  socket.write(`${JSON.stringify({ id: 1, method: CONNECT, params })}\n`)
  await onlyAnswer(socket, CONNECT, timeoutMs, { code: 'DAEMON_UNREACHABLE', socket: path })
  const link: FrameSocket = frameSocket(
    socket,
    (frame) => stream.receive(frame),
    () => events.closed(),
  )
  const stream = new GuestStream(link, events)
  socket.resume()
  return stream
}
