/**
 * The answers of a peer: one schema for each kind, used by the CLI (`-o json`), the status endpoint and its OpenAPI document.
 * Fields never change their meaning within SCHEMA_VERSION.
 */
import { z } from 'zod'
import { CONTAINER_ARCHS, DIGEST } from '../../storage/images/container-settings.ts'
import { STALE_MS } from '../../protocols/limits.ts'
import { MEASURES } from './history-tiers.ts'
import { SITE_FAILOVER_STATES } from '../../protocols/site-leases.ts'
import { COPY_STATES } from '../../protocols/pairs.ts'
import { TAKEOVER_KINDS } from '../../protocols/points.ts'
import { HEALTH_STATES } from '../../protocols/health.ts'
import { ROLES } from '../state/access/rights.ts'
import { LOSS_KINDS } from '../vm/protection/loss.ts'
import { plainName } from '../vm/spec/spec-devices.ts'
import { choiceView } from './choice-view.ts'
import { JOB_KINDS, type JobKind } from './job-kinds.ts'
import { causeView } from './cause-view.ts'

/**
 * Makes a field optional, with the TypeScript type of `exactOptional`. A real `exactOptional` field would be listed as
 * required in the OpenAPI document.
 */
const exactly = <T extends z.ZodType>(schema: T) => schema.optional() as unknown as z.ZodExactOptional<T>

export const SCHEMA_VERSION = 1

const age = z
  .number()
  .min(0)
  .describe('age of a value that came by gossip; 0 for values that this peer knows itself')
const outOfSightSince = z
  .string()
  .nullable()
  .describe('when it stopped answering; null while it answers, or that is not known yet')
const stale = z.boolean().describe(`older than ${STALE_MS} ms, and a newer report is overdue`)

/**
 * Repeats ambiguous peer names as site/name, because a peer's name is unique only in its site. Tables show these
 * values; JSON and CSV keep the plain names.
 */
export const withSite = z
  .record(z.string(), z.union([z.string(), z.array(z.string())]))
  .optional()
  .describe(
    'only if several sites have a peer of a name in this item: the fields that name peers again, with site/name for it',
  )

export const peerView = z.object({
  id: z.string(),
  name: z.string(),
  site: z.string(),
  self: z.boolean(),
  state: z.enum(['alive', 'suspect', 'unreachable', 'lost', 'unknown', 'asleep']),
  unaccepted: z.literal(true).optional().describe('its site names signers, and does not have it as a host'),
  joinedAt: z.string().optional().describe('missing for a founder, and if it joined before feature level 36'),
  wakeTested: z
    .boolean()
    .optional()
    .describe(
      'its last wake has succeeded, so a policy may put it to sleep; missing before its first sleep, and at other sites',
    ),
  connected: z
    .boolean()
    .describe('requests reach it; with another site the connection may be made on demand'),
  path: z
    .enum(['direct', 'relay'])
    .nullable()
    .describe('null without an open connection, and for the peer itself'),
  rttMs: z.number().nullable(),
  addresses: z.array(z.string()),
  driver: z.string(),
  witness: z.boolean().optional().describe('it only votes in its site, and gets no VM, copy or replica'),
  lacksKvm: z
    .boolean()
    .optional()
    .describe('true if its guests are emulated, or cannot run, although no operator has configured that'),
  bug: z
    .object({ kind: z.enum(['crash', 'repeated']), why: z.string(), atMs: z.number() })
    .optional()
    .describe('a crash of its peer, or a bug that has repeated, within the last day'),
  unknownDisksFolder: z
    .string()
    .optional()
    .describe('the path of its folder of disks, while that is not the one that it had'),
  writeFault: z
    .object({ kind: z.string(), why: z.string() })
    .optional()
    .describe('why it cannot write to its data folder; the kind is failing, full, hanging or inodes'),
  poolFault: z
    .object({
      pool: z.string(),
      path: z.string(),
      why: z.string(),
      cause: causeView.optional(),
      stops: z.string(),
      link: z.string(),
    })
    .optional()
    .describe('a pool that is missing, hangs or is nearly full, and the VMs that it stops'),
  unmountedPool: z
    .object({ pool: z.string(), path: z.string(), with: z.string(), mark: z.string() })
    .optional()
    .describe('a pool on the file system of another one, and the file that would say that this is meant'),
  limitedPool: z
    .object({ pool: z.string(), path: z.string(), lacks: z.array(z.string()) })
    .optional()
    .describe('a pool whose file system lacks locks, hard-links, sparse-files, hole-punching or owners'),
  damage: z
    .object({
      vms: z.array(z.string()),
      vmsTotal: z.number(),
      points: z.array(z.object({ vm: z.string(), point: z.string() })),
      pointsTotal: z.number(),
      others: z.array(z.string()),
    })
    .optional()
    .describe('the first VMs, recovery points and images that need data which its disk has damaged'),
  failedChecks: z
    .array(z.object({ name: z.string(), state: z.string(), why: z.string() }))
    .optional()
    .describe('its hostChecks that do not pass; the state is warning, critical or unknown'),
  routerFault: z
    .object({ network: z.string(), why: z.string() })
    .optional()
    .describe('a network whose router fails on this host'),
  cpus: z.number(),
  memoryMiB: z.number(),
  memoryReservedMiB: z
    .number()
    .optional()
    .describe('kept free for the VMs that it takes over; missing if none, and for peers of other sites'),
  cpuLoad: z.number().nullable().describe('0..1'),
  memoryUsed: z.number().nullable().describe('0..1'),
  diskFreeBytes: z.number().nullable(),
  diskBytes: z
    .number()
    .nullable()
    .describe('size of the file system with its data folder; null while unknown, like the next three'),
  diskUsedDaily: z
    .array(z.number())
    .describe('percent of it in use on each of up to 15 days; the last one is the current value'),
  diskGrowthBytes: z.number().nullable().describe('growth a day, by trend'),
  diskFullAt: z.iso
    .datetime()
    .nullable()
    .describe('when it will be full by trend; null unless that is within a week'),
  vms: z.number(),
  version: z.string(),
  labels: z.record(z.string(), z.string()),
  draining: z.boolean().describe('being prepared for maintenance: gets no votes and no new VMs'),
  roles: z
    .array(z.string())
    .describe('its roles in the Raft groups of the answering peer: voter mesh, learner site/x'),
  reported: z
    .boolean()
    .describe('whether its site has published cpus, memoryMiB and vms; otherwise they are unknown, and 0'),
  outOfSightSince,
  ageMs: age,
  stale,
})

