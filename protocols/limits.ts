/**
 * Every bound, with its unit in the name and its reason. Bounds that depend on each other are checked here, at load.
 * docs/reference/limits.md is printed from this file and from image-limits.ts, which it exports as well.
 */
import assert from 'node:assert/strict'
import { NO_SOURCE_MS, PRINTS_BYTES_MAX, PRINTS_CHUNKS_MAX } from './image-limits.ts'

export * from './image-limits.ts'

// Frames ---------------------------------------------------------------------------------------------------------

/** Under a second on a 10 Mbit/s uplink, with room for three chunks that do not compress. */
export const FRAME_BYTES_MAX = 1024 * 1024
assert(PRINTS_BYTES_MAX + PRINTS_CHUNKS_MAX * 5 < FRAME_BYTES_MAX)
/** One Raft, membership, move or join message. Raft entries are split to fit. */
export const MESSAGE_BYTES_MAX = 512 * 1024
/** Fits a site's digest of 200 VMs. */
export const GOSSIP_BYTES_MAX = 64 * 1024
/** Frames queued for one peer; beyond it the oldest are dropped, as the network may drop them. */
export const SEND_QUEUE_FRAMES_MAX = 256
/** Inbound streams of one protocol from one peer. */
export const INBOUND_STREAMS_MAX = 64
/** Requests in progress for one peer; more are refused with PEER_BUSY. */
export const REQUESTS_PER_PEER_MAX = 64
/** A peer that sends more is disconnected. A newer version that this one misreads shows long before. */
export const BAD_FRAMES_PER_MINUTE_MAX = 20
/** How long a disconnected peer is refused. */
export const REFUSED_MS = 60_000
/** Peers with a permanent connection while a mesh is not quiet; in a larger mesh, a subset that a hash selects. */
export const PEERS_KEPT_MAX = 64

// Quiet links between sites -------------------------------------------------------------------------------------

/** After its start a peer connects to PEERS_KEPT_MAX others for this long, to measure round trips, find relays and fill its DHT table. */
export const MEETING_MS = 30_000
/** Peers of other sites to which a peer then stays connected: gossip needs three neighbours. */
export const STANDING_PEERS = 3
/** A standing connection is pinged after this silence. Some NATs forget a connection after two minutes. */
export const KEEP_ALIVE_MS = 110_000
/** A connection that neither end has used or pinged for this long is closed. */
export const UNUSED_MS = 150_000
/** Between probes of the one other site that a site watches: 0.1 GB a month at each end. */
export const WATCH_MS = 8_000
/** The same where one of the two is metered. */
export const WATCH_METERED_MS = 45_000
/** Between comparisons of members and digests with a neighbour, while they change. */
export const COMPARE_MS = 5_000
/** Without a command for this long, the leader of the mesh slows its heartbeats down. */
export const REST_AFTER_MS = 10_000
/** The time between them then, in ticks: 0.55 GB a month for each voter. */
export const REST_TICKS = 125
/** The same for a single voter, which no election can replace. */
export const REST_TICKS_MAX = 1_000
/** How long a source holds the request of a follower at another site, while it hears the group. */
export const FOLLOW_QUIET_MS = 1_800_000
/** Before a follower asks another follower again that had nothing, as the keepers of a lost site's log do for days. */
export const FOLLOW_AGAIN_QUIET_MS_MAX = 64_000
/** Between questions to a peer of another site about a vote or a copy, unless it has restarted. */
export const SURVEY_QUIET_MS = 12 * 3_600_000
/** Between digests of a site at which nothing changes: they bring the daily trend of its disks. */
export const DIGEST_QUIET_MS = 24 * 3_600_000
/** The age from which the load of a metered site is asked for again while an operator looks at it. */
export const LOAD_METERED_MS = 600_000
/** Peers without a connection that one question to all peers dials. */
export const ON_DEMAND_PEERS_MAX = 256

// Relays ---------------------------------------------------------------------------------------------------------

/** Peers that one relay keeps reachable; more use another relay. */
export const RELAY_SLOTS_MAX = 256
/** Circuits of one peer through one relay: one for each permanent connection, and its replacement. */
export const CIRCUITS_MAX = 2 * PEERS_KEPT_MAX
/** Then the circuit is closed, and the next dial tries the direct path first. */
export const CIRCUIT_MS_MAX = 7 * 24 * 3_600_000
/** Both directions of one circuit: hours of Raft and gossip traffic. */
export const CIRCUIT_BYTES_MAX = 4 * 1024 ** 3
/** Bulk data that one channel sends through a relay: a third of a 100 Mbit/s link, which the relay carries twice. */
export const CIRCUIT_BULK_BYTES_PER_S = 4 * 1024 ** 2
/** Peers that are asked whether they can dial this one. */
export const REACH_ASKED_MAX = 8
/** Dials made at once for peers that ask. */
export const REACH_DIALS_MAX = 4

// Sockets for bulk ----------------------------------------------------------------------------------------------

