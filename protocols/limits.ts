/**
 * Every bound, with its unit in the name and its reason. Bounds that depend on each other are checked here, at load.
 * It exports those of image-limits.ts as well. A bound that users can run into also gets a row in test/docs/limits-page.ts.
 */
import assert from 'node:assert/strict'
import { NO_SOURCE_MS, PRINTS_BYTES_MAX, PRINTS_CHUNKS_MAX } from './image-limits.ts'

export * from './image-limits.ts'

// Frames ---------------------------------------------------------------------------------------------------------

/** The largest frame. It takes under a second on a 10 Mbit/s uplink, and holds three chunks that do not compress. */
export const FRAME_BYTES_MAX = 1024 * 1024
assert(PRINTS_BYTES_MAX + PRINTS_CHUNKS_MAX * 5 < FRAME_BYTES_MAX)
/** The largest Raft, membership, move or join message. Raft entries are split to fit. */
export const MESSAGE_BYTES_MAX = 512 * 1024
/** The largest gossip message, which fits the digest of a site with 200 VMs. */
export const GOSSIP_BYTES_MAX = 64 * 1024
/** The most frames that are queued for one peer. Beyond that the oldest are dropped, as the network may drop them too. */
export const SEND_QUEUE_FRAMES_MAX = 256
/** The most inbound streams of one protocol from one peer. */
export const INBOUND_STREAMS_MAX = 64
/** The most requests in progress for one peer. Further requests are refused with PEER_BUSY. */
export const REQUESTS_PER_PEER_MAX = 64
/**
 * A peer that sends more bad frames in a minute is disconnected. If this version misreads a newer one, that shows long
 * before the limit.
 */
export const BAD_FRAMES_PER_MINUTE_MAX = 20
/** How long a peer is refused after it was disconnected for bad frames. */
export const REFUSED_MS = 60_000
/**
 * The most peers to which a peer stays connected while the mesh is not in quiet mode, which saves idle traffic. In a
 * larger mesh a hash selects them.
 */
export const PEERS_KEPT_MAX = 64

// Quiet links between sites -------------------------------------------------------------------------------------

/** After its start a peer connects to PEERS_KEPT_MAX others for this long, to measure round trips, find relays and fill its DHT table. */
export const MEETING_MS = 30_000
/**
 * The number of peers at other sites to which a peer stays connected in quiet mode, which saves idle traffic. Gossip
 * needs three neighbours.
 */
export const STANDING_PEERS = 3
/** A permanent connection is pinged after being idle for this long. Some NATs forget a connection after two minutes. */
export const KEEP_ALIVE_MS = 110_000
/** A connection that neither end has used or pinged for this long is closed. */
export const UNUSED_MS = 150_000
/** The interval at which a site probes the one other site that it watches. That costs 0.1 GB a month at each end. */
export const WATCH_MS = 8_000
/** The interval between probes of a watched site if either of the two sites is metered. */
export const WATCH_METERED_MS = 45_000
/**
 * The interval at which a peer compares its membership list and the sites' digests with a neighbour, while they change.
 */
export const COMPARE_MS = 5_000
/** Without a command for this long, the leader of the mesh slows its heartbeats down. */
export const REST_AFTER_MS = 10_000
/** The heartbeat interval of an idle mesh leader, in ticks. It costs 0.55 GB a month for each voter. */
export const REST_TICKS = 125
/** The heartbeat interval of an idle leader that is the only voter, and that no election can replace. */
export const REST_TICKS_MAX = 1_000
/** How long a source holds the request of a follower at another site, while the source is in contact with the group. */
export const FOLLOW_QUIET_MS = 1_800_000
/**
 * The longest backoff before a follower again asks another follower that had no new entries. Peers with copies of a
 * lost site's log do that for days.
 */
export const FOLLOW_AGAIN_QUIET_MS_MAX = 64_000
/**
 * The interval at which a peer of another site is asked whether it can vote or keep a log copy, unless it has
 * restarted.
 */
export const SURVEY_QUIET_MS = 12 * 3_600_000
/** The interval between the digests of a site at which nothing changes. They carry the daily trend of its disk usage. */
export const DIGEST_QUIET_MS = 24 * 3_600_000
/** The age from which the load of a metered site is asked for again while an operator looks at it. */
export const LOAD_METERED_MS = 600_000
/** The most unconnected peers that are dialled for one request to all peers. */
export const ON_DEMAND_PEERS_MAX = 256

// Relays ---------------------------------------------------------------------------------------------------------

/** The most peers that one relay keeps reachable. Further peers use another relay. */
export const RELAY_SLOTS_MAX = 256
/** The most circuits of one peer through one relay: one for each permanent connection, and its replacement. */
export const CIRCUITS_MAX = 2 * PEERS_KEPT_MAX
/** The longest lifetime of a relay circuit. After it the next dial tries the direct path first. */
export const CIRCUIT_MS_MAX = 7 * 24 * 3_600_000
/** The most bytes that one relay circuit carries in both directions, enough for hours of Raft and gossip traffic. */
export const CIRCUIT_BYTES_MAX = 4 * 1024 ** 3
/**
 * The rate at which one channel may send bulk data through a relay: a third of a 100 Mbit/s link, which the relay
 * carries twice.
 */
export const CIRCUIT_BULK_BYTES_PER_S = 4 * 1024 ** 2
/** The most peers that a peer asks whether they can dial it. */
export const REACH_ASKED_MAX = 8
/** The most dial-backs that a peer makes at once for peers that test their reachability. */
export const REACH_DIALS_MAX = 4

// Sockets for bulk ----------------------------------------------------------------------------------------------

/** How long the key of a bulk socket is valid. The time covers the key's delivery, the dial, and a lost packet in each. */
export const BULK_TICKET_MS = 15_000
/** The most unused keys for bulk sockets that one peer may hold. */
export const BULK_TICKETS_MAX = 64
/** The timeout for requesting the key of a bulk socket, after which the channel uses a libp2p stream. */
export const BULK_ASK_MS = 10_000
/** The timeout for connecting a bulk socket. TCP repeats a lost first packet after 1 s and after 3 s. */
export const BULK_DIAL_MS = 3_500
/**
 * The timeout for the TLS handshake of a bulk socket. Of sixteen peers that connected at once over 5 Mbit/s, the
 * slowest took 7 s.
 */
export const BULK_HANDSHAKE_MS = 10_000
assert(BULK_DIAL_MS + BULK_HANDSHAKE_MS < BULK_TICKET_MS)
/** The most bulk handshakes in progress for all peers. Further channels use libp2p streams. */
export const BULK_HANDSHAKES_MAX = 64
/** The most bulk handshakes in progress from one address, enough for a site behind one NAT after a power cut. */
export const BULK_HANDSHAKES_PER_ADDRESS_MAX = 32
/** The shortest round-trip time at which a channel may open several sockets. */
export const BULK_LANES_RTT_MS_MIN = 20
/** The most sockets of one channel. At 100 ms and 1 % loss, one socket with CUBIC reaches 1.3 Mbit/s. */
export const BULK_LANES_MAX = 48
assert(BULK_LANES_MAX <= INBOUND_STREAMS_MAX - 16)
/**
 * The most pieces of frames that a channel over several sockets may receive out of order. They make 8 MiB, or a second
 * at 64 Mbit/s.
 */