const metered = z.literal(true).optional().describe('the site pays for each byte to other sites')

const budget = z
  .object({
    bytes: z.number(),
    state: z
      .enum(['enough', 'short', 'low', 'spent'])
      .describe(
        'short: by the forecast it ends before the month; low: 80 % are used; spent: bulk data waits',
      ),
    renewsAt: z.string().describe('when the next month begins'),
    overdrawsUntil: z.string().nullable().describe('until when an operator lets bulk data exceed it'),
  })
  .optional()
  .describe('the monthly budget of the site')

export const limitedView = z
  .object({
    grants: z.array(z.object({ role: z.string(), site: z.string() })).describe('its roles at other sites'),
    networks: z.array(z.string()),
  })
  .optional()
  .describe('what a limited site has beyond itself; absent: it is trusted')

export const unconfirmedView = z.object({
  generation: z.string(),
  by: z.string().describe('the first peer that has told of it'),
})

export const siteView = z.object({
  id: z.string(),
  name: z.string(),
  self: z.boolean(),
  peers: z.number(),
  peersAlive: z.number(),
  peersAsleep: z.number().optional().describe('missing if none'),
  vms: z.number(),
  vmsRunning: z.number(),
  memoryMiB: z.number(),
  memoryCommittedMiB: z.number(),
  versions: z
    .array(z.string())
    .describe('versions of godwit on its peers, the most common first; empty while unknown'),
  reported: z
    .boolean()
    .describe('whether the site has published VMs and memory; otherwise they are unknown, and 0'),
  outOfSightSince,
  leaderless: z.boolean().optional().describe('another site reports that it has no leader'),
  missingVoters: z
    .array(z.string())
    .describe(
      'unreachable hosts without which the site has no majority; empty also if this peer cannot tell',
    ),
  limited: limitedView,
  metered,
  budget,
  ageMs: age,
  stale,
})

export const linkView = z.object({
  a: z.string().describe('name of a site'),
  b: z.string().describe('name of another one, later in the alphabet'),
  state: z.enum(['up', 'down']),
  since: z.string().nullable().describe('when it went down'),
  rttMs: z.number().nullable().describe('round-trip time'),
  loss: z
    .number()
    .nullable()
    .describe('0 to 1: packets that TCP sends again, in the worse direction; null while unknown'),
  aToB: z.number().describe('disks, images and memory, in bit/s; not what peers tell each other'),
  bToA: z.number().describe('the same in the other direction'),
  limit: z
    .number()
    .nullable()
    .describe('configured bit/s of the busier direction, or else the most that was seen; null while unknown'),
  ageMs: age,
  stale,
})

export const roundTripView = z.object({
  from: z.string().describe('name of a site'),
  to: z.string().describe('name of another one, later in the alphabet'),
  ms: z.number().describe('round trip between their nearest peers'),
  loss: z.number().nullable().describe('0 to 1: lost packets, in the worse direction; null while unknown'),
})

export const problemView = z.object({
  level: z.enum(['act', 'watch']).describe('act: to be done now; watch: it needs no action, or can wait'),
  kind: z.string().describe('the same for all problems of this kind'),
  title: z.string(),
  text: z.string(),
  since: z.string().nullable(),
  due: z.string().nullable().describe('when it will happen unless an operator acts'),
  on: z.string().describe('host on which to type the command; empty for any'),
  next: z.array(z.string()).describe('the words of the command'),
  does: z.string().describe('what the command is good for, after "to"'),
  vms: z.array(z.string()).optional().describe('all its VMs as site/name, if several; texts name only a few'),
  withSite,
})

const loss = z.object({
  kind: z.enum(LOSS_KINDS),
  at: z.string().optional().describe('the time of the state from which it would come back'),
  from: z.enum(['standby', 'replica', 'backup']).optional(),
  wasCurrent: z
    .boolean()
    .optional()
    .describe("that copy had the VM's last state when its host last reported"),
})

