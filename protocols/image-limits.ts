/** Bounds of images: the chunk store, downloads from peers, BitTorrent and HTTP. limits.ts exports them with all others. */
import assert from 'node:assert/strict'

// Images ---------------------------------------------------------------------------------------------------------

/** Compresses 1-3 % worse than 64 KiB, with a quarter of the index (measured; design.md, section 7). */
export const CHUNK_BYTES = 256 * 1024
/** Simulated images use small chunks. */
export const CHUNK_BYTES_MIN = 4 * 1024
export const CHUNK_BYTES_MAX = 4 * 1024 * 1024
/** What zstd's header adds to a chunk that does not compress. */
export const CHUNK_FRAME_SLACK = 512
export const IMAGE_BYTES_MAX = 16 * 1024 ** 4
/**
 * How many times its size a file may unpack to when it is packed more than once, or has outgrown the disk of the host. zstd alone reaches 32,768 on zeros; packed twice, 17 TiB
 * are 60 KB, and it would take hours to read them up to IMAGE_BYTES_MAX. A small file may always unpack to UNPACKED_BYTES_FREE.
 */
export const UNPACKED_RATIO_MAX = 4_096
export const UNPACKED_BYTES_FREE = 1024 ** 3
/** Packed data packs again only where it stands for gigabytes of zeros. So much of it from a sixteenth of that is refused before it is unpacked. */
export const REPACKED_BYTES_MAX = 4 * 1024 ** 2
/** The files in all layers of a container's image, with their holes. Its conversion needs twice as much room. */
export const CONTAINER_BYTES_MAX = 64 * 1024 ** 3
/** Entries in all of its layers; mkfs.erofs keeps them in memory. */
export const CONTAINER_FILES_MAX = 1_000_000
/** Twice what Docker can run. */
export const CONTAINER_LAYERS_MAX = 256
/** With the data folder before it, a path stays below the 4,096 bytes that Linux takes. */
export const CONTAINER_PATH_BYTES_MAX = 1_024
/** For one program of a conversion: the largest image at 8 Mbit/s. */
export const CONTAINER_TOOL_MS = 24 * 3_600_000
/** A registry that is a cache may fetch a layer before it sends any of it. */
export const REGISTRY_SILENT_MS = 120_000
/** A manifest on disk takes up to 2 GiB; in memory, 32 KiB of its tree and 6 bytes per chunk during a download. */
export const IMAGE_CHUNKS_MAX = IMAGE_BYTES_MAX / CHUNK_BYTES
/** A file of the chunk store: a terabyte is 4,096 files. */
export const SEGMENT_BYTES_MAX = 256 * 1024 ** 2
/** Between runs of the housekeeping, which verifies, repairs and collects chunks. */
export const HOUSEKEEPING_MS = 60_000
/** Verified in one run: 100 GiB take 7 h, a terabyte 3 days. */
export const SCRUB_BYTES = 256 * 1024 ** 2
/** A store larger than SCRUB_BYTES is scrubbed at most once in this time, because scrubbing costs a tenth of a slow core. */
export const SCRUB_PASS_MS = 6 * 3_600_000
/** A twentieth of what a small disk can do, so that guests do not notice. */
export const HOUSEKEEPING_BYTES_PER_SECOND = 8 * 1024 ** 2
/** Between collections of chunks that no manifest names. */
export const COLLECT_MS = 24 * 3_600_000
/** The same after images were deleted. A collection reads the whole index, and expired points are deleted all the time. */
export const COLLECT_SOON_MS = 600_000
/** A segment is rewritten when less of it is in use. */
export const COLLECT_LIVE_MAX = 0.75
/** Estimated size of compressed chunks, as a part of their content. File systems take 0.36 (measured). */
export const FRAME_SHARE = 0.5
/** Of the disk, kept free of images for logs and journals. */
export const DISK_RESERVE_SHARE = 0.02