export const BULK_AHEAD_PIECES = 512

// Time -----------------------------------------------------------------------------------------------------------

/** The timeout of a dial, which allows six round trips of 300 ms and some reserve. */
export const DIAL_MS_MAX = 5_000
assert(NO_SOURCE_MS >= DIAL_MS_MAX * 4)
/** The timeout of a forwarded request. It allows two seconds until the receiver refuses, and one slow round trip. */
export const REQUEST_MS = 2_500
/** How long a proposal waits for a leader that is missing or silent. */
export const PROPOSE_MS = 2_000
/**
 * How long a peer must be silent before its group goes to the baseline of feature levels without it (features.ts). It is
 * longer than a restart, and than most reboots.
 */
export const BASELINE_SILENCE_MS = 180_000
/** The timeout of one attempt to send a proposal. Retrying is safe. */
export const ATTEMPT_MS = 1_000
assert(ATTEMPT_MS < PROPOSE_MS)
/** How long a request or a proposal waits for a peer that is slow, but answers (node/base/patience.ts). */
export const SLOW_ANSWER_MS = 20_000
/** The pause between attempts to reach a group's leader. */
export const LEADER_AGAIN_MS = 100
/** Raft's tick. node/cluster/raft/ticker.ts sleeps through ticks in which nothing is due. */
export const TICK_MS = 10
/** The heartbeat interval until the group commits its own timing. */
export const HEARTBEAT_TICKS = 50
/** The election timeout until the group commits its own timing. Three lost heartbeats start no election. */
export const ELECTION_TICKS = 200
assert(HEARTBEAT_TICKS * 4 <= ELECTION_TICKS)
/** A shorter election timeout would expire during a garbage collection. */
export const ELECTION_MS_MIN = 150
export const ELECTION_MS_MAX = 10_000
/** The shortest heartbeat interval. More than twenty heartbeats a second gain nothing. */
export const HEARTBEAT_MS_MIN = 50
/** The longest regular heartbeat interval, which detects a broken link within a second. */
export const HEARTBEAT_MS_MAX = 500
assert(HEARTBEAT_MS_MIN * 3 <= ELECTION_MS_MIN && HEARTBEAT_TICKS * TICK_MS <= HEARTBEAT_MS_MAX)
assert(ELECTION_TICKS * TICK_MS <= ELECTION_MS_MAX)

// Raft groups ----------------------------------------------------------------------------------------------------

/** The largest proposal. The proposal of a move carries a VM spec of 32 KiB, with its disks. */
export const PROPOSAL_BYTES_MAX = 128 * 1024
/** The largest command in a proposal, without its envelope. */
export const COMMAND_BYTES_MAX = PROPOSAL_BYTES_MAX - 1_024
/** The most uncommitted proposals on one leader. */
export const PROPOSALS_MAX = 1_024
/**
 * The number of log entries that are kept from before the newest snapshot. A follower that lacks older entries gets a
 * snapshot.
 */
export const LOG_ENTRIES_KEPT = 1_024
/** The number of log entries between snapshots. */
export const SNAPSHOT_EVERY_ENTRIES = 4_096
export const SNAPSHOT_PART_BYTES = 256 * 1024
assert(SNAPSHOT_PART_BYTES < MESSAGE_BYTES_MAX)
/**
 * The number of snapshot parts in flight to one follower. Their 512 KiB fill a 10 Mbit/s link with a round trip of 300
 * ms.
 */
export const SNAPSHOT_PARTS_IN_FLIGHT = 2
/** The largest state of one group, enough for 4,096 VMs with specs of 32 KiB. */
export const STATE_BYTES_MAX = 128 * 1024 ** 2
/**
 * The most client sessions of a group. A peer that proposes opens one session after each start. Beyond the limit the
 * least recently used session ends.
 */
export const SESSIONS_MAX = 4_096
/** A client session expires after being unused for this long. Proposals are retried for seconds only. */
export const SESSION_MS = 3_600_000
/** How far one entry may advance the group's clock, so that a single wrong clock ends no session. */
export const CLOCK_STEP_MS_MAX = 10_000
assert(CLOCK_STEP_MS_MAX * 100 < SESSION_MS)
/** The most proposals of one session in progress. */
export const SESSION_WINDOW = 1_024
assert(SESSION_WINDOW === PROPOSALS_MAX)
/**
 * The longest answer to a proposal that is kept for a retry, in characters of JSON. A longer answer is sent but not
 * kept.
 */
export const ANSWER_LENGTH_MAX = 4_096
/** The most answers that are kept for retries, for all sessions together. */
export const ANSWERS_MAX = 65_536
/** The most characters of all answers that are kept for retries. A whole session window of the longest answers fits. */
export const ANSWERS_LENGTH_MAX = 8 * 1024 ** 2
assert(SESSION_WINDOW * ANSWER_LENGTH_MAX <= ANSWERS_LENGTH_MAX && SESSION_WINDOW <= ANSWERS_MAX)
/**
 * The largest size of the sessions in a snapshot: up to 3 bytes for a character, and an overhead of 16 bytes for each
 * answer and 64 for each session.
 */
const SESSIONS_BYTES_MAX = 3 * ANSWERS_LENGTH_MAX + 16 * ANSWERS_MAX + 64 * SESSIONS_MAX + 1_024
/** The largest Raft snapshot, which holds the state and the client sessions. */
export const SNAPSHOT_BYTES_MAX = STATE_BYTES_MAX + SESSIONS_BYTES_MAX
/** The most voters of a group. More voters slow every write. */
export const VOTERS_MAX = 7
/** The most learners of a group. Their ids are part of every snapshot message. */
export const LEARNERS_MAX = 1_024
/** The longest member id: a peer id of 64 characters, `#`, and an incarnation of 10 digits. */
export const MEMBER_ID_LENGTH_MAX = 75
export const CONFIGURATION_BYTES_MAX = (LEARNERS_MAX + 3 * VOTERS_MAX) * (MEMBER_ID_LENGTH_MAX + 2) + 256
assert(SNAPSHOT_PART_BYTES + CONFIGURATION_BYTES_MAX + 1_024 < MESSAGE_BYTES_MAX)
/** The most peers whose round trips a candidate voter reports to the leader. */
export const ROLES_ROUND_TRIPS_MAX = 32
/** The most peers that a leader considers as voters at a time. */
export const CANDIDATES_MAX = 64
/** The most candidate voters that are measured at once, so that 200 new peers do not load the leader. */
export const CANDIDATES_ASKED_MAX = 8
/** The most earlier generations that a group remembers, one for each recovery. */
export const LINEAGE_MAX = 16
/**
 * The most rival generations (independent recoveries of the same log) of a site's group that the mesh remembers. Each
 * results from an operator's mistake.
 */