export const vmView = z.object({
  id: z.string(),
  name: z.string(),
  site: z.string(),
  project: z.string().optional().describe('default when absent'),
  runtime: z.string().optional().describe('container, or the name of a driver program; qemu when absent'),
  isolation: z.string().optional().describe('vm for a container that runs as a small VM'),
  host: z.string().describe('name of its peer'),
  hostId: z.string(),
  epoch: z.string().describe('epoch of its grant, E.s'),
  wanted: z.enum(['running', 'stopped']),
  state: z.enum([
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
  ]),
  why: z.string().describe('why it is not in the wanted state'),
  cause: causeView.optional(),
  slow: z.boolean().optional().describe('a step of its host takes much longer than it should; why names it'),
  lacksDisks: z
    .object({ hasPoint: z.boolean() })
    .optional()
    .describe('its host does not find the disks that it had; hasPoint: the host holds a recovery point'),
  deviceFault: z
    .object({ device: z.string(), why: z.string() })
    .optional()
    .describe('its guest runs without this device'),
  asRoot: z.boolean().optional().describe('its QEMU runs as root; `godwit doctor` on its host says why'),
  loopbackOpen: z
    .string()
    .optional()
    .describe("why its guest can reach the host's loopback: `until-restart` or `host-lacks`"),
  safeAt: z
    .string()
    .optional()
    .describe('time of its newest recovery point that a holder of its replicas has'),
  copies: z
    .array(
      z.object({
        kind: z.enum(['replica', 'backup']),
        holder: z.string(),
        atMs: z.number(),
        isCurrent: z.boolean().optional(),
        drilledMs: z.number().optional(),
        isRemote: z.boolean().optional(),
        isUnconfirmed: z.boolean().optional(),
      }),
    )
    .optional()
    .describe('its newest replicas and scheduled backups, as its host last reported them'),
  loss: z
    .object({ host: loss, site: loss })
    .optional()
    .describe(
      'what it would lose with its host, and with its site; backups that were made by hand do not count',
    ),
  deleting: z.boolean().optional().describe('its deletion has begun'),
  backupFault: z
    .object({
      kind: z.enum(['backup', 'drill', 'verify']),
      why: z.string(),
      cause: causeView.optional(),
      to: z.string().optional(),
      via: z.string().optional(),
    })
    .optional()
    .describe('its last backup, verification or drill has failed'),
  replicaFault: z
    .object({ why: z.string(), to: z.string() })
    .optional()
    .describe('its replica has failed the last drill of a recovery at the site `to`'),
  expendable: z.boolean().optional().describe('as in its spec'),
  bootUnseen: z.boolean().optional().describe('its last drill has restored it, but has not seen it boot'),
  health: z
    .object({ state: z.enum(HEALTH_STATES), why: z.string(), restarts: z.number() })
    .optional()
    .describe(
      'what the checks of its guest say, and how often it was restarted since it was last healthy for long',
    ),
  unprotected: z
    .object({ kind: z.enum(['late', 'paused']), why: z.string(), cause: causeView.optional() })
    .optional()
    .describe('late: a replica is older than its rpo; paused: no recovery points are made'),
  incomplete: z
    .object({
      doneBytes: z.number(),
      totalBytes: z.number(),
      leftMs: z.number().optional(),
      stalled: z.string().optional().describe('why nothing arrives'),
      isFull: z.boolean().optional().describe('its host has no room for more'),
    })
    .optional()
    .describe('it has started early, and has no protection until all data of its disks has arrived'),
  takeover: z
    .object({ from: z.string(), how: z.enum(TAKEOVER_KINDS), at: z.string(), stateAt: z.string() })
    .optional()
    .describe('it was taken from a lost host in the last day, and goes on from its state of stateAt'),
  siteFailover: z
    .object({
      state: z.enum(SITE_FAILOVER_STATES),
      at: z.string().describe('the holder of its replica that takes it over, as site/name'),
      why: z.string().describe('why it is not armed'),
      cause: causeView.optional(),
      since: z.string().optional().describe('since when it has waited or has not been armed, if that lasts'),
    })
    .optional()
    .describe('its spec has `failover: site`'),
  copy: z
    .object({
      state: z.enum(COPY_STATES),
      at: z.string(),
      why: z.string(),
      cause: causeView.optional(),
      isAutomatic: z.boolean().optional().describe('its spec asks for automatic failover'),
      since: z
        .string()
        .optional()
        .describe('since when it is behind, or not armed although automatic; missing in the first seconds'),
    })
    .optional()
    .describe('its synchronous copy, the host that has it, and why the VM is not armed'),
  cpus: z.number(),
  memoryMiB: z.number().describe('as in its spec, like cpus'),
  limits: z
    .object({ cpus: z.number(), memoryMiB: z.number() })
    .optional()
    .describe('of a container with a fraction of a CPU, or without a limit, which is given as 0'),
  outOfMemoryAt: z
    .string()
    .optional()
    .describe('when Linux has last killed a process of this container for lack of memory; kept for a day'),
  runsWith: z
    .object({ cpus: z.number(), memoryMiB: z.number() })
    .optional()
    .describe('the size of its guest, while that of its spec waits for the next start'),
  labels: z
    .record(z.string(), z.string())
    .describe('labels that its host must have; empty for VMs of other sites'),
  job: z.string().describe('id of the job that works on it'),
  cpuSeconds: z.number().nullable(),
  memoryBytes: z.number().nullable(),
  createdAt: z.string().describe('by the clock of the peer that created it'),
  hostState: z
    .enum(['alive', 'suspect', 'unreachable', 'lost', 'unknown', 'removed', 'asleep'])
    .describe('of its peer; removed: no peer of the mesh any more'),
  ageMs: age,
  stale,
})

/** A VM as one peer reports it to another when gossip leaves it out (all-vms.ts). */
export const reportedVm = vmView.omit({
  site: true,
  createdAt: true,
  hostState: true,
  ageMs: true,
  stale: true,
})
export const vmPage = z.object({ vms: z.array(reportedVm), more: z.boolean() })

const catalogWord = z.string().regex(/^[ -~]{1,64}$/)
const cloudImage = z.object({
  name: catalogWord.describe('in the catalog'),
  user: catalogWord.describe('default user of the image'),
  arch: catalogWord,
  firmware: exactly(catalogWord),
  cpuModel: exactly(catalogWord),
})
export type CloudImage = z.infer<typeof cloudImage>

