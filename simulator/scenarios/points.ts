/**
 * Protected VMs are replicated, get snapshots, are restored from both snapshots and replicas, and move, while operators
 * prune images, peers are killed or lose power, clocks jump, and the link between the sites flaps. After every event no
 * VM runs twice, and no chunk of a promised point is gone. A guest that goes back to a point has all that it had
 * counted before that point was made.
 */
import type { Holding } from '../../node/features/points/host/holdings.ts'
import type { PointView } from '../../node/rpc/operations/points.ts'
import type { JobView } from '../../node/rpc/views.ts'
import { Guests } from '../checkers/guests.ts'
import { PromisedPoints } from '../checkers/promised-points.ts'
import { Cluster } from '../cluster.ts'
import { BASE_IMAGE, baseImages } from '../guest.ts'
import type { SimHost } from '../host.ts'
import { askAny, specNamed } from '../operators.ts'
import type { Random, Span } from '../random.ts'
import { type Scenario, Violation } from '../scenario.ts'
import { FAULTS } from './faults.ts'

const VMS = ['web', 'db']
/** The name of a VM that stays off, so that its only recovery point has to outlive the retention period. */
const IDLE = 'archive'
/** The schedule of the scenario, in virtual ms. */
const AT = { images: 6_000, vms: 10_000, commands: 14_000, faultsEnd: 110_000, end: 150_000 }
const COMMAND_MS = { least: 300, range: 2_500 }
const FAULT_MS = { least: 4_000, range: 8_000 }
const AWAY_MS = [200, 1_500, 13_000]
const POLL_MS = 20
const KEEP_MS = 20_000
const PROTECT = { every: '5s', keep: `${KEEP_MS / 1_000}s`, replicas: ['hill'], rpo: '15s' }
/** The interval at which the counters that the simulated guests keep incrementing are sampled. */
const SAMPLE_MS = 250

type Desk = {
  readonly cluster: Cluster
  readonly dice: Random
  readonly promised: PromisedPoints
  readonly moment: (name: string) => void
  /** For each recovery point's id, the value that its simulated guest's counter had reached before the point was made. */
  readonly counted: Map<string, number>
}

/**
 * An operator's command.
 * @param name The name of the VM on which the command acts.
 */
type Command = (desk: Desk, name: string) => void

const COMMANDS: readonly Command[] = [
  (desk, name) => {
    const before = guestOf(desk, name)
    runJob(desk, 'vm.snapshot', { name }, ({ result }) => {
      desk.moment('snapshot')
      const after = guestOf(desk, name)
      // The guest's counter is recorded only if the VM's ownership epoch is unchanged. Otherwise the VM was restored
      // meanwhile, or has lost unflushed writes.
      if (before !== undefined && before.boot === after?.boot)
        desk.counted.set(result['point'] ?? '', before.count)
    })
  },
  (desk, name) => withSnapshot(desk, name, ({ id }) => restore(desk, name, id, 'restored')),
  (desk, name) => {
    const replicas = desk.cluster.hosts.flatMap((host) =>
      holdingsOn(host).filter(
        ({ point, role }) => role === 'replica' && point.name === name && desk.counted.has(point.id),
      ),
    )
    if (replicas.length > 0) restore(desk, name, desk.dice.pick(replicas).point.id, 'replica restored')
  },
  (desk, name) =>
    withSnapshot(desk, name, ({ id }) => {
      desk.promised.deleted.add(id)
      askAny(desk, 'vm.snapshot.delete', { name, point: id }, () => desk.moment('deleted'))
    }),
  (desk, name) => {
    const terms = {
      name,
      to: desk.dice.pick(desk.cluster.hosts).terms.name,
      mode: desk.dice.pick(['live', 'cold']),
    }
    runJob(desk, 'vm.move', terms, () => desk.moment('moved'))
  },
  (desk) => {
    desk.promised.notePrune()
    askAny(desk, 'image.prune', { force: true }, () => desk.moment('pruned'))
  },
]