export const RIVALS_MAX = 4
/** The most logs of other sites that one peer keeps copies of. Their states are in memory. */
export const COPIES_KEPT_MAX = 32
/** The most log copies on one peer in a mesh with limited sites, where the few trusted sites keep all copies. */
export const COPIES_KEPT_BY_TRUSTED_MAX = 256
/** The most peers that a site's leader asks to keep a log copy, each at a different site. */
export const COPIES_ASKED_MAX = 8
/**
 * The most bytes of entries in one append message, counting 64 bytes of overhead for each entry. A single larger entry
 * is sent alone.
 */
export const APPEND_BYTES_MAX = 256 * 1024
export const APPEND_ENTRIES_MAX = 1_024
assert(APPEND_BYTES_MAX + PROPOSAL_BYTES_MAX + 4_096 < MESSAGE_BYTES_MAX)
/** How long a commit index waits to be sent with the next entries. */
export const COMMIT_WAIT_MS = 5
assert(COMMIT_WAIT_MS < TICK_MS)
/** The most append messages in flight to one follower. */
export const INFLIGHT_APPENDS_MAX = 64
/** The most bytes of entries in flight to one follower. They fill 100 Mbit/s at a round trip of 300 ms. */
export const INFLIGHT_APPEND_BYTES_MAX = 4 * 1024 ** 2
assert(INFLIGHT_APPENDS_MAX < SEND_QUEUE_FRAMES_MAX)
/** The most bytes of uncommitted entries on one leader. Beyond that, proposals are refused as busy. */
export const UNCOMMITTED_BYTES_MAX = 16 * 1024 ** 2
/** A leader whose disk does not write for this long transfers the leadership. A worn SD card takes less for an fsync. */
export const STUCK_WRITE_MS = 5_000
/** The pause before a failed write of a Raft log is retried. */
export const WRITE_AGAIN_MS = 1_000
assert(WRITE_AGAIN_MS < STUCK_WRITE_MS)
/**
 * The interval between backups of a group with a single voter, for each MiB of its state. A damaged log then loses only
 * seconds of changes.
 */
export const COPY_MS = 5_000
/**
 * The delay before the commit index of an applied entry is written to disk. `raft recover` keeps entries up to that
 * index.
 */
export const COMMIT_NOTE_MS = 500
/** The most linearizable reads that wait on one peer. */
export const READS_MAX = 1_024
assert(PROPOSAL_BYTES_MAX * 2 < MESSAGE_BYTES_MAX)

// Following a group without a vote -------------------------------------------------------------------------------

/** How long a source holds a follower's request while there are no newer entries. */
export const FOLLOW_HOLD_MS = 5_000
/** The most peers that follow a group's log from one source. Further followers are sent to another source. */
export const FOLLOWERS_MAX = 256
/** The most bytes of unacknowledged answers from one source to all its followers. */
export const FOLLOW_IN_FLIGHT_BYTES_MAX = 8 * 1024 ** 2
assert(FOLLOW_IN_FLIGHT_BYTES_MAX > 2 * MESSAGE_BYTES_MAX)
/** The time after which an unacknowledged answer to a follower counts as lost. A page takes less at 1 Mbit/s. */
export const FOLLOW_FLIGHT_MS = 10_000
/** The most peers between a follower and a member of the group. */
export const FOLLOW_HOPS_MAX = 4
/**
 * A peer that serves a group's log to a follower is replaced if its state is older than this, because it has lost
 * contact with the group. The time covers two long-poll requests and their retries.
 */
export const FOLLOW_ADRIFT_MS = 15_000
assert(FOLLOW_ADRIFT_MS >= 2 * FOLLOW_HOLD_MS + 2 * REQUEST_MS)
/** How long the peer from which this peer follows a Raft log may lag behind the newest known log index. */
export const FOLLOW_BEHIND_MS = 10_000
/** The interval at which a follower searches for a nearer source. */
export const FOLLOW_LOOK_MS = 30_000
/** A member that hears no leader for this long follows like a peer without a vote. */
export const FOLLOW_AFTER_MS = 5_000
/** The interval at which a follower checks the connected sources. */
export const FOLLOW_BEAT_MS = 1_000
/** The first delay before a source that had no entries to give is asked again. The delay doubles each time. */
export const FOLLOW_AGAIN_MS_MIN = 500
export const FOLLOW_AGAIN_MS_MAX = 8_000
/** The most older snapshots that a source keeps for followers that are receiving them. */
export const FOLLOW_SNAPSHOTS_KEPT = 2

// Removed peers --------------------------------------------------------------------------------------------------

/** The delay before a removed peer that still dials is notified of its removal again. */
export const REMOVAL_NOTICE_AGAIN_MS = 30_000
/** The timeout for sending a removal notice, which allows two round trips over a slow link. */
export const REMOVAL_NOTICE_MS = 3_000

// Requests of other peers ----------------------------------------------------------------------------------------

/** The most journal lines per minute about one peer's requests, so that a compromised peer fills no disk. */
export const REQUESTS_NOTED_MAX = 60

// What a mesh holds ----------------------------------------------------------------------------------------------

export const PEERS_MAX = 16_384
export const SITES_MAX = 4_096
/** The most removed peers whose names are remembered. */
export const REMOVED_MAX = 256
/**
 * The most remembered admissions of members that have left. Only those through which a present member or token came are
 * kept, so the list grows with the mesh and not with its age.
 */
export const DEPARTED_MAX = 16_384
export const SITE_PEERS_MAX = 256
/** The most versions of godwit that a site's digest names. */
export const DIGEST_VERSIONS_MAX = 8
export const SITE_VMS_MAX = 4_096
/** A site with this many unattached volumes creates no new volumes. */
export const VOLUMES_MAX = 4_096
/** The most VMs that a site's digest names. */
export const DIGEST_VMS_MAX = 200
/** The most older versions that are kept under an image's name. */
export const IMAGE_VERSIONS_MAX = 15
/** The most bridges that a host publishes. */
export const HOST_BRIDGES_MAX = 32
/** The most IPv4 subnets that a host publishes. Placement uses them to keep overlapping networks away from the host. */
export const HOST_LANS_MAX = 32
/** The most deleted VMs that a site remembers, so that a late command of a move does not restore one. */
export const TOMBSTONES_MAX = 1_024
/** How long a deleted VM or volume can be undeleted. A mistake of one Friday is still undone on the next. */
export const DELETED_KEEP_MS = 7 * 86_400_000
/** The most deleted VMs, and the most deleted volumes, that a site keeps. The record of each VM has its spec. */
export const DELETED_MAX = 256
/** The most deleted or attached volumes that a recovered site remembers, so that no returning host adds one again. */
export const FORMER_VOLUMES_MAX = 256
/** The most withdrawn proposals that a site remembers. Each failed restore, creation or drill adds one or two. */
export const WITHDRAWALS_KEPT = 256
/** The most join tokens. A token is remembered for a day after it expires, so that a late use is told why it is refused. */
export const TOKENS_MAX = 256
/**
 * The most join tokens with deputies (peers that accept a token in place of its issuer), in addition to TOKENS_MAX.
 * They are for prepared hosts that wait on a shelf, so a large mesh needs one for each peer.
 */