export const imageView = z.object({
  id: z.string(),
  name: z.string(),
  bytes: z.number().describe('size of the disk'),
  dataBytes: z.number().describe('size without zeros'),
  project: z
    .string()
    .optional()
    .describe('of the imported VM whose disk it is; absent: all projects share it'),
  container: exactly(
    z.object({
      arch: z.enum(CONTAINER_ARCHS),
      system: exactly(z.boolean()).describe('it boots its own init'),
      digest: exactly(z.string().regex(DIGEST)).describe('of what it was converted from'),
    }),
  ).describe('absent for the image of a disk'),
  cloud: exactly(cloudImage).describe('absent unless the image comes from `image catalog`'),
  chunks: z.number(),
  missing: z.number().describe('chunks that this peer lacks'),
  counting: z
    .boolean()
    .optional()
    .describe('this peer still counts what it has: chunks, missing, heldBytes and share are 0'),
  usedBy: z
    .array(z.string())
    .describe('VMs of this site that were made from it; after a move, by the name in their spec'),
  pinned: z.boolean().describe('on this peer'),
  copies: z
    .number()
    .optional()
    .describe('how many hosts should keep it; absent without `image pin --copies`'),
  keepers: z.array(z.string()).optional().describe('hosts whose copies count towards `copies`'),
  kept: z.array(z.string()).describe('what uses it on this peer; empty if it may be deleted here'),
  heldBytes: z.number().describe('disk space on this peer; data that images share counts for each'),
  share: z.number().describe('0..1 of its chunks that this peer has'),
  site: z.string().describe('site to which it belongs'),
  published: z
    .array(
      z.object({
        infoHash: z.string(),
        address: z.string().describe('where it is served; empty while it is not served'),
        trackers: z.array(z.string()),
        private: z.boolean(),
        peers: z.number().describe('BitTorrent clients connected'),
        uploadedBytes: z.number().describe('since the start of this peer'),
      }),
    )
    .describe('by this peer, for BitTorrent clients'),
  ageMs: age,
  stale,
})

export const pinView = z.object({
  image: z.string(),
  name: z.string().describe('empty if this site has no name for the image'),
  peer: z.string(),
  pinned: z.boolean(),
  chunks: z.number(),
  missing: z.number().describe('chunks that the peer lacks'),
  released: z
    .array(z.string())
    .optional()
    .describe('hosts that kept it for the pin with --copies that has ended'),
  withSite,
})

/** An image that is pinned on several hosts. */
export const copiesView = z.object({
  id: z.string(),
  name: z.string(),
  site: z.string().describe('site to which it belongs'),
  copies: z.number().describe('how many hosts should keep it'),
  keepers: z.array(z.string()).describe('hosts whose copies count; in a dry run, hosts that would keep it'),
  reasons: z.array(z.string()).describe('why other hosts have no copy that counts'),
  copying: z
    .boolean()
    .optional()
    .describe("whether the holders are changing; absent unless the mesh's leader answers"),
})

/** The disks that a peer keeps of a VM that has moved away. */
export const keptView = z.object({
  name: z.string(),
  vm: z.string(),
  vmName: z.string().optional().describe('missing if this peer does not know it'),
  since: z.string(),
  bytes: z.number().describe('size of its disks'),
  images: z.array(z.string()).describe('images with the same data; empty if unknown'),
  elsewhere: z
    .string()
    .describe('a peer that has the same data; if empty, this may be the only copy, and it stays'),
  withSite,
})

const roomView = z.object({
  usedBytes: z.number().describe('of images and kept disks'),
  keptBytes: z.number().describe('of kept disks alone'),
  reservedBytes: z.number().describe('for downloads in progress'),
  quotaBytes: z.number().nullable().describe('null without a quota'),
  diskFreeBytes: z.number(),
})

export const pruneItem = z.object({
  kind: z
    .enum(['image', 'import', 'chunks'])
    .describe('import: an interrupted one; chunks: all unused chunks, which is the space that is freed'),
  id: z.string(),
  name: z.string(),
  bytes: z.number().describe('data that images share counts for each'),
  frees: z
    .number()
    .optional()
    .describe(
      'of an image or import that is deleted: what no other one uses; data that several of them share counts for the first',
    ),
  drops: z.boolean().describe('is or would be deleted'),
  why: z.string(),
})

export const locationView = z.object({
  peer: z.string(),
  peerId: z.string(),
  site: z.string(),
  self: z.boolean(),
  near: z.boolean().describe('in the site of the answering peer'),
  holds: z
    .enum(['all', 'part', 'nothing', 'unknown'])
    .describe('unknown: it has not answered, or no manifest is known'),
  chunks: z.number().describe('without zeros; an estimate if manifest is false'),
  of: z.number().describe('chunks of the image, without zeros; 0 while unknown'),
  share: z.number().describe('0..1'),
  storedBytes: z.number().describe('their compressed size'),
  manifest: z.boolean().describe('it has the manifest; without it, chunks that it has from other images'),
  why: z.string().describe('why there is no current answer'),
  rttMs: z.number().nullable(),
  ageMs: age,
  stale,
})

export const planView = z.object({
  id: z.string(),
  name: z.string(),
  site: z.string().describe('site to which it belongs; empty if unknown'),
  bytes: z.number().describe('size of the disk'),
  chunks: z.number().describe('chunks to download'),
  contentBytes: z.number().describe('their size'),
  storedBytes: z.number().describe('their compressed size'),
  blockChunks: z
    .number()
    .describe('chunks of which only new blocks are sent, because similar images are here'),
  wireBytes: z.number().describe('bytes to be sent and received'),
  nowhere: z.number().describe('chunks that no reachable peer has; with any, the download cannot finish'),
  manifestBytes: z.number().describe('already received, for the estimate; not in wireBytes'),
  askedBytes: z.number().describe('already sent and received, to measure blocks; not in wireBytes'),
  guessedChunks: z.number().describe('of blockChunks, those whose cost is extrapolated'),
  atMostChunks: z.number().describe('counted as whole chunks, although blocks may suffice'),
  links: z.array(
    z.object({
      site: z.string(),
      near: z.boolean(),
      peers: z.number(),
      chunks: z.number(),
      blockChunks: z.number().describe('of them, those of which only new blocks are sent'),
      wireBytes: z.number().describe('expected'),
      wireBytesMin: z.number().describe('what only this site has'),
      wireBytesMax: z.number().describe('all missing data that this site has'),
    }),
  ),
  silent: z.array(z.string()).describe('peers that did not answer'),
  unable: z.array(z.string()).describe('peers whose version cannot answer'),
  ageMs: age,
  withSite,
})

