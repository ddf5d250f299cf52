/**
 * Tests the recovery of a group that has lost two of three voters. The third voter was cut off from them before, so it
 * lacks their newest commits, among them the `take` entries that commit moves of VMs. The operator recovers the group
 * (the mesh's or the site's) on the survivor. Later the other voters return with logs of the older generation. VMs move
 * all the time. After every event no VM runs twice.
 */
import { type Routine, sleep } from '../../node/base/routine.ts'
import { Guests } from '../checkers/guests.ts'
import type { Cluster, GroupName } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import { type Operators, specNamed } from '../operators.ts'
import { compareEpochs, compareHomes, type Epoch } from '../../protocols/epoch.ts'
import type { Random } from '../random.ts'
import { type Scenario, type ScenarioResult, Violation } from '../scenario.ts'
import type { PeerView, VmView } from '../../node/rpc/views.ts'
import { MESH_GROUP, siteGroupOf } from '../../node/state/genesis.ts'
import { FOUNDERS, HARBOUR, movingVms } from './moving-vms.ts'

/** The schedule of the scenario, in virtual ms. There are no faults and no commands after `faultsEnd`. */
const AT = { cut: 18_000, faultsEnd: 52_000 }
const MOVE_MS = { least: 150, range: 300 }
/**
 * The survivor misses commits for `MISSES_MS`. The other voters then lose power, the survivor is recovered after
 * `OFF_MS`, and the other voters return `BACK_MS` later.
 */
const MISSES_MS = { least: 1_000, range: 4_000 }
const OFF_MS = { least: 6_000, range: 4_000 }
const BACK_MS = { least: 500, range: 8_000 }
/**
 * The moves of VMs off the surviving voter start at most `UNDER_WAY_MS` before it is cut off. Moves that hang after the
 * group's recovery are cancelled every `CANCELS_MS`.
 */
const UNDER_WAY_MS = 4_000
const CANCELS_MS = 700
const FIRST_HOME: Epoch = [0, 1, 0, 0]
/**
 * The deadline for refusing a write without a quorum: the limit in docs/internals/design.md plus one measurement
 * interval.
 */
const REFUSED_MS = 2_050
const TOKEN = { site: '', expiryMs: 600_000 }
const VM = { spec: specNamed('more'), start: true, dryRun: false }

export const recover: Scenario = {
  name: 'role/recover-from-minority',
  summary: 'two of three voters are lost, the third is recovered, and the lost ones return',
  virtualMs: 75_000,
  peers: 8,
  moments: [
    'formed',
    'mesh loses most voters',
    'site loses most voters',
    'a tail is lost',
    'a host holds a grant that the survivor never heard of',
    'a move was under way',
    'a write is refused without a quorum',
    'what is read is marked stale',
    'recovered',
    'an old voter came back before the recovery',
    'an old voter is a member of the new generation',
    'moved inside a site',
    'moved between sites',
    'moved back',
    'move cancelled or refused',
  ],

  run(world, peers, moment) {
    const moves = { dice: world.random('nemesis'), gapMs: MOVE_MS, untilMs: AT.faultsEnd }
    const { cluster, operators } = movingVms(world, peers, moment, moves)
    const lossDice = world.random('loss')
    const group = lossDice.chance(0.5) ? 'mesh' : 'site'
    const stage: Stage = { cluster, operators, moment, group }
    cluster.run(lose(stage, lossDice))
    return { ...checks(stage), counts: () => operators.counts() }
  },
}

type Stage = {
  readonly cluster: Cluster
  readonly operators: Operators
  readonly moment: (name: string) => void
  /** The group that loses the majority of its voters. */
  readonly group: GroupName
}

/** Returns the voters of the mesh's group, or of the group of the site harbour, as the group's leader records them. */
function votersOfGroup(cluster: Cluster, group: GroupName): SimHost[] {
  const leader = cluster.leader(group)
  return leader === undefined ? [] : cluster.voters(group, leader)
}

function* lose(stage: Stage, dice: Random): Routine {
  const { cluster, group, moment, operators } = stage
  const { world, network } = cluster
  yield* sleep(AT.cut)
  // The scenario waits until the group has all its voters, because an election or a replacement of a voter may be in
  // progress.
  while (votersOfGroup(cluster, group).length < FOUNDERS) yield* sleep(500)
  const voters = votersOfGroup(cluster, group)
  const survivor = dice.pick(voters)
  let others = voters.filter((host) => host !== survivor)
  moment(`${group} loses most voters`)
  // The voter that will survive is cut off either from the other voters or from all hosts. In the second case it also
  // misses the hosts' reports.
  const away = dice.chance(0.5) ? others : cluster.hosts.filter((host) => host !== survivor)
  operators.evacuate(survivor)
  world.after(dice.below(UNDER_WAY_MS), () => cluster.cutOff(survivor, away))
  yield* sleep(UNDER_WAY_MS + dice.within(MISSES_MS))
  const at = ({ node }: SimHost): number => node?.context.agreement[group].appliedIndex ?? 0
  // Voters that were added while the one surviving voter was cut off are lost too.
  others = [...new Set([...others, ...votersOfGroup(cluster, group)])].filter((host) => host !== survivor)
  if (others.some((host) => at(host) > at(survivor))) moment('a tail is lost')
  for (const host of others) host.cutPower()
  network.heal()
  // Some other hosts lose power too. If such a host has taken a VM in a move, it can report that only when it returns.
  for (const host of cluster.hosts) {
    if (host === survivor || others.includes(host) || dice.chance(0.5)) continue
    world.after(dice.below(1_000), () => host.cutPower())
    world.after(12_000 + dice.below(10_000), () => host.start())
  }
  const offMs = dice.within(OFF_MS)
  world.after(offMs - 3_000, () => checkRefusals(stage, survivor, others))
  const early = dice.chance(0.3)
  others.forEach((host, index) => {
    const backMs = offMs + dice.within(BACK_MS)
    world.after(early && index === 0 ? offMs - 1_000 - dice.below(2_000) : backMs, () => {
      if ((survivor.node?.context.agreement[group].generation ?? 0) === 0)
        moment('an old voter came back before the recovery')
      host.start()
    })
  })
  yield* sleep(offMs)
  restart(stage, survivor)
}

