/** What causes each kind of problem. docs/reference/problems.md shows their words. */
import { SILENT_PHASE } from '../../../../storage/backup/backups.ts'
import type { PeerView, VmView } from '../../../../node/rpc/views.ts'
import type { Known } from '../../../../node/features/monitoring/problems/problems.ts'
import type { SharedPort } from '../../../../node/features/monitoring/problems/row.ts'
import { groupView, jobView } from '../../cli/support.ts'
import type { FleetSiteView, FleetStatus } from '../../../../node/rpc/operations/rollouts.ts'
import { madeMesh, type Trouble } from '../../endpoints/status/made-mesh.ts'
import { because, type Reason } from '../../../../protocols/causes.ts'

const NOW = Date.parse('2026-11-21T12:00:00.000Z')

export function known(trouble: Trouble = {}, change: Partial<Known> = {}): Known {
  const { jobs, peers, sites, status, vms } = madeMesh(NOW, { sites: 4, vms: 12, ...trouble })
  return {
    nowMs: NOW,
    status,
    sites,
    peers,
    vms,
    jobs,
    ...change,
  }
}
export const vmWith = (change: Partial<VmView>) => ({
  change: (vm: VmView, at: number) => (at === 1 ? { ...vm, ...change } : vm),
})
const status = (change: Partial<Known['status']>): Known =>
  known({}, { status: { ...known().status, ...change } })
export const peer = (change: Partial<PeerView>): Known =>
  known({}, { peers: known().peers.map((each, at) => (at === 1 ? { ...each, ...change } : each)) })

const copy = (state: NonNullable<VmView['copy']>['state'], reason: Reason): Known =>
  known(
    vmWith({ copy: { state, ...reason, at: 'heron', isAutomatic: true, since: '2026-11-21T11:00:00.000Z' } }),
  )

const siteFailover = (state: 'waits' | 'unarmed', why: string): Known =>
  known(vmWith({ siteFailover: { state, why, at: 'hill/mast', since: '2026-11-21T11:00:00.000Z' } }))

const GIB = 1024 ** 3
const silent = { state: 'unreachable', outOfSightSince: '2026-11-21T11:00:00.000Z' } as const
const group = { ...groupView, group: 'site/head-office' }

export const silentPeer = (change: Partial<PeerView> = {}): Known => peer({ ...silent, ...change })

function fleet(change: Partial<FleetStatus>, ofSite: Partial<FleetSiteView> = {}): Known {
  const row = { id: 'arlon/till', fleet: 'till', site: 'arlon', revision: 3, target: 4, wave: 1, why: '' }
  const site = {
    ...row,
    state: 'waiting',
    contact: 'reachable',
    running: 1,
    changes: 0,
    conflicts: 0,
  } as const
  const counts = { stable: 3, candidate: 4, wave: 1, waves: 3, total: 40, updated: 2, failed: 0, away: 0 }
  const head = { name: 'till', project: 'default', why: '', since: null, ageMs: 0, stale: false }
  return known(
    {},
    { fleets: [{ ...head, ...counts, state: 'rolling', sites: [{ ...site, ...ofSite }], ...change }] },
  )
}

const heron = { site: 'head-office', name: 'heron', ...silent }
const quay = { site: 'arlon', name: 'quay', ...silent }
const sharedPort = (answering: SharedPort['answering'], out: SharedPort['silent']): Known =>
  known({}, { sharedPorts: [{ network: 'shop', port: '443/tcp', answering, silent: out }] })

function lostDisk(): Known {
  const base = known()
  const { id, site } = base.vms[1]!
  const disk = { slot: 1, image: '', volume: 'data', isHostRemoved: true, kind: 'added' }
  return {
    ...base,
    lostVolumes: [{ name: 'data', site, why: 'its host was removed', holderId: id }],
    details: new Map([[id, { spec: { nics: [] }, lostDisk: disk }]]),
  }
}

