/**
 * A VM with `failover: site` on whole peers at three sites. Each seed arms the VM, plays one plot (plots.ts) beside
 * random faults and drifting clocks, ends all faults, and brings the VM home with `site return`.
 *
 *   one owner        no guest runs twice, and the old guest does not run once a takeover is committed
 *   bounded loss     a takeover loses at most the rpo and SITE_LEASE_MS of the guest's count
 *   no freeze        the guest is not frozen when only its holder or the path to it is lost, or when peers restart in an orderly way
 *   armed again      in the end the VM runs at its first site, and is armed
 */
import { attempt, poll, type Routine, sleep, suspend } from '../../../node/base/routine.ts'
import { compareHomes, type Epoch } from '../../../protocols/epoch.ts'
import { SITE_LEASE_MS } from '../../../protocols/limits.ts'
import { Guests } from '../../checkers/guests.ts'
import { Cluster } from '../../cluster.ts'
import { BASE_IMAGE, baseImages } from '../../guest.ts'
import type { SimHost } from '../../host.ts'
import { COUNT_MS } from '../../hypervisor.ts'
import { specNamed } from '../../operators.ts'
import { type Scenario, Violation } from '../../scenario.ts'
import { PLOTS, SIDE_FAULTS } from './plots.ts'
import { hostOfVm, pause, RPO_MS, type Stage, type, untilArmed, VM } from './stage.ts'

/** The time that a healthy mesh gets to arm the VM. It allows for the longest pauses between dials and recovery points. */
const ARM_MS = 400_000
const DRIFT = 0.1

export const siteFailover: Scenario = {
  name: 'site-failover',
  summary:
    'a VM is taken over by another site, beside cuts, late messages, restarts and recoveries of both logs',
  virtualMs: 2_000_000,
  peers: 5,
  moments: ['taken over', 'returned', ...Object.keys(PLOTS)],

  run(world, _, moment) {
    const dice = world.random('site-failover')
    const [name, plot] = dice.pick(Object.entries(PLOTS))
    const hasStandby = plot.hasStandby ?? dice.chance(0.25)
    const sites = [
      { name: 'harbour', peers: hasStandby ? 3 : dice.pick([1, 1, 2]) },
      { name: 'hill', peers: 1 },
      { name: 'vale', peers: 1 },
    ]
    const images = baseImages(1, { chunks: 8, dataChunks: 2 })
    const cluster = new Cluster(world, { sites, memoryMiB: 4_096, images })
    const others = { holder: cluster.host('hill-1'), third: cluster.host('vale-1') }
    const known = { cluster, dice, hasStandby, moment, mends: [], mayNotFreeze: false }
    const stage: Stage = { ...known, ...others, harbour: cluster.hostsOf('harbour') }
    if (!plot.isTimed) for (const host of cluster.hosts) host.drift = dice.pick([-DRIFT, 0, DRIFT])
    let isOver = false
    function* play(): Routine {
      const host = yield* setUp(stage)
      yield* pause(stage, 0, 10_000)
      moment(name)
      for (let count = plot.isTimed ? 0 : dice.pick([0, 0, 1, 2]); count > 0; count--) strikeSoon(stage)
      yield* plot.run(stage, host)
      yield* bringHome(stage)
      isOver = true
      world.finish()
    }
    cluster.run(play())
    const guests = new Guests(cluster)
    const takeovers = new Takeovers(stage)
    return {
      check() {
        guests.check()
        takeovers.check()
      },
      end() {
        if (!isOver) throw new Violation('armed again', 'the plot has not ended')
      },
      counts: () => takeovers.counts,
    }
  },
}

/** Forms the mesh and creates the VM. Returns its host once the VM is armed. */
function* setUp(stage: Stage): Routine<SimHost> {
  const { cluster, dice, harbour, hasStandby } = stage
  const first = harbour[0] as SimHost
  yield* suspend((resume) => cluster.form(resume))
  yield* sleep(5_000)
  yield* type(stage, first, 'image.import', BASE_IMAGE)
  const rpo = `${RPO_MS / 1_000}s`
  const protect = { replicas: ['hill'], ...(hasStandby ? { rpo: '0', remoteRpo: rpo } : { rpo }) }
  const spec = { ...specNamed(VM), disks: [{ image: BASE_IMAGE.name }], failover: 'site', protect }
  const order = { spec, host: dice.pick(harbour).terms.name }
  while (!(yield* attempt(type(stage, first, 'vm.create', order))).ok) yield* sleep(1_000)
  return yield* armedHost(stage)
}