/** Validity of a socket's key: covers its delivery, the dial, and a lost packet of each. */
export const BULK_TICKET_MS = 15_000
/** Keys of one peer that wait for a handshake. */
export const BULK_TICKETS_MAX = 64
/** Then the channel uses a stream instead. */
export const BULK_ASK_MS = 10_000
/** TCP repeats a lost first packet after 1 s and after 3 s. */
export const BULK_DIAL_MS = 3_500
/** Of sixteen peers that connected at once over 5 Mbit/s, the slowest took 7 s. */
export const BULK_HANDSHAKE_MS = 10_000
assert(BULK_DIAL_MS + BULK_HANDSHAKE_MS < BULK_TICKET_MS)
/** In progress for all peers; others use streams. */
export const BULK_HANDSHAKES_MAX = 64
/** In progress for one address: a site behind one NAT after a power cut. */
export const BULK_HANDSHAKES_PER_ADDRESS_MAX = 32
/** Round trip from which a channel may open several sockets. */
export const BULK_LANES_RTT_MS_MIN = 20
/** Sockets of one channel: at 100 ms and 1 % loss, one socket with CUBIC reaches 1.3 Mbit/s. */
export const BULK_LANES_MAX = 48
assert(BULK_LANES_MAX <= INBOUND_STREAMS_MAX - 16)
/** Pieces received out of order: 8 MiB, a second at 64 Mbit/s. */
export const BULK_AHEAD_PIECES = 512

// Time -----------------------------------------------------------------------------------------------------------

/** Six round trips of 300 ms, and some reserve. */
export const DIAL_MS_MAX = 5_000
assert(NO_SOURCE_MS >= DIAL_MS_MAX * 4)
/** A forwarded request: two seconds for a refusal, and one slow round trip. */
export const REQUEST_MS = 2_500
/** How long a proposal waits for a leader that is missing or silent. */
export const PROPOSE_MS = 2_000
/** One attempt to send a proposal. Repeating it is safe. */
export const ATTEMPT_MS = 1_000
assert(ATTEMPT_MS < PROPOSE_MS)
/** How long a request or a proposal waits for a peer that is slow, but answers (node/base/patience.ts). */
export const SLOW_ANSWER_MS = 20_000
/** Pause between attempts. */
export const LEADER_AGAIN_MS = 100
/** Raft's tick. node/cluster/raft/ticker.ts sleeps through ticks in which nothing is due. */
export const TICK_MS = 10
/** Until the group commits its own timing. */
export const HEARTBEAT_TICKS = 50
/** Until the group commits its own timing. Three lost heartbeats start no election. */
export const ELECTION_TICKS = 200
assert(HEARTBEAT_TICKS * 4 <= ELECTION_TICKS)
/** A shorter election timeout would expire during a garbage collection. */
export const ELECTION_MS_MIN = 150
export const ELECTION_MS_MAX = 10_000
/** More than twenty heartbeats a second gain nothing. */
export const HEARTBEAT_MS_MIN = 50
/** Finds a broken link within a second. */
export const HEARTBEAT_MS_MAX = 500
assert(HEARTBEAT_MS_MIN * 3 <= ELECTION_MS_MIN && HEARTBEAT_TICKS * TICK_MS <= HEARTBEAT_MS_MAX)
assert(ELECTION_TICKS * TICK_MS <= ELECTION_MS_MAX)

// Raft groups ----------------------------------------------------------------------------------------------------