/** By the kind of the problem. */
export const EXAMPLES: Readonly<Record<string, Known>> = {
  'removed-peer': status({ removed: 'this peer was removed from the mesh by crane' }),
  'refused-clone': known(
    {},
    {
      refusers: known()
        .peers.filter(({ self }) => !self)
        .slice(0, 1)
        .map(({ id }) => id),
    },
  ),
  'cloned-peer': known(
    {},
    {
      clones: known()
        .peers.filter(({ self }) => !self)
        .slice(0, 1)
        .map(({ id }) => ({ peer: id, kept: '192.0.2.7', refused: ['192.0.2.8'] })),
    },
  ),
  'unconfirmed-recovery': status({ unconfirmedRecovery: { generation: '1-3fa9', by: 'arlon/crane' } }),
  'unconfirmed-host': known(
    {},
    {
      unconfirmed: {
        hosts: known()
          .peers.filter(({ self }) => !self)
          .slice(0, 1)
          .map(({ id }) => id),
        generation: '1-3fa9',
      },
    },
  ),
  'signers-differ': known(
    {},
    { signers: [{ site: 'arlon', fingerprint: 'SHA256:x', key: 'x', missingOn: ['crane'] }] },
  ),
  'unaccepted-peer': peer({ site: known().status.site, unaccepted: true }),
  'old-data-folder': status({ folder: { state: 'mismatch', why: 'its mark is newer' } }),
  'unwritable-log': status({ groups: [{ ...group, unwritable: 'the disk of /srv is full' }] }),
  'old-version': status({ groups: [{ ...group, halted: 'this version cannot apply the log of mesh' }] }),
  'own-line': known({ cut: ['aalst', 'antwerp', 'arlon'] }),
  'cut-off-site': known({ cut: ['arlon'] }),
  'undecided-site': status({
    groups: [{ ...group, leader: '', missing: ['crane'], stale: true, ageMs: 60_000 }],
  }),
  'undecided-mesh': status({
    groups: [{ ...groupView, missing: ['crane', 'heron'], stale: true, ageMs: 60_000 }],
  }),
  'recovered-site': {
    ...known({}),
    recovered: [
      {
        id: 'id',
        name: 'db',
        was: 'db',
        from: 'hill',
        to: 'harbour',
        host: 'id',
        start: true,
        atMs: known({}).nowMs,
        lostMs: 12_000,
        isAutomatic: false,
        isAway: true,
      },
    ],
  },
  'overdue-takeover': known(
    {},
    {
      overdueTakeovers: [
        { name: 'web', site: 'ghent', holder: known().peers[1]!, silentSinceMs: NOW - 180_000 },
      ],
    },
  ),
  'lost-group': known({}, { lostGroups: [{ name: 'arlon', holder: { site: 'aalst', name: 'aalst-1' } }] }),
  'abandoned-site': known(
    {},
    { abandonedSites: ['ghent'], replaceableHosts: [{ site: 'ghent', name: 'box' }] },
  ),
  'stranded-vm': known(vmWith({ hostState: 'removed' })),
  'stopped-vm': known(vmWith({ state: 'stopped', why: 'autostart is off' })),
  'unknown-site': known(
    {},
    {
      sites: known().sites.map((site) =>
        site.name === 'arlon' ? { ...site, reported: false, stale: true } : site,
      ),
    },
  ),
  'starting-vm': known(vmWith({ state: 'fetching' })),
  'moving-vm': known(vmWith({ state: 'moving', job: jobView.id, why: 'it moves to heron' })),
  'stopping-vm': known(vmWith({ state: 'stopping', wanted: 'stopped' })),
  'restarting-vm': known(vmWith({ state: 'stopping' })),
  'deleting-vm': known(vmWith({ deleting: true, why: 'its volumes are being stored' })),
  'silent-host': silentPeer(),
  'unknown-disks-folder': peer({ unknownDisksFolder: '/var/lib/godwit/disks' }),
  'unwritable-host': peer({
    writeFault: { kind: 'failing', why: '/var/lib/godwit: EROFS: read-only file system' },
  }),
  'missing-pool': peer({
    poolFault: {
      pool: 'bulk',
      path: '/tank/godwit',
      why: 'is missing',
      stops: 'archive',
      link: '/var/lib/godwit/pools/bulk',
    },
  }),
  'full-pool': peer({
    poolFault: { pool: 'bulk', path: '/tank/godwit', why: 'is nearly full', stops: 'archive', link: '' },
  }),
  'critical-host': peer({ failedChecks: [{ name: 'raid', state: 'critical', why: 'md0 is degraded' }] }),
  'full-disk': peer({ diskBytes: 893 * GIB, diskFreeBytes: GIB }),
  'no-hypervisor': peer({ driver: 'none', lacksKvm: true }),
  'failed-router': peer({ routerFault: { network: 'shop', why: 'dnsmasq is not installed' } }),
  'peer-bug': peer({ bug: { kind: 'crash', why: 'TypeError: done is not a function', atMs: NOW } }),
  'unmounted-pool': peer({
    unmountedPool: {
      pool: 'bulk',
      path: '/tank/godwit',
      with: 'default',
      mark: '/var/lib/godwit/pools/bulk.shared',
    },
  }),
  'limited-pool': peer({ limitedPool: { pool: 'nas', path: '/mnt/nas', lacks: ['hole-punching'] } }),
  'host-check': peer({ failedChecks: [{ name: 'ups', state: 'warning', why: 'it runs on its battery' }] }),
  'undrained-host': {
    ...peer({ draining: true }),
    vms: known().vms.map((vm) => ({ ...vm, hostId: known().peers[1]?.id ?? '' })),
  },
  'drained-host': peer({ draining: true }),
  emulation: peer({ driver: 'tcg', lacksKvm: true }),
  'filling-disk': peer({
    diskBytes: 893 * GIB,
    diskFreeBytes: 80 * GIB,
    diskGrowthBytes: 13 * GIB,
    diskFullAt: '2026-11-27T12:00:00.000Z',
  }),
  'damaged-vm': peer({
    damage: {
      vms: ['web'],
      vmsTotal: 1,
      points: [{ vm: 'web', point: 'monday' }],
      pointsTotal: 1,
      others: [],
    },
  }),
  'damaged-data': peer({
    damage: {
      vms: [],
      vmsTotal: 0,
      points: [{ vm: 'web', point: 'monday' }],
      pointsTotal: 3,
      others: ['image debian-12'],
    },
  }),
  'waiting-vm': copy('disarming', because('other', 'it needs heron or a majority of its site')),
  'cut-off-vm': siteFailover('waits', 'it is armed, so hill/mast may have taken it over'),
  'missing-disks': known(vmWith({ state: 'failed', lacksDisks: { hasPoint: true } })),
  'failed-vm': known(vmWith({ state: 'failed', why: 'qemu-img: no such file' })),
  'given-up-vm': known(
    vmWith({ health: { state: 'given-up', why: 'command 1: exit status 1', restarts: 3 } }),
  ),
  'unhealthy-vm': known(
    vmWith({ health: { state: 'unhealthy', why: 'command 1: exit status 1', restarts: 1 } }),
  ),
  'slow-vm': known(
    vmWith({ state: 'starting', slow: true, why: 'the start of its guest has taken more than 30 s' }),
  ),
  'stuck-vm': known(
    vmWith({ state: 'paused', why: 'disk full', cause: { code: 'paused', by: 'disk-full' } }),
  ),
  'starved-vm': known(
    vmWith({
      state: 'paused',
      why: 'waiting for data',
      incomplete: { doneBytes: 2 * 2 ** 30, totalBytes: 20 * 2 ** 30, stalled: 'no holder answers' },
    }),
  ),
  'running-twins': known(
    {},
    {
      vms: known().vms.map((vm, at) =>
        at < 2 ? { ...vm, id: `k3v9x2ab-01MCC5SBNWBBWSW86229KZ0ES${at}` } : vm,
      ),
    },
  ),
  'incomplete-vm': known(
    vmWith({ incomplete: { doneBytes: 2 * 2 ** 30, totalBytes: 20 * 2 ** 30, leftMs: 3_000_000 } }),
  ),
  'paused-vm': known(
    vmWith({ state: 'paused', why: 'paused by an operator', cause: { code: 'paused', by: 'operator' } }),
  ),
  'sleeping-vm': known(
    vmWith({ state: 'asleep', why: 'it has suspended itself', cause: { code: 'paused', by: 'asleep' } }),
  ),
  'missing-device': known(
    vmWith({ deviceFault: { device: 'printer', why: 'it is unplugged or switched off' } }),
  ),
  'out-of-memory': known(vmWith({ outOfMemoryAt: '2026-01-01T00:00:00Z' })),
  'open-loopback': known(vmWith({ loopbackOpen: 'host-lacks' })),
  'open-loopback-until-restart': known(vmWith({ loopbackOpen: 'until-restart' })),
  'root-qemu': known(vmWith({ asRoot: true })),
  'lost-disk-data': lostDisk(),
  'lost-volume': {
    ...known({}),
    lostVolumes: [{ name: 'data', site: 'harbour', why: 'its host was removed', isFinal: true }],
  },
  'dropped-vm': {
    ...known({}),
    dropped: [
      {
        id: 'k3v9x2ab-01K9ZT4Q8M3F7H2J5N6P8R0S1T',
        name: 'till',
        site: 'hill',
        host: 'mast',
        atMs: known({}).nowMs,
      },
    ],
  },
  'left-behind': {
    ...known({}),
    leftBehind: [
      {
        kind: 'port',
        name: '8080/tcp',
        of: 'apps',
        target: 'web:80',
        site: 'k3v9x2ab',
        to: 'k3v9x2ab',
        atMs: known({}).nowMs,
      },
    ],
  },
  'unfinished-restore': { ...known({}), restore: 'unfinished' },
  'unreleased-vm': { ...known({}), unreleased: [{ name: 'web', site: 'harbour' }] },
  'unsynced-copy': copy('out-of-sync', because('disk-full', 'the disk of heron is full')),
  'paused-protection': known(
    vmWith({
      unprotected: { kind: 'paused', why: 'the disk of /srv is full', cause: { code: 'disk-full' } },
    }),
  ),
  'late-replica': known(
    vmWith({
      safeAt: '2026-11-21T11:00:00.000Z',
      unprotected: { kind: 'late', why: 'the transfer to hill takes too long' },
    }),
  ),
  'failed-backup': known(
    vmWith({
      backupFault: {
        kind: 'backup',
        why: 'cannot use /mnt/usb: its disk is full',
        cause: { code: 'disk-full' },
      },
    }),
  ),
  'failed-volume-backup': {
    ...known({}),
    unsavedVolumes: [
      { kind: 'volume', name: 'data', site: 'harbour', why: 'cannot use /mnt/usb: its disk is full' },
    ],
  },
  'silent-place': known({ jobs: [{ ...jobView, kind: 'backup', state: 'running', phase: SILENT_PHASE }] }),
  'failed-verification': known(
    vmWith({ backupFault: { kind: 'verify', why: '1 of 9 cannot be restored', to: '/nas', via: 'quay' } }),
  ),
  'unseen-boot': known(vmWith({ bootUnseen: true })),
  'failed-drill': known(
    vmWith({
      backupFault: { kind: 'drill', why: 'the backup of web was started, but its guest is stopped' },
    }),
  ),
  'failed-replica-drill': known(vmWith({ replicaFault: { why: 'its kernel has panicked', to: 'hill' } })),
  'taken-over': known(
    vmWith({
      takeover: { from: 'heron', how: 'copy', at: '2026-11-21T11:40:00Z', stateAt: '2026-11-21T11:37:58Z' },
    }),
  ),
  'unarmed-vm': copy('in-sync', because('no-witness', 'its site has no witness')),
  'no-site-failover': siteFailover('unarmed', 'the transfer to hill takes too long'),
  'missed-site-rule': {
    ...known({}),
    missedRules: { kinds: new Map([[known({}).vms[1]?.id ?? '', ['replicas']]]), maySettle: true },
  },
  'lagging-copy': copy('catching-up', because('catching-up', 'its copy is catching up')),
  'lost-ingress': sharedPort([], [heron, quay]),
  'lost-entry-host': sharedPort([quay], [heron]),
  'few-image-copies': known(
    {},
    {
      imageCopies: [
        {
          id: 'a'.repeat(64),
          name: 'debian-13',
          site: 'head-office',
          copies: 3,
          keepers: ['heron', 'quay'],
          reasons: ['tern is lost'],
        },
      ],
    },
  ),
  'stopped-rollout': fleet({
    state: 'failed',
    why: 'revision 4 has failed at arlon',
    since: '2026-11-21T11:00:00.000Z',
  }),
  'unconfirmed-rollout': fleet({
    state: 'stalled',
    awaitsPromotion: true,
    why: 'its guests at arlon give no sign of life, so Godwit cannot tell whether they work',
  }),
  'failed-update': fleet({}, { state: 'blocked', why: 'no host has room' }),
  'unproven-vm': fleet(
    {},
    { state: 'held', why: 'till has not passed its checks with revision 7', cause: { code: 'unproven' } },
  ),
  'vm-outside-fleet': fleet(
    {},
    { state: 'left', why: 'use `godwit fleet adopt till`', cause: { code: 'outside-fleet' } },
  ),
  'unrestored-fleet': { ...fleet({}, { state: 'held', cause: { code: 'awaits-restore' } }), vms: [] },
  'outdated-site': fleet(
    {},
    { contact: 'outdated', why: 'install godwit 1.4.0 (feature level 30) or newer on all its hosts' },
  ),
  'paused-rollout': fleet({ state: 'paused' }),
  'fleet-conflict': fleet({}, { conflicts: 1 }),
  'spent-budget': withBudget('spent'),
  'low-budget': withBudget('low'),
  'broken-rule': {
    ...known({}),
    breaches: [{ name: 'web', why: 'quay does not meet "disk = ssd": it has disk=hdd' }],
  },
  'failed-move': known({
    jobs: [
      {
        ...jobView,
        state: 'failed',
        error: 'the link was down for 30 min',
        endedAt: '2026-11-21T11:00:00.000Z',
      },
    ],
  }),
  'steps-to-confirm': recommending('3f9a61c07e'),
  'steps-recommended': recommending(''),
  'policy-unmet': known({}, { advice: { notices: ['the VMs of quay need 74 % of its CPU'], fault: '' } }),
  'placement-program': known(
    {},
    { advice: { notices: [], fault: 'placement.command of quay has failed: its output is not JSON' } },
  ),
  'full-quota': status({ room: { ...known().status.room, usedBytes: 97, quotaBytes: 100 } }),
  'bad-certificate': status({ httpProblem: 'the certificate expired yesterday' }),
  'wrong-clock': status({ clockAheadMs: 180_000 }),
  'rival-groups': status({ groups: [{ ...group, rivals: '2-ab is a rival of 2-cd' }] }),
}

function recommending(accept: string): Known {
  const first = 'move web from quay to dock, because the VMs of quay need 97 % of its CPU'
  return known({}, { recommended: [{ name: 'arlon', steps: 1, first, accept, held: '' }] })
}

function withBudget(state: 'low' | 'spent'): Known {
  const budget = { bytes: 2e9, state, renewsAt: '2026-12-01T00:00:00.000Z', overdrawsUntil: null }
  return {
    ...known(),
    sites: known().sites.map((site) => (site.name === 'arlon' ? { ...site, budget } : site)),
  }
}
