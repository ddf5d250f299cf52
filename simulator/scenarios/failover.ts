/**
 * Armed VMs on whole peers whose clocks drift. Hosts lose power and suspend, peers are killed, stall and restart, links
 * fail and disks fill, while operators move, snapshot, restore, stop and start the VMs, force them, and recover the
 * site's group while its other members are still running. After every event no VM runs twice and no count goes back,
 * except from a `--force` until the hosts agree again. At the end each VM runs and is armed.
 */
import { type Method, OPERATIONS } from '../../node/rpc/operations.ts'
import type { PointView } from '../../node/rpc/operations/points.ts'
import { siteGroupOf } from '../../node/state/genesis.ts'
import { isArmed } from '../../node/state/pair-status.ts'
import { isUnknownHost, silentIn } from '../../node/state/recovery.ts'
import type { SiteVm } from '../../node/state/site.ts'
import { Guests } from '../checkers/guests.ts'
import { Cluster } from '../cluster.ts'
import { BASE_IMAGE, baseImages } from '../guest.ts'
import type { SimHost } from '../host.ts'
import { MERGE_MOMENTS, mergeMomentsOf } from '../merge-moments.ts'
import { specNamed } from '../operators.ts'
import type { Random } from '../random.ts'
import { type Scenario, type ScenarioResult, Violation } from '../scenario.ts'
import { cutPower, kill } from './faults.ts'
import { byHand } from './split/interventions.ts'

const SITE = 'harbour'
/** The scenario's VMs by name, each with the VMs on which it depends. */
const VMS: Readonly<Record<string, readonly string[]>> = { db: [], web: ['db'] }
/** The schedule of the scenario, in virtual ms. After `calm`, a run ends as soon as every VM runs and is armed. */
const AT = {
  images: 3_000,
  vms: 5_000,
  faults: 14_000,
  lastFault: 55_000,
  calm: 76_000,
  end: 400_000,
}
const FAULT_GAPS_MS = [2_000, 15_000, 35_000]
const COMMAND_GAPS_MS = [8_000, 30_000]
const LASTS_MS = [1_000, 5_000, 14_000, 20_000]
/**
 * The intervals from which each host draws how often it merges the writes to a disk or a synchronous copy into its base
 * file. A host that never merges keeps the images that the other hosts discard.
 */
const MERGES_MS = [5_000, 5_000, 20_000, Infinity]
/**
 * The interval at which the guests' counters are checked. It is shorter than the time between two increments of a
 * counter.
 */
const COUNT_MS = 50
const LOOK_MS = 500
/** A host may take this long to find that it has all images. */
const FETCH_MS_MAX = 1_000
/** The time for which a command with `--force` may still be in flight. */
const FORCE_MS = 5_000

type Desk = {
  readonly cluster: Cluster
  /** The hosts that run VMs, which excludes a witness. */
  readonly hosts: readonly SimHost[]
  readonly dice: Random
  readonly moment: (name: string) => void
  /** The time at which an operator last forced each VM to run on its host or its standby, by the VM's id. */
  readonly forced: Map<string, number>
}

const COMMANDS: Readonly<Record<string, (desk: Desk, name: string, then: () => void) => void>> = {
  'move begun'(desk, name, then) {
    const to = desk.dice.pick(desk.hosts).terms.name
    ask(desk, 'vm.move', { name, to, mode: desk.dice.pick(['live', 'cold']) }, then)
  },
  'snapshot begun': (desk, name, then) => ask(desk, 'vm.snapshot', { name }, then),
  'restore begun': (desk, name, then) =>
    ask<{ points: PointView[] }>(desk, 'point.list', { name, snapshots: false }, ({ points }) => {
      // A restore is tried only once a recovered log has heard from every host, because until then the log may not know
      // where the VM is.
      const isHeard = desk.cluster.hosts.every(
        ({ node }) => node !== undefined && silentIn(node.context.agreement.site.state).length === 0,
      )
      if (isHeard && points.length > 0)
        ask(desk, 'vm.restore', { name, point: desk.dice.pick(points).id }, then)
    }),
  'stopped and started'(desk, name, then) {
    ask(desk, 'vm.stop', { name }, then)
    desk.cluster.world.after(desk.dice.below(8_000), () => ask(desk, 'vm.start', { name }, () => {}))
  },
}

/**
 * Injects a fault into a host.
 * @returns A function that ends the fault.
 */