/** The default of `store.mergeAfter`. A merge runs some programs and reads the index of the store, so less is not worth one. */
export const MERGE_AFTER_MIB = 32

/** The default of `store.mergeStep`. Each step holds the guest's requests for some milliseconds. */
export const MERGE_STEP_MIB = 1_024
/** The free room that LevelDB needs to open again after a failed write: for its log as a table, a new log and a new manifest. */
export const DATABASE_REOPEN_BYTES = 8 * 1024 ** 2
/** `image prune`, for which an operator waits: half of what a small disk can do. */
export const PRUNE_BYTES_PER_SECOND = 64 * 1024 ** 2
/** On one peer. */
export const PINS_MAX = 4_096
/** Images in one question whether another peer has them. */
export const CONFIRM_COPY_IMAGES_MAX = 64
/** Peers that are asked this. */
export const CONFIRM_COPY_PEERS_MAX = 32
/** A peer takes seconds to look up the chunks of a terabyte. */
export const CONFIRM_COPY_WAIT_MS = 10_000
/** How long an answer is relied on; a disk may fail later. */
export const CONFIRM_COPY_MS = 300_000
assert(CONFIRM_COPY_WAIT_MS * 4 <= CONFIRM_COPY_MS)
/** A host's report of damage names at most this many VMs, as many points, and as many other users. */
export const DAMAGE_NAMES_MAX = 8
/** Before a damaged image is requested again that no peer could repair. */
export const REPAIR_RETRY_MS = 600_000

// Downloads from peers -------------------------------------------------------------------------------------------