export const SHELF_TOKENS_MAX = 4_096
/** The most peers that accept a token in place of its issuer. Their addresses make the token longer. */
export const DEPUTIES_MAX = 2
/** The most hosts that wait to be replaced by a spare. Each has its labels in the mesh's state. */
export const SPARES_MAX = 64
/** The most VMs whose return is checked after a spare has joined. The mesh's state has their names. */
export const DROPPED_VMS_MAX = 256
/** The most ports, folders and other assets of lost hosts that are reported as left behind. The mesh's state has them. */
export const LEFT_BEHIND_MAX = 256
/** The most other sites that may have a site's secrets. Two hosts of each fill the recipients of one envelope. */
export const ESCROW_SITES_MAX = 4
/** The most viewer tokens. A request to a status endpoint is compared with all of them. */
export const VIEWER_TOKENS_MAX = 64
/** The most operators of a mesh. Each peer keeps the whole list, so that it can admit an operator while it is cut off. */
export const OPERATORS_MAX = 256
/** The most projects of a mesh. A site copies all of them with one entry of its log. */
export const PROJECTS_MAX = 256
/** The largest value of a project's quota, in CPUs or MiB. It covers the largest disk of a spec. */
export const QUOTA_MAX = 2 ** 40
/**
 * The most VMs that a host names in its usage report, so that the report fits one answer. The remaining VMs are added
 * up by project.
 */
export const USAGE_VMS_MAX = 1_000
export const NAME_LENGTH_MAX = 63
export const LABELS_MAX = 32
/** The most entries in each list of a VM's `placement`. Each is compared with every host. */
export const RULES_MAX = 16
/** The most characters of one comparison in a placement rule. A list of twenty hosts fits. */
export const CLAUSE_LENGTH_MAX = 256
/** The largest weight of a placement preference, ten times the difference in score between an empty and a full host. */
export const WEIGHT_MAX = 1_000
/** The most VMs of a mesh with `apart` or `together` by site. Every peer keeps about 150 bytes for each. */
export const TIED_VMS_MAX = 16_384
/** The most VMs whose bar the mesh remembers, also after their deletion. Every peer keeps about 150 bytes for each. */
export const BARRED_VMS_MAX = 16_384
/**
 * A host that reaches a running twin within this time after its peer has started stops the VM that it has started by
 * itself. A host that needs longer was cut off, and its VM may have served clients meanwhile.
 */
export const TWIN_BOOT_MS = 30_000
export const DISKS_MAX = 16
/** The number of times that the memory of a running guest can grow. */
export const MEMORY_SLOTS = 8
/** The most folders that a host offers to containers. Each telemetry sample of the host lists their names. */
export const HOST_FOLDERS_MAX = 32
/**
 * The most programs that check the hardware of a host. Each failing check adds a line to the host's samples, and to the
 * digests of its site.
 */
export const HOST_CHECKS_MAX = 8
/** The most volumes in a site's state. It is so large that deleting a VM is never refused for the number of volumes. */
export const VOLUME_RECORDS_MAX = VOLUMES_MAX + SITE_VMS_MAX * DISKS_MAX
export const NICS_MAX = 8
/** The most host ports that are forwarded to one NIC of a guest. */
export const FORWARDS_MAX = 32
/** The most host devices of one VM. Their ports are the functions of one PCI slot. */
export const VM_DEVICES_MAX = 8
/** The most named devices of one host. Each sample of the host lists the faults of all its devices. */
export const HOST_DEVICES_MAX = 32
/** The most pools of one host. Each sample of the host lists all its pools. */
export const HOST_POOLS_MAX = 8
/** The longest text for a device's address or fault. A USB serial number has up to 126 characters. */
export const DEVICE_TEXT_MAX = 200
/** The most DNS servers of a NIC, which is as many as resolvers read. */
export const NAME_SERVERS_MAX = 3
export const SPEC_BYTES_MAX = 32 * 1024
/** The counters in the version of a VM's record: enough for every key of a spec, in each of several recovered logs. */
export const RECORD_COUNTERS_MAX = 256
/**
 * The largest store of UEFI variables. The firmware for arm64 uses this much, of which a third is always blank. OVMF
 * has 528 KiB.
 */
export const UEFI_VARIABLES_BYTES_MAX = 768 * 1024
/**
 * The largest TPM state. The memory of swtpm holds about 173 KiB. In base64 the state fits into a frame with OVMF's
 * variables, even if those cannot be compressed.
 */
export const TPM_STATE_BYTES_MAX = 192 * 1024
assert(((528 * 1024 + TPM_STATE_BYTES_MAX) * 4) / 3 < FRAME_BYTES_MAX)
/** The longest user data, which is the same limit as on EC2. */
export const USER_DATA_LENGTH_MAX = 16_384
/** The largest secret, enough for a private key with its certificates. Sealed, it takes two thirds of the user data. */
export const SECRET_BYTES_MAX = 8_192
/**
 * The most hosts that can decrypt a VM's sealed secrets themselves. Each adds 108 characters to the user data. The
 * other hosts of the site ask one of them.
 */
export const SEALED_HOSTS_MAX = 8
/** The hosts of another site that keep secrets for a spare host. There are two because one may be down when the spare starts. */
export const ESCROW_HOSTS = 2
/** The longest encrypted envelope, which holds all the user data of a queued `vm create` in base64. */
export const ENVELOPE_LENGTH_MAX = 48 * 1024
/** The most commands that wait for sites which are cut off. Every peer holds them. */
export const QUEUED_MAX = 1_024
/** The most queued commands for one site, which carries them out one at a time. */
export const SITE_QUEUED_MAX = 64
/** The longest queued command, with a spec and its sealed user data. It fits one entry of a log. */
export const QUEUED_LENGTH_MAX = 96 * 1024
/** The largest total length of all queued commands. */
export const QUEUE_LENGTH_MAX = 4 * 1024 ** 2
/** The most results of queued commands that a log keeps, enough for a full queue. */
export const QUEUED_KEPT = 1_024
/** The longest reason in the result of a queued command. */
export const QUEUED_TEXT_MAX = 400
/** How long a queued command may wait. A site may be closed for a season. */
export const QUEUED_MS_MAX = 365 * 86_400_000
export const NETWORK_CONFIG_LENGTH_MAX = 4_096
assert(SPEC_BYTES_MAX * 2 < PROPOSAL_BYTES_MAX)
/**
 * How soon after a synced write an older copy of the data folder is detected. Each update of the mark, the file outside
 * the folder that reveals such a copy, costs two fsyncs.
 */
