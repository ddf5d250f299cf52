/**
 * Operators create and move VMs while one side of a cut, or a restored host, continues apart from the rest, and returns
 * later. During the cut they recover, restore or replace a host by hand, mostly in the middle of a move.
 *
 *   commands ──a move in progress──▶ cut ──▶ intervention ──▶ commands on both sides ──▶ healed ──▶ clean-up
 *
 * After every event no VM runs twice, unless a log says that an operator forced it, no two VMs of a site share a name,
 * and no create or move has broken a hard `apart`. At the end no acknowledged command is lost, every VM can be reached,
 * and every VM that should run does. One seed in sixteen stays cut for longer than reservations last.
 */
import { type Routine, sleep } from '../../node/base/routine.ts'
import { Acknowledged } from '../checkers/acknowledged.ts'
import { Cluster } from '../cluster.ts'
import { type Desk, typeOne } from './split/commands.ts'
import { BASE_IMAGE, baseImages } from '../guest.ts'
import type { SimHost } from '../host.ts'
import type { Scenario } from '../scenario.ts'
import { checks } from './split/checks.ts'
import { CANCELS, cleanUp, SETTLE_MS } from './split/clean-up.ts'
import { grantsOf } from './split/interventions.ts'
import { type Move, MOVE_WAIT_MS } from './split/moves.ts'
import { aimedPlotOf, awaitPlot } from './split/plots.ts'
import type { Stage } from './split/stage.ts'
import type { World } from '../world.ts'

const FOUNDERS = 3
/** The schedule of the scenario, in virtual ms. */
const AT = { images: 5_000, typing: 8_000, cut: 20_000 }
/** The time between two commands of the operators. */
const TYPED_MS = { least: 50, range: 700 }
/**
 * The operators intervene `CUT_MS` after the network is partitioned. The network heals `APART_MS` later, and the
 * clean-up starts after another `AFTER_MS`.
 */
const CUT_MS = { least: 500, range: 9_000 }
const APART_MS = { least: 4_000, range: 20_000 }
const AFTER_MS = { least: 2_000, range: 8_000 }
const LONG_EVERY = 16
/** A time that outlasts a reservation. A site gives reserved capacity to other VMs after ten minutes. */
const RESERVATION_MS = 10 * 60_000 + 30_000

export const split: Scenario = {
  name: 'split',
  summary: 'VMs move while one side of a cut is recovered or restored, and returns',
  virtualMs: AT.cut + 3 * MOVE_WAIT_MS + 50_000 + CANCELS.forMs + SETTLE_MS,
  peers: 8,
  moments: [
    'formed',
    'apart in the middle of a move',
    'apart while a running VM is offered',
    'recovered beside a living side',
    'recovered on both sides',
    'restored from a snapshot',
    'replaced after a restore',
    'apart for longer than a reservation',
    'removed',
    'forced',
    'VMs kept apart',
    'rebalanced',
  ],

  run: (world, peers, moment) => runSplit(world, peers, moment),
}

/**
 * Additions for variants of this scenario: the NICs of all VMs, and a function that issues more commands after each
 * regular command.
 */
type Extras = Pick<Desk, 'nics'> & { readonly type?: (stage: Stage) => void }

export function runSplit(
  world: World,
  peers: number,
  moment: Stage['moment'],
  { nics, type: typeMore }: Extras = {},
) {
  const sites = [
    { name: 'harbour', peers: Math.max(FOUNDERS, peers - 3) },
    { name: 'hill', peers: 2 },
    { name: 'cove', peers: 1 },
  ]
  const images = baseImages(world.seed, { chunks: 64, dataChunks: 24 })
  const dice = world.random('operators')
  // An aimed cut needs several voters and no drained host, so the random commands of its seed begin with the cut.
  const isAimed = aimedPlotOf(world.seed) !== undefined
  const founders = isAimed || dice.chance(0.7) ? FOUNDERS : 1
  const cluster = new Cluster(world, { sites, memoryMiB: 16_384, images, founders })
  const desk: Desk = { cluster, dice, acknowledged: new Acknowledged(), nics }
  cluster.form(() => moment('formed'))
  world.after(AT.images, () => {
    for (const host of cluster.hosts) {
      if (dice.chance(0.5)) host.disks.shelf.prepareMs = dice.below(6_000)
      cluster.ask(host, 'image.import', BASE_IMAGE)
    }
  })
  const isLong = world.seed % LONG_EVERY === 0
  const stage: Stage = { ...desk, moment, isLong, unshown: new Map(), isPaused: isAimed }
  let endMs = Infinity
  const type = (): void => {
    if (world.nowMs >= endMs) return
    if (!stage.isPaused) typeOne(desk)
    if (!stage.isPaused) typeMore?.(stage)
    world.after(dice.within(TYPED_MS), type)
  }
  world.after(AT.typing, type)
  function* script(): Routine {
    yield* sleep(AT.cut)
    yield* cutAndHeal(stage)
    endMs = world.nowMs
    cleanUp(stage)
  }
  cluster.run(script())
  return { cluster, ...checks(stage), ...(isLong && { virtualMs: split.virtualMs + RESERVATION_MS }) }
}

function* cutAndHeal(stage: Stage): Routine {
  const { cluster, dice, moment, acknowledged, isLong } = stage
  const { world, network } = cluster
  const backups = new Map(
    cluster.hosts.map((host) => [host, { store: host.backup(), grants: grantsOf(host) }]),
  )
  const { apart, cancelled, intervention, move } = yield* awaitPlot(stage)
  if (move !== undefined) moment('apart in the middle of a move')
  const rest = cluster.hosts.filter((host) => !apart.includes(host))
  for (const one of apart) cluster.cutOff(one, rest)
  if (move !== undefined && dice.chance(cancelled)) sendElsewhere(stage, move, rest)
  yield* sleep(dice.within(CUT_MS))
  // A peer that is being removed needs no manual intervention (a recovery, restore or replacement), and a peer with an
  // intervention is not removed afterwards.
  const isKept = ({ terms }: SimHost): boolean => !acknowledged.removed.has(terms.name)
  const sides = { apart: apart.filter(isKept), rest: rest.filter(isKept), backups, move }
  if (sides.apart.length > 0 && sides.rest.length > 0) intervention?.(stage, sides)
  acknowledged.removesNoMore()
  const apartMs = dice.within(APART_MS)
  if (isLong) {
    moment('apart for longer than a reservation')
    world.after(apartMs, () => (stage.isPaused = true))
    world.after(RESERVATION_MS, () => (stage.isPaused = false))
  }
  yield* sleep(apartMs + (isLong ? RESERVATION_MS : 0))
  network.heal()
  yield* sleep(dice.within(AFTER_MS))
}

/** The operators on the source's side believe that the destination is lost: they cancel the move, and start another. */
function sendElsewhere({ cluster, dice }: Stage, { m, vm, source }: Move, rest: readonly SimHost[]): void {
  const { world } = cluster
  const cancelMs = dice.below(4_000)
  world.after(cancelMs, () => cluster.ask(source, 'job.cancel', { name: m, force: false }))
  for (let at = cancelMs + 500; at < cancelMs + 6_000; at += 1_500)
    world.after(at, () => {
      const to = dice.pick(rest).terms.name
      cluster.ask(source, 'vm.move', { name: vm, to, mode: 'cold' })
    })
}
