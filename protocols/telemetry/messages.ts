/**
 * Telemetry in two tiers: each host publishes samples on its site's topic, and each site a digest on the mesh's topic.
 * Delivery is best effort, and the newest message counts. It is never replicated through Raft, so it may be out of
 * date.
 *
 * Peers of all versions read the same frames, so a reader skips what it does not know: if it cannot read one VM, it
 * still reads the other VMs.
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
  OFFER_PROJECTS_MAX,
  REPLICA_TARGETS_MAX,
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
  type RecordOf,
  text,
} from '../shape.ts'
import { COPY_STATES } from '../pairs.ts'
import { SITE_FAILOVER_STATES } from '../site-leases.ts'
import { TAKEOVER_KINDS } from '../points.ts'
import { HEALTH_STATES } from '../health.ts'
import { PURPOSES_MAX } from '../traffic.ts'
import { fleetReport } from '../fleets.ts'
import { readCause } from '../causes.ts'

export const siteTopic = (mesh: string, site: string): string => `/godwit/${mesh}/site/${site}/1`
/** Returns the topic for compressed digests (compact-digest.ts). */
export const compactTopic = (mesh: string): string => `/godwit/${mesh}/sites/2`

const counter = integer(0, 2 ** 53 - 1)
const share = number(0, 1)
/** The code of the reason `why` (causes.ts). */
const cause = optional(readCause)

/**
 * Linux's pressure stall information: the part of the last 10 s in which some, or all, tasks waited for the resource.
 */
const pressure = record({ some: share, full: optional(share) })

const deviceFault = record({ device: text(63), why: clipped(DEVICE_TEXT_MAX) })

const offerProjects = looseList(text(63), OFFER_PROJECTS_MAX)

/** The hardware and features that a host can offer to guests. Releases that know only machine layout 1 omit it. */
const abilities = record({
  machines: list(integer(1, 255), 16),
  uefi: boolean,
  /** Whether guests can have a CPU of the level x86-64-v2. */
  v2: boolean,
  /** The CPU levels that guests can have, the highest last. Absent in versions without machine layout 3. */
  cpuLevels: optional(looseList(text(32), 16)),
  bridges: looseList(text(15), HOST_BRIDGES_MAX),
  /** The host's bridges that guests may not join. */
  deniedBridges: optional(looseList(text(15), HOST_BRIDGES_MAX)),
  /** The host's bridges that filter by VLAN. */
  vlans: looseList(text(15), HOST_BRIDGES_MAX),
  /** The host's named devices that cannot currently be given to a guest. */
  deviceFaults: optional(looseList(deviceFault, HOST_DEVICES_MAX)),
  /** The host's architecture, as `uname -m` prints it. Releases without placement rules omit it. */
  arch: optional(text(16)),
  /**
   * The guest architectures that the host supports, and which of `arm64-uefi`, `secure-boot`, `tpm` and `virtiofs` it has. Releases
   * that support only `x86-64` omit it.
   */
  hardware: optional(looseList(text(32), 16)),
  /**
   * The host's support for networks. `lacks` lists missing prerequisites: `root`, or names of packages. `lans` lists
   * the host's IPv4 addresses with their prefixes. Releases without networks omit it.
   */
  networks: optional(record({ lacks: looseList(text(32), 16), lans: looseList(text(18), HOST_LANS_MAX) })),
  /**
   * Set if the host cannot keep guests behind NAT from its loopback with nftables. `whyNoPasst` is set if its VMs cannot
   * use passt instead.
   */
  noNatRule: optional(record({ why: clipped(200), whyNoPasst: optional(clipped(200)) })),
  /** The host's drivers other than QEMU. `lacks` is the reason why a driver cannot currently start guests. */
  runtimes: optional(looseList(record({ name: text(32), lacks: optional(text(800)) }), 32)),
  /**
   * The host's storage pools. `bytes` is a pool's capacity, which is included in the host's capacity. `fault` is the
   * reason why the pool currently accepts no disks.
   */
  pools: optional(
    looseList(record({ name: text(32), bytes: counter, fault: optional(clipped(200)) }), 2 * HOST_POOLS_MAX),
  ),
  /**
   * The storage pools that share the capacity of the pool named in `with`. Earlier versions do not see them, and so
   * count their VMs against the data folder's capacity.
   */
  sharedPools: optional(
    looseList(record({ name: text(32), with: text(32), fault: optional(clipped(200)) }), HOST_POOLS_MAX),
  ),
  /** The names of the host's folders that containers may mount. */
  folders: optional(looseList(text(32), HOST_FOLDERS_MAX)),
  /**
   * The host's folders and devices, each with the projects that may have it. `node` is the file to which a link in
   * `path` leads. Releases that give them to every project omit it.
   */
  offers: optional(
    looseList(
      record({
        name: text(63),
        kind: text(16),
        path: text(1_024),
        node: optional(clipped(DEVICE_TEXT_MAX)),
        projects: offerProjects,
        fault: optional(clipped(DEVICE_TEXT_MAX)),
      }),
      HOST_FOLDERS_MAX + HOST_DEVICES_MAX,
    ),
  ),
  /**
   * The host's LAN. `lacks` says why no guest can be on it, and `projects` lists those whose operators may use it.
   * Releases without NICs of kind `lan` omit it.
   */
  lan: optional(record({ lacks: optional(clipped(300)), isBridge: boolean, projects: offerProjects })),
  /** Why the host cannot filter the NICs on its bridges. */
  noFilter: optional(clipped(200)),
  /** The part of the host's memory capacity that new and growing VMs must leave free. */
  reservedMemoryMiB: optional(counter),
})