export const moveWarnings = z
  .array(z.string())
  .optional()
  .describe('what the move breaks, such as the address of a guest on a bridge')

const range = z.object({ low: z.number(), high: z.number() })

export const moveForecast = z.object({
  host: z.string().describe('host that the destination chose'),
  site: z.string().optional().describe('of that host, if the VM would leave its site'),
  wireBytes: z.number().describe('bytes to send and receive'),
  bytesPerSecond: z
    .number()
    .nullable()
    .describe('measured speed of the link; null if there is too little to send, or the test failed'),
  seconds: z.number().nullable().describe('duration of the move'),
  downtimeSeconds: z.number().nullable().describe('of them, those without the guest'),
  ranges: z
    .object({ wireBytes: range, seconds: range.nullable(), downtimeSeconds: range.nullable() })
    .optional()
    .describe('each holds for nine moves in ten; the figures above are the most likely ones'),
  rounds: z.number().optional().describe('how often what the running guest writes to its disks is sent'),
  atOnce: z.number().optional().describe('how many such moves fit side by side without being slower'),
  mode: z.enum(['live', 'warm', 'cold']).optional().describe('live, warm: the guest runs meanwhile'),
  whyCold: z.string().optional().describe('why a running guest is powered off meanwhile'),
  window: z
    .string()
    .optional()
    .describe(
      'the hours that were asked for, with the time zone of the host; waiting for them is not counted',
    ),
  warnings: moveWarnings,
  choice: choiceView.optional(),
})

const jobStep = z.object({
  name: z
    .string()
    .describe(
      'of a move: base, disks, changes or memory; reading or writing, for work on the disks of a host; else the phase',
    ),
  round: z.number().optional().describe('of changes and memory, which a running guest keeps changing'),
  disk: z.number().optional().describe('of a VM with several disks, from 0'),
  doneBytes: z.number(),
  totalBytes: z.number().describe('0 if unknown; of disks, only what the destination lacks'),
})

const planStep = z.object({
  name: z.string().describe('of the VM'),
  typed: z.string().describe('as the command named it'),
  kind: z.string().optional().describe('sleep or wake, of a host; absent for a move'),
  reason: z.string().optional().describe('why the planner has made it'),
  state: z.enum(['pending', 'running', 'done', 'failed', 'cancelled']),
  job: z.string().describe('empty if none has started'),
  code: z.string(),
  error: z.string(),
  forecast: moveForecast.optional(),
  warnings: moveWarnings,
  refusal: z.looseObject({ code: z.string() }).optional().describe('the failure with which it did not start'),
})

export const jobView = z.object({
  id: z.string(),
  kind: z.enum(Object.keys(JOB_KINDS) as [JobKind, ...JobKind[]]),
  subject: z.string().describe('name of the VM, image or drained peer'),
  peer: z
    .string()
    .describe("name of the peer that runs it; of a drain or batch, its site's leader while it runs"),
  state: z
    .enum(['pending', 'running', 'done', 'failed', 'cancelled'])
    .describe('pending: a queued command waits for its site'),
  phase: z.string(),
  reason: z.string().optional().describe('in job show: why the planner has asked for it'),
  error: z.string().describe('why it failed'),
  code: z.string().describe('code of the failure'),
  cause: causeView.optional(),
  next: z.string().optional().describe('command to try after the failure'),
  startedAt: z.string(),
  endedAt: z.string().nullable(),
  doneBytes: z.number().describe('never decreases'),
  totalBytes: z.number().describe('may grow; of a move: the disks, and the memory if it crosses'),
  step: jobStep.nullable().optional().describe('the transfer in progress; null between two'),
  bytesPerSecond: z.number().describe('of the step, over its last 30 s; 0 while nothing arrives'),
  etaSeconds: z.number().nullable().describe('until the end of the step'),
  sources: z.number().describe('peers that send data'),
  logicalBytes: z.number().describe('size of the disks'),
  dedupBytes: z.number().describe('bytes without zeros and without data that the destination has'),
  compressedBytes: z.number().describe('those bytes, compressed'),
  wireBytes: z.number().describe('bytes sent and received'),
  standstillMs: z.number().nullable().describe('downtime of the guest'),
  expectedStandstillMs: z
    .number()
    .nullable()
    .optional()
    .describe('of a move that runs: the expected downtime; null while unknown'),
  standstillRangeMs: range.nullable().optional().describe('holds for nine such moves in ten'),
  result: z.record(z.string(), z.string()),
  site: z.string().optional().describe('of its peer, so the one that a VM leaves; in lists only for moves'),
  fromPeer: z.string().optional(),
  toSite: z.string().optional(),
  toPeer: z.string().optional().describe('empty until the destination has chosen one'),
  waitsFor: z.string().optional().describe('the site that cannot be reached; empty while the move goes on'),
  waitsForBudget: z
    .string()
    .optional()
    .describe('the site whose monthly budget is used up, while the job waits for it'),
  cancelsAt: z.string().nullable().optional().describe('when it is given up if that lasts'),
  window: z
    .string()
    .optional()
    .describe('of a move: the hours in which the guest changes hosts, with the time zone of its host'),
  windowOpensAt: z.string().nullable().optional().describe('when these hours begin; null during them'),
  steps: z
    .array(planStep)
    .optional()
    .describe('of a drain or a batch of moves, in their order; not in lists'),
  recorded: z
    .boolean()
    .optional()
    .describe(
      'a move that is read from the logs, because its peer is away or has no record of it: it has no figures and no endedAt',
    ),
  ageMs: age,
})

