/**
 * Telemetry in two tiers: each host publishes samples on its site's topic, and each site a digest on the mesh's topic.
 * Delivery is best effort, and the newest message counts. It is never replicated through Raft, so it may be out of
 * date.
 *
 * Peers of all versions read the same frames, so a reader skips what it does not know: a VM that it cannot read hides
 * no other.
 */
import { codec } from '../codec.ts'
import { name, peerId, siteId, vmId } from '../ids.ts'
import {
  DAMAGE_NAMES_MAX,
  DIGEST_VERSIONS_MAX,
  DIGEST_VMS_MAX,
  FLEETS_MAX,
  GOSSIP_BYTES_MAX,
  HOST_BRIDGES_MAX,
  HOST_CHECKS_MAX,
  HOST_FOLDERS_MAX,
  HOST_LANS_MAX,
  JOB_TEXT_MAX,
  SAMPLE_JOBS_MAX,
  SAMPLE_VMS_MAX,
  SITE_LINKS_MAX,
  SITE_PEERS_MAX,
  TREND_DAYS,
  UNPROTECTED_WHY_MAX,
  VOTERS_MAX,
  DEVICE_TEXT_MAX,
  HOST_DEVICES_MAX,
  HOST_POOLS_MAX,
} from '../limits.ts'
import {
  boolean,
  clipped,
  integer,
  known,
  list,
  looseList,
  number,
  type Of,
  optional,
  record,
  text,
} from '../shape.ts'
import { COPY_STATES } from '../pairs.ts'
import { TAKEOVER_KINDS } from '../points.ts'
import { HEALTH_STATES } from '../health.ts'
import { PURPOSES_MAX } from '../traffic.ts'
import { fleetReport } from '../fleets.ts'

export const siteTopic = (mesh: string, site: string): string => `/godwit/${mesh}/site/${site}/1`
export const meshTopic = (mesh: string): string => `/godwit/${mesh}/sites/1`
/** Of compact-digest.ts. */
export const compactTopic = (mesh: string): string => `/godwit/${mesh}/sites/2`

const counter = integer(0, 2 ** 53 - 1)
const share = number(0, 1)

/**
 * Linux's pressure stall information: the part of the last 10 s in which some, or all, tasks waited for the resource.
 */
const pressure = record({ some: share, full: optional(share) })

const deviceFault = record({ device: text(63), why: clipped(DEVICE_TEXT_MAX) })

/** What guests can have on a host. Absent in the messages of versions that know machine layout 1 alone. */
const abilities = record({
  machines: list(integer(1, 255), 16),
  uefi: boolean,
  /** Whether guests can have a CPU of the level x86-64-v2. */
  v2: boolean,
  /** The CPU levels that guests can have, the highest last. Absent in versions without machine layout 3. */
  cpuLevels: optional(looseList(text(32), 16)),
  bridges: looseList(text(15), HOST_BRIDGES_MAX),
  /** Those of them that keep VLANs apart. */
  vlans: looseList(text(15), HOST_BRIDGES_MAX),
  /** Its named devices that no guest can have now. */
  deviceFaults: optional(looseList(deviceFault, HOST_DEVICES_MAX)),
  /** Of the host, as `uname -m` prints it. Absent in versions without rules of placement. */
  arch: optional(text(16)),
  /** Architectures of guests, `arm64-uefi`, `secure-boot` and `tpm`. Absent in versions that have only `x86-64`. */
  hardware: optional(looseList(text(32), 16)),
  /** `lacks`: `root`, or packages. `lans`: its IPv4 addresses with their prefixes. Absent in versions without networks. */
  networks: optional(record({ lacks: looseList(text(32), 16), lans: looseList(text(18), HOST_LANS_MAX) })),
  /** Its drivers besides QEMU. `lacks`: why one can start nothing now. */
  runtimes: optional(looseList(record({ name: text(32), lacks: optional(text(800)) }), 32)),
  /** `bytes`: its capacity, which is a part of the host's. `fault`: why it takes no disks now. */
  pools: optional(
    looseList(record({ name: text(32), bytes: counter, fault: optional(clipped(200)) }), 2 * HOST_POOLS_MAX),
  ),
  /** Pools that use the capacity of the pool `with`. Earlier versions do not see them, and so count their VMs in the data folder. */
  sharedPools: optional(
    looseList(record({ name: text(32), with: text(32), fault: optional(clipped(200)) }), HOST_POOLS_MAX),
  ),
  /** The names of its folders that containers may mount. */
  folders: optional(looseList(text(32), HOST_FOLDERS_MAX)),
})