/** The first failing router of a host, with its network and the reason. */
const routerFault = record({ network: text(64), why: text(400) })

/**
 * The path of a host's disks folder, reported while the folder at that path is not the folder that the host used
 * before.
 */
const unknownDisksFolder = clipped(400)

/** Why a host cannot write to its data folder. `failing` includes a read-only file system and I/O errors. */
const writeFault = record({ kind: known('failing', 'full', 'hanging', 'inodes'), why: clipped(400) })

/**
 * A host's first pool that is missing, or else its first full pool. `stops` names the affected VMs, and the chunk store
 * if it is affected. `link` is the file that an operator deletes to give up a missing pool.
 */
const poolFault = record({
  pool: text(32),
  path: clipped(400),
  why: clipped(200),
  cause,
  stops: clipped(400),
  link: clipped(400),
})

/**
 * A host's first pool that seems not to be mounted, because it lies on the file system of the pool `with`. It is
 * reported until an operator creates the file `mark`.
 */
const unmountedPool = record({ pool: text(32), path: clipped(400), with: text(32), mark: clipped(400) })

/** A host's first pool whose file system lacks features that Godwit needs (protocols/pools.ts). */
const limitedPool = record({ pool: text(32), path: clipped(400), lacks: looseList(text(32), 16) })

/**
 * The VMs and recovery points that need chunks which are damaged on the host's disk. `point` is a snapshot's name, or
 * else the recovery point's id. `others` lists images and other users of those chunks.
 */
const damage = record({
  vms: looseList(name, DAMAGE_NAMES_MAX),
  vmsTotal: counter,
  points: looseList(record({ vm: name, point: clipped(128) }), DAMAGE_NAMES_MAX),
  pointsTotal: counter,
  others: looseList(clipped(160), DAMAGE_NAMES_MAX),
})

/**
 * A failing check from a host's `hostChecks`, with the first line of its output. The state `unknown` means that the
 * check program could not determine a result.
 */
const failedCheck = record({
  name: text(32),
  state: known('warning', 'critical', 'unknown'),
  why: clipped(160),
})
const failedChecks = looseList(failedCheck, HOST_CHECKS_MAX)

/** A recent crash of a peer, or a bug that has repeated. */
const bug = record({ kind: known('crash', 'repeated'), why: clipped(200), atMs: counter })

/** The faults that a host reports in its sample, and that its site's digest repeats. */
const hostFaults = {
  routerFault: optional(routerFault),
  unknownDisksFolder: optional(unknownDisksFolder),
  writeFault: optional(writeFault),
  poolFault: optional(poolFault),
  unmountedPool: optional(unmountedPool),
  limitedPool: optional(limitedPool),
  damage: optional(damage),
  failedChecks: optional(failedChecks),
  bug: optional(bug),
}

