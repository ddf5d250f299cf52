/** Bounds of images: the chunk store, downloads from peers, BitTorrent and HTTP. limits.ts exports them with all others. */
import assert from 'node:assert/strict'

// Images ---------------------------------------------------------------------------------------------------------

/**
 * The size of a chunk. It compresses 1-3 % worse than 64 KiB, but needs a quarter of the index (measured; design.md,
 * section 7).
 */
export const CHUNK_BYTES = 256 * 1024
/** The smallest chunk size. Simulated images use small chunks. */
export const CHUNK_BYTES_MIN = 4 * 1024
export const CHUNK_BYTES_MAX = 4 * 1024 * 1024
/** The most bytes that zstd's framing adds to a chunk that does not compress. */
export const CHUNK_FRAME_SLACK = 512
export const IMAGE_BYTES_MAX = 16 * 1024 ** 4
/**
 * The largest ratio of unpacked to packed size, for a file that is compressed more than once or has outgrown the host's
 * disk. zstd alone reaches 32,768 on zeros. Compressed twice, 17 TiB take 60 KB, and reading them up to IMAGE_BYTES_MAX
 * would take hours. A small file may always unpack to UNPACKED_BYTES_FREE.
 */
export const UNPACKED_RATIO_MAX = 4_096
export const UNPACKED_BYTES_FREE = 1024 ** 3
/**
 * A file that is compressed twice is refused early if this much of its inner compressed data comes from less than a
 * sixteenth as many bytes. Compressed data compresses again only where it stands for gigabytes of zeros.
 */
export const REPACKED_BYTES_MAX = 4 * 1024 ** 2
/**
 * The largest total size of the files in all layers of a container image, including their holes. The conversion needs
 * twice as much disk space.
 */
export const CONTAINER_BYTES_MAX = 64 * 1024 ** 3
/** The most entries in all layers of a container image. mkfs.erofs keeps them in memory. */
export const CONTAINER_FILES_MAX = 1_000_000
/** The most layers of a container image, twice as many as Docker can run. */
export const CONTAINER_LAYERS_MAX = 256
/** The longest path in a container image. Prefixed with the data folder, it stays below Linux's limit of 4,096 bytes. */
export const CONTAINER_PATH_BYTES_MAX = 1_024
/** The timeout for each program that converts a container image. It is enough to download the largest image at 8 Mbit/s. */
export const CONTAINER_TOOL_MS = 24 * 3_600_000
/** How long a registry may send nothing. A caching registry may fetch a whole layer before it sends any of it. */
export const REGISTRY_SILENT_MS = 120_000
/**
 * The most chunks of an image. Its manifest then takes up to 2 GiB on disk. In memory it takes 32 KiB for the tree, and
 * 6 bytes per chunk during a download.
 */
export const IMAGE_CHUNKS_MAX = IMAGE_BYTES_MAX / CHUNK_BYTES
/** The largest segment file of the chunk store. A terabyte takes 4,096 files. */
export const SEGMENT_BYTES_MAX = 256 * 1024 ** 2
/** The interval between runs of the housekeeping, which verifies, repairs and collects chunks. */
export const HOUSEKEEPING_MS = 60_000
/** The bytes that one housekeeping run verifies. Scrubbing 100 GiB takes 7 h, and a terabyte 3 days. */
export const SCRUB_BYTES = 256 * 1024 ** 2
/** A store larger than SCRUB_BYTES is scrubbed at most once in this time, because scrubbing costs a tenth of a slow core. */
export const SCRUB_PASS_MS = 6 * 3_600_000
/** The disk bandwidth of the housekeeping. It is a twentieth of a small disk's speed, so that guests do not notice. */
export const HOUSEKEEPING_BYTES_PER_SECOND = 8 * 1024 ** 2
/** The interval between garbage collections of chunks that no manifest names. */
export const COLLECT_MS = 24 * 3_600_000
/**
 * The interval between garbage collections after images were deleted. A collection reads the whole index, and expired
 * recovery points are deleted all the time.
 */
