/**
 * Good, broken and pruning revisions go out to shops that are cut off, crash, and whose staff change their VMs (fleets/actions.ts).
 *
 *   the first revision is stable ─▶ revisions and faults ─▶ a last good revision, which every shop must reach ─▶ one shop is pruned
 */
import type { Revision } from '../../node/features/fleets/rules/revision.ts'
import { projectNamed } from '../../node/state/access/projects.ts'
import { stableOf } from '../../node/state/fleets/mesh-fleets.ts'
import { DataDisks } from '../checkers/data-disks.ts'
import { FleetSite } from '../checkers/fleet-site.ts'
import { Guests } from '../checkers/guests.ts'
import { Cluster } from '../cluster.ts'
import { FLEET, type Release, reportAt, SimFleet } from '../fleet.ts'
import { type Scenario, Violation } from '../scenario.ts'
import { ACTIONS, crash, create, KIOSK, order, PROJECT, type Stage, type } from './fleets/actions.ts'

const FAULTS_MS = 45_000
const LOOK_MS = 250
/**
 * The project's memory quota. Some revisions of the fleet fit at a site only while that site's own operators use no
 * memory, and some never fit.
 */
const QUOTA_MIB = 180
const UPDATE = { waves: [1, '100%'], deadline: '3s', bake: '1s' }
const AT_ONCE = { ...UPDATE, waves: ['100%'] }

export const fleets: Scenario = {
  name: 'fleets',
  summary: 'rollouts lose no local change and no disk, keep quotas, and carry out queued commands once',
  virtualMs: 400_000,
  peers: 6,
  moments: [
    'crash during an update',
    'local change during an update',
    'conflict',
    'withdrawn',
    'pruned',
    'refused by the quota',
    'queued command carried out',
    'queued command refused',
  ],

  run(world, peers, moment) {
    const dice = world.random('fleets')
    const names = Array.from({ length: Math.max(2, peers - 3) }, (_, n) => `shop${n + 1}`)
    // Only half of the seeds have a site of three peers, because such a site doubles the cost of a seed.
    const large = dice.chance(0.5) ? dice.pick(names) : ''
    const sites = ['office', ...names].map((name) => ({ name, peers: name === large ? 3 : 1 }))
    const cluster = new Cluster(world, { sites, memoryMiB: 4_096, images: new Map() })
    for (const host of cluster.hosts)
      host.abilities = { machines: [1, 2], uefi: false, v2: true, bridges: [], vlans: [] }
    const office = cluster.host('office-1')
    const stage = { cluster, dice, moment, office, fleet: new SimFleet(cluster, office, PROJECT) }
    const shops = names.map((name) => new FleetSite(name, cluster.hostsOf(name), QUOTA_MIB))
    const guests = new Guests(cluster, undefined, () => true)
    const disks = new DataDisks()
    const course = courseOf(stage, shops)
    let awaited: string | undefined = 'the mesh to form'
    const look = (): void => {
      disks.check(cluster.hosts, (site, vm) =>
        shops.some((shop) => shop.name === site && shop.mayBeDeleted(vm)),
      )
      const [beyond] = stage.fleet.brokenBeyondPilots()
      if (beyond !== undefined) throw new Violation('first wave', `${beyond} runs a broken revision`)
      awaited = course.next().value
      if (awaited === undefined) world.finish()
      else world.after(LOOK_MS, look)
    }
    cluster.resume(look)
    return {
      check() {
        guests.check()
        for (const shop of shops) shop.check()
      },
      end() {
        if (awaited !== undefined) throw new Violation('progress', `waited for ${awaited}`)
        checkAnswers(stage, shops)
      },
    }
  },
}

/**
 * Runs the scenario's steps in order. Each `yield` waits for the next poll, and its value says what the scenario is
 * waiting for.
 */
function* courseOf(stage: Stage, shops: readonly FleetSite[]): Generator<string, undefined> {
  const {
    cluster: { hosts, network, world },
    dice,
    fleet,
    moment,
    office,
  } = stage
  const sites = shops.map(({ name }) => name)
  while (projectNamed(office.node?.context.agreement.mesh.state ?? {}, PROJECT) === undefined) {
    type(stage, office, 'project.create', { name: PROJECT, quota: { memoryMiB: QUOTA_MIB } })
    yield 'the project'
  }
  fleet.publish({ sites, update: AT_ONCE })
  for (let agreed; !agreed || !stableOf(agreed); agreed = fleet.agreed()) {
    for (const shop of shops) if (!shop.vms.has(KIOSK.name)) create(stage, shop, KIOSK)
    yield 'the first revision'
  }

  const actions = ACTIONS.flatMap(([weight, action]) => Array.from({ length: weight }, () => action))
  // The fault rate varies by seed, because rollouts get further with few faults.
  const rate = 0.04 + 0.14 * dice()
  for (let ms = 0, nextMs = 0; ms < FAULTS_MS; ms += LOOK_MS) {
    if (ms >= nextMs) {
      fleet.publish(drawRelease(stage, sites))
      nextMs += 4_000 + dice.below(16_000)
    }
    const updating = hosts.filter((host) => reportAt(host)?.state === 'updating')
    if (dice.chance(rate)) world.after(dice.below(LOOK_MS), () => dice.pick(actions)(stage, dice.pick(shops)))
    if (updating.length > 0 && dice.chance(rate / 3))
      world.after(dice.below(LOOK_MS), () => crash(stage, dice.pick(updating)))
    yield 'the end of the faults'
  }

  network.heal()
  while (office.node?.ready() !== true) yield 'the office'
  const last: Revision[] = []
  fleet.publish({ sites, count: 2, memoryMiB: 32, update: AT_ONCE }, (revision) => last.push(revision))
  while (last[0] === undefined) yield 'the last publication'
  for (let why; (why = unsettled(stage, shops, last[0])) !== undefined;) {
    for (const shop of shops)
      if (shop.hosts.some((host) => reportAt(host)?.state === 'held')) order(stage, shop, 'resume')
    promoteIfStalled(stage)
    for (let looks = 0; looks < 4; looks++) yield why
  }
  if (hosts.some((host) => reportAt(host)?.conflicts !== undefined)) moment('conflict')
  if (fleet.agreed()?.revisions.some(({ end }) => end === 'withdrawn')) moment('withdrawn')
  yield* pruneOne(stage, shops)
}