/** Requested from one peer and not received, until its bandwidth-delay product is known. */
export const IN_FLIGHT_BYTES_MIN = 1024 * 1024
export const IN_FLIGHT_BYTES_MAX = 16 * 1024 * 1024
/** Sources of one download. */
export const SOURCES_MAX = 32
/** Sources are counted in bytes (migration/swarm/download-state.ts). */
assert(SOURCES_MAX < 256)
/** Chunks requested from one source and not received. */
export const REQUESTS_PER_SOURCE_MAX = 512
/** Chunks that one message names, in 20 KiB. */
export const INDEXES_MAX = 4_096
/** Chunks of one download in memory: requested, or waiting for the disk. */
export const DOWNLOAD_BYTES_MAX = 64 * 1024 * 1024
assert(IN_FLIGHT_BYTES_MAX * 2 <= DOWNLOAD_BYTES_MAX)
/** The same for all downloads of a peer together. */
export const DOWNLOADS_BYTES_MAX = 4 * DOWNLOAD_BYTES_MAX
/** At once on one peer: of first copies, and of later replicas; of all others four times as many. More wait (migration/swarm/download-queue.ts). */
export const DOWNLOADS_MAX = 6
/** Downloads that wait on one peer. More are refused. */
export const DOWNLOADS_QUEUED_MAX = 2_048
/** One part of a manifest: a tenth of a second at 20 Mbit/s. */
export const SWARM_PART_BYTES = 256 * 1024
/** Hashes of a manifest that are sent and verified together: 2 MiB, for 16 GiB of an image. */
export const MANIFEST_GROUP_CHUNKS = 64 * 1024
export const MANIFEST_GROUPS_MAX = IMAGE_CHUNKS_MAX / MANIFEST_GROUP_CHUNKS
/** 32 bytes for each hash. Runs of zeros take less. */
export const MANIFEST_GROUP_BYTES_MAX = MANIFEST_GROUP_CHUNKS * 32 + 16
/** Groups requested from one source and not received. */
export const MANIFEST_GROUPS_AHEAD = 2
/** Hashes that are sent together where a manifest differs from an earlier one. More need fewer sums, and send more that is equal. */
export const MANIFEST_SLICE_CHUNKS = 8
/** Such slices in one message. */
export const MANIFEST_SLICES_MAX = SWARM_PART_BYTES / (MANIFEST_SLICE_CHUNKS * 32)
/** Groups that are compared with a source at once: a terabyte takes 16 round trips. */
export const MANIFEST_CHANGES_AHEAD = 8
/** Differences are fetched again after an interruption, groups are not. So beyond this a manifest is fetched in groups: 13 s at 5 Mbit/s. */
export const MANIFEST_CHANGES_BYTES_MAX = 8 * 1024 ** 2
/** For how long a downloaded image counts as complete without a look-up of all its chunks. */
export const COMPLETE_MS = 900_000
/** Images that are remembered as complete: the newest of each replicated disk is enough. */
export const COMPLETE_IMAGES_MAX = 4_096
/** Sources of one manifest. */
export const MANIFEST_SOURCES_MAX = 4
/** Incomplete manifests kept for the next attempt: 128 MiB each for a terabyte. */
export const MANIFEST_DRAFTS_KEPT = 8
/** A manifest for a peer of the first release, which takes it as one stream: 2 TiB of disk. */
export const MANIFEST_BYTES_MAX = 320 * 1024 * 1024
/** Chunks listed for a source that lacks the manifest: 2 MiB, for 16 GiB of an image. */
export const LISTED_CHUNKS_MAX = 64 * 1024
/** Chunks in one section of a have-map, in 128 KiB. */
export const HAVE_SECTION_CHUNKS = 1024 * 1024
/** Chunks in one question about what a peer holds: a fifth of a second of look-ups. */
export const AVAILABILITY_CHUNKS_MAX = 64 * 1024
/** Chunks in a sample: finds a peer that holds 2 % of the missing chunks with a probability of 99 %. */
export const AVAILABILITY_SAMPLE_MAX = 256
/** Chunks that a peer looks up for one other peer, on average. */
export const AVAILABILITY_CHUNKS_PER_SECOND = 64 * 1024
/** The same in one burst: a terabyte. */
export const AVAILABILITY_CHUNKS_AT_ONCE = 4 * 1024 * 1024
/** Cost of a question in addition to its chunks: limits small ones to 64 a second. */
export const AVAILABILITY_QUESTION_CHUNKS = 1_024
assert(AVAILABILITY_CHUNKS_MAX + AVAILABILITY_QUESTION_CHUNKS < AVAILABILITY_CHUNKS_AT_ONCE)
/** Such questions in progress for all peers; each may hold a manifest in memory. */
export const AVAILABILITY_IN_PROGRESS_MAX = 8
/** Then a peer is shown as silent. */
export const AVAILABILITY_MS = 2_000
/** Indexed chunks of the base images under guests' disks: 256 GiB, in up to 36 MiB of memory. */
export const BASES_CHUNKS_MAX = 1024 * 1024
/** Peers that `image locations` asks, those of this site first. */
export const LOCATED_PEERS_MAX = 256
/** Peers that `image pull --dry-run` asks. */
export const PLANNED_PEERS_MAX = 64
/** Images whose last known locations are remembered. */
export const LOCATED_IMAGES_KEPT = 16
/** Peers asked at once for a sample of what they hold: those of this site, and the nearest others. */
export const NEIGHBOURS_MAX = 24
/** Other sites among them, with two peers each. */
export const NEIGHBOUR_SITES_MAX = 4
/** After this silence of a source, its chunks are requested from others as well. */
export const LATE_MS_MIN = 250
/** Between checks of a download for late chunks. */
export const PICK_MS = 50
/** A silent source that owes chunks is disconnected: at 1 Mbit/s a chunk takes 2 s. */
export const SOURCE_SILENT_MS = 10_000
/** A download that receives nothing for this long fails. */
export const NO_SOURCE_MS = 20_000
assert(SOURCE_SILENT_MS < NO_SOURCE_MS)
/** Between searches of the directory for more sources, at the start of a download. */
export const FIND_SOURCES_MS_MIN = 1_000
/** Between later searches. */
export const FIND_SOURCES_MS = 10_000
/** One search: a few hops over slow links. */
export const FIND_SOURCES_TIMEOUT_MS = 5_000
/** Before a lost source is dialled again; doubles each time. */
export const RECONNECT_MS_MIN = 500
export const RECONNECT_MS_MAX = 8_000
/** A source that has nothing to offer is replaced after this. */
export const IDLE_SOURCE_MS = 2_000
/** How long a peer that sent a corrupt chunk is avoided. */
export const BAN_MS = 600_000
/** Channels on which a peer serves chunks. */
export const SERVED_CHANNELS_MAX = 256
/** Lists of chunks that a peer keeps for downloads without a manifest, at 10 MiB each. */
export const SERVED_LISTS_MAX = 16
/** Read from disk for one channel and not sent. */
export const SERVE_AHEAD_BYTES_MAX = 1024 * 1024
/** Reads of the chunk store for all channels, so that VMs get their share of the disk. */
export const SERVE_READS_MAX = 16
/** New chunks are announced together after this. */
export const HAVE_MORE_MS = 50
/** The same to another site, for chunks that a peer of this site already announced. */
export const HAVE_COPIES_MS = 1_000