export const BINDING_RAISE_MS = 1_000
/** The most moves of one plan that are in progress at once. The site's leader tracks each of them. */
export const MOVES_AHEAD_MAX = 16
/** The most checks after one move, or in a VM's `health`. A guest's agent runs one command after the other. */
export const CHECKS_MAX = 8
/** The longest check, enough for a short script. */
export const CHECK_LENGTH_MAX = 1_000
/** The deepest nesting of JSON from outside. The deepest request, a VM's spec, has 6 levels, and the deepest answer 8. */
export const JSON_DEPTH_MAX = 32
/**
 * The most keys in all maps of one request. A spec with every NIC, disk and label has 300. A peer that forwards a
 * request tests whether each key is at its default.
 */
export const REQUEST_KEYS_MAX = 1_024
/** The most earlier VMs of its command that a dry run counts. With a spec, their keys stay below REQUEST_KEYS_MAX. */
export const EARLIER_STEPS_MAX = 100
/** The most bytes of the earlier VMs that a dry run counts. With a spec, they fit into one request. */
export const EARLIER_BYTES_MAX = 48 * 1024
/** The most finished jobs that a peer keeps, at about 1 KiB each. That allows a job every ten minutes for JOB_KEPT_MS. */
export const JOBS_KEPT = 1_024
/** How long a finished job is kept, so that an operator who returns after a weekend or a week can still read it. */
export const JOB_KEPT_MS = 7 * 86_400_000
/** The largest size of a job's view, and of its request. All checks of a move fit, even in multi-byte characters. */
export const JOB_RECORD_BYTES_MAX = 64 * 1024
/** The most jobs in one list of the whole mesh, not counting running jobs. */
export const JOBS_LISTED_MAX = 10_000
/**
 * The most steps of a plan, so that the plan fits into one log entry and one answer. The CLI carries out a larger plan
 * itself.
 */
export const PLAN_STEPS_MAX = 256
/** The most steps of all plans in a site's state, at about 1 KiB each. The oldest finished plans are dropped first. */
export const PLAN_STEPS_KEPT = 2_048
/** The longest JSON of a plan's options. All checks of a move fit. */
export const PLAN_TERMS_LENGTH_MAX = 32 * 1024
/** The longest text for the failure, the forecast or the warnings of a plan's step. */
export const STEP_TEXT_MAX = 1_200
/** The longest reason that the planner gives for a step, enough for a sentence with three names and a placement clause. */
export const REASON_LENGTH_MAX = 300
/**
 * The most steps of one rebalancing, which fit into one log entry with their reasons. The next rebalancing continues
 * from there.
 */
export const REBALANCE_STEPS_MAX = 64
/** The most notices in `godwit status` about faults that no planned step fixes. `godwit plan` shows more. */
export const ADVICE_NOTICES_MAX = 8
/** The longest JSON of a site's policy. A week of prices with all their digits fits. */
export const POLICY_LENGTH_MAX = 8 * 1024
/** The number of versions of a site's policy that are kept for rollback. */
export const POLICY_VERSIONS_KEPT = 16
/** The most failed moves of a VM that its site's log remembers, so that the planner avoids their destinations. */
export const FAILED_MOVES_KEPT = 4
/** The longest page of a list of jobs, which crosses a link of 1 Mbit/s well within REQUEST_MS. */
export const JOB_PAGE_LENGTH_MAX = 96 * 1024

// Networks that span sites ---------------------------------------------------------------------------------------

/** The most networks of a mesh. A host has a network namespace and a dnsmasq for each network that it uses. */
export const NETWORKS_MAX = 64
/** The most address blocks of a network, two for each of 2,048 sites. Every peer keeps about 50 bytes for each block. */
export const BLOCKS_MAX = 4_096
/** The most addresses that one VM can hold: one for each NIC, and as many again for NICs that it had earlier. */
export const ADDRESSES_OF_VM_MAX = 2 * NICS_MAX
/** The most firewall rules of a network. The first packet of a connection is compared with each rule. */
export const NETWORK_RULES_MAX = 256
/** The most ingress hosts of a network: one for the LAN of each site of a large mesh. Every router has a route to each. */
export const ENTRY_HOSTS_MAX = 512
/** The most published ports of a network. Every peer keeps them, and each is a firewall rule at its ingress host. */
export const PUBLISHED_PORTS_MAX = 1_024
/** The most laptops on a network. Every router has a route to each. */
export const LAPTOPS_MAX = 256
/** The most tags of a VM, and the most services. All hosts of the VM's networks keep them. */
export const TAGS_MAX = 16
/**
 * The number of pages in which a host announces the NICs of its VMs. A change resends one page, and each page fits into
 * a gossip message.
 */
export const CARD_PAGES = 16
/**
 * The most NICs on one page of a host's announcement of its VMs' NICs. They fit into a message even with the most and
 * longest tags and services.
 */
export const CARDS_OF_PAGE_MAX = 192
/**
 * A host forwards packets to a VM that has moved away until all hosts of the VM's networks have been reachable for this
 * long.
 */
export const FORWARD_MS = 120_000

// Fleets ---------------------------------------------------------------------------------------------------------

/** The most fleets of a mesh. Each fleet has a line in the digests of its sites. */
export const FLEETS_MAX = 64
/** The most VMs of one fleet at one site. They are updated one after the other. */
export const FLEET_COUNT_MAX = 32
/**
 * The most system images that are remembered for a fleet's VM. After a restore to a point with an image older than
 * these, the VM's system disk is not replaced.
 */
export const SYSTEM_IMAGES_KEPT = 64
/**
 * How long the snapshot from before a fleet update is kept. A fault in data can take weeks to show, and each snapshot
 * holds a system disk.
 */
export const UPDATE_SNAPSHOT_MS = 30 * 86_400_000
/** The most waves of a rollout. Each wave is an entry in the mesh's log. */
export const WAVES_MAX = 16
/** The number of revisions that a fleet keeps. `fleet history` lists them, and `fleet rollback` can return to them. */
export const REVISIONS_KEPT = 20
/** The most images of a fleet's revision. The mesh's log has their ids. */
export const FLEET_IMAGES_MAX = 16
/** The number of hosts that keep a revision and its images, so that two of them may be lost. */
export const REVISION_HOLDERS = 3
/**
 * The most peers that may fail to store a new revision, each within seconds. After that the revision is published with
 * fewer holders.
 */
export const HOLDERS_TRIED_MAX = 8
/** The most sites that the mesh's log names as the reason why a rollout was paused or withdrawn. */
export const STOPPED_BY_MAX = 3
/** The size of the parts in which a revision is uploaded. In base64 a part fits into a request to the control socket. */
export const REVISION_PART_BYTES = 512 * 1024
/** The largest revision of a fleet, which is read into memory. This is 2 KiB for each site of the largest mesh. */
export const REVISION_BYTES_MAX = 8 * 1024 ** 2

// Recovery points ------------------------------------------------------------------------------------------------