/** A move carries a VM spec of 32 KiB, with its disks. */
export const PROPOSAL_BYTES_MAX = 128 * 1024
/** The command in a proposal, without its envelope. */
export const COMMAND_BYTES_MAX = PROPOSAL_BYTES_MAX - 1_024
/** Uncommitted proposals on one leader. */
export const PROPOSALS_MAX = 1_024
/** Kept behind the newest snapshot. A follower that lacks older entries gets a snapshot. */
export const LOG_ENTRIES_KEPT = 1_024
/** Entries between snapshots. */
export const SNAPSHOT_EVERY_ENTRIES = 4_096
export const SNAPSHOT_PART_BYTES = 256 * 1024
assert(SNAPSHOT_PART_BYTES < MESSAGE_BYTES_MAX)
/** For one follower: 512 KiB fill a 10 Mbit/s link of 300 ms. */
export const SNAPSHOT_PARTS_IN_FLIGHT = 2
/** The state of one group: 4,096 VMs with specs of 32 KiB. */
export const STATE_BYTES_MAX = 128 * 1024 ** 2
/** Each start of a peer that proposes opens one session. Beyond this, the least recently used one ends. */
export const SESSIONS_MAX = 4_096
/** An unused session ends. Proposals are retried for seconds only. */
export const SESSION_MS = 3_600_000
/** How far one entry may advance the group's clock, so that a single wrong clock ends no session. */
export const CLOCK_STEP_MS_MAX = 10_000
assert(CLOCK_STEP_MS_MAX * 100 < SESSION_MS)
/** Proposals of one session in progress. */
export const SESSION_WINDOW = 1_024
assert(SESSION_WINDOW === PROPOSALS_MAX)
/** Characters of JSON. A longer answer is sent, and not kept for a retry. */
export const ANSWER_LENGTH_MAX = 4_096
/** Answers kept for retries, for all sessions. */
export const ANSWERS_MAX = 65_536
/** Characters of these answers: a whole window of the longest ones fits. */
export const ANSWERS_LENGTH_MAX = 8 * 1024 ** 2
assert(SESSION_WINDOW * ANSWER_LENGTH_MAX <= ANSWERS_LENGTH_MAX && SESSION_WINDOW <= ANSWERS_MAX)
/** Up to 3 bytes a character, 16 bytes for each answer's frame, 64 for a session's. */
const SESSIONS_BYTES_MAX = 3 * ANSWERS_LENGTH_MAX + 16 * ANSWERS_MAX + 64 * SESSIONS_MAX + 1_024
/** The state and its sessions. */
export const SNAPSHOT_BYTES_MAX = STATE_BYTES_MAX + SESSIONS_BYTES_MAX
/** More voters slow every write. */
export const VOTERS_MAX = 7
/** Their ids are part of every snapshot message. */
export const LEARNERS_MAX = 1_024
/** A peer id of 64 characters, `#`, and an incarnation of 10 digits. */
export const MEMBER_ID_LENGTH_MAX = 75
export const CONFIGURATION_BYTES_MAX = (LEARNERS_MAX + 3 * VOTERS_MAX) * (MEMBER_ID_LENGTH_MAX + 2) + 256
assert(SNAPSHOT_PART_BYTES + CONFIGURATION_BYTES_MAX + 1_024 < MESSAGE_BYTES_MAX)
/** Peers whose round trips a candidate voter reports to the leader. */
export const ROLES_ROUND_TRIPS_MAX = 32
/** Peers that a leader considers as voters at a time. */
export const CANDIDATES_MAX = 64
/** Candidates measured at once, so that 200 new peers do not load the leader. */
export const CANDIDATES_ASKED_MAX = 8
/** Earlier generations that a group remembers, one for each recovery. */
export const LINEAGE_MAX = 16
/** Rival generations of a site's group that the mesh remembers; each is an operator's mistake. */
export const RIVALS_MAX = 4
/** Logs of other sites that one peer keeps copies of. Their states are in memory. */
export const COPIES_KEPT_MAX = 32
/** The same in a mesh with limited sites, whose few trusted ones keep all copies. */
export const COPIES_KEPT_BY_TRUSTED_MAX = 256
/** Peers of other sites that a leader asks to keep a copy, one of each site. */
export const COPIES_ASKED_MAX = 8
/** Entries of one append message, with 64 bytes for each frame. A single larger entry is sent alone. */
export const APPEND_BYTES_MAX = 256 * 1024
export const APPEND_ENTRIES_MAX = 1_024
assert(APPEND_BYTES_MAX + PROPOSAL_BYTES_MAX + 4_096 < MESSAGE_BYTES_MAX)
/** How long a commit index waits to be sent with the next entries. */
export const COMMIT_WAIT_MS = 5
assert(COMMIT_WAIT_MS < TICK_MS)
/** Append messages in flight to one follower. */
export const INFLIGHT_APPENDS_MAX = 64
/** Fills 100 Mbit/s at 300 ms. */
export const INFLIGHT_APPEND_BYTES_MAX = 4 * 1024 ** 2
assert(INFLIGHT_APPENDS_MAX < SEND_QUEUE_FRAMES_MAX)
/** On one leader; beyond it proposals are refused as busy. */
export const UNCOMMITTED_BYTES_MAX = 16 * 1024 ** 2
/** A leader whose disk does not write for this long hands over. A worn SD card takes less for an fsync. */
export const STUCK_WRITE_MS = 5_000
/** Pause before a failed write is tried again. */
export const WRITE_AGAIN_MS = 1_000
assert(WRITE_AGAIN_MS < STUCK_WRITE_MS)
/** Between backups of a group with a single voter, for each MiB of its state: a damaged log costs seconds of changes. */
export const COPY_MS = 5_000
/** Until the disk has the commit index of an applied entry. `raft recover` keeps entries up to that index. */
export const COMMIT_NOTE_MS = 500
/** Linearizable reads that wait on one peer. */
export const READS_MAX = 1_024
assert(PROPOSAL_BYTES_MAX * 2 < MESSAGE_BYTES_MAX)

// Following a group without a vote -------------------------------------------------------------------------------

/** How long a source holds a request until it has newer entries. */
export const FOLLOW_HOLD_MS = 5_000
/** Followers of one source; more are sent to another. */
export const FOLLOWERS_MAX = 256
/** Unacknowledged answers of one source to all its followers. */
export const FOLLOW_IN_FLIGHT_BYTES_MAX = 8 * 1024 ** 2
assert(FOLLOW_IN_FLIGHT_BYTES_MAX > 2 * MESSAGE_BYTES_MAX)
/** Then an unacknowledged answer counts as lost: a page at 1 Mbit/s takes less. */
export const FOLLOW_FLIGHT_MS = 10_000
/** Peers between a follower and a member of the group. */
export const FOLLOW_HOPS_MAX = 4
/** A source whose state is older has lost contact with the group, and is replaced: two held requests, and time to repeat them. */
export const FOLLOW_ADRIFT_MS = 15_000
assert(FOLLOW_ADRIFT_MS >= 2 * FOLLOW_HOLD_MS + 2 * REQUEST_MS)
/** How long a source may lag behind the newest known index. */
export const FOLLOW_BEHIND_MS = 10_000
/** Between searches for a nearer source. */
export const FOLLOW_LOOK_MS = 30_000
/** A member that hears no leader for this long follows like a peer without a vote. */
export const FOLLOW_AFTER_MS = 5_000
/** Between checks of the connected sources. */
export const FOLLOW_BEAT_MS = 1_000
/** Before a source that had nothing is asked again; doubles each time. */
export const FOLLOW_AGAIN_MS_MIN = 500
export const FOLLOW_AGAIN_MS_MAX = 8_000
/** Older snapshots that a source keeps for followers that are receiving them. */
export const FOLLOW_SNAPSHOTS_KEPT = 2

// Removed peers --------------------------------------------------------------------------------------------------

/** Before a removed peer that still dials is told again. */
export const REMOVAL_NOTICE_AGAIN_MS = 30_000
/** Two round trips over a slow link. */
export const REMOVAL_NOTICE_MS = 3_000

// Requests of other peers ----------------------------------------------------------------------------------------

/** Journal lines per minute about one peer's requests, so that a compromised peer fills no disk. */
export const REQUESTS_NOTED_MAX = 60