// BitTorrent and HTTP --------------------------------------------------------------------------------------------

/** The hashes of TORRENT_PIECES_MAX pieces, and as much again for names. */
export const TORRENT_BYTES_MAX = 16 * 1024 * 1024
/** The largest bitfield that bittorrent-protocol takes. */
export const TORRENT_PIECES_MAX = 400_000
/** One BitTorrent block. */
export const TORRENT_PIECE_BYTES_MIN = 16 * 1024
/** A piece is in memory until its hash is verified. */
export const TORRENT_PIECE_BYTES_MAX = 64 * 1024 * 1024
/** Pieces of a published image, as long as larger pieces are possible: a .torrent of 1.3 MiB. */
export const TORRENT_PIECES_WANTED = 64 * 1024
assert(IMAGE_BYTES_MAX / TORRENT_PIECE_BYTES_MAX <= TORRENT_PIECES_MAX)
export const TORRENT_FILES_MAX = 10_000
export const TRACKERS_MAX = 32
/** Peers named by an operator or a magnet link. */
export const TORRENT_PEERS_NAMED_MAX = 64
/** A magnet link without metadata fails after this. */
export const TORRENT_METADATA_MS = 60_000
/** An import that receives nothing fails after this; the next attempt continues it. */
export const OUTSIDE_SILENCE_MS = 10 * 60_000
/** What BitTorrent clients request at once. */
export const TORRENT_BLOCK_BYTES = 16 * 1024
/** Requested by one import and not stored: a tenth of a second at 5 Gbit/s, or two larger pieces. */
export const OUTSIDE_WINDOW_BYTES = 64 * 1024 * 1024
/** At once; each has a thread. */
export const OUTSIDE_IMPORTS_MAX = 4
/** Connections of one import, and of one published address. */
export const TORRENT_PEERS_MAX = 48
/** Before an image is published again whose address was not available. */
export const REPUBLISH_MS = 60_000
/** Images that one peer publishes. */
export const PUBLICATIONS_MAX = 256
/** A bitfield of TORRENT_PIECES_MAX, or a block of 128 KiB. */
export const TORRENT_MESSAGE_BYTES_MAX = 256 * 1024
assert(TORRENT_PIECES_MAX / 8 < TORRENT_MESSAGE_BYTES_MAX)
/** Requested by one BitTorrent peer and not sent; its further requests wait. */
export const TORRENT_UNSENT_BYTES_MAX = 1024 * 1024
/** Waiting requests of one BitTorrent peer. Other clients send up to 500. */
export const TORRENT_REQUESTS_MAX = 2_048
/** Unpacked chunks of published images. */
export const TORRENT_CACHE_BYTES = 32 * 1024 * 1024
/** A thread of the gateway that does not answer is restarted after this. */
export const GATEWAY_SILENCE_MS = 20_000

// Blocks: parts of chunks that the destination lacks -------------------------------------------------------------