export const EVENT_LEVELS = ['debug', 'info', 'warn', 'error'] as const

export const eventView = z.object({
  id: z.string().describe('its position: a stream or a list continues after it'),
  at: z.string().describe('by the clock of its peer'),
  peer: z.string().describe('name of the peer that reports it'),
  peerId: z.string(),
  site: z.string(),
  place: z
    .string()
    .optional()
    .describe('of what that peer has only seen: where it happened, such as site/name of another peer'),
  level: z.enum(EVENT_LEVELS),
  code: z.string().describe('as in docs/reference/events.md'),
  subject: z.object({
    kind: z.string().describe('vm, job, peer, group, image or another thing'),
    name: z.string(),
    id: z.string(),
  }),
  text: z.string().describe('what happened, as a sentence'),
  cause: z.string().describe('why; empty if unknown'),
  params: z
    .record(z.string(), z.union([z.string(), z.number()]))
    .describe('the values in the sentence, and ids'),
  copiedAt: z
    .string()
    .nullable()
    .describe('for an unreachable peer: when its journal was last copied; later events are missing'),
  lateSeconds: z
    .number()
    .optional()
    .describe(
      'for followers: how long ago it happened, if its journal could not be read for more than a minute',
    ),
})

export const journalView = z.object({
  peer: z.string(),
  peerId: z.string(),
  site: z.string(),
  self: z.boolean(),
  copiedAt: z.string().nullable().describe('null for this peer, and for connected ones'),
})

export const journalCheckView = journalView.extend({
  boot: z.number().describe('which start of that peer'),
  entries: z.number().describe('that are as the peer signed them'),
  ok: z.boolean(),
  why: z.string().describe('what is wrong with the first bad entry; empty without one'),
  badIndex: z.number().nullable(),
  badAt: z.string().nullable().describe('null if it cannot be read'),
  badText: z.string(),
})

export const groupView = z.object({
  group: z.string(),
  role: z
    .enum(['leader', 'follower', 'candidate', 'pre-candidate', 'learner', 'outside', 'copy'])
    .describe('of this peer; outside: no member; copy: it keeps a copy of the log of another site'),
  generation: z.number().describe('0 unless the group was recovered'),
  term: z.number(),
  leader: z.string().describe('empty without a leader'),
  source: z.string().describe('name of the peer from which entries come, without a leader'),
  voters: z.array(z.string()),
  learners: z.array(z.string()),
  commit: z.number(),
  applied: z.number(),
  lastIndex: z.number(),
  snapshotIndex: z.number(),
  unwritable: z.string().describe('why the disk cannot write the log'),
  damaged: z.string().describe('when the last damaged log was found, and what was done'),
  level: z.number().describe('feature level of the group'),
  halted: z.string().describe('why this version of godwit cannot apply further entries'),
  rivals: z.string().describe('other generations from the same log, and what happens to them'),
  lag: z.number().describe('committed entries that are not applied yet'),
  missing: z.array(z.string()).describe('unreachable voters, if the group has no quorum'),
  ageMs: age,
  stale: z.boolean().describe('no leader is reachable'),
  withSite,
})

export const cutView = z.object({
  failure: z
    .string()
    .describe('a site, a line that several sites share, long links, or several sites together'),
  sites: z.array(z.string()).describe('names of the sites that it concerns'),
  lost: z.number().describe('voters of the mesh at these sites'),
  voters: z.number().describe('all voters of the mesh'),
  stops: z.boolean().describe('no site could change the mesh meanwhile'),
  result: z.string(),
})

/** One member of a Raft group as its leader sees it, or as the answering peer sees it if there is no leader. */
export const healthView = z.object({
  group: z.string(),
  peer: z.string(),
  peerId: z.string(),
  member: z.string().describe('id of the peer and its incarnation'),
  kind: z
    .enum(['voter', 'outgoing', 'learner', 'copy'])
    .describe('copy: a peer of another site that keeps a copy of the log'),
  role: z.enum(['leader', 'follower', 'unknown']),
  reachable: z.boolean(),
  match: z.number().nullable().describe('last entry that it is known to have; null without a leader'),
  lag: z.number().nullable().describe('entries behind the leader; null also if it needs a snapshot'),
  lastContactMs: z.number().nullable(),
  rttMs: z.number().nullable(),
  level: z.number().nullable().describe('highest feature level that it supports; null without a leader'),
  verdict: z
    .enum(['well', 'behind', 'halted', 'silent', 'unreachable', 'asleep'])
    .describe('halted: it needs a newer godwit'),
  ageMs: age,
  stale: z.boolean(),
  withSite,
})

export const transferView = z.object({
  group: z.string(),
  from: z.string(),
  to: z.string(),
  term: z.number(),
  withSite,
})

export const snapshotView = z.object({
  group: z.string(),
  generation: z.number(),
  index: z.number(),
  term: z.number(),
  voters: z.array(z.string()),
  bytes: z.number(),
  path: z.string(),
  withSite,
})