/** The first of a host's routers that fails. */
const routerFault = record({ network: text(64), why: text(400) })

/** The path of a host's folder of disks, while that is not the one that it had. */
const unknownDisksFolder = clipped(400)

/** The first of a host's pools that is away, or else full. `stops`: its VMs by name, and the store. `link` gives up one that is away. */
const poolFault = record({
  pool: text(32),
  path: clipped(400),
  why: clipped(200),
  stops: clipped(400),
  link: clipped(400),
})

/** The first of a host's pools that lies on the file system of the pool `with`, until an operator makes the file `mark`. */
const unmountedPool = record({ pool: text(32), path: clipped(400), with: text(32), mark: clipped(400) })

/** What needs chunks that the host's disk has damaged. `point`: the name of a snapshot, or else the id. `others`: images and the like. */
const damage = record({
  vms: looseList(name, DAMAGE_NAMES_MAX),
  vmsTotal: counter,
  points: looseList(record({ vm: name, point: clipped(128) }), DAMAGE_NAMES_MAX),
  pointsTotal: counter,
  others: looseList(clipped(160), DAMAGE_NAMES_MAX),
})

/** One of a host's `hostChecks`, with the first line of its output. `unknown`: the program could not tell. */
const failedCheck = record({
  name: text(32),
  state: known('warning', 'critical', 'unknown'),
  why: clipped(160),
})
const failedChecks = looseList(failedCheck, HOST_CHECKS_MAX)

/** A recent crash of a peer, or a bug that has repeated. */
const bug = record({ kind: known('crash', 'repeated'), why: clipped(200), atMs: counter })

/** Measurements of a host. */
const measured = {
  cpus: integer(0, 65_536),
  /** The busy part of all CPUs since the previous sample. */
  cpuLoad: share,
  loadAverage: list(number(0, 1_000_000), 3),
  memoryTotalBytes: counter,
  memoryUsedBytes: counter,
  diskTotalBytes: counter,
  diskFreeBytes: counter,
  /** Since the machine booted, over all external interfaces. */
  receivedBytes: counter,
  sentBytes: counter,
  cpuPressure: optional(pressure),
  memoryPressure: optional(pressure),
  ioPressure: optional(pressure),
  /** When the machine booted, by its own wall clock; 0 when that is unknown. */
  bootMs: counter,
  abilities: optional(abilities),
}
const hostSample = record(measured)

/** What is exchanged with another site. Absent in the first release. */
const links = looseList(
  record({
    site: siteId,
    rttMs: optional(number(0, 1_000_000)),
    /** The lost part of the packets that the author's side sends. */
    loss: optional(share),
    sentBytesPerS: counter,
    receivedBytesPerS: counter,
    /** The highest rate in either direction since the author's start. */
    mostBytesPerS: counter,
  }),
  SITE_LINKS_MAX,
)
/** Of the file system with the data folder, from the host's history. */
const diskTrend = record({
  /** Thousandths in use on each of the last days before today, the newest last. */
  daily: looseList(integer(0, 1_000), TREND_DAYS),
  /** Growth a day, while it is known. */
  growthBytes: optional(number(-(2 ** 53), 2 ** 53)),
  /** When it is full, by the host's wall clock; absent unless that is soon. */
  fullMs: optional(counter),
})

const VM_STATES = [
  'running',
  'paused',
  'asleep',
  'stopped',
  'starting',
  'stopping',
  'moving',
  'fetching',
  'failed',
  'unknown',
] as const
const vmState = known('unknown', ...VM_STATES)

