/**
 * Armed VMs on whole peers whose clocks drift. Hosts lose power and suspend, peers are killed, stall and restart, links
 * fail and disks fill, while operators move, snapshot, restore, stop and start the VMs, force them, and recover the
 * site's group while its other members are still running. After every event no VM runs twice and no count goes back,
 * except from a `--force` until the hosts agree again. At the end each VM runs and is armed.
 *
 * In even seeds guests also crash, failover is turned off and on, and the messages of pairs come late or twice.
 */
import type { PointView } from '../../node/rpc/operations/points.ts'
import { silentIn } from '../../node/state/recovery.ts'
import { Cluster } from '../cluster.ts'
import { BASE_IMAGE, baseImages } from '../guest.ts'
import type { SimHost } from '../host.ts'
import { MERGE_MOMENTS, mergeMomentsOf } from '../merge-moments.ts'
import type { Scenario } from '../scenario.ts'
import { checks } from './failover/checks.ts'
import { ask, create, type Desk, force, recordsOf, recover, SITE, VMS } from './failover/desk.ts'
import { type Fault, FAULTS, PAIR_FAULTS } from './failover/faults.ts'
import { byHand } from './split/interventions.ts'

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
    ...Object.keys({ ...COMMANDS, ...FAULTS, ...PAIR_FAULTS, ...INTERVENTIONS }),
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
      if (world.seed % 2 === 0) repeat(FAULT_GAPS_MS, () => strike(PAIR_FAULTS))
      repeat(COMMAND_GAPS_MS, () => {
        const [name, command] = dice.pick(Object.entries(COMMANDS))
        command(desk, dice.pick(Object.keys(VMS)), () => moment(name))
      })
      if (dice.chance(0.7)) world.after(dice.below(AT.lastFault - AT.faults), () => strike(INTERVENTIONS))
    })
    const result = checks(desk, Object.keys(VMS), () => world.nowMs >= AT.calm)
    return {
      ...result,
      end() {
        for (const name of mergeMomentsOf(cluster.hosts)) moment(name)
        result.end?.()
      },
    }
  },
}