export const COLLECT_SOON_MS = 600_000
/** A segment file of the chunk store is rewritten when less than this fraction of it is in use. */
export const COLLECT_LIVE_MAX = 0.75
/** The estimated size of compressed chunks, as a fraction of their content. File systems were measured at 0.36. */
export const FRAME_SHARE = 0.5
/** The assumed speed of a link between sites that was not measured: 20 Mbit/s. */
export const WAN_BYTES_PER_S = 2_500_000
/** The fraction of the disk that images must leave free for logs and journals. */
export const DISK_RESERVE_SHARE = 0.02

/**
 * The default of `store.mergeAfter`. A merge of a guest's writes into its disk's base file runs some programs and reads
 * the index of the store, which is not worthwhile for less data.
 */
export const MERGE_AFTER_MIB = 32

/**
 * The default of `store.mergeStep`. Each step of a merge into a disk's base file holds the guest's disk requests for
 * some milliseconds.
 */
export const MERGE_STEP_MIB = 1_024
/**
 * The free disk space that LevelDB needs to open again after a failed write: for its log as a table, a new log and a
 * new manifest.
 */
export const DATABASE_REOPEN_BYTES = 8 * 1024 ** 2
/** The disk bandwidth of `image prune`, for which an operator waits. It is half of a small disk's speed. */
export const PRUNE_BYTES_PER_SECOND = 64 * 1024 ** 2
/** The most pinned images on one peer. */
export const PINS_MAX = 4_096
/** The most images that one peer keeps for the early starts of other hosts. */
export const HOLDS_MAX = 4_096
/** The most chunks of one disk whose order a drill records. That is 1 GiB, and a Linux server reads a fifth of it to boot. */
export const READS_MAX = 4_096
/** The most images that a mesh pins with `--copies`. Every peer holds their records. */
export const MESH_PINS_MAX = 256
/** The most copies of a pinned image. A fleet is the way to put an image on every site. */
export const COPIES_MAX = 16
/** The most images in one request that asks another peer to confirm that it has copies. */
export const CONFIRM_COPY_IMAGES_MAX = 64
/** The most peers that are asked to confirm that they have copies of images. */
export const CONFIRM_COPY_PEERS_MAX = 32
/**
 * The timeout for another peer to confirm that it has copies of images. A peer takes seconds to look up the chunks of a
 * terabyte.
 */
export const CONFIRM_COPY_WAIT_MS = 10_000
/**
 * How long a peer's confirmation that it has a copy of an image is trusted. The time is limited because that peer's
 * disk may fail later.
 */
export const CONFIRM_COPY_MS = 300_000
assert(CONFIRM_COPY_WAIT_MS * 4 <= CONFIRM_COPY_MS)
/** A host's report of damage names at most this many VMs, as many points, and as many other users of the damaged data. */
export const DAMAGE_NAMES_MAX = 8
/** The delay before retrying a damaged image that no peer could repair. */
export const REPAIR_RETRY_MS = 600_000

// Downloads from peers -------------------------------------------------------------------------------------------

/** The bytes that may be outstanding from one peer until its bandwidth-delay product is known. */
export const IN_FLIGHT_BYTES_MIN = 1024 * 1024
export const IN_FLIGHT_BYTES_MAX = 16 * 1024 * 1024
/** The most sources of one download. */
export const SOURCES_MAX = 32
/** A count of sources is stored in one byte (migration/swarm/download-state.ts). */
assert(SOURCES_MAX < 256)
/** The most outstanding chunk requests to one source. */
export const REQUESTS_PER_SOURCE_MAX = 512
/** The most chunks that one message names, which takes 20 KiB. */
export const INDEXES_MAX = 4_096
/** The most bytes of one download in memory, counting chunks that are requested or wait for the disk. */
export const DOWNLOAD_BYTES_MAX = 64 * 1024 * 1024
assert(IN_FLIGHT_BYTES_MAX * 2 <= DOWNLOAD_BYTES_MAX)
/** The most bytes in memory for all downloads of a peer together. */
export const DOWNLOADS_BYTES_MAX = 4 * DOWNLOAD_BYTES_MAX
/**
 * A peer runs at most this many downloads of first copies, as many of later replicas, and four times as many others.
 * Further downloads wait (migration/swarm/download-queue.ts).
 */