type Fault = (host: SimHost, desk: Desk) => () => void

const FAULTS: Readonly<Record<string, Fault>> = {
  'power lost': cutPower,
  'booted alone'(host, desk) {
    host.cutPower()
    desk.cluster.world.after(desk.dice.below(3_000), () => host.start())
    return desk.cluster.cutOff(host)
  },
  suspended: (host) => host.suspend(),
  'peer killed': kill,
  'peer restarted'(host) {
    host.stop(() => {})
    return () => host.start()
  },
  'peer stalled'({ peer }) {
    peer?.life.pause()
    return () => peer?.life.resume()
  },
  unplugged: (host, { cluster }) => cluster.cutOff(host),
  'link cut one way'({ terms }, { cluster: { hosts, network }, dice }) {
    const { id } = dice.pick(hosts.filter((each) => each.terms !== terms)).terms
    network.cutOneWay(terms.id, id)
    return () => network.healPair(terms.id, id)
  },
  'disk of copies full'({ pairing }) {
    pairing.isFull = true
    return () => (pairing.isFull = false)
  },
  'wall clock jumped'({ peer }, { dice }) {
    const ms = dice.pick([-2, 2]) * 86_400_000
    peer?.life.jump(ms)
    return () => peer?.life.jump(-ms)
  },
}

/** The manual interventions of an operator. A seed has at most one intervention. */
const INTERVENTIONS: Readonly<Record<string, Fault>> = {
  // This runs `vm start --force` on a host where a VM is waiting to start, and otherwise `vm failover --force`.
  'force tried'(host, desk) {
    const { world } = desk.cluster
    world.after(desk.dice.below(12_000), () => {
      for (const { id } of recordsOf(desk.cluster)) force(desk, id)
    })
    return desk.cluster.cutOff(host)
  },
  recovered(host, desk) {
    recover(host)
    return desk.cluster.cutOff(host)
  },
  'log restored'(host, desk) {
    const saved = desk.cluster.hosts.flatMap(({ snapshots }) => [...snapshots.values()])
    if (saved.length > 0) byHand(host, (up) => host.restoreGroup(desk.dice.pick(saved), up))
    return desk.cluster.cutOff(host)
  },
  'folder and log restored'(host, desk) {
    const backup = host.backup()
    const heal = desk.cluster.cutOff(host)
    return () => {
      const saved = desk.cluster.hosts.flatMap(({ snapshots }) => [...snapshots.values()])
      desk.cluster.world.after(desk.dice.pick(LASTS_MS), heal)
      if (!host.running || host.pairing.isAsleep || saved.length === 0) return
      byHand(host, (up) => {
        host.restore(backup)
        host.replace(() => host.restoreGroup(desk.dice.pick(saved), up))
      })
    }
  },
  // The data folder is backed up now, and restored when the fault ends.
  'folder restored'(host) {
    const backup = host.backup()
    return () => {
      if (!host.running || host.pairing.isAsleep) return
      byHand(host, (up) => {
        host.restore(backup)
        host.replace(up)
      })
    }
  },
  'recovered on both sides'(host, desk) {
    const { cluster, dice } = desk
    const rival = dice.pick(cluster.hosts.filter((each) => each !== host))
    recover(host)
    cluster.world.after(dice.below(1_000), () => rival.running && !rival.pairing.isAsleep && recover(rival))
    return desk.cluster.cutOff(host)
  },
}