/** The most snapshots of one VM. They are listed as one tree. */
export const SNAPSHOTS_MAX = 256
/** The most VMs whose snapshots are taken at one moment. Each VM stays paused until the slowest VM is paused too. */
export const SNAPSHOT_VMS_MAX = 16
/** The most ancestors that a recovery point names. If all of them are deleted, the point is shown without a parent. */
export const POINT_LINEAGE_MAX = 8
/** The longest description of a recovery point, which takes one line of a list. */
export const POINT_DESCRIPTION_MAX = 200
/** The number of recovery points in one answer, which then crosses a link of 1 Mbit/s well within REQUEST_MS. */
export const POINTS_PAGE = 200
/**
 * The most recovery points that are listed for one VM at one peer: a point every 10 s for a week. A peer that reports
 * more counts as not answering.
 */
export const POINTS_LISTED_MAX = 65_536
/**
 * The most deltas (sets of changed disk blocks) that one recovery point is built from. Hashing them into whole images
 * keeps two chunks of each in memory: 48 MiB.
 */
export const DELTAS_MAX = 96
/**
 * The largest delta, which holds the disk blocks that changed between two recovery points. Larger changes are hashed
 * into an image at once, and their data stays in the disk's files.
 */
export const DELTA_BYTES_MAX = 1024 ** 3
/** The most extents of one delta: enough for DELTA_BYTES_MAX in single blocks. They take 16 MiB of memory. */
export const DELTA_EXTENTS_MAX = 262_144
/** The most replica holders that one protection rule names. Each downloads the recovery points from the VM's host. */
export const REPLICA_TARGETS_MAX = 4
/** The most sites from which one VM can be evacuated or recovered in a row, and still return to each of them. */
export const FORMER_HOMES_MAX = 4
/** The most findings that a peer keeps about one VM's backups: a backup, a drill, and a verification for each repository. */
export const BACKUP_FINDINGS_MAX = 8
/** The most VMs about whose backups a peer keeps findings. Each costs a request a minute. */
export const FINDING_VMS_MAX = 1_024
/** The most URLs that a writer of backups calls. That allows one for each site of the largest mesh. */
export const BACKUP_PINGS_MAX = 4_096
/** The longest URL that is called after backups, which is what web servers commonly accept. */
export const PING_URL_MAX = 2_048
/** The most replicas of one VM that a holder accepts, which is half of POINTS_LISTED_MAX. */
export const REPLICAS_KEPT_MAX = 32_768
/** A backup repository that answers no request for this long is reported. A disk that sleeps wakes up sooner. */
export const PLACE_SILENT_MS = 30_000
/**
 * How long a replica's holder may delay its answer to an offer, so that the VM's host learns at once when the recovery
 * point is stored.
 */
export const REPLICA_ANSWER_MS = 5_000
/** The longest text that explains why a VM is not protected as its rule says. Gossip carries it for each such VM. */
export const UNPROTECTED_WHY_MAX = 300

// Synchronous copies and failover -----------------------------------------------------------------------------------

/**
 * The interval between two renewals of the lease under which a guest with automatic failover runs. A peer that is back
 * from a crash within 5 s renews it in time.
 */
export const LEASE_RENEW_MS = 1_000
/**
 * A guest's keeper process freezes a guest with automatic failover this long after the last confirmed renewal of its
 * lease was sent.
 */
export const LEASE_MS = 8_000
/**
 * Without a confirmed lease renewal for this long, the host turns off the VM's automatic takeover by its standby. The
 * rest of the lease is for an election and a commit.
 */
export const LEASE_DISARM_MS = 4_000
assert(LEASE_DISARM_MS + PROPOSE_MS < LEASE_MS)
/**
 * The standby takes a VM over this long after it last confirmed a renewal. That covers clocks that drift by 10 % each,
 * and a second more.
 */
export const TAKE_MS = 11_000
assert(TAKE_MS / 1.1 >= LEASE_MS / 0.9 + 1_000)
/**
 * For how long the site's group must have had a leader before a standby takes a VM over, so that a host that returns
 * with the majority can switch off the VM's automatic failover first.
 */
export const TAKE_LED_MS = 3_000
/**
 * For how long all conditions must hold before a VM is armed for automatic failover, so that a flapping link does not
 * fill the log.
 */
export const ARM_AFTER_MS = 3_000
/**
 * A synchronous copy that is behind, or a VM whose automatic failover is not armed, is a problem after this long. After
 * a start or a move both conditions normally end sooner.
 */
export const COPY_FAULT_MS = 10_000
/** How long a peer that stops waits until the automatic failover of its VMs is disarmed. */
export const DISARM_STOP_MS = 5_000

/**
 * The interval between two renewals of the lease of a VM with `failover: site`. The times of this lease have the same
 * meaning as those of a standby's lease above, and are longer because they must outlast the hiccups of an ordinary line.
 */
export const SITE_LEASE_RENEW_MS = 5_000
/** A guest with `failover: site` is frozen this long after the last confirmed renewal of its lease was sent. */
export const SITE_LEASE_MS = 30_000
/** Without a confirmed renewal for this long, the host disarms the VM. The rest of the lease is for an election and a commit. */
export const SITE_LEASE_DISARM_MS = 10_000
/** The holder of the replica takes the VM over this long after it last confirmed a renewal, with the same margin for drift. */
export const SITE_TAKE_MS = 40_000
assert(SITE_TAKE_MS / 1.1 >= SITE_LEASE_MS / 0.9 + 1_000)
/** A takeover that has not happened after this silence is reported, and an operator may force the failover instead. */
export const SITE_TAKE_OVERDUE_MS = 3 * SITE_TAKE_MS
/** For how long the mesh's group must have had a leader before the holder takes a VM over. */
export const SITE_TAKE_LED_MS = 10_000
/** The free space that the holder's disk needs for a VM to be armed. With less, a guest would be paused while it boots. */
export const SITE_ARM_FREE_BYTES = 256 * 1024 ** 2
/** For how long all conditions must hold before a VM is armed for a takeover by another site. */
export const SITE_ARM_AFTER_MS = 5_000
/** How long `status` reports a takeover, so that a takeover at night is still shown the next day. */
export const TAKEOVER_NOTICE_MS = 86_400_000
/** A standby that is away or fails for this long is replaced, if another host can serve. A reboot takes less. */
export const STANDBY_AWAY_MS = 300_000
/**
 * For how long a standby delays its answer while it makes a copy, so that the VM's host learns at once when the copy is
 * open.
 */
export const COPY_OPEN_MS = 5_000

// Journal --------------------------------------------------------------------------------------------------------

/** The most journal entries that wait for the disk. Beyond that the oldest are dropped and counted. */
export const JOURNAL_QUEUE_MAX = 512
/** The most journal entries in one answer. */
export const JOURNAL_TAIL_MAX = 1_024
/** The most journal entries that are scanned for one answer, which takes a second on a small host. */
export const JOURNAL_SCAN_MAX = 16_384
/** The most characters of all parameters of a journal entry, enough for a reason and some names and ids. */
export const JOURNAL_PARAMS_LENGTH_MAX = 1_000
/** The number of a peer's runs whose journals are kept. */
export const JOURNAL_BOOTS_KEPT = 64
/** The most journal entries from one run of a peer: 6 MB, or a month on the busiest hosts. */
export const JOURNAL_ENTRIES_MAX = 16_384
/**
 * The age at which journal entries are dropped if there are newer entries. It is two quarters, so that the first can
 * still be reviewed.
 */
