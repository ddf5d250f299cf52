/**
 * The broadcast port over gossipsub. Messages are signed by their author, and judged by the subscriber before they are
 * forwarded.
 */
import {
  gossipsub,
  StrictSign,
  TopicValidatorResult,
  type GossipSub,
  type GossipSubComponents,
  type Message,
} from '@libp2p/gossipsub'
import type { PeerId as Libp2pPeerId } from '@libp2p/interface'
import type { Broadcast, Verdict } from '../broadcast.ts'
import type { PeerId } from '../ids.ts'
import { FRAME_BYTES_MAX, GOSSIP_BYTES_MAX, PEERS_MAX } from '../limits.ts'
import type { Gate } from './gate.ts'

/**
 * The gossipsub score of each bad frame. After three bad frames a peer gets no gossip; after twenty its messages are
 * ignored.
 */
const SCORE_OF_BAD_FRAME = -4
const PRUNE_BACKOFF_MS = 10_000

const RESULTS: Readonly<Record<Verdict, TopicValidatorResult>> = {
  accept: TopicValidatorResult.Accept,
  ignore: TopicValidatorResult.Ignore,
  reject: TopicValidatorResult.Reject,
}

export const gossip = (gate: Gate): ((components: GossipSubComponents) => GossipSub) =>
  gossipsub({
    globalSignaturePolicy: StrictSign,
    emitSelf: false,
    fallbackToFloodsub: false,
    // Flooding sends each message to every connected subscriber, which telemetry does not need.
    floodPublish: false,
    allowPublishToZeroTopicPeers: true,
    ignoreDuplicatePublishError: true,
    doPX: false,
    // Gossip also runs on relayed connections.
    runOnLimitedConnection: true,
    // With n neighbours each message arrives n - 1 times. Three neighbours keep the gossip mesh connected, and reach 30
    // peers in four hops.
    D: 4,
    Dlo: 3,
    // Neighbours are never pruned. A peer of a quiet mesh has few connections, and would ask again every few seconds if
    // it were refused as a neighbour.
    Dhi: PEERS_MAX,
    Dscore: 2,
    Dout: 1,
    // Ids of recent messages go to two other peers, once. By default a quarter of all connected peers gets them three times, which
    // is more than the messages themselves.
    Dlazy: 2,
    gossipFactor: 0,
    mcacheGossip: 1,
    // IDONTWANT tells neighbours not to send a message again. It helps only for messages that take longer to send than
    // a round trip.
    idontwantMinDataSize: 8_192,
    heartbeatInterval: 700,
    pruneBackoff: PRUNE_BACKOFF_MS,
    // One RPC may carry several requested messages; each is limited to GOSSIP_BYTES_MAX by itself.
    maxInboundDataLength: FRAME_BYTES_MAX,
    maxOutboundBufferSize: 4 * FRAME_BYTES_MAX,
    maxTopicBytesPerPeer: 256 * 1024,
    scoreParams: {
      appSpecificScore: (peer) => SCORE_OF_BAD_FRAME * gate.badFrames(peer),
      appSpecificWeight: 1,
      // Sharing an IP address is not penalized, because all peers of a site may have the same address.
      IPColocationFactorWeight: 0,
    },
  })

export class GossipBroadcast implements Broadcast {
  readonly #gossip: GossipSub
  readonly #gate: Gate
  readonly #blame: (peer: PeerId, why: string) => void
  readonly #log: (line: string) => void

  constructor(options: {
    gossip: GossipSub
    gate: Gate
    blame: (peer: PeerId, why: string) => void
    log: (line: string) => void
  }) {
    this.#gossip = options.gossip
    this.#gate = options.gate
    this.#blame = options.blame
    this.#log = options.log
  }

  publish(topic: string, frame: Uint8Array): void {
    if (frame.length > GOSSIP_BYTES_MAX)
      return this.#log(`${topic}: a frame of ${frame.length} B is too long to publish`)
    this.#gossip
      .publish(topic, frame)
      .catch((error: unknown) => this.#log(`${topic}: not published, ${String(error)}`))
  }

  subscribe(topic: string, handler: (from: PeerId, frame: Uint8Array) => Verdict): void {
    // libp2p's own validator runs before a message is forwarded.
    this.#gossip.topicValidators.set(
      topic,
      (hop, message) => RESULTS[this.#judge(topic, handler, hop, message)],
    )
    this.#gossip.subscribe(topic)
  }

  #judge(
    topic: string,
    handler: (from: PeerId, frame: Uint8Array) => Verdict,
    hop: Libp2pPeerId,
    message: Message,
  ): Verdict {
    if (message.type !== 'signed') return 'reject'
    const from = message.from.toString()
    // A peer that has not applied the removal of the author yet may still forward its messages.
    if (!this.#gate.admits(from)) return 'ignore'
    const verdict = message.data.length > GOSSIP_BYTES_MAX ? 'reject' : handler(from, message.data)
    // Every peer validates a message before forwarding it, so a peer that forwards a rejected message is at fault as
    // well.
    if (verdict === 'reject') this.#blame(hop.toString(), `${topic}: rejected`)
    return verdict
  }
}