export const failover: Scenario = {
  name: 'failover',
  summary: 'armed VMs are taken over, beside moves, restores, forced starts, recoveries and faults',
  virtualMs: AT.end,
  peers: 3,
  moments: [
    'taken over',
    'forced',
    ...MERGE_MOMENTS,
    ...Object.keys({ ...COMMANDS, ...FAULTS, ...INTERVENTIONS }),
  ],

  run(world, peers, moment) {
    const dice = world.random('failover')
    const site = { name: SITE, peers: Math.max(3, peers), witnesses: dice.below(2) }
    const images = baseImages(1, { chunks: 8, dataChunks: 2 })
    const cluster = new Cluster(world, { sites: [site], memoryMiB: 4_096, images, founders: 3 })
    const hosts = cluster.hosts.slice(0, site.peers - site.witnesses)
    const desk = { cluster, hosts, dice, moment, forced: new Map<string, number>() }
    for (const host of cluster.hosts) host.drift = dice.pick([-0.1, 0.1, dice() / 5 - 0.1])
    const merging = world.random('merges')
    for (const host of hosts) host.disks.shelf.mergeMs = merging.pick(MERGES_MS)
    cluster.form(() => {})
    world.after(AT.images, () => cluster.ask(hosts[0] as SimHost, 'image.import', BASE_IMAGE))
    world.after(AT.vms, () => create(desk, Object.keys(VMS)))

    const repeat = (gapsMs: readonly number[], run: () => void): void =>
      void world.after(dice() * dice.pick(gapsMs), () => {
        if (world.nowMs >= AT.lastFault) return
        run()
        repeat(gapsMs, run)
      })
    const strike = (faults: typeof FAULTS): void => {
      const host = dice.pick(cluster.hosts)
      const [name, fault] = dice.pick(Object.entries(faults))
      if (!host.running || host.pairing.isAsleep) return
      moment(name)
      world.record(`${host.terms.name}: ${name}`)
      world.after(dice.pick(LASTS_MS), fault(host, desk))
    }
    world.after(AT.faults, () => {
      ask(desk, 'raft.snapshot.save', { group: 'site', path: 'site.snap' }, () => {})
      repeat(FAULT_GAPS_MS, () => strike(FAULTS))
      repeat(COMMAND_GAPS_MS, () => {
        const [name, command] = dice.pick(Object.entries(COMMANDS))
        command(desk, dice.pick(Object.keys(VMS)), () => moment(name))
      })
      if (dice.chance(0.7)) world.after(dice.below(AT.lastFault - AT.faults), () => strike(INTERVENTIONS))
    })
    return checks(desk)
  },
}

function checks(desk: Desk): ScenarioResult {
  const { cluster, forced, moment } = desk
  const { world } = cluster
  const guests = new Guests(cluster, (vm) => forced.has(vm))
  let fetching = new Map<string, number>()
  const look = (): void => {
    for (const [vm, atMs] of forced) {
      if (world.nowMs - atMs < FORCE_MS || !isAgreed(cluster, vm)) continue
      forced.delete(vm)
      guests.forget(vm)
    }
    fetching = checkStandbys(cluster, fetching)
    world.after(LOOK_MS, look)
    if (world.nowMs < AT.calm) return
    for (const host of cluster.hosts) host.start()
    for (const vm of recordsOf(cluster)) {
      // This start is not recorded in `forced`, which would excuse a second guest. Every host has reported its VMs, so
      // the start must not lead to a second guest.
      const params = { name: vm.name, force: needsOperator(cluster, vm) }
      if (params.force || vm.wanted === 'stopped') ask(desk, 'vm.start', params, () => {})
    }
    if (whyUnwell(desk, guests) === undefined) world.finish()
  }
  look()
  const counted = { atMs: 0, changes: 0 }
  return {
    check() {
      guests.check()
      if (world.changes === counted.changes && world.nowMs - counted.atMs < COUNT_MS) return
      Object.assign(counted, { atMs: world.nowMs, changes: world.changes })
      guests.count()
    },
    end() {
      if (cluster.hosts.some(({ pairing }) => pairing.promoted.size > 0)) moment('taken over')
      for (const name of mergeMomentsOf(cluster.hosts)) moment(name)
      const why = whyUnwell(desk, guests)
      if (why !== undefined) throw new Violation('armed again', why)
    },
  }
}

/**
 * Checks that a host which has taken a VM over from its synchronous copy does not wait for images from another peer.
 * The final checks would miss such a wait, because the lost host returns later.
 * @param since The result of the last call.
 * @returns For each host and VM that waits for images, the time at which the wait began.
 */
function checkStandbys({ hosts, world }: Cluster, since: ReadonlyMap<string, number>): Map<string, number> {
  const waiting = new Map<string, number>()
  for (const { node, terms } of hosts)
    for (const { name, origin, vm } of node?.context.vms.grants() ?? []) {
      if (origin?.isCopy !== true || node?.context.vms.view(vm)?.state !== 'fetching') continue
      const what = `${terms.name} waits for images to start ${name} from its copy`
      const sinceMs = since.get(what) ?? world.nowMs
      if (world.nowMs - sinceMs >= FETCH_MS_MAX) throw new Violation('armed in vain', what)
      waiting.set(what, sinceMs)
    }
  return waiting
}

/**
 * Returns whether a VM needs `vm start --force`. That is so if its host was replaced, and waits only for hosts that may
 * have joined after the log was saved (docs/guides/quorum.md).
 */