export const removalView = z.object({
  peer: z.string(),
  peerId: z.string(),
  site: z.string().optional(),
  copies: z
    .array(z.string())
    .optional()
    .describe('recovery points, images and other copies that no host has taken from it'),
  witnessOf: z.array(z.string()).optional().describe('the other sites that lose their witness with it'),
  isComplete: z
    .boolean()
    .optional()
    .describe('false: it or its site could not be asked, so it may hold more'),
  lastOf: z
    .enum(['site', 'mesh'])
    .optional()
    .describe('set if no other peer is left in its site, or in the mesh'),
  orphans: z.array(z.string()).describe('VMs that stay on it, or are moving to it'),
  volumes: z.array(z.string()).optional().describe('free volumes whose data stays on it'),
  leaderless: z
    .array(z.string())
    .describe('groups that lose their quorum, until they are recovered on another peer'),
  removedAt: z
    .string()
    .optional()
    .describe('set if it was removed or replaced before it was declared stolen'),
  namesake: z.string().optional().describe('the id of the peer that has its name by now, and was not meant'),
  stolen: z
    .object({
      peers: z.array(z.string()).describe('that it has admitted, directly or not, and that end with it'),
      operators: z.array(z.string()).describe('the same'),
      recoveryKey: z
        .string()
        .optional()
        .describe('the fingerprint of a recovery key that they have named, and that ends too'),
      exposed: z.array(z.string()).describe('secrets and keys that they could read'),
    })
    .optional(),
  withSite,
})

const values = z.array(z.number().nullable())
export const seriesView = z.partialRecord(z.enum(MEASURES), values)
export const historyView = z.object({
  stepSeconds: z.number().describe('time that each value covers'),
  endsAt: z.iso.datetime().describe('end of the last value'),
  vms: z
    .record(z.string(), seriesView)
    .describe(
      'by id of the VM; the newest value is the last one, and null is unknown. cpu, memory and steal in percent, diskUsed in bytes, others in bytes per second',
    ),
  hosts: z.record(z.string(), seriesView).describe('the same by id of the peer'),
  missing: z.array(z.string()).describe('peers that did not answer: their part is unknown'),
  withSite,
})

const share = z.number().nullable()
const rate = z.number().nullable()
export const loadView = z.object({
  kind: z.enum(['host', 'vm']),
  id: z.string(),
  name: z.string(),
  site: z.string(),
  host: z.string().describe('name of the peer'),
  state: z.string().describe('as in the lists of peers and VMs'),
  cpus: z.number(),
  memoryMiB: z.number(),
  cpu: share.describe('percent of its CPUs; a VM may have more than 100, as QEMU works besides it'),
  memory: share.describe('percent of its memory'),
  steal: share.describe('percent of the time of its CPUs for which it waited for one'),
  diskReadBytesPerSecond: rate,
  diskWrittenBytesPerSecond: rate,
  receivedBytesPerSecond: rate.describe('null for a VM without a NIC on a bridge or a network'),
  sentBytesPerSecond: rate,
  ageMs: age,
  stale,
})

export const dialBack = z.object({
  peer: z.string().describe('the peer that tried'),
  site: z.string(),
  reached: z
    .boolean()
    .nullable()
    .describe('whether it could connect to this peer; null if it did not answer'),
  addresses: z.array(z.string()).describe('what it tried'),
  dropsLargePackets: z
    .literal(true)
    .optional()
    .describe('set if the path between the two peers drops large packets'),
})

export const rightsView = z.strictObject({
  role: z.enum(ROLES),
  project: plainName.exactOptional().describe('all when absent'),
  site: plainName.exactOptional().describe('all when absent'),
})

export const tokenView = z.object({
  id: z.string(),
  role: z.enum(['peer', 'viewer', 'operator']).describe('what it admits; viewer: to the status endpoints'),
  name: z.string().describe('empty for tokens that admit a peer'),
  rights: rightsView.optional().describe('of the operator that it admits; all when absent'),
  site: z.string().describe('empty for any site'),
  limited: z.boolean().optional().describe('of the site that it founds; absent: as for new sites'),
  expiresAt: z.string().describe('empty: it does not expire'),
  state: z.enum(['open', 'used', 'expired', 'revoked']),
  usedBy: z.string(),
  madeBy: z.string().describe('the peer that created it'),
  ageMs: age,
  stale,
  withSite,
})

const survivalView = z.object({
  hasMajority: z.boolean().describe('now'),
  losses: z
    .array(
      z.object({
        peer: z.string(),
        kind: z.enum(['host', 'witness', 'remote-witness']),
        keepsMajority: z.boolean(),
        failOver: z.array(z.string()).describe('VMs that their standby takes over'),
        wait: z.array(z.string()).describe('armed VMs that wait for a majority'),
        down: z.array(z.string()).describe('VMs that stay down'),
        room: z
          .object({
            fits: z.boolean(),
            stranded: z.array(z.string()).describe('VMs for which no other host has room'),
            why: z
              .string()
              .optional()
              .describe('what keeps them off the other hosts, if more room would not help'),
            missing: z
              .object({ cpus: z.number(), memoryMiB: z.number(), diskBytes: z.number() })
              .describe('their size'),
          })
          .optional()
          .describe('whether its VMs would fit on the other hosts, under their rules'),
      }),
    )
    .describe('what happens without each peer that answers now'),
  lines: z.array(z.string()).describe('the same in words, with what to add'),
})
export type SurvivalView = z.infer<typeof survivalView>