// What a mesh holds ----------------------------------------------------------------------------------------------

export const PEERS_MAX = 16_384
export const SITES_MAX = 4_096
/** Removed peers whose names are remembered. */
export const REMOVED_MAX = 256
export const SITE_PEERS_MAX = 256
/** Versions of godwit that a site's digest names. */
export const DIGEST_VERSIONS_MAX = 8
export const SITE_VMS_MAX = 4_096
/** Free volumes at which a site makes no new ones. */
export const VOLUMES_MAX = 4_096
/** VMs that a site's digest names. */
export const DIGEST_VMS_MAX = 200
/** Older versions of an image that its name keeps. */
export const IMAGE_VERSIONS_MAX = 15
/** Bridges that a host publishes. */
export const HOST_BRIDGES_MAX = 32
/** IPv4 subnets that a host publishes, so that placement keeps overlapping networks away from it. */
export const HOST_LANS_MAX = 32
/** Deleted VMs that a site remembers, so that a late command of a move does not restore one. */
export const TOMBSTONES_MAX = 1_024
/** Remembered for a day after they expire, so that a late use gets the reason of its refusal. */
export const TOKENS_MAX = 256
/** Besides those: tokens with deputies, which wait in boxes on a shelf. One for each peer that a mesh can have. */
export const SHELF_TOKENS_MAX = 4_096
/** Peers that admit with a token in place of its issuer. Their addresses make the token longer. */
export const DEPUTIES_MAX = 2
/** Hosts that wait for a spare. Each has its labels in the mesh's state. */
export const SPARES_MAX = 64
/** A request to a status endpoint is compared with all of them. */
export const VIEWER_TOKENS_MAX = 64
/** Each peer keeps the whole list, so that it can admit an operator while it is cut off. */
export const OPERATORS_MAX = 256
/** A site copies all of them with one entry of its log. */
export const PROJECTS_MAX = 256
/** Of a project, in CPUs or MiB: the largest disk of a spec. */
export const QUOTA_MAX = 2 ** 40
/** VMs that a host names in its usage, so that it fits one answer. It adds up the others by project. */
export const USAGE_VMS_MAX = 1_000
export const NAME_LENGTH_MAX = 63
export const LABELS_MAX = 32
/** Entries in each list of a VM's `placement`. Each is compared with every host. */
export const RULES_MAX = 16
/** Characters of one comparison in a rule: a list of twenty hosts fits. */
export const CLAUSE_LENGTH_MAX = 256
/** Points of one preference: ten times the difference between an empty and a full host. */
export const WEIGHT_MAX = 1_000
/** VMs of a mesh with `apart` or `together` by site. Every peer keeps about 150 bytes for each. */
export const TIED_VMS_MAX = 16_384
export const DISKS_MAX = 16
/** Times that the memory of a running guest can grow. */
export const MEMORY_SLOTS = 8
/** That a host names for containers. Each of its samples has their names. */
export const HOST_FOLDERS_MAX = 32
/** Programs that check the hardware of a host. Each that fails has a line in its samples, and in the digests of its site. */
export const HOST_CHECKS_MAX = 8
/** Volumes in a site's state: no deletion of a VM is refused for their number. */
export const VOLUME_RECORDS_MAX = VOLUMES_MAX + SITE_VMS_MAX * DISKS_MAX
export const NICS_MAX = 8
/** Ports of the host that lead to one card of a guest. */
export const FORWARDS_MAX = 32
/** Named devices of one VM: their ports are the functions of one PCI slot. */
export const VM_DEVICES_MAX = 8
/** Named devices of one host. The faults of all are in each of its samples. */
export const HOST_DEVICES_MAX = 32
/** Pools of one host. Each is in each of its samples. */
export const HOST_POOLS_MAX = 8
/** Of the address of a device, or its fault. A USB serial number has up to 126 characters. */
export const DEVICE_TEXT_MAX = 200
/** As many as resolvers read. */
export const NAME_SERVERS_MAX = 3
export const SPEC_BYTES_MAX = 32 * 1024
/** The firmware for arm64 uses this much, of which a third is always blank. OVMF has 528 KiB. */
export const UEFI_VARIABLES_BYTES_MAX = 768 * 1024
/** The memory of swtpm holds about 173 KiB. In base64 it fits into a frame with OVMF's variables, even if those cannot be compressed. */
export const TPM_STATE_BYTES_MAX = 192 * 1024
assert(((528 * 1024 + TPM_STATE_BYTES_MAX) * 4) / 3 < FRAME_BYTES_MAX)
/** The same as on EC2. */
export const USER_DATA_LENGTH_MAX = 16_384
/** Of one secret: a private key with its certificates. Sealed, it takes two thirds of the user data. */
export const SECRET_BYTES_MAX = 8_192
/** Hosts that can open an envelope without help; each adds 108 characters to the user data. The other hosts of their site ask them. */
export const SEALED_HOSTS_MAX = 8
/** The longest holds all the user data of a queued `vm create`, in base64. */
export const ENVELOPE_LENGTH_MAX = 48 * 1024
/** Commands that wait for sites which are cut off. Every peer holds them. */
export const QUEUED_MAX = 1_024
/** Of those, for one site: it carries them out one at a time. */
export const SITE_QUEUED_MAX = 64
/** One queued command, with a spec and its sealed user data. It fits one entry of a log. */
export const QUEUED_LENGTH_MAX = 96 * 1024
/** All queued commands together. */
export const QUEUE_LENGTH_MAX = 4 * 1024 ** 2
/** Results of queued commands that a log keeps: those of a full queue. */
export const QUEUED_KEPT = 1_024
/** The reason in such a result. */
export const QUEUED_TEXT_MAX = 400
/** How long a command may wait: a site may be closed for a season. */
export const QUEUED_MS_MAX = 365 * 86_400_000
export const NETWORK_CONFIG_LENGTH_MAX = 4_096
assert(SPEC_BYTES_MAX * 2 < PROPOSAL_BYTES_MAX)
/** How soon after a synced write an older copy of the data folder is detected. Costs two fsyncs each time. */
export const BINDING_RAISE_MS = 1_000
/** Moves of one plan that have started and not ended: its leader follows each of them. */
export const MOVES_AHEAD_MAX = 16
/** Checks after one move. A guest's agent runs one command after the other. */
export const CHECKS_MAX = 8
/** A short script. */
export const CHECK_LENGTH_MAX = 1_000
/** Of JSON from outside. The deepest request, a VM's spec, has 6 levels, and the deepest answer 8. */
export const JSON_DEPTH_MAX = 32
/** Of all maps of one request. A spec with every card, disk and label has 300; a peer that passes a request on tries each for a default. */
export const REQUEST_KEYS_MAX = 1_024
/** Finished jobs that a peer keeps, at about 1 KiB each: a job every ten minutes for JOB_KEPT_MS. */
export const JOBS_KEPT = 1_024
/** After the end of a job: an operator who is back after a weekend, or a week, still reads it. */
export const JOB_KEPT_MS = 7 * 86_400_000
/** Of a job's view, and of what was asked for. All checks of a move fit, in any script. */
export const JOB_RECORD_BYTES_MAX = 64 * 1024
/** In one list of the whole mesh, besides those that run. */
export const JOBS_LISTED_MAX = 10_000
/** Steps of a plan: it fits into one entry of a log, and into one answer. A command carries out a larger one itself. */
export const PLAN_STEPS_MAX = 256
/** Steps of all plans in a site's state, at about 1 KiB each. The oldest plans that have ended make room. */
export const PLAN_STEPS_KEPT = 2_048
/** The options of a plan, as JSON: all checks of a move fit. */
export const PLAN_TERMS_LENGTH_MAX = 32 * 1024
/** A failure, a forecast or the warnings of a step. */
export const STEP_TEXT_MAX = 1_200
/** Why the planner has made a step: a sentence with three names and a clause. */
export const REASON_LENGTH_MAX = 300
/** Steps of one rebalancing: with their reasons they fit into one entry of a log. The next one goes on from there. */
export const REBALANCE_STEPS_MAX = 64
/** What `godwit status` knows of the faults that no step mends; `godwit plan` has more. */
export const ADVICE_NOTICES_MAX = 8
/** A site's policy as JSON: a week of prices with all their digits fits. */
export const POLICY_LENGTH_MAX = 8 * 1024
/** Versions of a site's policy to which it can go back. */
export const POLICY_VERSIONS_KEPT = 16
/** The failed moves of a VM that its site's log remembers, so that the planner avoids their destinations. */
export const FAILED_MOVES_KEPT = 4
/** One answer with jobs crosses a link of 1 Mbit/s well within REQUEST_MS. */
export const JOB_PAGE_LENGTH_MAX = 96 * 1024

