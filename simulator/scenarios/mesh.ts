/**
 * A mesh in normal use and under faults: it forms, VMs are created and moved, a site is cut off and continues alone,
 * peers are killed, hosts lose power, and the site returns. After every event, no VM runs twice and no guest's counter
 * goes back. At the end no acknowledged write is lost, and every VM that should run does.
 */
import { baseImages } from '../guest.ts'
import { Cluster, evenSites } from '../cluster.ts'
import { Guests } from '../checkers/guests.ts'
import { checkLeftovers } from '../checkers/leftovers.ts'
import type { SimHost } from '../host.ts'
import type { RunningGuest } from '../hypervisor.ts'
import { type Scenario, type ScenarioResult, Violation } from '../scenario.ts'
import type { World } from '../world.ts'
import { Operators } from '../operators.ts'
import { STRIKE_MOMENTS, strikeLeaders } from './strikes.ts'

const VMS = 20
/**
 * The number of VMs that a large mesh puts in the site that will be cut off, where random placement might put none. The
 * operators of that site need three VMs to work on.
 */
const CUT_OFF_VMS = 4
const SITE_PEERS = 5
/**
 * The schedule of the scenario, in virtual ms. There are no faults after `faultsEnd`, and the mesh must then recover by
 * itself.
 */
const AT = {
  images: 8_500,
  vms: 9_500,
  cut: 18_000,
  cutWork: 19_500,
  heal: 34_000,
  moves: 36_000,
  faultsEnd: 46_000,
  settled: 57_000,
}
/**
 * The extra time for moves that are still running at the end. A move that the last fault has interrupted begins again,
 * and its downtime may fall on the end of the run.
 */
const LAST_MOVE_MS = 15_000

export const mesh: Scenario = {
  name: 'mesh',
  summary: '20 VMs are placed and moved while a site is cut off, peers are killed and hosts lose power',
  virtualMs: 60_000,
  peers: 50,
  moments: [
    'formed',
    'twenty VMs run',
    'site cut off',
    'stopped while cut off',
    'started while cut off',
    'moved inside a cut-off site',
    'move between sites refused while cut off',
    'booted while cut off',
    'site back',
    'moved between sites',
    'moved back',
    'move cancelled or refused',
    'peer killed',
    'killed in the middle of a move',
    'guest found by the next life of its peer',
    'host without power',
    ...STRIKE_MOMENTS,
  ],

  run(world, peers, moment) {
    const sites = evenSites(peers, SITE_PEERS)
    const images = baseImages(world.seed, { chunks: 64, dataChunks: 24 })
    // Half of the seeds start as `init` makes a mesh, half with three voters in the mesh's group and in the first
    // site's.
    const founders = world.seed % 2 === 0 ? 3 : 1
    const cluster = new Cluster(world, { sites, memoryMiB: 16_384, images, founders })
    const operators = new Operators(cluster, moment)
    cluster.form(() => moment('formed'))

    world.after(AT.images, () => sites.forEach(({ name }) => operators.importImage(name)))
    const isLarge = sites.length > VMS / 2
    for (let n = 0; n < VMS; n++)
      world.after(AT.vms + 50 * n, () =>
        operators.createVm(`vm-${n}`, isLarge && n < CUT_OFF_VMS ? cut : undefined),
      )
    world.after(AT.cut - 500, () => {
      if (operators.running() === VMS) moment('twenty VMs run')
    })
    const cut = nemesis(cluster, operators, moment)
    if (cluster.founders.length === 3)
      strikeLeaders(cluster, operators, moment, { fromMs: AT.cut + 500, untilMs: AT.faultsEnd })
    return {
      ...checks(cluster, operators),
      counts: () => ({ ...cluster.network.counts, ...operators.counts() }),
    }
  },
}

/**
 * Schedules the scenario's faults and moves.
 * @returns The site that is cut off.
 */