export const DOWNLOADS_MAX = 6
/** The most downloads for backups. Each takes a site's line for long, so the bound allows for dozens of slow sites. */
export const BACKUP_DOWNLOADS_MAX = 64
/** The most downloads that wait on one peer. Further downloads are refused. */
export const DOWNLOADS_QUEUED_MAX = 2_048
/** The size of the parts in which a manifest is sent. A part takes a tenth of a second at 20 Mbit/s. */
export const SWARM_PART_BYTES = 256 * 1024
/**
 * The number of a manifest's hashes that are sent and verified as one group. A group takes 2 MiB, and covers 16 GiB of
 * an image.
 */
export const MANIFEST_GROUP_CHUNKS = 64 * 1024
export const MANIFEST_GROUPS_MAX = IMAGE_CHUNKS_MAX / MANIFEST_GROUP_CHUNKS
/** The largest encoded group of a manifest's hashes, with 32 bytes for each hash. Runs of zeros take less. */
export const MANIFEST_GROUP_BYTES_MAX = MANIFEST_GROUP_CHUNKS * 32 + 16
/** The most outstanding requests for manifest groups to one source. */
export const MANIFEST_GROUPS_AHEAD = 2
/**
 * The number of hashes in a slice, the unit that is sent where a manifest differs from an earlier one. Larger slices
 * need fewer checksums, but send more unchanged hashes.
 */
export const MANIFEST_SLICE_CHUNKS = 8
/** The most slices (short runs of hashes) of a manifest in one message. */
export const MANIFEST_SLICES_MAX = SWARM_PART_BYTES / (MANIFEST_SLICE_CHUNKS * 32)
/**
 * The number of a manifest's groups of chunk hashes that are compared with a source at once. An image of a terabyte
 * takes 16 round trips.
 */
export const MANIFEST_CHANGES_AHEAD = 8
/**
 * A manifest whose differences exceed this size (13 s at 5 Mbit/s) is fetched in groups instead. After an interruption
 * differences have to be fetched again, but groups do not.
 */
export const MANIFEST_CHANGES_BYTES_MAX = 8 * 1024 ** 2
/** For how long a downloaded image counts as complete without a look-up of all its chunks. */
export const COMPLETE_MS = 900_000
/** The most images that are remembered as complete. The newest image of each replicated disk is enough. */
export const COMPLETE_IMAGES_MAX = 4_096
/** The most sources from which one manifest is fetched. */
export const MANIFEST_SOURCES_MAX = 4
/** The most incomplete manifests that are kept for the next attempt. The manifest of a terabyte takes 128 MiB. */
export const MANIFEST_DRAFTS_KEPT = 8
/**
 * The most chunks that are listed for a source that lacks the manifest. The list takes 2 MiB, and covers 16 GiB of an
 * image.
 */
export const LISTED_CHUNKS_MAX = 64 * 1024
/**
 * The number of chunks in one section of a have-map, the bitmap of the chunks that a peer holds. A section takes 128
 * KiB.
 */
export const HAVE_SECTION_CHUNKS = 1024 * 1024
/**
 * The most chunks in one availability query, which asks a peer which chunks it holds. The look-ups take a fifth of a
 * second.
 */
export const AVAILABILITY_CHUNKS_MAX = 64 * 1024
/**
 * The most chunks in the sample by which a download asks other peers what they hold. With a probability of 99 %, such a
 * sample finds a peer that holds 2 % of the missing chunks.
 */