// Networks that span sites ---------------------------------------------------------------------------------------

/** A host has a namespace and a dnsmasq for each one that it uses. */
export const NETWORKS_MAX = 64
/** Of a network: two for each of 2,048 sites. Every peer keeps about 50 bytes for each. */
export const BLOCKS_MAX = 4_096
/** Those of its cards, and of as many that it had before. */
export const ADDRESSES_OF_VM_MAX = 2 * NICS_MAX
/** Of a network. The first packet of a connection is compared with each. */
export const NETWORK_RULES_MAX = 256
/** Of a network: one for the LAN of each site of a large mesh. Every router has a route to each. */
export const ENTRY_HOSTS_MAX = 512
/** Of a network. Every peer keeps them, and each is a rule at its entry host. */
export const PUBLISHED_PORTS_MAX = 1_024
/** Of a network. Every router has a route to each. */
export const LAPTOPS_MAX = 256
/** Tags of a VM, and its services. All hosts of its networks keep them. */
export const TAGS_MAX = 16
/** Parts in which a host announces its cards: a change costs one, and each fits into a message of gossip. */
export const CARD_PAGES = 16
/** They fit into a message, also with the most and longest tags and services. */
export const CARDS_OF_PAGE_MAX = 192
/** A host forwards to a VM that has left until all hosts of its networks have been reachable for so long. */
export const FORWARD_MS = 120_000

// Fleets ---------------------------------------------------------------------------------------------------------

/** Each has a line in the digests of its sites. */
export const FLEETS_MAX = 64
/** VMs of one fleet at one site. They are updated one after the other. */
export const FLEET_COUNT_MAX = 32
/** Of a VM of a fleet. After a restore to a point of an older image, its system disk is not replaced. */
export const SYSTEM_IMAGES_KEPT = 64
/** Of the snapshot before an update. A fault in data can take weeks to show, and each snapshot holds a system disk. */
export const UPDATE_SNAPSHOT_MS = 30 * 86_400_000
/** Of a rollout. Each is an entry in the mesh's log. */
export const WAVES_MAX = 16
/** Of a fleet: `fleet history` lists them, and `fleet rollback` can return to them. */
export const REVISIONS_KEPT = 20
/** Of a revision. The mesh's log has their ids. */
export const FLEET_IMAGES_MAX = 16
/** Sites that hold a revision and its images before it is published, so that two of them may be lost. */
export const REVISION_HOLDERS = 3
/** Peers that may fail to become a holder, each within seconds. Then the revision has fewer. */
export const HOLDERS_TRIED_MAX = 8
/** Sites that the mesh's log names as the reason for a pause or a withdrawal. */
export const STOPPED_BY_MAX = 3
/** Of an upload. In base64 it fits into a request to the control socket. */
export const REVISION_PART_BYTES = 512 * 1024
/** A revision is read into memory. This is 2 KiB for each site of the largest mesh. */
export const REVISION_BYTES_MAX = 8 * 1024 ** 2