/**
 * Prunes one site from the fleet after the faults, so that the site stops the fleet's VMs. Pruning happens in a
 * rollout's second wave, which seldom opens during the faults.
 */
function* pruneOne(stage: Stage, shops: readonly FleetSite[]): Generator<string> {
  const { dice, fleet, moment } = stage
  const { hosts, name } = dice.pick(shops)
  const sites = shops.map((shop) => shop.name).filter((site) => site !== name)
  fleet.publish({ sites, prune: [name], count: 2, memoryMiB: 32, update: AT_ONCE })
  while (!hosts.every((host) => reportAt(host)?.state === 'pruned')) {
    promoteIfStalled(stage)
    yield `${name} to be pruned`
  }
  moment('pruned')
}

/**
 * Promotes a stalled rollout by hand. A rollout stalls if the VMs of its first wave are stopped or deleted, because
 * they cannot prove the revision.
 */
function promoteIfStalled(stage: Stage): void {
  const { office } = stage
  office.node?.ask('fleet.status', { name: FLEET }, (status) => {
    if (status.ok && (status.value as { state: string }).state === 'stalled')
      type(stage, office, 'fleet.steer', { name: FLEET, step: 'promote' })
  })
}

function drawRelease({ dice }: Stage, sites: readonly string[]): Release {
  const prune = dice.chance(0.3) ? [dice.pick(sites)] : []
  return {
    sites: sites.filter((site) => !prune.includes(site)),
    prune,
    // Most revisions go to all of the fleet's sites at once, because under this scenario's faults a rollout seldom
    // reaches its second wave.
    update: dice.chance(0.6) ? AT_ONCE : UPDATE,
    count: dice.pick([1, 1, 2]),
    memoryMiB: dice.pick([32, 48, 80, 160]),
    isBroken: dice.chance(0.35),
  }
}

function unsettled(
  { fleet, office }: Stage,
  shops: readonly FleetSite[],
  { images, number }: Revision,
): string | undefined {
  for (const { hosts, vms } of shops)
    for (const host of hosts) {
      const { state = '', target, why = '' } = reportAt(host) ?? {}
      if (target !== number || !(['current', 'stopped', 'left'].includes(state) || why.includes('quota')))
        return `revision ${number} at ${host.terms.name}: ${target} ${state} ${why}`
      const members = host.node?.context.agreement.site.state.fleets?.[FLEET]?.members ?? []
      for (const { id, name, wanted } of vms.values().filter((vm) => vm.host === host.terms.id)) {
        if (host.hypervisor.host.guests.has(id) !== (wanted === 'running'))
          return `${name} on ${host.terms.name} to be ${wanted}`
        const isDue =
          wanted === 'running' &&
          state === 'current' &&
          members.some(({ phase, vm }) => vm === id && phase !== 'released')
        if (isDue && host.disks.stateOf(id)?.[1]?.image !== images['system']?.image)
          return `the new disk of ${name} on ${host.terms.name}`
      }
    }
  if (fleet.agreed()?.revisions.at(-1)?.end !== 'stable') return 'the last revision to be stable'
  return office.node?.context.agreement.mesh.state.queue?.some(({ end }) => end === undefined)
    ? 'a queued command'
    : undefined
}

/**
 * Checks that the outcome which the office has for each queued command is true.
 * @throws Violation
 */
function checkAnswers({ moment, office }: Stage, shops: readonly FleetSite[]): void {
  for (const { end, id } of office.node?.context.agreement.mesh.state.queue ?? []) {
    const times = shops.reduce((sum, { queued }) => sum + (queued.get(id)?.times ?? 0), 0)
    if (end?.fault !== undefined) moment('queued command refused')
    if (times !== (end?.fault === undefined ? 1 : 0))
      throw new Violation(
        'once',
        `job ${id} was carried out ${times} times, and has ended with: ${end?.fault?.error ?? 'done'}`,
      )
  }
}
