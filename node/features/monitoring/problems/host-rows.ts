/** Defines the problems of hosts: unreachable hosts, disks, hardware, hypervisors and networks. */
import { humanBytes } from '../../../../protocols/wording/amounts.ts'
import { DEFAULT_POOL, describeLacks } from '../../../../protocols/pools.ts'
import { listed } from '../../../base/text.ts'
import { DISK_ALARMS } from '../../../observation/history/disk-trend.ts'
import type { PeerView, VmView } from '../../../rpc/views.ts'
import { idRecordOf } from '../../../vm/disks-folder.ts'
import {
  DOCTOR,
  forFailingHost,
  forHostCheck,
  forMissingPool,
  forUnknownFolder,
  forWriteFault,
  isCritical,
  PRUNE,
} from './host-remedies.ts'
import { remedy } from './remedies.ts'
import {
  isOut,
  isReachable,
  type Known,
  type Level,
  namesOf,
  placeOf,
  placesOf,
  type Row,
  row,
  sentence,
  timeOf,
} from './row.ts'
import { failoverOf } from './site-rows.ts'

const checksText = ({ failedChecks = [], name: host }: PeerView): string =>
  `On ${host}, ${failedChecks.map(({ name, state, why }) => `${name} is ${state}: ${why}`).join('; ')}`
const isNeeded = ({ vms }: Known, { id }: PeerView): boolean =>
  vms.some(({ deleting, hostId, wanted }) => hostId === id && (wanted === 'running' || deleting))

/**
 * Describes what happens to the VMs with automatic failover on a host that does not answer. `copy.why` is known only to
 * peers of the VMs' site, because only they have its log.
 */
const armedText = (vms: readonly VmView[]): string =>
  [...Map.groupBy(vms, ({ copy }) => copy?.why || `${copy?.at} takes it over if its site has a majority`)]
    .slice(0, 4)
    .map(([why, all]) =>
      all.length === 1
        ? ` ${namesOf(all)} is armed: ${why}.`
        : ` ${namesOf(all)} are armed. For each of them, ${why}.`,
    )
    .join('')

/** Returns the hosts that have no KVM, although no operator has configured another accelerator. */
const withoutKvm = ({ peers }: Known): PeerView[] =>
  peers.filter((peer) => peer.lacksKvm === true && !isOut(peer))

const fullAt = ({ diskFullAt }: PeerView): number | undefined => timeOf(diskFullAt)
const fillsUp =
  (isSoon: boolean) =>
  ({ nowMs, peers }: Known): PeerView[] =>
    peers.filter((peer) => {
      const free = peer.diskFreeBytes ?? Infinity
      const due = fullAt(peer)
      const isDue = free < DISK_ALARMS.freeBytesMin || (due !== undefined && due - nowMs < DISK_ALARMS.dueMs)
      return !isOut(peer) && (isDue ? isSoon : !isSoon && due !== undefined)
    })

/** Whether the problem `full-disk` already explains why a host cannot write. */
const isShownAsFull = ({ diskFreeBytes, writeFault }: PeerView): boolean =>
  writeFault?.kind === 'full' && (diskFreeBytes ?? Infinity) < DISK_ALARMS.freeBytesMin

/** Returns the hosts that are being drained. A host that is failing has a problem of its own, and is left out. */
const draining = ({ peers }: Known): PeerView[] =>
  peers.filter((peer) => peer.draining && !isCritical(peer) && !peer.writeFault)

/** Returns the VMs that would stop with a host. Those of a silent host are reported with that host. */
const runningOn = (peer: PeerView, { vms }: Known): VmView[] =>
  vms.filter((vm) => vm.hostId === peer.id && vm.wanted === 'running' && !isOut(peer))

function fullness({ diskFreeBytes }: PeerView): string {
  const free = diskFreeBytes ?? Infinity
  return free < DISK_ALARMS.fullBytes
    ? 'is full'
    : free < DISK_ALARMS.freeBytesMin
      ? 'is nearly full'
      : 'fills up'
}