/** What is unusual about a VM. */
const vmMarks = {
  /** A step of its host takes much longer than it should. */
  slow: optional(boolean),
  /** Its host does not find the disks that it had. `hasPoint`: the host holds a recovery point. */
  lacksDisks: optional(record({ hasPoint: boolean })),
  /** Its QEMU runs as root. */
  asRoot: optional(boolean),
  /** Its guest runs without this device. */
  deviceFault: optional(deviceFault),
  /** The size of its guest, while another one waits for the next start. */
  runsWith: optional(record({ cpus: integer(0, 65_536), memoryMiB: counter })),
  /** The time of its newest recovery point that another peer holds, by its host's clock. ISO 8601. */
  safeAt: optional(text(32)),
  /** Its scheduled backups fail, or the last drill of one has. */
  backupFault: optional(
    record({
      kind: known('backup', 'drill'),
      why: clipped(UNPROTECTED_WHY_MAX),
      to: optional(clipped(4_096)),
      via: optional(clipped(128)),
    }),
  ),
  /** A replica is late, or no points are made. */
  unprotected: optional(record({ kind: known('late', 'paused'), why: clipped(UNPROTECTED_WHY_MAX) })),
  /** It was taken from a lost host a short time ago. Times in ISO 8601. */
  takeover: optional(
    record({ from: text(128, 0), how: known(...TAKEOVER_KINDS), at: text(32), stateAt: text(32) }),
  ),
  /** Its synchronous copy, the host of that, and why it is not armed. */
  copy: optional(
    record({
      state: known(...COPY_STATES),
      at: text(64, 0),
      why: clipped(UNPROTECTED_WHY_MAX),
      isAutomatic: optional(boolean),
      since: optional(text(32)),
    }),
  ),
  /** What its checks and its watchdog say, and how often it was restarted for that. */
  health: optional(
    record({
      state: known(...HEALTH_STATES),
      why: clipped(UNPROTECTED_WHY_MAX),
      restarts: integer(0, 2 ** 32),
    }),
  ),
}

const sampledVm = record({
  id: vmId,
  name,
  state: vmState,
  epoch: text(64),
  why: clipped(200),
  ...vmMarks,
  cpuSeconds: number(0, 2 ** 53),
  memoryBytes: counter,
  diskReadBytes: counter,
  diskWrittenBytes: counter,
})

/** Orders the messages of an author: by `life`, then by `sequence`. */
const author = {
  author: peerId,
  /** Identifies the author's process: grows with each start, as far as its clock does. */
  life: integer(0, 2 ** 48),
  sequence: counter,
  /** The author's wall clock at the time of sending: a host with a wrong clock finds out by comparing. */
  wallMs: optional(counter),
}

export const sample = codec(
  'sample',
  record({
    ...author,
    site: siteId,
    version: clipped(64),
    driver: clipped(16),
    /** Its guests are emulated, or cannot run, although no operator has configured that. */
    lacksKvm: optional(boolean),
    routerFault: optional(routerFault),
    unknownDisksFolder: optional(unknownDisksFolder),
    poolFault: optional(poolFault),
    unmountedPool: optional(unmountedPool),
    damage: optional(damage),
    failedChecks: optional(failedChecks),
    bug: optional(bug),
    ...measured,
    links: optional(links),
    diskTrend: optional(diskTrend),
    /** What it has exchanged with other sites in a month (counted from January 1970), in the order of PURPOSES; and its usual rate. */
    traffic: optional(
      record({ month: counter, bytes: looseList(counter, PURPOSES_MAX), bytesPerHour: optional(counter) }),
    ),
    /** It can send alerts, so it may be the one that does for its site. */
    alerts: optional(boolean),
    vmsTotal: integer(0, 65_536),
    /** Absent in the first release. */
    vmsRunning: optional(integer(0, 65_536)),
    vms: looseList(sampledVm, SAMPLE_VMS_MAX),
    /** Summaries of jobs as JSON, in the form of node/rpc/views.ts; the newest first. */
    jobs: looseList(text(JOB_TEXT_MAX), SAMPLE_JOBS_MAX),
  }),
  GOSSIP_BYTES_MAX,
)