// Recovery points ------------------------------------------------------------------------------------------------

/** Of one VM. They are listed as one tree. */
export const SNAPSHOTS_MAX = 256
/** That share one snapshot. All are held until the slowest is. */
export const SNAPSHOT_VMS_MAX = 16
/** Ancestors that a point names. If all of them are deleted, it is shown without a parent. */
export const POINT_LINEAGE_MAX = 8
/** One line of a list. */
export const POINT_DESCRIPTION_MAX = 200
/** One answer with points crosses a link of 1 Mbit/s well within REQUEST_MS. */
export const POINTS_PAGE = 200
/** Of one VM at one peer: a week of a point every 10 s. A peer that reports more counts as silent. */
export const POINTS_LISTED_MAX = 65_536
/** The deltas in the chains of one point. Resolving the point keeps two chunks of each in memory: 48 MiB. */
export const DELTAS_MAX = 96
/** The size of one delta. More changes than that are hashed at once, and held in place. */
export const DELTA_BYTES_MAX = 1024 ** 3
/** The extents of one delta: enough for DELTA_BYTES_MAX in single blocks. They take 16 MiB of memory. */
export const DELTA_EXTENTS_MAX = 262_144
/** Holders that one rule names. Each downloads the points from the VM's host. */
export const REPLICA_TARGETS_MAX = 4
/** Of one VM at one holder, which then refuses more. Half of what can be listed. */
export const REPLICAS_KEPT_MAX = 32_768
/** A place of backups that answers no request for this long is reported. A disk that sleeps wakes up sooner. */
export const PLACE_SILENT_MS = 30_000
/** For how long a holder delays its answer to an offer, so that the host learns at once when the point is stored. */
export const REPLICA_ANSWER_MS = 5_000
/** Why a VM is not protected as its rule says. Gossip carries it for each such VM. */
export const UNPROTECTED_WHY_MAX = 120

// Synchronous copies and failover -----------------------------------------------------------------------------------

/** Between two renewals of a lease. A peer that is back from a crash within 5 s renews it in time. */
export const LEASE_RENEW_MS = 1_000
/** The keeper freezes an armed guest this long after the last confirmed renewal was sent. */
export const LEASE_MS = 8_000
/** Without a confirmation for this long the host disarms the VM. The rest of the lease is for an election and a commit. */
export const LEASE_DISARM_MS = 4_000
assert(LEASE_DISARM_MS + PROPOSE_MS < LEASE_MS)
/** The standby takes a VM this long after it last confirmed a renewal. That covers clocks that drift by 10 % each, and a second more. */
export const TAKE_MS = 11_000
assert(TAKE_MS / 1.1 >= LEASE_MS / 0.9 + 1_000)
/** For how long the site's group must have had a leader before a take: a host that returns with the majority can disarm first. */
export const TAKE_LED_MS = 3_000
/** For how long all conditions must hold before a VM is armed, so that a flapping link does not fill the log. */
export const ARM_AFTER_MS = 3_000
/** A copy that is behind, or a VM that is not armed, is a problem after this long. After a start or a move both pass sooner. */
export const COPY_FAULT_MS = 10_000
/** How long a peer that stops waits until its VMs are disarmed. */
export const DISARM_STOP_MS = 5_000
/** For how long `status` tells of a takeover: one at night is still there the next day. */
export const TAKEOVER_NOTICE_MS = 86_400_000
/** A standby that is away or fails for this long is replaced, if another host can serve. A reboot takes less. */
export const STANDBY_AWAY_MS = 300_000
/** For how long a standby delays its answer while it makes a copy, so that the VM's host learns at once when it is open. */
export const COPY_OPEN_MS = 5_000

// Journal --------------------------------------------------------------------------------------------------------