export const AVAILABILITY_SAMPLE_MAX = 256
/** The average rate at which a peer looks up chunks for one other peer. */
export const AVAILABILITY_CHUNKS_PER_SECOND = 64 * 1024
/** The most chunks that a peer looks up for one other peer in a burst, which covers a terabyte. */
export const AVAILABILITY_CHUNKS_AT_ONCE = 4 * 1024 * 1024
/** The fixed cost of an availability query in the rate limit, counted in chunks. It limits small queries to 64 a second. */
export const AVAILABILITY_QUESTION_CHUNKS = 1_024
assert(AVAILABILITY_CHUNKS_MAX + AVAILABILITY_QUESTION_CHUNKS < AVAILABILITY_CHUNKS_AT_ONCE)
/** The most availability queries that a peer works on at once, for all peers. Each may hold a manifest in memory. */
export const AVAILABILITY_IN_PROGRESS_MAX = 8
/** The timeout of an availability query, after which the peer is shown as silent. */
export const AVAILABILITY_MS = 2_000
/**
 * The most chunks in the index of the base images under guests' disks. They cover 256 GiB, and take up to 36 MiB of
 * memory.
 */
export const BASES_CHUNKS_MAX = 1024 * 1024
/** The most peers that `image locations` asks. The peers of this site come first. */
export const LOCATED_PEERS_MAX = 256
/** The most peers that `image pull --dry-run` asks. */
export const PLANNED_PEERS_MAX = 64
/** The most images whose last known locations are remembered. */
export const LOCATED_IMAGES_KEPT = 16
/**
 * The most peers that are asked at once which chunks of a sample they hold. They are the peers of this site and of the
 * nearest other sites.
 */
export const NEIGHBOURS_MAX = 24
/** The most other sites that are asked which chunks of a sample they hold, with two peers each. */
export const NEIGHBOUR_SITES_MAX = 4
/** The shortest silence of a source after which its chunks are also requested from other sources. */
export const LATE_MS_MIN = 250
/** The interval at which a download checks for late chunks. */
export const PICK_MS = 50
/** A source with outstanding requests is disconnected after being silent for this long. At 1 Mbit/s a chunk takes 2 s. */
export const SOURCE_SILENT_MS = 10_000
/** A download that receives nothing for this long fails. */
export const NO_SOURCE_MS = 20_000
assert(SOURCE_SILENT_MS < NO_SOURCE_MS)
/** The interval between DHT searches for more sources at the start of a download. */
export const FIND_SOURCES_MS_MIN = 1_000
/** The interval between DHT searches for more sources later in a download. */
export const FIND_SOURCES_MS = 10_000
/** The timeout of one DHT search for sources, which allows a few hops over slow links. */
export const FIND_SOURCES_TIMEOUT_MS = 5_000
/** The first delay before a lost source is dialled again. The delay doubles each time. */
export const RECONNECT_MS_MIN = 500
export const RECONNECT_MS_MAX = 8_000
/** A source that has nothing to offer is replaced after this time. */
export const IDLE_SOURCE_MS = 2_000
/** How long a peer that sent a corrupt chunk is avoided. */
export const BAN_MS = 600_000
/** The most channels on which a peer serves chunks. */
export const SERVED_CHANNELS_MAX = 256
/** The most chunk lists that a source keeps for downloads whose manifest it lacks. Each list takes 10 MiB. */
export const SERVED_LISTS_MAX = 16
/** The most bytes that a source has read from disk for one channel but not yet sent. */
export const SERVE_AHEAD_BYTES_MAX = 1024 * 1024
/** The most concurrent reads of the chunk store for all channels, so that VMs get their share of the disk. */
export const SERVE_READS_MAX = 16
/** The delay after which newly stored chunks are announced in one batch. */
export const HAVE_MORE_MS = 50
/** The delay before another site is told of new chunks that a peer of this site has already announced. */
export const HAVE_COPIES_MS = 1_000

// BitTorrent and HTTP --------------------------------------------------------------------------------------------