function* armedHost(stage: Stage): Routine<SimHost> {
  const host = yield* untilArmed(stage, ARM_MS)
  if (host !== undefined) return host
  const views = stage.cluster.hosts.flatMap(({ node, terms }) =>
    (node?.context.vms.grants() ?? []).map(({ vm }) => {
      const { copy, siteFailover: mark, state, why } = node?.context.vms.view(vm) ?? {}
      return `${state} on ${terms.name} (${why}), ${mark?.state} (${mark?.why}), copy ${copy?.state}`
    }),
  )
  throw new Violation('armed again', `${VM} is ${views.join('; ') || 'nowhere'}`)
}

function strikeSoon(stage: Stage): void {
  const { cluster, dice, mends } = stage
  const host = dice.pick(cluster.hosts)
  const fault = dice.pick(SIDE_FAULTS)
  const timer = cluster.world.after(dice.below(50_000), () => {
    if (host.running) cluster.world.after(dice.pick([1_000, 5_000, 20_000]), fault(host, stage))
  })
  mends.push(() => timer.cancel())
}

/** Ends all faults, and has an operator undo what the plot has done to the VM. */
function* bringHome(stage: Stage): Routine {
  const { cluster, harbour, third } = stage
  stage.mayNotFreeze = false
  for (const mend of stage.mends.splice(0)) mend()
  for (const host of cluster.hosts) host.start()
  // A side fault ends within this time, and the old site learns of a takeover.
  yield* sleep(25_000)
  for (const host of cluster.hosts) host.start()
  const found = hostOfVm(stage) ?? third
  yield* attempt(type(stage, found, 'vm.protect', { name: VM, failover: 'site' }))
  // A recovery of the mesh may have lost the record of the VM's former home, and the operator then moves it by hand.
  const isHomeLost =
    found === stage.holder && found.node?.context.agreement.mesh.state.formerHomes === undefined
  const host = isHomeLost ? found : yield* armedHost(stage)
  if (host !== stage.holder) return
  if (isHomeLost) yield* type(stage, host, 'vm.move', { name: VM, to: 'harbour' })
  else yield* type(stage, host, 'site.return', { name: 'harbour' })
  const isHome = (): boolean => harbour.some(({ hypervisor }) => hypervisor.runningGuests().length > 0)
  if (!(yield* poll(ARM_MS, isHome, 250))) throw new Violation('armed again', `${VM} has not returned`)
  stage.moment('returned')
  yield* armedHost(stage)
}

/** Checks each automatic takeover against the guests that really run. */
class Takeovers {
  readonly counts = { takeovers: 0, lostMs: 0 }
  readonly #stage: Stage
  /** The epochs of the leases after which some host's log has a takeover. */
  readonly #ended = new Map<string, Epoch>()
  /** The guest that has run last, with its count at that time. */
  #last: { epoch: Epoch; count: number } | undefined

  constructor(stage: Stage) {
    this.#stage = stage
  }

  /** @throws Violation */
  check(): void {
    const { cluster, mayNotFreeze } = this.#stage
    for (const { node } of cluster.hosts)
      for (const { m, recovered } of Object.values(node?.context.agreement.mesh.state.moves ?? {}))
        if (recovered?.lease !== undefined) this.#ended.set(m, recovered.lease.epoch)
    const running = cluster.hosts.flatMap(({ hypervisor }) => hypervisor.runningGuests())
    if (mayNotFreeze && running.length === 0) throw new Violation('no freeze', `${VM} does not run`)
    for (const { count, epoch, host } of running) {
      if (this.#ended.values().some((ended) => compareHomes(epoch, ended) <= 0))
        throw new Violation('one owner', `${VM} runs on ${host} after another site has taken it over`)
      const last = this.#last
      const isTaken = last && this.#ended.values().some((ended) => compareHomes(last.epoch, ended) === 0)
      if (isTaken) this.#checkLoss((last.count - count) * COUNT_MS)
      this.#last = { epoch, count }
    }
  }

  #checkLoss(lostMs: number): void {
    this.#stage.moment('taken over')
    this.counts.takeovers++
    this.counts.lostMs += lostMs
    // The promise is counted on the clock of the VM's host, which may be slow.
    const slowest = Math.min(0, ...this.#stage.harbour.map(({ drift }) => drift))
    if (lostMs > (RPO_MS + SITE_LEASE_MS) / (1 + slowest))
      throw new Violation('bounded loss', `the takeover has lost ${lostMs} ms of writes`)
  }
}