/** Entries that wait for the disk; beyond it the oldest are dropped and counted. */
export const JOURNAL_QUEUE_MAX = 512
/** Entries of one answer. */
export const JOURNAL_TAIL_MAX = 1_024
/** Entries that are looked at for one answer: a second on a small host. */
export const JOURNAL_SCAN_MAX = 16_384
/** Characters of an entry's parameters together: a reason, and some names and ids. */
export const JOURNAL_PARAMS_LENGTH_MAX = 1_000
/** Starts of the peer whose journals are kept. */
export const JOURNAL_BOOTS_KEPT = 64
/** Entries of one start: 6 MB, or a month of the busiest hosts. */
export const JOURNAL_ENTRIES_MAX = 16_384
/** Older entries are dropped when there are newer ones: two quarters, for a yearly review of the first. */
export const JOURNAL_AGE_MS_MAX = 180 * 86_400_000
/** Entries of one start of another peer in a copy, 2 MB, and how many starts. Its own journal has more. */
export const JOURNAL_COPY_ENTRIES_MAX = 4_096
export const JOURNAL_COPY_BOOTS_MAX = 8
/** Other peers whose journals one peer keeps. Beyond it the copy that has been without news for longest is dropped. */
export const JOURNALS_KEPT_MAX = 64
/** Older copies that are kept of peers whose journal was replaced: of one peer, and of all. The oldest ones stay. */
export const JOURNAL_REPLACED_MAX = 2
export const JOURNALS_REPLACED_MAX = 16
/** Peers of its site that keep the journal of a peer: all, in most sites. */
export const JOURNAL_HOLDERS_MAX = 8
/** Entries with their proofs in one message. A single larger entry is sent alone. */
export const JOURNAL_PAGE_BYTES = 16 * 1024
export const JOURNAL_PAGE_BYTES_MAX = 64 * 1024
/** To one keeper: 3 % of an uplink of 5 Mbit/s, while there is anything to send. */
export const JOURNAL_COPY_BYTES_PER_S = 16 * 1024
/** Other peers that are asked for one list of events: one for each site. With --site or --peer it reaches the others. */
export const EVENT_SOURCES_MAX = 16
/** Newest events that a peer keeps in memory for those who follow them; a follower that was away longer reads the journal. */
export const RECENT_EVENTS_MAX = 1_024
/** Journals in which a follower of events has a position of its own: together 10 KB, and a header of a request may have 16. */
export const POSITIONS_MAX = 448
/** Entries that a follower gets at once of a journal on disk, and events that another peer is sent at once, of 4 KB at most each. */
export const NEWS_ENTRIES_MAX = 512
export const NEWS_SENT_MAX = 50
/** Programs that follow the events of one peer at its status endpoint: a few browsers for each operator. */
export const EVENT_FOLLOWERS_MAX = 32
/** Events that wait for a follower that reads slowly. Then it is disconnected, and resumes where it was. */
export const FOLLOWER_EVENTS_MAX = 2_048
assert(RECENT_EVENTS_MAX < FOLLOWER_EVENTS_MAX)

// Observation ----------------------------------------------------------------------------------------------------

/** Between samples that a host publishes to its site. */
export const SAMPLE_MS = 5_000
/** Between digests that a site publishes to the mesh while nothing changes, in a mesh of up to some 30 sites. */
export const DIGEST_MS = 10_000
/**
 * What a peer receives of the digests of all sites together: 0.6 % of a link of 5 Mbit/s. In a larger mesh each site publishes less often:
 * every minute with 160 sites, every 12 minutes with 2,048.
 */
export const DIGEST_BYTES_PER_S = 4_000
/** However large the mesh and the digest are: until then a peer that missed a change may show the state before it. */
export const DIGEST_MS_MAX = 900_000
/** Digests that a site may publish ahead of that pace when its VMs change. */
export const DIGESTS_AHEAD_MAX = 8
/** An older value is marked stale wherever it is shown; a digest when three in a row are missing, if that takes longer. */
export const STALE_MS = 30_000
assert(DIGEST_MS * 2 < STALE_MS)
/** Least time between samples when something changes. */
export const HURRY_MS = 500
/** The same for digests, which go to every peer of the mesh: 40 KB from a site of 200 VMs. */
export const HURRY_DIGEST_MS = 2_000
/** VMs that a sample names, at 250 bytes each. */
export const SAMPLE_VMS_MAX = 128
/** Links to other sites that a site's digest describes, the busiest first: 400 bytes, which go to every peer of the mesh. */
export const SITE_LINKS_MAX = 8
/** In a mesh of more sites, digests leave out links without traffic: a peer is connected with 64 others, whatever they are. */
export const IDLE_LINKS_SITES_MAX = 64
/** Between requests for digests that are overdue, which a peer missed while it was stopped or cut off. */
export const MISSED_DIGESTS_MS = 15_000
/** Digests of one answer: 40 KB, or 0.1 s at 5 Mbit/s, from sites of one host. */
export const MISSED_DIGESTS_MAX = 128
/** Days of which a peer publishes how full its disk was. */
export const TREND_DAYS = 15
/** Jobs that a sample names, at 1 KiB each. */
export const SAMPLE_JOBS_MAX = 24
export const JOB_TEXT_MAX = 2_048
/** After this silence, a publisher may have restarted with an earlier clock: its next message counts as new. */
export const SILENCE_MS = 60_000
assert(STALE_MS < SILENCE_MS)

// Membership (SWIM) ----------------------------------------------------------------------------------------------

/** The protocol period: one peer is probed in each. */
export const PROBE_MS = 1_000
/** A direct acknowledgement: a round trip of 300 ms, and one repeated packet. */
export const PING_MS = 600
/** A whole probe, with its indirect pings. Probes may overlap. */
export const PROBE_SPAN_MS = 2_000
assert(PING_MS * 2 < PROBE_SPAN_MS)
/** Peers that are asked for an indirect ping. */
export const PROBE_RELAYS = 3
/** In progress at once. */
export const PROBES_MAX = 16
/** Indirect pings in progress for other peers. */
export const PROBES_FOR_OTHERS_MAX = 64
/** Between gossip rounds while there are updates: 50 peers know one within 2 s. */
export const RUMOUR_MS = 300
/** Peers that each round reaches. */
export const RUMOUR_PEERS = 3
/** Peers that watch one peer closely: enough for two independent confirmations. */
export const WATCHERS = 5
/** Lifeguard's local health multiplier: timeouts grow up to eight times. */
export const HEALTH_MAX = 7
/** An event loop that is this late may have missed acknowledgements. */
export const LOOP_DELAY_MS = 200
/** A suspicion lasts so many periods, times log10 of the size of the mesh. */
export const SUSPICION_PERIODS = 4
/** And up to so many times longer while no other peer confirms it. */
export const SUSPICION_STRETCH_MAX = 6
/** Independent confirmations that reduce a suspicion to its shortest time. */
export const CONFIRMATIONS_MAX = 2
assert(CONFIRMATIONS_MAX < WATCHERS)
/** Before an unreachable peer is shown as lost: longer than a reboot. */
export const LOST_MS = 3_600_000
/** Member updates in one message: they fit in one packet. */
export const NEWS_MAX = 8
/** Packed updates in one message: all of 2,048 peers come along within seconds, at 70 KB/s. */
export const PACKED_NEWS_MAX = 448
export const MEMBERSHIP_BYTES_MAX = 8 * 1024