/** Measurements of a host. */
const measured = {
  cpus: integer(0, 65_536),
  /** The fraction of the time for which all CPUs together were busy since the previous sample. */
  cpuLoad: share,
  loadAverage: list(number(0, 1_000_000), 3),
  memoryTotalBytes: counter,
  memoryUsedBytes: counter,
  diskTotalBytes: counter,
  diskFreeBytes: counter,
  /** The bytes received and sent over all external interfaces since the machine booted. */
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

/** The traffic and link quality to each other site. The first release omits it. */
const links = looseList(
  record({
    site: siteId,
    rttMs: optional(number(0, 1_000_000)),
    /** The fraction of the packets from the publishing peer's side of the link that are lost. */
    loss: optional(share),
    sentBytesPerS: counter,
    receivedBytesPerS: counter,
    /** The highest rate in either direction since the publishing peer started. */
    mostBytesPerS: counter,
  }),
  SITE_LINKS_MAX,
)
/** The usage trend of the file system that holds the data folder, computed from the host's history. */
const diskTrend = record({
  /** The used space in thousandths on each of the last days before today, oldest first. */
  daily: looseList(integer(0, 1_000), TREND_DAYS),
  /** The growth of the used space per day, if it is known. */
  growthBytes: optional(number(-(2 ** 53), 2 ** 53)),
  /**
   * The time at which the file system is predicted to be full, by the host's wall clock. It is set only if that is
   * soon.
   */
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

/** The fields that flag unusual conditions of a VM. Each has a row in node/vm/vm-marks.ts. */
const vmMarks = {
  /** The cause of the VM's `why`. */
  cause,
  /** Whether an operation of the host on this VM is taking much longer than it should. */
  slow: optional(boolean),
  /** Set if the VM's disks are missing from its host. `hasPoint` says whether the host holds a recovery point of the VM. */
  lacksDisks: optional(record({ hasPoint: boolean })),
  /** Whether the VM's QEMU process runs as root. */
  asRoot: optional(boolean),
  /** Set if the VM's owner accepts that it has no copy. */
  expendable: optional(boolean),
  /** Why the guest can reach its host's loopback: `until-restart`, `host-lacks`, or a code of a later release. */
  loopbackOpen: optional(text(32)),
  /** A device that the VM should have, but without which its guest is running. */
  deviceFault: optional(deviceFault),
  /** The CPUs and memory of the running guest, while a different size waits for the next start. */
  runsWith: optional(record({ cpus: integer(0, 65_536), memoryMiB: counter })),
  /** The limits of a container that are no whole numbers. 0 means that it has no such limit. */
  limits: optional(record({ cpus: number(0, 65_536), memoryMiB: counter })),
  /** The time at which Linux last killed a process of a container for lack of memory, in ISO 8601. It is kept for a day. */
  outOfMemoryAt: optional(text(32)),
  /** The time of the VM's newest recovery point that another peer holds, in ISO 8601 by the clock of the VM's host. */
  safeAt: optional(text(32)),
  /** The VM's newest replica at each holder, and its newest scheduled backup in each repository (node/vm/protection/loss.ts). */
  copies: optional(
    looseList(
      record({
        kind: known('backup', 'replica'),
        holder: peerId,
        atMs: counter,
        /** Whether the VM has been off since that point. */
        isCurrent: optional(boolean),
        /** The time of the last drill in a backup's repository, unless that drill has failed. */
        drilledMs: optional(counter),
        /** Whether the copy is in a bucket, and so on no host. */
        isRemote: optional(boolean),
        /** Whether it cannot be confirmed at present, as after a restart, or while a repository has a fault. */
        isUnconfirmed: optional(boolean),
      }),
      2 * REPLICA_TARGETS_MAX,
    ),
  ),
  /** Set if a replica has failed the last drill of a recovery at the site `to`. */
  replicaFault: optional(record({ why: clipped(UNPROTECTED_WHY_MAX), to: clipped(128) })),
  /** Set if the last drill has restored the VM, but has not seen it boot. */
  bootUnseen: optional(boolean),
  /** Set if the VM's last backup, verification or restore drill has failed. */
  backupFault: optional(
    record({
      kind: known('backup', 'drill', 'verify'),
      why: clipped(UNPROTECTED_WHY_MAX),
      cause,
      to: optional(clipped(4_096)),
      via: optional(clipped(128)),
    }),
  ),
  /** Set if a replica of the VM is late, or no recovery points are being made. */
  unprotected: optional(record({ kind: known('late', 'paused'), why: clipped(UNPROTECTED_WHY_MAX), cause })),
  /** Set while the disks of a VM that has started early are being downloaded. `stalled` says why nothing arrives. */
  incomplete: optional(
    record({
      doneBytes: counter,
      totalBytes: counter,
      leftMs: optional(counter),
      stalled: optional(clipped(UNPROTECTED_WHY_MAX)),
      /** Whether the download has stalled because the host's disk or its quota for images is full. */
      isFull: optional(boolean),
    }),
  ),
  /** Set if the VM was recently taken over from a lost host. The times are in ISO 8601. */
  takeover: optional(
    record({ from: text(128, 0), how: known(...TAKEOVER_KINDS), at: text(32), stateAt: text(32) }),
  ),
  /**
   * The state of the VM's synchronous copy, the host that holds the copy, and the reason why the VM is not armed for
   * automatic failover.
   */
  copy: optional(
    record({
      state: known(...COPY_STATES),
      /** The name of the standby, or empty if there is none. */
      at: text(64, 0),
      why: clipped(UNPROTECTED_WHY_MAX),
      cause,
      isAutomatic: optional(boolean),
      /** The time since which the copy has not met the VM's spec. It is absent for the first seconds, which are no problem. */
      since: optional(text(32)),
    }),
  ),
  /** The result of the VM's health checks and watchdog, and the number of restarts that they have caused. */
  health: optional(
    record({
      state: known(...HEALTH_STATES),
      why: clipped(UNPROTECTED_WHY_MAX),
      restarts: integer(0, 2 ** 32),
    }),
  ),
  /** The state of a VM with `failover: site`, the holder that may take it over, and the reason why it is not armed. */
  siteFailover: optional(
    record({
      state: known(...SITE_FAILOVER_STATES),
      at: text(128, 0),
      why: clipped(UNPROTECTED_WHY_MAX),
      cause,
      /** The time since which the VM has waited or has not been armed. It is absent for the first seconds. */
      since: optional(text(32)),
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

/**
 * The fields that order the messages of an author: first `life`, which identifies the author's process, then
 * `sequence`.
 */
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
    /**
     * Whether the host lacks KVM although no operator has configured emulation. Its guests are then emulated, or cannot
     * run.
     */
    lacksKvm: optional(boolean),
    ...hostFaults,
    ...measured,
    links: optional(links),
    diskTrend: optional(diskTrend),
    /**
     * The bytes that the host has exchanged with other sites in one month, in the order of PURPOSES, and its usual
     * rate. `month` counts from January 1970.
     */
    traffic: optional(
      record({ month: counter, bytes: looseList(counter, PURPOSES_MAX), bytesPerHour: optional(counter) }),
    ),
    /** Whether the peer can send alerts, and so may be chosen to send the alerts of its site. */
    alerts: optional(boolean),
    vmsTotal: integer(0, 65_536),
    /** The number of running VMs. */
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
  /** The reason why the VM is not in its wanted state. `job` is the move because of which the VM is down. */
  why: optional(clipped(200)),
  job: optional(clipped(26)),
  deleting: optional(boolean),
  ...vmMarks,
  cpus: integer(0, 65_536),
  memoryMiB: counter,
})

/** A peer of the site. The fields that come from the peer's sample are absent while there is no sample. */
const digestedHost = record({
  id: peerId,
  driver: clipped(16),
  /** The CPUs and memory that the host offers to VMs. */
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
  ...hostFaults,
})

const digestContent = {
  /** The versions that the site's peers run, as far as the author knows; absent in the first release. */
  versions: optional(looseList(clipped(64), DIGEST_VERSIONS_MAX)),
  peers: integer(0, 65_536),
  peersAlive: integer(0, 65_536),
  /** The placement steps that the site's leader recommends (node/placement/policy/advice.ts). */
  recommended: optional(
    record({ steps: counter, first: clipped(512), accept: clipped(64), held: clipped(128) }),
  ),
  /** Whether a peer of the site sends alerts. */
  alerts: optional(boolean),
  cpus: integer(0, 2 ** 32),
  memoryMiB: counter,
  memoryCommittedMiB: counter,
  vmsTotal: integer(0, 2 ** 32),
  vmsRunning: integer(0, 2 ** 32),
  links: optional(links),
  /** The site's VMs in order of their ids, cut off at the limit. */
  vms: looseList(digestedVm, DIGEST_VMS_MAX),
  /** The peers of the site. The first release omits them. */
  hosts: optional(looseList(digestedHost, SITE_PEERS_MAX)),
  /** The highest feature level that the site can follow. It is absent below the level FLEETS. */
  level: optional(integer(0, 2 ** 16)),
  /** Voters that do not answer, while the site has no leader. */
  missing: optional(looseList(peerId, VOTERS_MAX)),
  fleets: optional(looseList(fleetReport, FLEETS_MAX)),
  /** The fleets that have VMs which should run but do not, each with the number of such VMs. */
  fleetsDown: optional(looseList(record({ name, vms: counter }), FLEETS_MAX)),
}

/** The codec of the part of a digest that compact-digest.ts compresses. */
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
export type SentMarks = RecordOf<typeof vmMarks>
export type Sample = ReturnType<typeof sample.decode>
export type Digest = ReturnType<typeof digest.decode>
export type WriteFault = Of<typeof writeFault>
export type PoolFault = Of<typeof poolFault>
export type LimitedPool = Of<typeof limitedPool>
export type UnmountedPool = Of<typeof unmountedPool>
export type StoreDamage = Of<typeof damage>
export type FailedCheck = Of<typeof failedCheck>
