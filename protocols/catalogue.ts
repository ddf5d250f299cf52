/**
 * All protocols between peers, one row each. docs/internals/protocols.md is printed from this table, and a test checks that no
 * protocol is missing.
 */
import { answer, ASK, ask, PROPOSE, proposal } from './ask/messages.ts'
import { bulkAnswer, bulkAsk, PROTOCOL as BULK } from './bulk/messages.ts'
import { followAnswer, followAsk, PROTOCOL as FOLLOW } from './follow/messages.ts'
import { guestFrame, guestLogAnswer, guestLogAsk, PROTOCOL as GUEST } from './guest/messages.ts'
import { joinAnswer, joinHello, PROTOCOL as JOIN } from './join/messages.ts'
import { journalAnswer, journalAsk, PROTOCOL as JOURNAL } from './journal/messages.ts'
import { FRAME_BYTES_MAX, GOSSIP_BYTES_MAX } from './limits.ts'
import { message as membership, PROTOCOL as SWIM } from './membership/messages.ts'
import { message as move, PROTOCOL as MOVE } from './move/messages.ts'
import { streamMessage, PROTOCOL as MIGRATION_STREAM } from './migration-stream/messages.ts'
import { message as raft, PROTOCOL as RAFT } from './raft/messages.ts'
import { delayAnswer, delayAsk, PROTOCOL as DELAY, pulse, PULSE } from './rate/messages.ts'
import { PROTOCOL as REACH, reachAnswer, reachAsk } from './reach/messages.ts'
import { PROTOCOL as REMOVAL, removed } from './removal/messages.ts'
import { copyAnswer, copyAsk, PROTOCOL as COPIES } from './roles/copy-messages.ts'
import { PROTOCOL as ROLES, rolesAnswer, rolesAsk } from './roles/messages.ts'
import { FILLER_BYTES, PROTOCOL as SPEED, speedAsk } from './speed/messages.ts'
import { callMessage, PROTOCOL as SUCCESSOR, replyMessage } from './successor/messages.ts'
import { costAnswer, costAsk, PROTOCOL as COST } from './swarm/cost-messages.ts'
import {
  availabilityAnswer,
  availabilityAsk,
  PROTOCOL as AVAILABILITY,
} from './swarm/availability-messages.ts'
import { PROTOCOL as SWARM } from './swarm/messages.ts'
import {
  PACKETS,
  PROTOCOL as TUNNEL,
  tunnelAsk,
  tunnelClosed,
  tunnelFrame,
  tunnelSeen,
  tunnelTerms,
} from './tunnel/messages.ts'
import { compactDigest } from './telemetry/compact-digest.ts'
import { compactTopic, digest, sample, siteTopic } from './telemetry/messages.ts'
import { cardsAnswer, cardsAsk, cardsPage, cardsTopic, PROTOCOL as CARDS } from './cards/messages.ts'
import { compareAnswer, compareAsk, PROTOCOL as COMPARE } from './compare/messages.ts'

/** A kind of frame, and its greatest size. */
type Frame = { readonly name: string; readonly bytesMax: number }

export type Conversation = {
  readonly name: string
  /**
   * The protocol's id on the wire. Its last part is the version, which rises with any change that older peers would
   * misread.
   */
  readonly id: string
  readonly version: string
  /** How the protocol is transported. */
  readonly over: 'frames' | 'requests' | 'channel' | 'topic' | 'join-listener' | 'library' | 'multicast'
  /** Which peers use the protocol, and in which direction. */
  readonly between: string
  /** The protocol's purpose, in one line. */
  readonly what: string
  readonly frames: readonly Frame[]
  /** The file that declares and explains the messages; absent for protocols of libraries. */
  readonly source?: string
}

const MESH = 'MESH'
const SITE = 'SITE'