function nemesis(cluster: Cluster, operators: Operators, moment: (name: string) => void): string {
  const { world } = cluster
  const dice = world.random('nemesis')
  const names = [...new Set(cluster.hosts.map(({ terms }) => terms.site))]
  // The site with the mesh's only voter is not cut off: without that voter no VM moves between sites.
  const cut = dice.pick(names.slice(1))
  world.after(AT.cut, () => {
    cluster.network.cutSite(cut)
    moment('site cut off')
  })
  world.after(AT.cutWork, () => operators.workAlone(cut))
  world.after(AT.cutWork + 1_000 + dice.below(2_000), () => {
    const up = cluster.hostsOf(cut).filter(({ running }) => running)
    const withGuests = up.filter(({ hypervisor }) => hypervisor.runningGuests().length > 0)
    const host = dice.pick(withGuests.length > 0 ? withGuests : up)
    powerCycle(world, host, 1_000 + dice.below(2_000), moment)
    world.after(9_000, () => {
      if (host.hypervisor.runningGuests().length > 0) moment('booted while cut off')
    })
  })
  world.after(AT.heal, () => {
    cluster.network.heal()
    moment('site back')
  })

  // VMs move all the time between the sites that are connected, later also to and from the site that returned.
  for (let at = AT.cut + 1_000; at < AT.faultsEnd; at += 700 + dice.below(600)) {
    world.after(at, () =>
      operators.moveBetweenSites(at < AT.moves ? names.filter((name) => name !== cut) : names),
    )
  }
  // Peers are killed at any moment, mostly those with a job in progress.
  for (let at = AT.cut; at < AT.faultsEnd; at += 1_500 + dice.below(3_000)) {
    world.after(at, () => {
      const busy = operators.busyHosts()
      const inMove = busy.length > 0 && dice.chance(0.7)
      const host = inMove ? dice.pick(busy) : dice.pick(cluster.hosts)
      if (!host.running) return
      if (inMove) moment('killed in the middle of a move')
      moment('peer killed')
      const had = host.hypervisor.runningGuests()
      host.kill()
      world.after(500 + dice.below(2_500), () =>
        host.start(() => {
          if (had.length > 0 && still(host, had)) moment('guest found by the next life of its peer')
        }),
      )
    })
  }
  world.after(AT.heal + 3_000 + dice.below(4_000), () => {
    powerCycle(world, dice.pick(cluster.hosts.filter(({ running }) => running)), 1_500, moment)
  })
  return cut
}

function powerCycle(world: World, host: SimHost, darkMs: number, moment: (name: string) => void): void {
  host.cutPower()
  moment('host without power')
  world.after(darkMs, () => host.start())
}

const still = (host: SimHost, had: readonly RunningGuest[]): boolean =>
  had.every(({ vm }) => host.hypervisor.runningGuests().some((guest) => guest.vm === vm))

function checks(cluster: Cluster, operators: Operators): ScenarioResult {
  const guests = new Guests(cluster)
  // At the end every peer has the entries that the mesh committed shortly before.
  let agreedIndex = 0
  cluster.world.after(AT.settled, () => {
    agreedIndex = Math.max(...cluster.hosts.map(({ node }) => node?.context.agreement.mesh.appliedIndex ?? 0))
  })
  return {
    check: () => guests.check(),
    end() {
      const { world } = cluster
      if (operators.busyHosts().length > 0) world.run(world.nowMs + LAST_MOVE_MS, () => guests.check())
      guests.count()
      operators.checkWrites()
      guests.runAsAgreed(operators.agreed())
      checkLeftovers(cluster.hosts)
      const formed = cluster.hosts.filter(({ node }) => node?.ready() === true).length
      if (formed !== cluster.hosts.length)
        throw new Violation('one mesh', `${formed} of ${cluster.hosts.length} peers are ready`)
      const applied = cluster.hosts.map(({ node }) => node?.context.agreement.mesh.appliedIndex ?? 0)
      if (applied.some((index) => index < agreedIndex))
        throw new Violation('one mesh', `of ${agreedIndex} mesh entries are applied: ${applied.join(', ')}`)
    },
  }
}
