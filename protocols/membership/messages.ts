/**
 * The messages that find out which peers are alive: SWIM's probes (Das, Gupta, Motivala 2002) with Lifeguard's nack
 * (Dadgar, Phillips, Currey 2018). Rumours about members go along with every message.
 */
import { codec } from '../codec.ts'
import { peerId } from '../ids.ts'
import { MEMBERSHIP_BYTES_MAX, NEWS_MAX, PACKED_NEWS_MAX } from '../limits.ts'
import { boolean, bytes, integer, looseList, type Of, oneOf, optional, record, tagged } from '../shape.ts'
import { PACKED_BYTES } from './packed-news.ts'

export const PROTOCOL = '/godwit/swim/1'

/** A peer raises its incarnation to refute a suspicion. The incarnation never decreases while the peer runs. */
const incarnation = integer(0, 2 ** 48)
const seq = integer(0, 2 ** 32)

const update = record({
  peer: peerId,
  state: oneOf('alive', 'suspect', 'unreachable', 'lost'),
  incarnation,
  /** The accuser, if the state is `suspect`. Only different accusers confirm each other. */
  by: optional(peerId),
})
const news = looseList(update, NEWS_MAX)

const shape = tagged({
  /** SWIM's ping. */
  ping: record({ seq, news }),
  /**
   * SWIM's ping-req: `target` has not answered the sender, and the receiver should ping it. With `dials` the receiver
   * dials the target if necessary.
   */
  'ping-req': record({ seq, target: peerId, dials: optional(boolean), news }),
  /**
   * The pinged peer is alive: it answers itself, or it has answered a ping-req. `unpacks` means that the sender can
   * read `packed` rumours.
   */
  ack: record({ seq, incarnation, unpacks: optional(boolean), news }),
  /**
   * The receiver of a ping-req is alive, but the target has not answered it; `tried` is false if it has no path to the
   * target.
   */
  nack: record({ seq, tried: boolean, news }),
  /**
   * Carries only rumours, and is sent only when there are new rumours. `packed` holds many rumours in a compact form
   * (packed-news.ts), for peers that can read it.
   */
  gossip: record({ news, packed: optional(bytes(PACKED_NEWS_MAX * PACKED_BYTES)) }),
})

export type Update = Of<typeof update>
export type State = Update['state']
export type Message = Of<typeof shape>
export const message = codec('membership', shape, MEMBERSHIP_BYTES_MAX)