export const statusView = z.object({
  version: z.string(),
  mesh: z.string(),
  peer: z.string(),
  peerId: z.string(),
  site: z.string(),
  metered,
  budget,
  ready: z.boolean(),
  removed: z.string().describe('when and by which peer this one was removed from the mesh'),
  folder: z
    .object({ state: z.enum(['bound', 'unbound', 'mismatch', 'replaced']), why: z.string() })
    .describe('whether old copies of the data folder are detected, and whether this is one'),
  driver: z.string(),
  uptimeMs: z.number(),
  groups: z.array(groupView),
  peers: z.number(),
  peersAlive: z.number(),
  peersAsleep: z.number().optional().describe('missing if none'),
  vms: z.number(),
  vmsRunning: z.number(),
  jobsRunning: z.number(),
  traffic: z
    .object({
      month: z.string().describe('as 2027-01, in UTC'),
      since: z.string().describe('its first day, which is the billing day of the site'),
      totalBytes: z.number(),
      forecastBytes: z
        .number()
        .nullable()
        .describe('at the end of the month; null in the first minutes of a host'),
      bytes: z.record(z.string(), z.number()).describe('by purpose'),
      ownBytes: z.record(z.string(), z.number()).describe('the part of this host'),
    })
    .optional()
    .describe('IP bytes that the peers of this site have sent to other sites and received from them'),
  cutOffFrom: z.array(z.string()).describe('sites without a reachable peer'),
  clockAheadMs: z
    .number()
    .nullable()
    .describe('how far the clock of this host is ahead of most other peers; null while unknown'),
  room: roomView,
  http: z.string().describe('address of the status endpoint; empty if it is off'),
  httpReaders: z
    .enum(['nobody', 'this-host', 'everyone', 'tokens'])
    .describe('who can read the status endpoint; everyone: any client that reaches its address'),
  httpProblem: z.string().describe('what is wrong with the certificate of the status endpoint; or empty'),
  rootGuests: z
    .array(z.object({ name: z.string(), why: z.string() }))
    .optional()
    .describe('VMs of this host whose QEMU runs as root; missing if there are none'),
  loopFailures: z
    .array(
      z.object({
        loop: z.string(),
        code: z.string(),
        why: z.string(),
        at: z.string(),
        count: z.number().describe('since the peer started'),
        failing: z.boolean().describe('the work is still undone'),
      }),
    )
    .optional()
    .describe('the last failure of each background loop of this peer; missing from older peers'),
  problems: z.array(problemView).describe('what an operator should look at, the worst first'),
  newLimitedSites: limitedView.describe('what a site gets that joins with a limited token'),
  newSites: limitedView.describe(
    'what a new site gets, if the mesh limits all new sites; absent: each token says whether its site is trusted',
  ),
  unconfirmedRecovery: unconfirmedView
    .optional()
    .describe("of the mesh's group, which this peer has declined"),
  trust: z.array(z.string()).optional().describe('with limited sites: what the loss of a trusted one stops'),
  withoutCopy: z
    .object({ count: z.number(), vms: z.array(z.string()).describe('the first hundred, as site/name') })
    .optional()
    .describe('the VMs that have no copy outside their host, and are not `expendable`'),
  setup: z
    .object({
      keyFile: z.string().optional().describe("where the owner's key lies, until a copy is confirmed"),
      lacksKey: z.boolean().optional().describe("the site has scheduled backups, but no owner's key"),
      restore: z
        .enum(['unfinished', 'unconfirmed'])
        .optional()
        .describe('from `site restore` until `site confirm`'),
    })
    .optional()
    .describe('what is left to do so that this site can come back from its backups'),
  survival: survivalView
    .optional()
    .describe('which failures this site survives; missing if it has one host and no synchronous copy'),
  ageMs: age,
  stale: z.boolean().describe('a Raft group of this peer has no reachable leader'),
})

export type PeerView = z.infer<typeof peerView>
export type SiteView = z.infer<typeof siteView>
export type ProblemView = z.infer<typeof problemView>
export type LinkView = z.infer<typeof linkView>
export type CutView = z.infer<typeof cutView>
export type RoundTripView = z.infer<typeof roundTripView>
export type VmView = z.infer<typeof vmView>
export type ReportedVm = z.infer<typeof reportedVm>
export type ImageView = z.infer<typeof imageView>
export type CopiesView = z.infer<typeof copiesView>
export type PinView = z.infer<typeof pinView>
export type KeptView = z.infer<typeof keptView>
export type RoomView = z.infer<typeof roomView>
export type PruneItem = z.infer<typeof pruneItem>
export type LocationView = z.infer<typeof locationView>
export type PlanView = z.infer<typeof planView>
export type MoveForecast = z.infer<typeof moveForecast>
export type Range = z.infer<typeof range>
export type JobStep = z.infer<typeof jobStep>
export type PlanStepView = z.infer<typeof planStep>
export type JobView = z.infer<typeof jobView>
export type EventView = z.infer<typeof eventView>
export type JournalView = z.infer<typeof journalView>
export type JournalCheckView = z.infer<typeof journalCheckView>
export type GroupView = z.infer<typeof groupView>
export type HealthView = z.infer<typeof healthView>
export type SnapshotView = z.infer<typeof snapshotView>
export type TransferView = z.infer<typeof transferView>
export type RemovalView = z.infer<typeof removalView>
export type LoadView = z.infer<typeof loadView>
export type HistoryView = z.infer<typeof historyView>
export type SeriesView = z.infer<typeof seriesView>
export type DialBack = z.infer<typeof dialBack>
export type TokenView = z.infer<typeof tokenView>
export type StatusView = z.infer<typeof statusView>

export const newsView = z.object({
  events: z.array(eventView),
  positions: z.string().describe('where to continue'),
  whole: z.boolean().describe('false: there is more already'),
})

export const deliveryView = z.object({
  target: z.string().describe('its key in the configuration'),
  result: z.enum(['arrived', 'unconfirmed', 'failed']),
  why: z.string().describe('empty if it arrived'),
})