/** The largest .torrent file, which holds the hashes of TORRENT_PIECES_MAX pieces and as many bytes again for names. */
export const TORRENT_BYTES_MAX = 16 * 1024 * 1024
/** The most pieces of a torrent. This is the largest bitfield that the library bittorrent-protocol accepts. */
export const TORRENT_PIECES_MAX = 400_000
/** The smallest piece of a torrent, which is one BitTorrent block. */
export const TORRENT_PIECE_BYTES_MIN = 16 * 1024
/** The largest piece of a torrent. A piece stays in memory until its hash is verified. */
export const TORRENT_PIECE_BYTES_MAX = 64 * 1024 * 1024
/** The most pieces of a published image, unless the pieces cannot be made larger. That many make a .torrent of 1.3 MiB. */
export const TORRENT_PIECES_WANTED = 64 * 1024
assert(IMAGE_BYTES_MAX / TORRENT_PIECE_BYTES_MAX <= TORRENT_PIECES_MAX)
export const TORRENT_FILES_MAX = 10_000
export const TRACKERS_MAX = 32
/** The most BitTorrent peers that an operator or a magnet link may name. */
export const TORRENT_PEERS_NAMED_MAX = 64
/** The timeout for fetching the metadata of a magnet link. */
export const TORRENT_METADATA_MS = 60_000
/** An import that receives nothing for this long fails. The next attempt resumes it. */
export const OUTSIDE_SILENCE_MS = 10 * 60_000
/** The size of the block that BitTorrent clients ask for in one request. */
export const TORRENT_BLOCK_BYTES = 16 * 1024
/**
 * The most bytes that one import has requested but not yet stored: a tenth of a second at 5 Gbit/s. With larger pieces
 * the window is two pieces.
 */
export const OUTSIDE_WINDOW_BYTES = 64 * 1024 * 1024
/** The most imports from outside the mesh that run at once. Each has its own thread. */
export const OUTSIDE_IMPORTS_MAX = 4
/** The most BitTorrent connections of one import, and of one address at which images are published. */
export const TORRENT_PEERS_MAX = 48
/** The delay before retrying to publish an image whose address was not available. */
export const REPUBLISH_MS = 60_000
/** The most images that one peer publishes. */
export const PUBLICATIONS_MAX = 256
/** The largest BitTorrent message, which fits a bitfield of TORRENT_PIECES_MAX pieces or a block of 128 KiB. */
export const TORRENT_MESSAGE_BYTES_MAX = 256 * 1024
assert(TORRENT_PIECES_MAX / 8 < TORRENT_MESSAGE_BYTES_MAX)
/** The most unsent bytes that are in progress for one BitTorrent peer. Its further requests wait. */
export const TORRENT_UNSENT_BYTES_MAX = 1024 * 1024
/** The most waiting requests of one BitTorrent peer. Other clients send up to 500. */
export const TORRENT_REQUESTS_MAX = 2_048
/** The size of the cache for decompressed chunks of published images. */
export const TORRENT_CACHE_BYTES = 32 * 1024 * 1024
/** A thread of the BitTorrent and HTTP gateway is restarted if it does not answer for this long. */
export const GATEWAY_SILENCE_MS = 20_000

// Blocks: parts of chunks that the destination lacks -------------------------------------------------------------

/**
 * The most blocks in an image's block list: a terabyte of content, with 1.5 GiB of fingerprints. Larger images have no
 * list.
 */
export const BLOCK_LIST_BLOCKS_MAX = 2 ** 28
/**
 * The most block fingerprints in an image's sketch, the sample by which similar images are found. The sketch samples
 * one block in 256 for images of up to 16 GiB.
 */