export const JOURNAL_AGE_MS_MAX = 180 * 86_400_000
/**
 * The most entries (2 MB) that a journal copy keeps from one run of another peer, for up to JOURNAL_COPY_BOOTS_MAX
 * runs. That peer's own journal has more.
 */
export const JOURNAL_COPY_ENTRIES_MAX = 4_096
export const JOURNAL_COPY_BOOTS_MAX = 8
/** The most peers whose journals one peer keeps copies of. Beyond that the least recently updated copy is dropped. */
export const JOURNALS_KEPT_MAX = 64
/**
 * The most old copies that are kept for one peer whose journal was replaced. JOURNALS_REPLACED_MAX is the limit for all
 * peers. The oldest copies stay.
 */
export const JOURNAL_REPLACED_MAX = 2
export const JOURNALS_REPLACED_MAX = 16
/** The most peers of the same site that keep a copy of a peer's journal. In most sites that is all peers. */
export const JOURNAL_HOLDERS_MAX = 8
/** The most bytes of journal entries with their proofs in one message. A single larger entry is sent alone. */
export const JOURNAL_PAGE_BYTES = 16 * 1024
export const JOURNAL_PAGE_BYTES_MAX = 64 * 1024
/**
 * The rate at which a journal is sent to one peer that keeps a copy: 3 % of a 5 Mbit/s uplink, while there is anything
 * to send.
 */
export const JOURNAL_COPY_BYTES_PER_S = 16 * 1024
/** The most peers that are asked for one list of events, one for each site. --site and --peer reach the remaining peers. */
export const EVENT_SOURCES_MAX = 16
/**
 * The number of recent events that a peer keeps in memory for subscribers. A subscriber that has missed more reads the
 * journal.
 */
export const RECENT_EVENTS_MAX = 1_024
/**
 * The most journals for which an event subscriber's cursor has its own position. They take 10 KB, and the header of a
 * request may have 16 KB.
 */
export const POSITIONS_MAX = 448
/**
 * The most entries that an event subscriber gets at once from a journal on disk. NEWS_SENT_MAX is the most events that
 * another peer is sent at once, each of up to 4 KB.
 */
export const NEWS_ENTRIES_MAX = 512
export const NEWS_SENT_MAX = 50
/** The most programs that follow the events of one peer at its status endpoint: a few browsers for each operator. */
export const EVENT_FOLLOWERS_MAX = 32
/**
 * The most events that wait for a slow subscriber. Beyond that the subscriber is disconnected, and resumes at its
 * position.
 */
export const FOLLOWER_EVENTS_MAX = 2_048
assert(RECENT_EVENTS_MAX < FOLLOWER_EVENTS_MAX)

// Observation ----------------------------------------------------------------------------------------------------

/** The interval between the telemetry samples that a host publishes to its site. */
export const SAMPLE_MS = 5_000
/** The interval at which a host tests whether it can write to its data folder. */
export const WRITE_PROBE_MS = 30_000
/** The write check writes data in only one of this many tests of a sound folder, because writes wear flash storage. */
export const WRITE_DATA_EVERY = 10
/** The interval of test writes while a host cannot write, so that the host takes VMs again soon after a repair. */
export const WRITE_PROBE_AGAIN_MS = 5_000
/** A data folder hangs if a test write takes this long. A disk that is only busy may take many seconds. */
export const WRITE_HANG_MS = 30_000
/**
 * The interval between the digests that a site publishes to the mesh while nothing changes, in a mesh of up to some 30
 * sites.
 */
export const DIGEST_MS = 10_000
/**
 * The rate at which a peer receives the digests of all sites together: 0.6 % of a link of 5 Mbit/s. In a larger mesh
 * each site publishes less often: every minute with 160 sites, every 12 minutes with 2,048.
 */
export const DIGEST_BYTES_PER_S = 4_000
/**
 * The longest interval between digests, however large the mesh and the digest are. A peer that missed a change may show
 * the old state for this long.
 */
export const DIGEST_MS_MAX = 900_000
/** The most digests that a site may publish ahead of its rate limit when its VMs change. */
export const DIGESTS_AHEAD_MAX = 8
/**
 * The age at which a value is marked stale wherever it is shown. A digest is stale only when three in a row are
 * missing, if that takes longer.
 */
export const STALE_MS = 30_000
assert(DIGEST_MS * 2 < STALE_MS)
/** The shortest interval between a host's samples when something changes. */
export const HURRY_MS = 500
/**
 * The shortest interval between a site's digests when something changes. A digest goes to every peer of the mesh, and
 * takes 40 KB for 200 VMs.
 */
export const HURRY_DIGEST_MS = 2_000
/** The most VMs that a host's sample names, at 250 bytes each. */
export const SAMPLE_VMS_MAX = 128
/**
 * The most links to other sites that a site's digest describes, the busiest first: 400 bytes, which go to every peer of
 * the mesh.
 */
export const SITE_LINKS_MAX = 8
/**
 * In a mesh with more sites than this, digests leave out links without traffic, because a peer is then connected to an
 * arbitrary 64 peers.
 */
export const IDLE_LINKS_SITES_MAX = 64
/** The most missed digests in one answer. For sites with one host they take 40 KB, or 0.1 s at 5 Mbit/s. */
export const MISSED_DIGESTS_MAX = 128
/** The number of days for which a peer publishes how full its disk was. */
export const TREND_DAYS = 15
/** The most jobs that a host's sample names, at 1 KiB each. */
export const SAMPLE_JOBS_MAX = 24
export const JOB_TEXT_MAX = 2_048
/**
 * A publisher that was silent for this long may have restarted with an earlier clock, so its next message counts as
 * new.
 */
export const SILENCE_MS = 60_000
assert(STALE_MS < SILENCE_MS)

// Membership (SWIM) ----------------------------------------------------------------------------------------------

/** SWIM's protocol period. One peer is probed in each period. */
export const PROBE_MS = 1_000
/** The timeout of a direct ping, which allows a round trip of 300 ms and one retransmission. */
export const PING_MS = 600
/** The timeout of a whole probe, with its indirect pings. Probes may overlap. */
export const PROBE_SPAN_MS = 2_000
assert(PING_MS * 2 < PROBE_SPAN_MS)
/** The number of peers that are asked for an indirect ping. */
export const PROBE_RELAYS = 3
/** The most probes in progress at once. */
export const PROBES_MAX = 16
/** The most indirect pings in progress for other peers. */
export const PROBES_FOR_OTHERS_MAX = 64
/** The interval between gossip rounds while there are updates. An update reaches 50 peers within 2 s. */
export const RUMOUR_MS = 300
/** The number of peers to which each gossip round is sent. */
export const RUMOUR_PEERS = 3
/** The number of peers that probe one peer often, enough for two independent confirmations. */
export const WATCHERS = 5
/** Lifeguard's local health multiplier: timeouts grow up to eight times. */
export const HEALTH_MAX = 7
/** An event loop that is this late may have missed acknowledgements. */
export const LOOP_DELAY_MS = 200
/** A suspicion lasts this many protocol periods, times log10 of the size of the mesh. */
export const SUSPICION_PERIODS = 4
/** A suspicion lasts up to this many times longer while no other peer confirms it. */
export const SUSPICION_STRETCH_MAX = 6
/** The number of independent confirmations that reduce a suspicion to its shortest time. */
export const CONFIRMATIONS_MAX = 2
assert(CONFIRMATIONS_MAX < WATCHERS)
/** The time after which an unreachable peer is shown as lost. It is longer than a reboot. */
export const LOST_MS = 3_600_000
/** The most member updates in one message, so that they fit in one packet. */
export const NEWS_MAX = 8
/**
 * The most SWIM member updates in their compact form in one message. Updates about 2,048 peers then arrive within
 * seconds, at 70 KB/s.
 */
