/**
 * The faults that the `chain` scenario injects. A fault strikes one host, its site or all hosts, and returns a function
 * that ends the fault.
 */
import { MESH_GROUP, siteGroupOf } from '../../node/state/genesis.ts'
import { armedIn } from '../../node/state/site-leases.ts'
import type { SimHost } from '../host.ts'
import { byHand } from '../scenarios/split/interventions.ts'
import { OFFICE, type Shops } from './shops.ts'

type Fault = {
  /** How often this fault is chosen, relative to the other faults. */
  readonly weight: number
  /** Whether the fault makes the host, or its whole site, unreachable for other peers. */
  readonly silences?: 'host' | 'site'
  /**
   * Whether the host must work as usual during the fault. Such a fault excuses no failure, and other faults may strike
   * meanwhile.
   */
  readonly isHarmless?: true
  /** Whether the fault strikes every running host of the mesh. */
  readonly isEverywhere?: true
  strike(host: SimHost, shops: Shops): (() => void) | void
}

/** The factor by which a slow host is slowed down, which leaves it a tenth of a CPU core. */
export const SLOWNESS = 10
const DAY_MS = 86_400_000

export const FAULTS: Readonly<Record<string, Fault>> = {
  'power-cut': { weight: 6, silences: 'host', strike: cutPower },
  blackout: {
    weight: 2,
    silences: 'site',
    strike(host, shops) {
      const ends = shops.up(host.terms.site).map(cutPower)
      return () => ends.forEach((end) => end())
    },
  },
  death: { weight: 2, silences: 'host', strike: (host) => host.cutPower() },
  // The two thefts are plots of their own seeds (week.ts). They differ in what the owner does first (ending.ts).
  theft: { weight: 0, silences: 'host', strike: steal('noticed') },
  'unnoticed-theft': { weight: 0, silences: 'host', strike: steal('unnoticed') },
  kill: {
    weight: 2,
    silences: 'host',
    strike(host) {
      host.kill()
      return () => start(host)
    },
  },
  restart: { weight: 1, strike: (host) => host.stop(() => start(host)) },
  stall: {
    weight: 1,
    silences: 'host',
    strike({ peer }) {
      peer?.life.pause()
      return () => peer?.life.resume()
    },
  },
  suspend: {
    weight: 0.5,
    silences: 'host',
    strike(host, { wokeMs, world }) {
      const wake = host.suspend()
      return () => {
        wokeMs.set(host, world.nowMs)
        wake()
      }
    },
  },
  slow: { weight: 2, strike: (host) => host.slow(SLOWNESS) },
  cable: { weight: 2, silences: 'host', strike: unplug },
  'line-down': {
    weight: 3,
    silences: 'site',
    strike({ terms }, { cluster: { network } }) {
      network.cutSite(terms.site)
      return () => network.heal(terms.site)
    },
  },
  'one-way': {
    weight: 0.5,
    strike(host, { cluster: { hosts, network } }) {
      const { id } = (hosts.at(hosts.indexOf(host) - 1) as SimHost).terms
      network.cutOneWay(host.terms.id, id)
      return () => network.healPair(host.terms.id, id)
    },
  },
  'broken-path': { weight: 2, strike: breakPath },
  'clock-jump': {
    weight: 0.5,
    strike({ peer }) {
      peer?.life.jump(2 * DAY_MS)
      return () => peer?.life.jump(-2 * DAY_MS)
    },
  },
  'clock-1970': { weight: 0.5, isHarmless: true, strike: (host) => host.setDate(0) },
  'clock-2041': { weight: 0.5, isHarmless: true, strike: (host) => host.setDate(Date.UTC(2041, 0)) },
  'disk-full': { weight: 1, strike: (host) => host.fillDisk() },
  'all-disks-full': {
    weight: 0.5,
    isEverywhere: true,
    strike(_, shops) {
      const ends = shops.up().map((host) => host.fillDisk())
      return () => ends.forEach((end) => end())
    },
  },
  'read-only': { weight: 1, strike: (host) => host.makeReadOnly() },
  unmounted: {
    weight: 1,
    strike: (host) => host.unmountDisks(),
  },
  'pool-missing': {
    weight: 1,
    strike: (host) =>
      host.disks.shelf.pool === undefined || host.disks.shelf.isPoolAway ? undefined : host.unmountPool(),
  },
  'guests-crash': {
    weight: 1,
    strike: ({ hypervisor }) => hypervisor.runningGuests().forEach(({ vm }) => hypervisor.crashGuest(vm)),
  },
  'nas-down': {
    weight: 0.5,
    strike(_, { cluster: { places } }) {
      places.isDown = true
      return () => (places.isDown = false)
    },
  },
  // An operator recovers the site's log in the mistaken belief that the other hosts are lost.
  'site-log-recovered': {
    weight: 0.3,
    silences: 'host',
    strike(host, shops) {
      recoverLog(shops, host, siteGroupOf({ siteName: host.terms.site }))
      return unplug(host, shops)
    },
  },
  'mesh-log-recovered': {
    weight: 0.2,
    silences: 'host',
    strike(host, shops) {
      // `raft recover` refuses to recover the mesh's log at a limited site, which the mesh does not fully trust.
      if (!shops.areLimited || host.terms.site === OFFICE) recoverLog(shops, host, MESH_GROUP)
      return unplug(host, shops)
    },
  },
}

/** Simulates `godwit raft recover`, which works on the data folder of a stopped peer. */
export function recoverLog(shops: Shops, host: SimHost, group: string): void {
  if (group !== MESH_GROUP) shops.recovered.add(group.replace('site/', ''))
  byHand(host, (up) => host.recover(group, up))
}

/**
 * Breaks the path from a host's site to one other site: that of the holder of one of its armed VMs, or else that of the
 * mesh's leader, or else any.
 */
function breakPath(host: SimHost, shops: Shops): () => void {
  const { site } = host.terms
  const mesh = host.node?.context.agreement.mesh
  const vms = [...shops.vms().values()].filter((vm) => vm.site === site)
  const peers = [...vms.map(({ id }) => mesh && armedIn(mesh.state, id)?.holder), mesh?.leader]
  const sites = [...peers.flatMap((peer) => shops.hostOf(peer)?.terms.site ?? []), ...shops.sites]
  const other = sites.find((each) => each !== site) ?? OFFICE
  const mend = shops.cluster.cutPath(site, other)
  shops.brokenPaths.set(host, other)
  return () => {
    shops.brokenPaths.delete(host)
    mend()
  }
}

function steal(how: 'noticed' | 'unnoticed'): Fault['strike'] {
  return (host, shops) => {
    shops.stolen.set(host, how)
    host.cutPower()
  }
}

/** Whether a host never returns from a fault. */
export const isFatal = (fault: string): boolean => fault === 'death' || fault.endsWith('theft')

function cutPower(host: SimHost): () => void {
  host.cutPower()
  return () => start(host)
}

/** Starts a host again after a fault, unless the host was going to sleep. */
function start(host: SimHost): void {
  if (!host.power.isOff) host.start()
}

function unplug({ terms }: SimHost, { cluster: { hosts, network } }: Shops): () => void {
  const others = hosts.map((each) => each.terms.id).filter((id) => id !== terms.id)
  for (const id of others) network.cut(terms.id, id)
  return () => others.forEach((id) => network.healPair(terms.id, id))
}