export const CONVERSATIONS: readonly Conversation[] = [
  {
    name: 'join',
    id: JOIN,
    version: '1',
    over: 'join-listener',
    between: 'a new peer → the issuer of its token, once',
    what: 'a peer asks to be admitted; on a separate port, which is open until the last token expires',
    frames: [joinHello, joinAnswer],
    source: 'protocols/join/messages.ts',
  },
  {
    name: 'journal',
    id: JOURNAL,
    version: '1',
    over: 'requests',
    between: 'a peer → the peers of its site, and one of another site',
    what: 'copies of the journal, so that the events of a dead host can be read; nothing while nothing happens',
    frames: [journalAsk, journalAnswer],
    source: 'protocols/journal/messages.ts',
  },
  {
    name: 'raft',
    id: RAFT,
    version: '1',
    over: 'frames',
    between: 'members of a group, both ways',
    what: 'Raft for the mesh group and the site groups: elections, replication, snapshots, reads',
    frames: [raft],
    source: 'protocols/raft/messages.ts',
  },
  {
    name: 'follow',
    id: FOLLOW,
    version: '1',
    over: 'requests',
    between: 'a peer outside a group → any peer that holds its log',
    what: "a group's committed entries and snapshots, for peers outside it; a request waits for new entries",
    frames: [followAsk, followAnswer],
    source: 'protocols/follow/messages.ts',
  },
  {
    name: 'propose',
    id: PROPOSE,
    version: '1',
    over: 'requests',
    between: 'any member of a group → its leader',
    what: 'a command for a group, answered once it is applied',
    frames: [proposal, answer],
    source: 'protocols/ask/messages.ts',
  },
  {
    name: 'roles',
    id: ROLES,
    version: '1',
    over: 'requests',
    between: "a group's leader → its possible voters; a voter that is about to stop → its leader",
    what: 'the information by which voters are chosen; the request to replace a voter',
    frames: [rolesAsk, rolesAnswer],
    source: 'protocols/roles/messages.ts',
  },
  {
    name: 'copies',
    id: COPIES,
    version: '1',
    over: 'requests',
    between: "the leader of a site's group → peers of other sites",
    what: 'which peers can keep a copy of the log of a site, and which are chosen for it',
    frames: [copyAsk, copyAnswer],
    source: 'protocols/roles/copy-messages.ts',
  },
  {
    name: 'ask',
    id: ASK,
    version: '2',
    over: 'requests',
    between: 'any peer → the peer that can answer',
    what: 'a request of an operator or of a peer (such as `move.reserve`), forwarded at most HOPS_MAX times',
    frames: [ask, answer],
    source: 'protocols/ask/messages.ts',
  },
  {
    name: 'membership',
    id: SWIM,
    version: '1',
    over: 'frames',
    between: 'the peers of a site; between sites a few neighbours, and others after a failure',
    what: 'which peers are reachable: SWIM with Lifeguard',
    frames: [membership],
    source: 'protocols/membership/messages.ts',
  },
  {
    name: 'compare',
    id: COMPARE,
    version: '1',
    over: 'requests',
    between: 'a peer → its neighbours, after a change',
    what: 'finds the rumours and digests that a peer has missed',
    frames: [compareAsk, compareAnswer],
    source: 'protocols/compare/messages.ts',
  },
  {
    name: 'cards',
    id: cardsTopic(MESH),
    version: '1',
    over: 'topic',
    between: 'a host with VMs on networks → all peers, after a change',
    what: 'the addresses, names and health of its VMs',
    frames: [cardsPage],
    source: 'protocols/cards/messages.ts',
  },
  {
    name: 'missed cards',
    id: CARDS,
    version: '1',
    over: 'requests',
    between: 'a peer → its neighbours, after a change',
    what: 'fetches the cards that a peer has missed',
    frames: [cardsAsk, cardsAnswer],
    source: 'protocols/cards/messages.ts',
  },
  {
    name: 'sample',
    id: siteTopic(MESH, SITE),
    version: '1',
    over: 'topic',
    between: 'each peer → all peers of its site',
    what: 'measurements of a host and its VMs, every SAMPLE_MS',
    frames: [sample],
    source: 'protocols/telemetry/messages.ts',
  },
  {
    name: 'compact digest',
    id: compactTopic(MESH),
    version: '2',
    over: 'topic',
    between: "each site's leader → all peers of the mesh",
    what: 'a compressed summary of a site, after a change; the less often the more sites there are (DIGEST_BYTES_PER_S)',
    frames: [compactDigest, digest],
    source: 'protocols/telemetry/compact-digest.ts',
  },
  {
    name: 'move',
    id: MOVE,
    version: '1',
    over: 'frames',
    between: 'source host ↔ destination host of a move',
    what: 'the steps of a move; decisions are in the Raft logs, data is copied by the swarm',
    frames: [move],
    source: 'protocols/move/messages.ts',
  },
  {
    name: 'passage',
    id: MIGRATION_STREAM,
    version: '1',
    over: 'channel',
    between: 'source host → destination host of a VM that runs while it moves',
    what: "the guest's memory, and the blocks of its disks that have changed since their images",
    frames: [streamMessage],
    source: 'protocols/migration-stream/messages.ts',
  },
  {
    name: 'speed',
    id: SPEED,
    version: '1',
    over: 'channel',
    between: 'destination host → source host of a move that is predicted',
    what: 'filler, by which the speed of the link is measured',
    frames: [speedAsk, { name: 'filler', bytesMax: FILLER_BYTES }],
    source: 'protocols/speed/messages.ts',
  },
  {
    name: 'swarm',
    id: SWARM,
    version: '1',
    over: 'channel',
    between: 'downloader ↔ source, about one image',
    what: 'manifests and chunks of images, on a channel for bulk',
    frames: [{ name: 'swarm', bytesMax: FRAME_BYTES_MAX }],
    source: 'protocols/swarm/messages.ts',
  },
  {
    name: 'holdings',
    id: AVAILABILITY,
    version: '1',
    over: 'requests',
    between: 'any peer → peers that may hold chunks that it needs',
    what: 'which chunks of an image a peer holds, and their size; without its manifest, which of a sample',
    frames: [availabilityAsk, availabilityAnswer],
    source: 'protocols/swarm/availability-messages.ts',
  },
  {
    name: 'cost',
    id: COST,
    version: '1',
    over: 'channel',
    between: 'a peer that plans a download → its possible sources',
    what: 'the bytes that a transfer by blocks would take, and the speed of the link; no chunk is sent',
    frames: [costAsk, costAnswer],
    source: 'protocols/swarm/cost-messages.ts',
  },
  {
    name: 'guest',
    id: GUEST,
    version: '1',
    over: 'channel',
    between: "the peer where it was typed → the host of a VM; requests: a VM's new host → connected peers",
    what: 'a console, a screen or a command in a guest, on the connection that carries Raft; the end of the log of a VM that has moved',
    frames: [guestFrame, guestLogAsk, guestLogAnswer],
    source: 'protocols/guest/messages.ts',
  },
  {
    name: 'bulk',
    id: BULK,
    version: '1',
    over: 'requests',
    between: 'the peer that opens a channel → the peer that serves it, if they are connected directly',
    what: 'the key of a TLS socket for that channel; without one, the channel uses a libp2p stream',
    frames: [bulkAsk, bulkAnswer],
    source: 'protocols/bulk/messages.ts',
  },
  {
    name: 'delay',
    id: DELAY,
    version: '1',
    over: 'requests',
    between: 'connected peers, both ways, every 5 s',
    what: 'round-trip times, and whether the link is alive',
    frames: [delayAsk, delayAnswer],
    source: 'protocols/rate/messages.ts',
  },
  {
    name: 'pulse',
    id: PULSE,
    version: '1',
    over: 'frames',
    between: 'peers of two sites between which bulk flows, both ways, many times a second',
    what: 'queueing delays and allowed rates, so that bulk slows down before Raft messages wait in a queue',
    frames: [pulse],
    source: 'protocols/rate/messages.ts',
  },
  {
    name: 'tunnel',
    id: TUNNEL,
    version: '1',
    over: 'requests',
    between: 'a host with packets of guests → their destination, or a relay',
    what: 'keys and endpoints of a WireGuard tunnel; nothing while it is direct and in use, or closed',
    frames: [tunnelAsk, tunnelTerms, tunnelSeen, tunnelClosed],
    source: 'protocols/tunnel/messages.ts',
  },
  {
    name: 'packets',
    id: PACKETS,
    version: '1',
    over: 'frames',
    between: 'the two hosts of a tunnel, both ways',
    what: 'WireGuard packets, while no path over UDP works',
    frames: [tunnelFrame],
    source: 'protocols/tunnel/messages.ts',
  },
  {
    name: 'reach',
    id: REACH,
    version: '1',
    over: 'requests',
    between: 'a peer → some of its connected peers, every few minutes',
    what: 'whether they can dial it; if one cannot, it reserves slots at relays',
    frames: [reachAsk, reachAnswer],
    source: 'protocols/reach/messages.ts',
  },
  {
    name: 'removal',
    id: REMOVAL,
    version: '1',
    over: 'frames',
    between: 'any peer → a removed one that dials it, now and then',
    what: 'tells it that it was removed, before the connection closes',
    frames: [removed],
    source: 'protocols/removal/messages.ts',
  },
  {
    name: 'successor',
    id: SUCCESSOR,
    version: '1',
    over: 'channel',
    between: 'a peer without a leader of the mesh → a stranger at the address of a trusted peer',
    what: 'hands its log to the holder of the recovery key, and learns of the recovery that this key has signed',
    frames: [callMessage, replyMessage],
    source: 'protocols/successor/messages.ts',
  },
  {
    name: 'kad',
    id: '/godwit/kad/1',
    version: '1',
    over: 'library',
    between: 'any two peers',
    what: '@libp2p/kad-dht between admitted peers, with its own id: addresses of peers, providers of images',
    frames: [],
  },
  {
    name: 'gossipsub',
    id: '/meshsub/1.2.0',
    version: '1.2',
    over: 'library',
    between: 'neighbours on a topic',
    what: '@libp2p/gossipsub for the topics above: messages are signed by their author (StrictSign), peers are scored',
    frames: [{ name: 'one message', bytesMax: GOSSIP_BYTES_MAX }],
  },
  {
    name: 'ping',
    id: '/ipfs/ping/1.0.0',
    version: '1.0',
    over: 'library',
    between: 'a peer that finds another one in the DHT → that one',
    what: '@libp2p/ping: whether it belongs in the routing table',
    frames: [],
  },
  {
    name: 'identify',
    id: '/ipfs/id/1.0.0',
    version: '1.0',
    over: 'library',
    between: 'connected peers, once for each connection',
    what: '@libp2p/identify: the protocols and addresses of the other side',
    frames: [],
  },
  {
    name: 'relay',
    id: '/libp2p/circuit/relay/0.2.0/hop',
    version: '0.2.0',
    over: 'library',
    between: 'a peer that others cannot dial, or a peer that dials it → its relay',
    what: '@libp2p/circuit-relay-v2: slots and circuits, for admitted peers only; the relay sees ciphertext',
    frames: [],
  },
  {
    name: 'relayed',
    id: '/libp2p/circuit/relay/0.2.0/stop',
    version: '0.2.0',
    over: 'library',
    between: 'a relay → the peer that has a slot',
    what: '@libp2p/circuit-relay-v2: announces a peer that dials through the relay',
    frames: [],
  },
  {
    name: 'dcutr',
    id: '/libp2p/dcutr',
    version: '1',
    over: 'library',
    between: 'two peers that are connected through a relay',
    what: '@libp2p/dcutr: both dial each other at once, so that their NATs let them through',
    frames: [],
  },
  {
    name: 'autonat',
    id: '/libp2p/autonat/1.0.0',
    version: '1.0.0',
    over: 'library',
    between: 'a peer with a public address of its own → others',
    what: '@libp2p/autonat: whether that address can be dialled',
    frames: [],
  },
  {
    name: 'mdns',
    id: '_godwit-MESH._udp.local',
    version: '1',
    over: 'multicast',
    between: 'peers on one LAN',
    what: '@libp2p/mdns: addresses of peers of the same mesh; only admitted peers are connected',
    frames: [],
  },
]
