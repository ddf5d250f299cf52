/**
 * Operators hand volumes from VM to VM, delete and move the VMs that hold them, drain hosts and prune images, while
 * peers are killed or lose power and sites are cut off. At the end every volume gets a guest, which must find all that
 * was written (checkers/volumes.ts).
 */
import { slotted } from '../../node/vm/disk-slots.ts'
import { digestOf } from '../../node/vm/spec-digest.ts'
import { VolumeStamps } from '../checkers/volumes.ts'
import { Cluster } from '../cluster.ts'
import { BASE_IMAGE, baseImages } from '../guest.ts'
import { askAny, specNamed } from '../operators.ts'
import type { Random } from '../random.ts'
import type { Scenario } from '../scenario.ts'
import { FAULTS } from './faults.ts'

const VMS = ['web', 'db', 'mail']
/** Only the last volume is ever deleted, so the loss of any other volume is always a violation. */
const VOLUMES = ['data', 'logs', 'spool', 'scratch']
/** The schedule of the scenario, in virtual ms. */
const AT = {
  images: 6_000,
  commands: 12_000,
  faultsEnd: 130_000,
  restarts: 220_000,
  readers: 290_000,
  end: 320_000,
}
const EVERY_MS = { command: 1_200, fault: 16_000, stamp: 1_000 }
const AWAY_MS = [200, 1_500, 13_000]

type Desk = {
  readonly cluster: Cluster
  readonly dice: Random
  readonly stamps: VolumeStamps
  readonly moment: (name: string) => void
}

const COMMANDS: readonly ((desk: Desk, name: string, volume: string) => void)[] = [
  (desk, name, volume) => create(desk, name, volume, 'harbour', desk.dice.chance(0.8)),
  (desk, name, volume) => create(desk, name, volume, 'harbour', true),
  (desk, name) => askAny(desk, 'vm.delete', { name }, () => desk.moment('holder deleted')),
  (desk, name, volume) =>
    askAny(desk, 'vm.show', { name }, ({ spec, vm }) => {
      const others = slotted(spec).filter((disk) => disk.volume !== volume)
      const has = others.length < spec.disks.length
      const changes = { disks: has ? others : [...others, { volume, sizeMiB: 1 }] }
      askAny(desk, 'vm.set', { name: vm.id, changes, ifDigest: digestOf(spec) }, () =>
        desk.moment(has ? 'detached' : 'attached'),
      )
    }),
  (desk, name) => askAny(desk, desk.dice.chance(0.7) ? 'vm.restart' : 'vm.stop', { name, kill: true }),
  // The moves are cold, because a simulated live move carries the guest's counter but not its late writes to a disk.
  (desk, name) => askAny(desk, 'vm.move', { name, to: anyHost(desk), mode: 'cold' }),
  (desk) => askAny(desk, 'image.prune', { force: true }),
  (desk) => askAny(desk, 'peer.drain', { name: anyHost(desk), undo: desk.dice.chance(0.7) }),
  (desk, _, name) => {
    if (name !== VOLUMES.at(-1)) return askAny(desk, 'volume.create', { name, sizeMiB: 1 })
    desk.stamps.deleted.add(name)
    askAny(desk, 'volume.delete', { name }, () => desk.moment('volume deleted'))
  },
]

export const volumes: Scenario = {
  name: 'volumes',
  summary: 'volumes go from holder to holder, beside moves, drains and faults',
  virtualMs: AT.end,
  peers: 4,
  moments: ['attached', 'detached', 'holder deleted', 'volume deleted', 'handed on'],

  run(world, peers, moment) {
    const sites = [
      { name: 'harbour', peers: Math.max(1, peers - 1) },
      { name: 'hill', peers: 1 },
    ]
    const images = baseImages(world.seed, { chunks: 64, dataChunks: 2 })
    const cluster = new Cluster(world, { sites, memoryMiB: 16_384, images })
    const dice = world.random('volumes')
    const stamps = new VolumeStamps()
    const desk = { cluster, dice, moment, stamps }
    for (const host of cluster.hosts)
      host.abilities = { machines: [1, 2], uefi: false, v2: true, bridges: [], vlans: [] }
    cluster.form(() => {})
    const repeat = (untilMs: number, everyMs: number, run: () => unknown): void =>
      void world.after(Math.max(0, AT.commands - world.nowMs) + dice.below(everyMs), () => {
        if (world.nowMs >= untilMs) return
        run()
        repeat(untilMs, everyMs, run)
      })
    world.after(AT.images, () => {
      for (const host of cluster.hosts) cluster.ask(host, 'image.import', BASE_IMAGE)
    })
    world.after(AT.commands - 1, () => {
      for (const host of cluster.hosts) cluster.ask(host, 'image.pin', { name: 'base', undo: false })
    })
    repeat(AT.faultsEnd, EVERY_MS.command, () =>
      dice.pick(COMMANDS)(desk, dice.pick(VMS), dice.pick(VOLUMES)),
    )
    repeat(AT.faultsEnd, EVERY_MS.fault, () => {
      const host = dice.pick(cluster.hosts)
      if (host.running) world.after(dice.pick(AWAY_MS), dice.pick(Object.values(FAULTS))(host, cluster, dice))
    })
    repeat(AT.end, EVERY_MS.stamp, () => stamps.write(cluster) && moment('handed on'))
    world.after(AT.restarts, () => {
      for (const { terms } of cluster.hosts) askAny(desk, 'peer.drain', { name: terms.name, undo: true })
      askAny(desk, 'vm.list', {}, (vms) =>
        vms.forEach(({ id }) => askAny(desk, 'vm.restart', { name: id, kill: true })),
      )
    })
    world.after(AT.readers, () =>
      askAny(desk, 'volume.list', {}, (all) => {
        for (const { name, site } of all.volumes) create(desk, `${site}-${name}`, name, site, true)
      }),
    )
    return { end: () => stamps.end() }
  },
}

const anyHost = ({ cluster, dice }: Desk): string => dice.pick(cluster.hosts).terms.name

function create(desk: Desk, name: string, volume: string, site: string, start: boolean): void {
  const spec = { ...specNamed(name), disks: [{ image: 'base' }, { volume, sizeMiB: 1 }] }
  askAny(desk, 'vm.create', { spec, start, host: desk.dice.pick(desk.cluster.hostsOf(site)).terms.name })
}
