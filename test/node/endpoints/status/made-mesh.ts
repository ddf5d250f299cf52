/** A mesh as a peer would describe it: sites, hosts, VMs and links by number, with troubles of choice. */
import type { JobView, LinkView, PeerView, SiteView, StatusView, VmView } from '../../../../node/rpc/views.ts'
import { problemsOf } from '../../../../node/features/monitoring/problems/problems.ts'
import {
  groupView,
  jobView,
  peerView,
  type Replies,
  siteView,
  statusView,
  vmView,
} from '../../cli/support.ts'

const NAMES =
  'aalst antwerp arlon ath bruges brussels charleroi deinze diest dinant eeklo eupen geel genk ghent halle hasselt head-office huy ieper kortrijk leuven lier liege lokeren mechelen menen mons namur ninove ostend ronse seraing spa tienen tournai turnhout verviers wavre zottegem'.split(
    ' ',
  )
const SELF = 'head-office'

export type Trouble = {
  readonly sites?: number
  readonly vms?: number
  /** Names of sites that are cut off. */
  readonly cut?: readonly string[]
  readonly change?: (vm: VmView, at: number) => VmView
  readonly jobs?: readonly JobView[]
  readonly links?: readonly LinkView[]
}

export type MadeMesh = {
  readonly status: StatusView
  readonly sites: SiteView[]
  readonly peers: PeerView[]
  readonly vms: VmView[]
  readonly links: LinkView[]
  readonly jobs: readonly JobView[]
}

export function madeMesh(nowMs: number, trouble: Trouble = {}): MadeMesh {
  const { change = (vm) => vm, cut = [], jobs = [], links = [], sites: count = 40, vms: many = 300 } = trouble
  const numbered = Array.from({ length: count }, (_, at) => `shop-${at + NAMES.length}`)
  const names = [SELF, ...NAMES.filter((name) => name !== SELF), ...numbered].slice(0, count).toSorted()
  const since = new Date(nowMs - 22 * 60_000).toISOString()
  const sinceOf = (site: string): string | null => (cut.includes(site) ? since : null)
  const peers = names.flatMap((site, at) =>
    Array.from({ length: site === SELF ? 4 : 2 }, (_, nth): PeerView => ({
      ...peerView,
      id: `${site}-${nth + 1}`,
      name: `${site}-${nth + 1}`,
      site,
      self: site === SELF && nth === 0,
      state: cut.includes(site) ? 'unreachable' : 'alive',
      cpuLoad: ((at * 7 + nth * 13) % 60) / 100,
      memoryUsed: ((at * 11 + nth * 5) % 80) / 100,
      diskFreeBytes: (150 + ((at * 37 + nth * 17) % 600)) * 1024 ** 3,
      diskBytes: 893 * 1024 ** 3,
      vms: 4,
      outOfSightSince: sinceOf(site),
    })),
  )
  const vms = Array.from({ length: many }, (_, at): VmView => {
    const site = names[at % names.length] ?? SELF
    const vm: VmView = {
      ...vmView,
      id: `aaaaaaa1-01JD000000${String(at).padStart(10, '0')}000000`,
      name: `${['till', 'stock', 'labels', 'web', 'mail', 'camera', 'vpn', 'print'][Math.floor(at / names.length) % 8]}${at >= 8 * names.length ? '-2' : ''}`,
      site,
      host: `${site}-${(at % 2) + 1}`,
      hostState: cut.includes(site) ? 'unreachable' : 'alive',
      ageMs: cut.includes(site) ? 22 * 60_000 : 0,
      stale: cut.includes(site),
    }
    return change(vm, at)
  })
  const sites = names.map((name): SiteView => {
    const own = vms.filter((vm) => vm.site === name)
    const hosts = peers.filter((peer) => peer.site === name)
    return {
      ...siteView,
      id: name,
      name,
      self: name === SELF,
      peers: hosts.length,
      peersAlive: cut.includes(name) ? 0 : hosts.length,
      vms: own.length,
      vmsRunning: own.filter(({ state }) => state === 'running').length,
      outOfSightSince: sinceOf(name),
    }
  })
  const known = new Set(links.map(({ a, b }) => `${a} ${b}`))
  const others = names
    .filter((name) => name !== SELF)
    .map((name, at): LinkView => {
      const [a = '', b = ''] = [name, SELF].toSorted()
      const isUp = !cut.includes(name)
      const rttMs = isUp ? 10 + ((at * 29) % 70) : null
      return {
        a,
        b,
        state: isUp ? 'up' : 'down',
        since: sinceOf(name),
        rttMs,
        loss: isUp ? 0 : null,
        aToB: 0,
        bToA: 0,
        limit: null,
        ageMs: 0,
        stale: false,
      }
    })
  const status: StatusView = {
    ...statusView,
    peer: `${SELF}-1`,
    site: SELF,
    groups: [groupView],
    peers: peers.length,
    peersAlive: peers.filter(({ state }) => state === 'alive').length,
    clockAheadMs: 0,
    problems: [],
  }
  const problems = problemsOf({
    nowMs,
    status,
    sites,
    peers,
    vms,
    jobs,
  })
  return {
    status: { ...status, problems },
    sites,
    peers,
    vms,
    jobs,
    links: [...links, ...others.filter(({ a, b }) => !known.has(`${a} ${b}`))],
  }
}

/** As a peer answers. */
export const repliesOf = (mesh: MadeMesh): Replies => ({
  status: mesh.status,
  problems: mesh.status.problems,
  'site.list': mesh.sites,
  'peer.list': mesh.peers,
  'vm.list': mesh.vms,
  'job.list': mesh.jobs,
  links: mesh.links,
})

export const move = (change: Partial<JobView>): JobView => ({
  ...jobView,
  phase: 'seeding',
  doneBytes: 9.1 * 1024 ** 3,
  totalBytes: 31 * 1024 ** 3,
  bytesPerSecond: 11e6,
  etaSeconds: 2_160,
  waitsFor: '',
  cancelsAt: null,
  ...change,
})