const digestedVm = record({
  id: vmId,
  name,
  host: peerId,
  hostName: name,
  project: optional(clipped(63)),
  runtime: optional(clipped(32)),
  isolation: optional(clipped(32)),
  epoch: text(64),
  wanted: known('running', 'stopped'),
  state: vmState,
  /** Why it is not as it is wanted, and the move for which it is down. */
  why: optional(clipped(200)),
  job: optional(clipped(26)),
  deleting: optional(boolean),
  ...vmMarks,
  cpus: integer(0, 65_536),
  memoryMiB: counter,
})

/** A peer of the site. What its sample says is absent while there is none. */
const digestedHost = record({
  id: peerId,
  driver: clipped(16),
  /** What it has for VMs. */
  cpus: integer(0, 65_536),
  memoryMiB: counter,
  vms: integer(0, 65_536),
  version: optional(clipped(64)),
  cpuLoad: optional(share),
  memoryUsed: optional(share),
  diskFreeBytes: optional(counter),
  diskTotalBytes: optional(counter),
  diskTrend: optional(diskTrend),
  lacksKvm: optional(boolean),
  routerFault: optional(routerFault),
  unknownDisksFolder: optional(unknownDisksFolder),
  poolFault: optional(poolFault),
  unmountedPool: optional(unmountedPool),
  damage: optional(damage),
  failedChecks: optional(failedChecks),
  bug: optional(bug),
})

const digestContent = {
  /** The versions that the site's peers run, as far as the author knows; absent in the first release. */
  versions: optional(looseList(clipped(64), DIGEST_VERSIONS_MAX)),
  peers: integer(0, 65_536),
  peersAlive: integer(0, 65_536),
  /** The steps that its leader advises (node/placement/policy/advice.ts). */
  recommended: optional(
    record({ steps: counter, first: clipped(512), accept: clipped(64), held: clipped(128) }),
  ),
  /** One of its peers sends alerts. */
  alerts: optional(boolean),
  cpus: integer(0, 2 ** 32),
  memoryMiB: counter,
  memoryCommittedMiB: counter,
  vmsTotal: integer(0, 2 ** 32),
  vmsRunning: integer(0, 2 ** 32),
  links: optional(links),
  /** The first of them by id. */
  vms: looseList(digestedVm, DIGEST_VMS_MAX),
  /** Absent in the first release. */
  hosts: optional(looseList(digestedHost, SITE_PEERS_MAX)),
  /** The feature level that the site can follow. Absent below FLEETS. */
  level: optional(integer(0, 2 ** 16)),
  /** Voters that do not answer, while the site has no leader. */
  missing: optional(looseList(peerId, VOTERS_MAX)),
  fleets: optional(looseList(fleetReport, FLEETS_MAX)),
  /** The fleets with VMs that are to run and do not, and how many those are. */
  fleetsDown: optional(looseList(record({ name, vms: counter }), FLEETS_MAX)),
}

/** Of compact-digest.ts. */
export const content = codec('digest content', record(digestContent), GOSSIP_BYTES_MAX)

export const digest = codec(
  'digest',
  record({
    ...author,
    site: siteId,
    /** The Raft term in which the author leads the site's group: the digest of a later leader is newer. */
    term: counter,
    ...digestContent,
  }),
  GOSSIP_BYTES_MAX,
)

export type HostSample = Of<typeof hostSample>
export type Abilities = Of<typeof abilities>
export type Sample = ReturnType<typeof sample.decode>
export type Digest = ReturnType<typeof digest.decode>
export type PoolFault = Of<typeof poolFault>
export type UnmountedPool = Of<typeof unmountedPool>
export type StoreDamage = Of<typeof damage>
export type FailedCheck = Of<typeof failedCheck>