/** Describes a host's free disk space, for example "80 GiB of 893 GiB are free, and 13 GiB less each day". */
function roomOf(
  { diskBytes, diskFreeBytes, diskGrowthBytes, name, site }: PeerView,
  isNamed: boolean,
): string {
  const free = `${humanBytes(diskFreeBytes ?? 0)}${diskBytes === null ? '' : ` of ${humanBytes(diskBytes)}`} are free`
  const growth = diskGrowthBytes ?? 0
  return `${free}${isNamed ? ` on ${site}/${name}` : ''}${growth > 0 ? `, and ${humanBytes(growth)} less each day` : ''}`
}

const disk = (level: Level): Row<PeerView> => ({
  level,
  of: fillsUp(level === 'act'),
  title: (peers) =>
    peers.length > 1
      ? `${peers.length} disks ${peers.every((peer) => fullness(peer) === 'is full') ? 'are full' : 'fill up'}: those of ${placesOf(peers)}`
      : `The disk of ${peers[0].name} at ${peers[0].site} ${fullness(peers[0])}`,
  text: (peers) =>
    `${listed(peers.map((peer) => roomOf(peer, peers.length > 1)))}. VMs whose disks cannot grow are paused. If other files take the room, godwit df there shows it.`,
  due: fullAt,
  on: ([peer]) => peer,
  ...PRUNE,
})