/**
 * Checks the survivor before the recovery: it must refuse a write in time, name the missing voters, and mark reads as
 * stale.
 */
function checkRefusals({ cluster, group, moment }: Stage, survivor: SimHost, others: SimHost[]): void {
  if (others.some(({ running }) => running)) return
  const { world } = cluster
  const askedMs = world.nowMs
  const [write, params] = group === 'mesh' ? (['token.create', TOKEN] as const) : (['vm.create', VM] as const)
  cluster.ask(survivor, write, params, (outcome) => {
    // If a lost voter has returned, there is a quorum or soon will be, so the write may succeed.
    if (others.some(({ running }) => running)) return
    if (outcome.ok) throw new Violation('quorum', `${write} was agreed on by one voter of three`)
    const tookMs = world.nowMs - askedMs
    if (outcome.failure.code !== 'NO_QUORUM' || tookMs > REFUSED_MS)
      throw new Violation('quorum', `refused after ${tookMs} ms: ${JSON.stringify(outcome.failure)}`)
    const names = new Set(others.map(({ terms }) => terms.name))
    const wrong = outcome.failure.missing.filter((name) => !names.has(name))
    if (wrong.length > 0 || outcome.failure.missing.length < 2)
      throw new Violation(
        'quorum',
        `missing are ${[...names].join()}, said was ${outcome.failure.missing.join()}`,
      )
    moment('a write is refused without a quorum')
  })
  const read = group === 'mesh' ? 'peer.list' : 'vm.list'
  cluster.ask<(PeerView | VmView)[]>(survivor, read, {}, (outcome) => {
    const own = outcome.ok ? outcome.value.filter(({ site }) => group === 'mesh' || site === HARBOUR) : []
    if (!outcome.ok || own.some(({ stale, ageMs }) => !stale || ageMs === 0))
      throw new Violation('stale', 'without a quorum something is shown as if it were new')
    moment('what is read is marked stale')
  })
}

function restart({ cluster, group, moment, operators }: Stage, survivor: SimHost): void {
  const known = survivor.node?.context.agreement.site.state.vms ?? {}
  const homes = survivor.node?.context.agreement.mesh.state.homes ?? {}
  const isNews = ({ vm, epoch }: { vm: string; epoch: Epoch }): boolean =>
    group === 'site'
      ? compareEpochs(epoch, known[vm]?.epoch ?? epoch) > 0
      : compareHomes(epoch, homes[vm]?.epoch ?? FIRST_HOME) > 0
  if (cluster.hosts.some(({ node }) => node?.context.vms.grants().some(isNews) === true))
    moment('a host holds a grant that the survivor never heard of')
  if (Object.values(known).some(({ move }) => move !== undefined)) moment('a move was under way')
  survivor.kill()
  survivor.recover(group === 'mesh' ? MESH_GROUP : siteGroupOf({ siteName: HARBOUR }), () => {
    moment('recovered')
    survivor.start()
    for (let at = CANCELS_MS; at < 10_000; at += CANCELS_MS)
      cluster.world.after(at, () => operators.cancelAll())
  })
}

function checks({ cluster, group, moment, operators }: Stage): ScenarioResult {
  const guests = new Guests(cluster)
  return {
    check: () => guests.check(),
    end() {
      oneGeneration(cluster, group)
      moment('an old voter is a member of the new generation')
      const runs = new Set(guests.running().map(({ vm }) => vm))
      for (const [name, vm] of operators.agreed()) {
        const { id } = vm
        const host = cluster.host(vm.host)
        // A VM may stay off if the source of its move promised never to run it again, or gave it up because the
        // destination had taken it, and every other record of the move is lost. That includes the grant of a
        // destination that lost power. No peer can prove that the destination has not taken the VM, so it waits for an
        // operator.
        const isHeld =
          cluster.hosts.some(({ node }) => node?.context.vms.promiseOf(id)?.m !== undefined) ||
          host.node?.context.vms.grantOf(id) === undefined
        if (vm.wanted === 'running' && !runs.has(id) && !isHeld) {
          const why = host.node?.context.vms.view(id)?.why ?? ''
          throw new Violation('wanted runs', `${name} is placed on ${vm.host} and runs nowhere: ${why}`)
        }
      }
    },
  }
}

/** Checks that every peer is in the group's newest generation, and has reported the VMs that it holds. */
function oneGeneration(cluster: Cluster, group: GroupName): void {
  const hosts = group === 'mesh' ? cluster.hosts : cluster.hostsOf(HARBOUR)
  const found = hosts.map(({ node, terms }) => ({
    name: terms.name,
    generation: node?.context.agreement[group].generation ?? 0,
    unheard: Object.keys(node?.context.agreement[group].state.recovery?.unheard ?? {}),
  }))
  const newest = Math.max(...found.map(({ generation }) => generation))
  if (newest === 0) throw new Violation('one generation', `${group} was never recovered`)
  for (const { name, generation, unheard } of found) {
    if (generation !== newest)
      throw new Violation('one generation', `${name} is in ${generation} of ${group}, not in ${newest}`)
    if (unheard.length > 0)
      throw new Violation('one generation', `${group} has not heard ${unheard.length} hosts, says ${name}`)
  }
}