/** Blocks in one list: a terabyte of content, with 1.5 GiB of fingerprints. Larger images have no list. */
export const BLOCK_LIST_BLOCKS_MAX = 2 ** 28
/** Fingerprints in the sketch of an image: one of 256 blocks, up to 16 GiB. */
export const SKETCH_FINGERPRINTS_MAX = 16 * 1024
/** Similar images that one download compares blocks with; more gain next to nothing. */
export const BASES_MAX = 4
/** Blocks looked up at once: 1,024 chunks, with 1.7 MiB of index. */
export const WINDOW_BLOCKS_MAX = 64 * 1024
/** Chunks whose fingerprints one message requests. */
export const PRINTS_CHUNKS_MAX = 1_024
export const PRINTS_BYTES_MAX = WINDOW_BLOCKS_MAX * 6
/** Chunks whose blocks are sent in one frame. */
export const BATCH_CHUNKS_MAX = 1_024
/** Blocks that zstd compresses together. */
export const BATCH_BYTES_MAX = 16 * 1024 ** 2
/** The dictionary of a batch has this many chunks at zstd's hard level; half as many cost a third more bytes (decision 13). */
export const DICTIONARY_CHUNKS_MAX = 60
export const DICTIONARY_BYTES_MAX = 15 * 1024 ** 2
/** zstd's window for a batch and its dictionary: 32 MiB of memory. */
export const DELTA_WINDOW_LOG_MAX = 25
assert(2 ** DELTA_WINDOW_LOG_MAX > BATCH_BYTES_MAX + DICTIONARY_BYTES_MAX)
/** Requests for blocks that a source works on; each holds a batch and a dictionary. */
export const BLOCK_JOBS_MAX = 2
/** Compressed blocks that wait for slow channels; beyond it further requests wait too. */
export const BLOCK_UNSENT_BYTES_MAX = 32 * 1024 ** 2
/** A source that works on a request for blocks says so this often: it may miss four turns before it counts as silent. */
export const BLOCK_HEARTBEAT_MS = 2_000
/** After this long at one request its work is taken to hang, and whole chunks are requested. An idle core needs half a second. */
export const BLOCK_ANSWER_MS = 120_000
/** Work on blocks that completes no chunk keeps a download alive this long: lists at both ends, fingerprints, a batch. */
export const BLOCK_WORK_MS = 300_000
/** Between checks for images without a block list. */
export const LISTING_MS = 60_000
/** Before an incomplete image is checked again. */
export const LISTING_AGAIN_MS = 3_600_000
/** A block list is made at this rate of stored bytes. That takes a tenth of one core, and 15 to 32 s for a GiB of content. */
export const LISTING_BYTES_PER_SECOND = 32 * 1024 ** 2
/** How long a forecast, or a download for a guest that is off, waits for the lists of recent images. */
export const LISTING_TIMEOUT_MS = 5_000
/** The same for other downloads of some size: an idle host lists 10 GiB in this time. */
export const LISTING_TIMEOUT_MS_MAX = 60_000
/** Fewest chunks that one of several sources sends as blocks. */
export const LEND_CHUNKS_MIN = 64
/** Channels on which a source is asked for the cost of blocks; each holds a manifest. */
export const COST_CHANNELS_MAX = 8
/** Sent to measure the speed of a link: a twentieth of a second at 20 MiB/s. */
export const COST_SAMPLE_BYTES_MAX = 1024 ** 2
/** How long a cost estimate may take. What is not measured by then is extrapolated. */
export const COST_MS = 15_000
/** Windows of fingerprints that an estimate fetches: 4 GiB of content, in 6 MiB. The rest is extrapolated. */
export const COST_WINDOWS_MAX = 16
/** Blocks compressed for the estimates of one peer in a burst: three estimates. */
export const COST_BYTES_AT_ONCE = 1024 ** 3
/** And on average: a tenth of one core. */
export const COST_BYTES_PER_SECOND = 2 * 1024 ** 2