// Guests ---------------------------------------------------------------------------------------------------------

/** Data of one frame of a console, a screen or a command in a guest. */
export const GUEST_DATA_BYTES_MAX = 16 * 1024
/** In flight each way: 13 Mbit/s at a round trip of 80 ms. Raft messages wait behind it for 50 ms at 20 Mbit/s. */
export const GUEST_WINDOW_BYTES = 128 * 1024
/** Between the answer that has a ticket and the channel that uses it: a dial, and a lost packet. */
export const GUEST_TICKET_MS = 15_000
/** Tickets of one host that are not used yet. */
export const GUEST_TICKETS_MAX = 256
/** Consoles, screens and commands that are open on one host. */
export const GUEST_CHANNELS_MAX = 256
/** Connections of one `vm forward`. Each is a stream, and some must be left for consoles. */
export const GUEST_FORWARDS_MAX = 48
assert(GUEST_FORWARDS_MAX < INBOUND_STREAMS_MAX)
/** For a guest to accept a connection from its host. QEMU repeats a lost SYN after 6 s. */
export const GUEST_DIAL_MS = 8_000
/** Output of a console that its host keeps in memory while somebody watches. */
export const CONSOLE_KEPT_BYTES = 256 * 1024
/** Standard input of a command in a guest, which its agent takes as a whole. */
export const EXEC_INPUT_BYTES_MAX = 1024 * 1024
/** The end of a VM's serial log that goes with it to another host: about 1,000 lines. */
export const GUEST_LOG_CARRIED_BYTES_MAX = 64 * 1024
/** VMs that have left a host, of which it still has the end of the log: the next host asks for it. A few KiB each. */
export const GUEST_LOGS_LEFT_MAX = 256

// Guests that move while they run ----------------------------------------------------------------------------------

/** Earlier versions of pages, at either end: a page sent again costs 100 bytes. Covers what a server keeps writing to. */
export const MIGRATION_STREAM_VERSIONS_BYTES_MAX = 128 * 1024 ** 2
/**
 * Of these versions, compressed, what a peer keeps for an hour after a move: the way back sends only what has changed. About the size of one
 * transfer. The source can afford it, because the guest's memory is free after the move.
 */
export const KNOWN_MEMORY_BYTES_MAX = 64 * 1024 ** 2
export const KNOWN_MEMORY_MS = 3_600_000
/** Sent and not used: the last pages of a guest that is paused wait behind it. Fills 10 Gbit/s for 25 ms. */
export const MIGRATION_STREAM_FLIGHT_BYTES_MAX = 32 * 1024 ** 2
/** Less would stop and go on hosts that are busy: a tenth of a second at 5 Mbit/s. */
export const MIGRATION_STREAM_FLIGHT_BYTES_MIN = 64 * 1024
/** Signers of a host: a team, its pipeline, and keys that are being replaced. The mesh's log has them for each peer. */
export const SIGNERS_MAX = 16
/** For so long a key that a host no longer names can still remove it: a thief names another one, and its owner notices within weeks. */
export const FORMER_SIGNERS_MS = 30 * 86_400_000
/** Other sites at which a limited one has a role. One that needs more should be trusted. */
export const SITE_GRANTS_MAX = 64
/** Images and points that a host has offered to other sites, which may fetch them. The oldest is forgotten first: 2 MiB. */
export const OFFERS_MAX = 16_384
/** From a refusal until the signed request: ssh-agent may ask its user, and links may be slow. */
export const CHALLENGE_MS = 120_000
/** Signatures that a host remembers until they expire: several operators who follow logs sign a few requests a second. */
export const SIGNATURES_KEPT_MAX = 2_048
/** For a signed move or recovery to get going, and for its checks. A move may wait a day for its window. */
export const INVITATION_MS = 48 * 3_600_000
/** The largest part of a test of a link's speed. */
export const SPEED_TEST_BYTES = 16 * 1024 ** 2
/** A part of that test ends after this time. TCP needs half of it to fill a link with a round trip of 100 ms. */
export const SPEED_TEST_MS = 2_500
/** Between signs of life of a destination. */
export const MIGRATION_STREAM_BEAT_MS = 1_000
/** Without one the source opens another channel: a link that is cut shows sooner than by TCP. */
export const MIGRATION_STREAM_SILENCE_MS = 4_000
assert(MIGRATION_STREAM_BEAT_MS * 3 < MIGRATION_STREAM_SILENCE_MS)
/** Between attempts to open a channel; doubles each time. */
export const MIGRATION_STREAM_AGAIN_MS_MIN = 100
export const MIGRATION_STREAM_AGAIN_MS_MAX = 2_000
/** Ended migration streams that a destination remembers, for a source that has not heard of it. */
export const MIGRATION_STREAMS_KEPT = 64
