/**
 * Guests move between hosts all the time, most of them while they run, and each move is struck in one of its phases: either end is killed
 * or loses power, its guest crashes, the link is cut, or the operator cancels. After every event no VM runs twice, and no count goes back.
 * At the end each VM runs where its record says, and no other host has a machine, disks or files of it.
 */
import { Cluster } from '../cluster.ts'
import { Guests } from '../checkers/guests.ts'
import { checkLeftovers } from '../checkers/leftovers.ts'
import { BASE_IMAGE, baseImages } from '../guest.ts'
import type { SimHost } from '../host.ts'
import { specNamed } from '../operators.ts'
import type { Random } from '../random.ts'
import { type Scenario, type ScenarioResult, Violation } from '../scenario.ts'
import { cutPower, kill } from './faults.ts'
import { recordsOf } from './split/checks.ts'

const VMS = 4
/** The schedule of the scenario, in virtual ms. */
const AT = { images: 6_000, vms: 8_000, moves: 14_000, faultsEnd: 100_000, end: 190_000 }
const MOVE_MS = { least: 1_000, range: 5_000 }
/** The longest wait for a move to reach the phase in which its fault is to strike. */
const PHASE_MS = 20_000
const POLL_MS = 2
/** The durations of faults, some shorter and some longer than the peers' timeouts. */
const AWAY_MS = [200, 1_500, 13_000]
const PHASES = {
  live: ['seeding', 'updating', 'readying', 'copying', 'promising', 'offering', 'taking'],
  cold: ['stopping', 'capturing', 'offering', 'fetching', 'preparing', 'taking'],
} as const
const COLD_SHARE = 0.25

type Struck = {
  readonly cluster: Cluster
  readonly vm: string
  readonly job: string
  readonly ends: readonly [SimHost, SimHost]
}
/**
 * Injects a fault into a move.
 * @returns A function that ends the fault.
 */
type Strike = (struck: Struck, host: SimHost) => () => void

const STRIKES = {
  'peer killed': (_, host) => kill(host),
  'host without power': (_, host) => cutPower(host),
  'guest crashed'({ vm }, host) {
    host.hypervisor.crashGuest(vm)
    return () => {}
  },
  'link cut': ({ cluster, ends: [one, other] }) => cluster.cutOff(one, [other]),
  'cut off from all': ({ cluster }, host) => cluster.cutOff(host),
  cancelled({ cluster, job, ends: [source] }) {
    cluster.ask(source, 'job.cancel', { name: job, force: false })
    return () => {}
  },
} satisfies Record<string, Strike>
const NAMES = Object.keys(STRIKES) as (keyof typeof STRIKES)[]

export const live: Scenario = {
  name: 'live',
  summary: 'running guests move, and each move is struck in one of its phases',
  virtualMs: AT.end,
  peers: 5,
  moments: ['formed', 'moved', ...NAMES],

  run(world, peers, moment) {
    const sites = [
      { name: 'harbour', peers: Math.max(3, peers - 2) },
      { name: 'hill', peers: 2 },
    ]
    const images = baseImages(world.seed, { chunks: 64, dataChunks: 8 })
    const cluster = new Cluster(world, {
      sites,
      memoryMiB: 16_384,
      images,
      founders: 3,
    })
    const dice = world.random('live')
    cluster.form(() => moment('formed'))
    const [first] = cluster.hosts as [SimHost, ...SimHost[]]
    world.after(AT.images, () => cluster.ask(first, 'image.import', BASE_IMAGE))
    for (let n = 0; n < VMS; n++) {
      const spec = specNamed(`vm-${n}`)
      world.after(AT.vms + n * 100, () => cluster.ask(first, 'vm.create', { spec, start: true }))
    }
    const move = (): void => {
      if (world.nowMs >= AT.faultsEnd) return
      moveOne(cluster, dice, moment)
      world.after(dice.within(MOVE_MS), move)
    }
    world.after(AT.moves, move)
    return checks(cluster)
  },
}

function moveOne(cluster: Cluster, dice: Random, moment: (name: string) => void): void {
  const { world } = cluster
  const running = cluster.hosts.flatMap((host) =>
    host.hypervisor.runningGuests().map(({ vm }) => ({ host, vm })),
  )
  if (running.length === 0) return
  const { host: source, vm } = dice.pick(running)
  const destination = dice.pick(cluster.hosts.filter((host) => host !== source))
  const mode = dice.chance(COLD_SHARE) ? 'cold' : 'live'
  const terms = { name: vm, to: destination.terms.name, mode }
  const phase = dice.pick(PHASES[mode])
  const name = dice.pick(NAMES)
  const awayMs = dice.pick(AWAY_MS)
  const isAtSource = dice.chance(0.5)
  cluster.ask<{ job: string }>(source, 'vm.move', terms, (outcome) => {
    if (!outcome.ok) return
    const { job } = outcome.value
    const endMs = world.nowMs + PHASE_MS
    let isStruck = false
    const poll = (): void => {
      const view = source.node?.context.jobs.get(job)
      if (view?.state === 'done') moment('moved')
      if (view?.state !== 'running' || world.nowMs > endMs) return
      world.after(POLL_MS, poll)
      const areUp = source.running && destination.running && world.nowMs < AT.faultsEnd
      if (isStruck || view.phase !== phase || !areUp) return
      isStruck = true
      moment(name)
      const ends = [source, destination] as const
      const strike: Strike = STRIKES[name]
      world.after(awayMs, strike({ cluster, vm, job, ends }, isAtSource ? source : destination))
    }
    poll()
  })
}

function checks(cluster: Cluster): ScenarioResult {
  const guests = new Guests(cluster)
  let seen = -1
  return {
    check() {
      guests.check()
      const { changes } = cluster.world
      if (changes !== seen) guests.count()
      seen = changes
    },
    end() {
      guests.count()
      const records = [...recordsOf(cluster.hosts).values()]
      const agreed = records.map(({ host, id, name, wanted }) => {
        const there = cluster.hosts.find(({ terms }) => terms.id === host)?.terms.name ?? host
        return [name, { id, host: there, wanted }] as const
      })
      if (records.length !== VMS) throw new Violation('kept', `${records.length} of ${VMS} VMs are recorded`)
      guests.runAsAgreed(new Map(agreed))
      for (const { hypervisor, terms, node } of cluster.hosts) {
        const machines = hypervisor.host.guests.size
        const runs = hypervisor.runningGuests().length
        if (machines !== runs)
          throw new Violation('nothing left', `${terms.name} has ${machines - runs} idle machines`)
        const moving = node?.context.jobs.list().find(({ state }) => state === 'running')
        if (moving !== undefined)
          throw new Violation('decided', `${terms.name}: the move of ${moving.subject} is ${moving.phase}`)
      }
      checkLeftovers(cluster.hosts)
    },
  }
}