export const HOST_ROWS = {
  'silent-host': row<PeerView>({
    level: 'act',
    // A drained host is assumed to be off for maintenance, so its silence is a problem only if a VM still needs it.
    of: (known) =>
      known.peers.filter(
        (peer) => isOut(peer) && (!peer.draining || isNeeded(known, peer)) && isReachable(known, peer.site),
      ),
    title: (peers) =>
      peers.length === 1
        ? `Host ${peers[0].name} at ${peers[0].site} does not answer`
        : `${peers.length} hosts do not answer: ${placesOf(peers)}`,
    text: (peers, known) => {
      const isThere = (vm: VmView): boolean => peers.some(({ id }) => id === vm.hostId)
      const armed = known.vms.filter((vm) => isThere(vm) && vm.copy?.state === 'armed')
      const isTakenSoon = (vm: VmView): boolean =>
        armed.includes(vm) &&
        known.sites.some(({ missingVoters, name }) => name === vm.site && missingVoters.length === 0)
      const failover = failoverOf(
        known,
        peers.length === 1 ? 'the host' : 'a host',
        (vm) => isThere(vm) && !isTakenSoon(vm),
      )
      const vms = Math.max(0, peers.reduce((sum, peer) => sum + peer.vms, 0) - armed.length)
      const what =
        (peers.length === 1 ? 'It is off, or its link is down.' : 'They are off, or their links are down.') +
        armedText(armed)
      const other = armed.length > 0 ? 'other ' : ''
      return vms === 0
        ? what + failover
        : `${what} No other host starts ${vms === 1 ? `the ${other}VM` : `the ${vms} ${other}VMs`} there.${failover}`
    },
    since: ({ outOfSightSince }) => timeOf(outOfSightSince),
    next: (peers) =>
      peers.length === 1 ? ['godwit', 'peer', 'show', placeOf(peers[0])] : ['godwit', 'peer', 'list'],
    does: (peers) => (peers.length === 1 ? 'see the addresses to try' : 'see when each was last heard'),
  }),
  'unknown-disks-folder': row<PeerView>({
    level: 'act',
    of: ({ peers }) => peers.filter((peer) => peer.unknownDisksFolder !== undefined && !isOut(peer)),
    title: (peers) => `The folder of disks is missing on ${placesOf(peers)}`,
    text: ([{ name, unknownDisksFolder: folder = '' }]) =>
      `${folder} is not the folder that ${name} had, so it makes and uses no disks there. Mount the right disk. If that is lost, delete ${idRecordOf(folder)} to accept the folder as it is.`,
    ...remedy(forUnknownFolder),
  }),
  'unwritable-host': row<PeerView>({
    level: 'act',
    of: ({ peers }) => peers.filter((peer) => peer.writeFault && !isShownAsFull(peer) && !isOut(peer)),
    title: (peers) => `Nothing can be written on ${placesOf(peers)}`,
    text: ([{ name, writeFault }]) =>
      `On ${name}, ${writeFault?.why}. The host gets no new VM until it can write again.`,
    ...remedy(forWriteFault),
  }),
  'missing-pool': row<PeerView>({
    level: 'act',
    of: ({ peers }) => peers.filter((peer) => Boolean(peer.poolFault?.link) && !isOut(peer)),
    title: (peers) => `A pool is away on ${placesOf(peers)}`,
    text: ([{ name, poolFault }]) => {
      const { link, path, pool, stops, why } = poolFault ?? {}
      const advice =
        poolFault?.cause?.code === 'pool-covered'
          ? `If the pool holds nothing, restart the peer. Otherwise unmount that disk, stop the pool's VMs and the peer, move the contents of ${path} onto the disk with their hard links, and mount it again.`
          : `Mount it, and all goes on by itself. If it is lost, delete ${link} and restart the peer.`
      return `Pool ${pool} of ${name}, ${path}, ${why}. That stops ${stops || 'no VM'}. ${advice}`
    },
    ...remedy(forMissingPool),
  }),
  'full-pool': row<PeerView>({
    level: 'act',
    of: ({ peers }) => peers.filter((peer) => peer.poolFault?.link === '' && !isOut(peer)),
    title: (peers) => `A pool is nearly full on ${placesOf(peers)}`,
    text: ([{ name, poolFault }]) =>
      `Pool ${poolFault?.pool} of ${name}, ${poolFault?.path}, has almost no room left. A full one stops ${poolFault?.stops || 'no VM'}.`,
    ...remedy(forMissingPool),
  }),
  'critical-host': row<PeerView>({
    level: 'act',
    of: ({ peers }) => peers.filter((peer) => isCritical(peer) && !isOut(peer)),
    title: (peers) => `The hardware of ${placesOf(peers)} is failing`,
    text: ([peer]) => `${checksText(peer)}. It gets no new VM, unless its site has no other host.`,
    ...remedy(forFailingHost),
  }),
  'full-disk': disk('act'),
  'no-hypervisor': row<PeerView>({
    level: 'act',
    of: (known) => withoutKvm(known).filter(({ driver }) => driver === 'none'),
    title: (peers) => `No VM can run on ${placesOf(peers)}`,
    text: () =>
      'QEMU is missing there, is older than 7.2, or runs no guest. A host that is to run none says driver: none in its configuration.',
    on: ([peer]) => peer,
    ...DOCTOR,
  }),
  'failed-router': row<PeerView>({
    level: 'act',
    of: ({ peers }) => peers.filter((peer) => peer.routerFault !== undefined && !isOut(peer)),
    title: (peers) => `A network fails on ${placesOf(peers)}`,
    text: ([{ routerFault }]) =>
      `Network ${routerFault?.network}: ${routerFault?.why}. The host tries again every few seconds.`,
    on: ([peer]) => peer,
    ...DOCTOR,
  }),
  'peer-bug': row<PeerView>({
    level: 'act',
    of: ({ peers }) => peers.filter((peer) => peer.bug !== undefined && !isOut(peer)),
    title: (peers) =>
      peers.every(({ bug }) => bug?.kind === 'crash')
        ? `Godwit has crashed on ${placesOf(peers)}`
        : `Godwit keeps meeting a bug on ${placesOf(peers)}`,
    text: ([{ bug }], known) =>
      `${sentence(bug?.why ?? '', known)} Please report it with the peer's log. This is shown for a day, or until the peer is restarted.`,
    since: ({ bug }) => bug?.atMs,
    on: ([peer]) => peer,
    next: () => ['godwit', 'peer', 'restart'],
    does: () => 'clear it; guests run on',
  }),
  'unmounted-pool': row<PeerView>({
    level: 'watch',
    of: ({ peers }) => peers.filter((peer) => peer.unmountedPool !== undefined && !isOut(peer)),
    title: (peers) => `The disk of a pool may not be mounted on ${placesOf(peers)}`,
    text: ([{ name, unmountedPool }]) => {
      const { mark, path, pool, with: other } = unmountedPool ?? {}
      const shared = other === DEFAULT_POOL ? 'the data folder' : `pool ${other}`
      return `Pool ${pool} of ${name}, ${path}, is on the same file system as ${shared}, so it adds no room. Is its disk mounted? If not, mount it and restart the peer before you put data into the pool. If this is meant, create the empty file ${mark}.`
    },
    ...remedy(forMissingPool),
  }),
  'limited-pool': row<PeerView>({
    level: 'watch',
    of: ({ peers }) => peers.filter((peer) => peer.limitedPool !== undefined && !isOut(peer)),
    title: (peers) => `The file system of a pool lacks features on ${placesOf(peers)}`,
    text: ([{ name, limitedPool }]) =>
      `Pool ${limitedPool?.pool} of ${name} is at ${limitedPool?.path}. ${describeLacks(limitedPool?.lacks ?? [])}`,
    ...remedy(forMissingPool),
  }),
  'host-check': row<PeerView>({
    level: 'watch',
    of: ({ peers }) => peers.filter((peer) => peer.failedChecks && !isCritical(peer) && !isOut(peer)),
    title: (peers) => `A check of the hardware does not pass on ${placesOf(peers)}`,
    text: ([peer]) => `${checksText(peer)}.`,
    ...remedy(forHostCheck),
  }),
  'undrained-host': row<PeerView>({
    level: 'watch',
    isApart: true,
    of: (known) => draining(known).filter((peer) => runningOn(peer, known).length > 0),
    title: (peers) => `The drain of ${placesOf(peers)} is not complete`,
    text: ([peer], known) =>
      `${peer.name} gets no new VMs, but it still has ${namesOf(runningOn(peer, known))}, which should run. To keep them there, type godwit peer drain ${placeOf(peer)} --undo.`,
    next: ([peer]) => ['godwit', 'peer', 'drain', placeOf(peer), '--move-vms'],
    does: () => 'move them away, or learn why they stay',
  }),
  'drained-host': row<PeerView>({
    level: 'watch',
    isApart: true,
    of: (known) => draining(known).filter((peer) => runningOn(peer, known).length === 0),
    title: (peers) =>
      peers.length === 1
        ? `Host ${peers[0].name} at ${peers[0].site} is drained for maintenance`
        : `${peers.length} hosts are drained for maintenance: ${placesOf(peers)}`,
    // The mesh's log does not say who has drained a host, so the text also has to fit a restart of its peer.
    text: ([peer]) =>
      `It gets no new VMs${isOut(peer) ? ', and does not answer' : ''}. If a restart or an update of its peer has drained it, the drain ends by itself.`,
    next: ([peer]) => ['godwit', 'peer', 'drain', placeOf(peer), '--undo', '--move-back'],
    does: () => 'end the drain when the maintenance is over, and bring its VMs back',
  }),
  emulation: row<PeerView>({
    level: 'watch',
    of: (known) => withoutKvm(known).filter(({ driver }) => driver !== 'none'),
    title: (peers) => `VMs run without KVM on ${placesOf(peers)}`,
    text: (peers) => {
      const repaired = placesOf(peers.filter(({ driver }) => driver === 'kvm'))
      const restart = repaired && ` KVM works on ${repaired} now: a VM gets it when it is restarted.`
      return `They are emulated, and many times slower.${restart} A host that is to emulate says driver: tcg in its configuration.`
    },
    on: ([peer]) => peer,
    ...DOCTOR,
  }),
  'filling-disk': disk('watch'),
}