export const SKETCH_FINGERPRINTS_MAX = 16 * 1024
/** The most similar images in which one download looks for matching blocks. More images gain almost nothing. */
export const BASES_MAX = 4
/** The most blocks that are looked up at once. They make 1,024 chunks, and need an index of 1.7 MiB. */
export const WINDOW_BLOCKS_MAX = 64 * 1024
/** The most chunks whose fingerprints one message requests. */
export const PRINTS_CHUNKS_MAX = 1_024
export const PRINTS_BYTES_MAX = WINDOW_BLOCKS_MAX * 6
/** The most chunks whose blocks are sent in one frame. */
export const BATCH_CHUNKS_MAX = 1_024
/** The most bytes of blocks that zstd compresses together. */
export const BATCH_BYTES_MAX = 16 * 1024 ** 2
/**
 * The most chunks in the dictionary of a batch, used at zstd's high compression level. Half as many chunks cost a third
 * more bytes (decision 13).
 */
export const DICTIONARY_CHUNKS_MAX = 60
export const DICTIONARY_BYTES_MAX = 15 * 1024 ** 2
/** The base-2 logarithm of zstd's window for a batch and its dictionary. The window takes 32 MiB of memory. */
export const DELTA_WINDOW_LOG_MAX = 25
assert(2 ** DELTA_WINDOW_LOG_MAX > BATCH_BYTES_MAX + DICTIONARY_BYTES_MAX)
/** The most block requests that a source works on at once. Each holds a batch and a dictionary in memory. */
export const BLOCK_JOBS_MAX = 2
/** The most bytes of compressed blocks that wait for slow channels. Beyond this limit further requests wait too. */
export const BLOCK_UNSENT_BYTES_MAX = 32 * 1024 ** 2
/**
 * The interval of a source's heartbeats while it works on a block request. It may miss four heartbeats before it counts
 * as silent.
 */
export const BLOCK_HEARTBEAT_MS = 2_000
/**
 * The timeout of one block request, after which whole chunks are requested instead. An idle core needs half a second
 * for a request.
 */
export const BLOCK_ANSWER_MS = 120_000
/**
 * How long the deduplication of 4 KiB blocks keeps a download alive without completing a chunk. It covers making the
 * block lists at both ends, the blocks' fingerprints and one batch of blocks.
 */
export const BLOCK_WORK_MS = 300_000
/** The interval between checks for images without a block list, which holds a fingerprint of each block. */
export const LISTING_MS = 60_000
/** The delay before an incomplete image is considered for a block list again. */
export const LISTING_AGAIN_MS = 3_600_000
/** A block list is made at this rate of stored bytes. That takes a tenth of one core, and 15 to 32 s for a GiB of content. */
export const LISTING_BYTES_PER_SECOND = 32 * 1024 ** 2
/**
 * How long the forecast of a move, or a download for a guest that is off, waits for recent images to get their lists of
 * block fingerprints.
 */
export const LISTING_TIMEOUT_MS = 5_000
/**
 * The longest that a large download that is not urgent waits for the lists of local images' block fingerprints. An idle
 * host lists 10 GiB in this time.
 */
export const LISTING_TIMEOUT_MS_MAX = 60_000
/** The fewest chunks that one of several sources is assigned to send as blocks. */
export const LEND_CHUNKS_MIN = 64
/** The most channels on which a source estimates the cost of block transfers. Each holds a manifest in memory. */
export const COST_CHANNELS_MAX = 8
/** The most bytes that are sent to measure the speed of a link. They take a twentieth of a second at 20 MiB/s. */
export const COST_SAMPLE_BYTES_MAX = 1024 ** 2
/** How long the estimate of a transfer's cost may take. What is not measured by then is extrapolated. */
export const COST_MS = 15_000
/**
 * The most windows of fingerprints that a cost estimate fetches. They take 6 MiB and cover 4 GiB of content, and the
 * rest is extrapolated.
 */
export const COST_WINDOWS_MAX = 16
/**
 * The most bytes of blocks that a source compresses in a burst for one peer's cost estimates, enough for three
 * estimates.
 */
export const COST_BYTES_AT_ONCE = 1024 ** 3
/** The average rate at which a source compresses blocks for one peer's cost estimates. It takes a tenth of one core. */
export const COST_BYTES_PER_SECOND = 2 * 1024 ** 2