export const PACKED_NEWS_MAX = 448
export const MEMBERSHIP_BYTES_MAX = 8 * 1024

// Guests ---------------------------------------------------------------------------------------------------------

/** The most data in one frame of a console, a screen or a command in a guest. */
export const GUEST_DATA_BYTES_MAX = 16 * 1024
/**
 * The most data in flight in each direction of a guest session, which gives 13 Mbit/s at a round trip of 80 ms. Raft
 * messages wait behind it for 50 ms at 20 Mbit/s.
 */
export const GUEST_WINDOW_BYTES = 128 * 1024
/** Guests and containers get this `oom_score_adj`, so that the OOM killer picks them before a storage daemon or the peer. */
export const OOM_SCORE = 200
/** How long the ticket for a guest session is valid. The time covers a dial and a lost packet. */
export const GUEST_TICKET_MS = 15_000
/** The most unused tickets for guest sessions on one host. */
export const GUEST_TICKETS_MAX = 256
/** The most consoles, screens and commands that are open on one host. */
export const GUEST_CHANNELS_MAX = 256
/** The most connections of one `vm forward`. Each takes a stream, and some streams must be left for consoles. */
export const GUEST_FORWARDS_MAX = 48
assert(GUEST_FORWARDS_MAX < INBOUND_STREAMS_MAX)
/** The timeout for a guest to accept a connection from its host. QEMU repeats a lost SYN after 6 s. */
export const GUEST_DIAL_MS = 8_000
/** The time after its start in which a guest may still be booting. */
export const GUEST_BOOT_MS = 300_000
/** The time in which a guest may still be booting without KVM. On a busy host, a first boot takes over seven minutes. */
export const EMULATED_BOOT_MS = 900_000
/** The amount of console output that a host keeps in memory while somebody watches. */
export const CONSOLE_KEPT_BYTES = 256 * 1024
/** The largest standard input of a command in a guest. The guest agent takes the input as a whole. */
export const EXEC_INPUT_BYTES_MAX = 1024 * 1024
/** The amount from the end of a VM's serial log that moves with the VM to another host, about 1,000 lines. */
export const GUEST_LOG_CARRIED_BYTES_MAX = 64 * 1024
/**
 * The most departed VMs for which a host keeps the end of the serial log, which the next host asks for. Each takes a
 * few KiB.
 */
export const GUEST_LOGS_LEFT_MAX = 256

// Guests that move while they run ----------------------------------------------------------------------------------

/**
 * The size of the cache of earlier page versions at each end of a live move, with which resending a page costs 100
 * bytes. It covers the memory that a server keeps writing to.
 */
export const MIGRATION_STREAM_VERSIONS_BYTES_MAX = 128 * 1024 ** 2
/**
 * The most compressed guest pages that a peer keeps for an hour after a move, so that a move back sends only what has
 * changed. This is about the size of one transfer. The source can afford it, because the guest's memory is free after
 * the move.
 */
export const KNOWN_MEMORY_BYTES_MAX = 64 * 1024 ** 2
export const KNOWN_MEMORY_MS = 3_600_000
/**
 * The most bytes of a migration stream that are sent but not yet applied. The last pages of a paused guest wait behind
 * them. They fill 10 Gbit/s for 25 ms.
 */
export const MIGRATION_STREAM_FLIGHT_BYTES_MAX = 32 * 1024 ** 2
/**
 * The smallest window of a migration stream, a tenth of a second at 5 Mbit/s. A smaller window would stall on busy
 * hosts.
 */
export const MIGRATION_STREAM_FLIGHT_BYTES_MIN = 64 * 1024
/**
 * The most signers of a host (the keys that may sign requests to it), enough for a team, its pipeline, and keys that
 * are being replaced. The mesh's log has them for each peer.
 */
export const SIGNERS_MAX = 16
/**
 * How long a former signer of a host can still remove that host. A thief replaces the signers, and the owner notices
 * within weeks.
 */
export const FORMER_SIGNERS_MS = 30 * 86_400_000
/** The most other sites at which a limited site has a role. A site that needs more should be trusted. */
export const SITE_GRANTS_MAX = 64
/**
 * The most offers of images and recovery points that a host remembers, so that other sites may fetch them. They take 2
 * MiB, and the oldest is forgotten first.
 */
export const OFFERS_MAX = 16_384
/**
 * How long the challenge in a refusal is valid for the signed request. ssh-agent may ask its user, and links may be
 * slow.
 */
export const CHALLENGE_MS = 120_000
/**
 * The most signatures that a host remembers until they expire. Several operators who follow logs sign a few requests a
 * second.
 */
export const SIGNATURES_KEPT_MAX = 2_048
/**
 * How long a signed move or recovery stays authorized to start and to run its checks. A move may wait a day for its
 * window.
 */
export const INVITATION_MS = 48 * 3_600_000
/** The largest part of a test of a link's speed. */
export const SPEED_TEST_BYTES = 16 * 1024 ** 2
/** A part of a link's speed test ends after this time. TCP needs half of it to fill a link with a round trip of 100 ms. */
export const SPEED_TEST_MS = 2_500
/** The interval between the heartbeats of a migration stream's destination. */
export const MIGRATION_STREAM_BEAT_MS = 1_000
/**
 * After this long without a heartbeat the source of a migration stream opens another channel. That detects a cut link
 * sooner than TCP does.
 */
export const MIGRATION_STREAM_SILENCE_MS = 4_000
assert(MIGRATION_STREAM_BEAT_MS * 3 < MIGRATION_STREAM_SILENCE_MS)
/** The first delay between attempts to open the channel of a migration stream. The delay doubles each time. */
export const MIGRATION_STREAM_AGAIN_MS_MIN = 100
export const MIGRATION_STREAM_AGAIN_MS_MAX = 2_000
/** The most ended migration streams that a destination remembers, for a source that has not heard of their end. */
export const MIGRATION_STREAMS_KEPT = 64
/** The most firewall rules of one NIC. They are part of the spec, and take about 80 bytes each. */
export const NIC_RULES_MAX = 64
/** The most projects to which a host offers one device or folder by name. */
export const OFFER_PROJECTS_MAX = 16
