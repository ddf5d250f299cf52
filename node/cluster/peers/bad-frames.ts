/**
 * Blames the sender of a frame that a decoder refuses: the frame is counted, and too many of them end the connection.
 * UNSUPPORTED is no fault, because a newer version may send messages that this version does not know. Such a request is
 * answered with UNSUPPORTED, and any other frame is dropped.
 */
import { GodwitError } from '../../../protocols/errors.ts'
import { failed } from '../../../protocols/outcome.ts'
import { isUnknown } from '../../../protocols/shape.ts'
import type { Channel, Service, Transport } from '../../../protocols/transport.ts'
import type { Bugs } from '../../base/events/bugs.ts'
import { guardChannel } from '../../base/events/stream-guards.ts'

/**
 * Wraps a transport so that bad frames are blamed on their senders. If `bugs` is given, a bug in serving a channel
 * closes only that channel.
 */
export function blamingTransport(
  transport: Transport,
  counts: { badFrame(protocol: string): void },
  bugs?: Pick<Bugs, 'report'>,
): Required<Transport> {
  /** Returns the GodwitError that the handler threw, if it did. */
  const run = (from: string, protocol: string, handle: () => void): GodwitError | undefined => {
    try {
      handle()
      return undefined
    } catch (error) {
      if (!(error instanceof GodwitError)) throw error
      if (isUnknown(error)) return error
      counts.badFrame(protocol)
      transport.blame(from, error.message)
      return error
    }
  }
  return {
    self: transport.self,
    send: (to, protocol, frame, options) => transport.send(to, protocol, frame, options),
    request: (...request) => transport.request(...request),
    prepare: (to, protocol) => transport.prepare(to, protocol),
    open: (to, protocol, done) => transport.open(to, protocol, done),
    allow: (peers) => transport.allow(peers),
    part: (protocol, removalNotices) => transport.part(protocol, removalNotices),
    keep: (neighbours) => transport.keep(neighbours),
    shape: (caps) => transport.shape(caps),
    connected: () => transport.connected(),
    watch: (handler) => transport.watch(handler),
    rttMs: (peer) => transport.rttMs(peer),
    minRttMs: (peer) => transport.minRttMs?.(peer),
    packetLoss: (peer) => transport.packetLoss(peer),
    bulkBytes: (peer) => transport.bulkBytes(peer),
    path: (peer) => transport.path(peer),
    hostOf: (peer) => transport.hostOf?.(peer),
    dropsLargePackets: (peer) => transport.dropsLargePackets?.(peer) ?? false,
    clones: () => transport.clones?.() ?? [],
    refusers: () => transport.refusers?.() ?? [],
    addresses: () => transport.addresses(),
    blame: (peer, why) => transport.blame(peer, why),
    serve(protocol, service) {
      const { frame, request, channel } = service
      const guarded = (each: Channel): Channel =>
        bugs ? guardChannel(each, (error) => bugs.report(protocol, error)) : each
      const wrapped: Service = {
        ...(frame && { frame: (from, bytes) => void run(from, protocol, () => frame(from, bytes)) }),
        ...(channel && {
          channel: (from, each) => void run(from, protocol, () => channel(from, guarded(each))),
        }),
        ...(request && {
          request: (from, bytes, reply) => {
            const error = run(from, protocol, () => request(from, bytes, reply))
            if (error !== undefined) reply(failed(error.failure))
          },
        }),
      }
      transport.serve(protocol, wrapped)
    },
  }
}