function needsOperator({ hosts }: Cluster, { host, id }: SiteVm): boolean {
  const context = hosts.find(({ terms }) => terms.id === host)?.node?.context
  if (context?.unconfirmedGrants.whyUnconfirmed(id)?.endsWith('vm start --force') !== true) return false
  return silentIn(context.agreement.site.state).every((peer) => peer === host || isUnknownHost(peer))
}

function whyUnwell({ cluster, forced }: Desk, guests: Guests): string | undefined {
  const records = recordsOf(cluster)
  if (records.length < Object.keys(VMS).length) return 'a VM is missing'
  for (const { host, id, name } of records) {
    const { node, terms } = cluster.hosts.find((each) => each.terms.id === host) as SimHost
    const mark = node?.context.pairs.host.markOf(id)
    if (!guests.running().some((guest) => guest.vm === id && guest.host === terms.name))
      return `${name} does not run on ${terms.name}: ${node?.context.vms.view(id)?.why}`
    if (mark?.state !== 'armed') return `the copy of ${name} is ${mark?.state}: ${mark?.why}`
    if (forced.has(id) || !isAgreed(cluster, id)) return `the hosts do not agree about ${name}`
  }
  return undefined
}

/**
 * Returns whether the hosts agree about a VM. All peers must have the same generation of the log and the same epoch of
 * the VM. Only the recorded host may have a grant, and it must agree with the log on whether the VM's automatic
 * failover is armed.
 */
function isAgreed({ hosts }: Cluster, vm: string): boolean {
  const generation = hosts[0]?.node?.context.agreement.site.generation
  const epochs = new Set(hosts.map(({ node }) => String(node?.context.agreement.site.state.vms[vm]?.epoch)))
  if (epochs.size > 1) return false
  return hosts.every(({ node, terms }) => {
    if (node === undefined || node.context.agreement.site.generation !== generation) return false
    const { agreement, pairs, vms } = node.context
    const record = agreement.site.state.vms[vm]
    if (record?.host !== terms.id) return vms.grantOf(vm) === undefined
    return isArmed(agreement.site.state, record) === (pairs.host.markOf(vm)?.state === 'armed')
  })
}

const recordsOf = ({ hosts }: Cluster): SiteVm[] =>
  Object.values(hosts[0]?.node?.context.agreement.site.state.vms ?? {})

/** Creates the VMs one after the other, and retries each until it exists. */
function create(desk: Desk, [name, ...rest]: readonly string[]): void {
  if (name === undefined) return
  const { cluster, dice, hosts } = desk
  if (recordsOf(cluster).some((vm) => vm.name === name)) return create(desk, rest)
  // Each VM's disk has a different size. Otherwise its standby copy would be made from an image that is never
  // discarded, because the image has a name or the other VM uses it.
  const disks = [{ image: BASE_IMAGE.name, sizeMiB: 1 + rest.length }]
  const spec = {
    ...specNamed(name),
    disks,
    dependsOn: VMS[name],
    failover: 'automatic',
    protect: { rpo: '0' },
  }
  ask(desk, 'vm.create', { spec, host: dice.pick(hosts).terms.name }, () => {})
  cluster.world.after(LOOK_MS, () => create(desk, [name, ...rest]))
}

const recover = (host: SimHost): void =>
  byHand(host, (up) => host.recover(siteGroupOf({ siteName: SITE }), up))

function force({ cluster, dice, forced, hosts, moment }: Desk, vm: string): void {
  const { node, peer } = dice.pick(hosts)
  if (node === undefined) return
  const { copies, host, standby } = node.context.pairs
  peer?.life.run(() => {
    if (!host.isWaiting(vm) && copies.of(vm) === undefined) return
    forced.set(vm, cluster.world.nowMs)
    moment('forced')
    if (host.isWaiting(vm)) host.force(vm, () => {})
    else standby.takeByForce(vm, () => {})
  })
}

/** Calls an operation at a random peer, if that peer is running. Calls `then` only after a success. */
function ask<T>({ cluster, dice }: Desk, method: Method, params: object, then: (answer: T) => void): void {
  const host = dice.pick(cluster.hosts)
  const filled = OPERATIONS[method].params.parse(params) as object
  host.peer?.life.run(() =>
    cluster.ask<T>(host, method, filled, (outcome) => outcome.ok && then(outcome.value)),
  )
}