export const points: Scenario = {
  name: 'points',
  summary: 'recovery points are made, replicated, pruned and restored, beside moves and faults',
  virtualMs: AT.end,
  peers: 4,
  moments: ['snapshot', 'restored', 'replica restored', 'deleted', 'moved', 'pruned', ...Object.keys(FAULTS)],

  run(world, peers, moment) {
    const sites = [
      { name: 'harbour', peers: Math.max(1, peers - 2) },
      { name: 'hill', peers: 2 },
    ]
    const images = baseImages(world.seed, { chunks: 64, dataChunks: 8 })
    const cluster = new Cluster(world, { sites, memoryMiB: 16_384, images })
    const dice = world.random('points')
    const promised = new PromisedPoints(cluster, KEEP_MS)
    const desk = { cluster, dice, promised, moment, counted: new Map<string, number>() }
    const [first] = cluster.hosts as [SimHost]
    cluster.form(() => {})
    world.after(AT.images, () => cluster.ask(first, 'image.import', BASE_IMAGE))
    for (const name of [...VMS, IDLE]) {
      const spec = { ...specNamed(name), protect: PROTECT }
      world.after(AT.vms, () => cluster.ask(first, 'vm.create', { spec, start: name !== IDLE }))
    }
    const repeat = (gapMs: Span, run: () => void): void => {
      if (world.nowMs >= AT.faultsEnd) return
      run()
      world.after(dice.within(gapMs), () => repeat(gapMs, run))
    }
    const strike = (): void => {
      const host = dice.pick(cluster.hosts)
      const [name, fault] = dice.pick(Object.entries(FAULTS))
      if (!host.running) return
      moment(name)
      world.after(dice.pick(AWAY_MS), fault(host, cluster, dice))
    }
    world.after(AT.commands, () => repeat(COMMAND_MS, () => dice.pick(COMMANDS)(desk, dice.pick(VMS))))
    world.after(AT.commands + FAULT_MS.least, () => repeat(FAULT_MS, strike))
    for (const host of cluster.hosts) noteCounts(desk, host)
    // The check of the simulated guests' counters is turned off, because a restored guest has a lower count than
    // before.
    const guests = new Guests(cluster, undefined, () => true)
    return {
      check() {
        guests.check()
        promised.check()
      },
      end() {
        const stopped = VMS.find((name) => guestOf(desk, name) === undefined)
        if (stopped !== undefined) throw new Violation('running', `${stopped} does not run at the end`)
      },
    }
  },
}

function restore(desk: Desk, name: string, point: string, moment: string): void {
  runJob(desk, 'vm.restore', { name, point }, (job) => {
    const { count = Infinity, boot = '' } = guestOf(desk, name) ?? {}
    const least = desk.counted.get(point) ?? 0
    const isFromIt = desk.cluster.hosts.some(({ node }) =>
      node?.context.vms.grants().some(({ epoch, origin }) => origin?.id === job.id && String(epoch) === boot),
    )
    if (!isFromIt) return
    desk.moment(moment)
    if (count < least)
      throw new Violation('restored', `${name} had counted ${least}, and went back to ${count}`)
  })
}

/**
 * Records the count that a guest had reached just before each scheduled recovery point of this host. A clock jump
 * cannot match the wrong sample, because it shifts times by days.
 */
function noteCounts({ cluster: { world }, counted }: Desk, host: SimHost): void {
  const samples: { vm: string; epoch: string; count: number; atMs: number }[] = []
  const look = (): void => {
    const atMs = host.peer?.life.clock.wallMs() ?? 0
    for (const { count, epoch, vm } of host.hypervisor.runningGuests())
      samples.push({ vm, epoch: String(epoch), count, atMs })
    for (const { point, role } of holdingsOn(host)) {
      if (role !== 'own' || point.cause !== 'schedule' || counted.has(point.id)) continue
      const before = samples.findLast(
        (each) => each.vm === point.vm && each.atMs < point.atMs && point.atMs - each.atMs <= SAMPLE_MS,
      )
      counted.set(point.id, before?.epoch === String(point.epoch) ? before.count : 0)
    }
    world.after(SAMPLE_MS, look)
  }
  world.after(AT.vms, look)
}

function holdingsOn({ node }: SimHost): Holding[] {
  const holdings = node?.context.points.holdings
  return holdings?.vms().flatMap((vm) => holdings.of(vm)) ?? []
}

/** Returns the counter that a VM's simulated guest increments while it runs, with the guest's ownership epoch as `boot`. */
function guestOf({ cluster }: Desk, name: string): { count: number; boot: string } | undefined {
  for (const { hypervisor, node } of cluster.hosts) {
    const guest = hypervisor.runningGuests().find(({ vm }) => node?.context.vms.grantOf(vm)?.name === name)
    if (guest !== undefined) return { count: guest.count, boot: String(guest.epoch) }
  }
  return undefined
}

function withSnapshot(desk: Desk, name: string, then: (snapshot: PointView) => void): void {
  askAny(desk, 'point.list', { name, snapshots: true }, (list) => {
    if (list.points.length > 0) then(desk.dice.pick(list.points))
  })
}

type JobMethod = 'vm.move' | 'vm.restore' | 'vm.snapshot'

/** Starts a job, and calls `then` if the job succeeds. */
function runJob(desk: Desk, method: JobMethod, params: object, then: (job: JobView) => void): void {
  const { hosts, world } = desk.cluster
  askAny(desk, method, params, ({ job }) => {
    const poll = (): void => {
      const view = hosts.map(({ node }) => node?.context.jobs.get(job)).find(Boolean)
      if (view?.state === 'done') then(view)
      if (view?.state === 'running') world.after(POLL_MS, poll)
    }
    poll()
  })
}
