/**
 * What happens to a shop (a site of a simulated retail chain) in the scenario `fleets`: faults, commands of its staff,
 * and commands that the chain's office queues for it.
 */
import type { Answer, Method } from '../../../node/rpc/operations.ts'
import type { Aspect, FleetSite } from '../../checkers/fleet-site.ts'
import type { Cluster } from '../../cluster.ts'
import { FLEET, reportAt, type SimFleet } from '../../fleet.ts'
import type { SimHost } from '../../host.ts'
import type { Random } from '../../random.ts'

export type Stage = {
  readonly cluster: Cluster
  readonly fleet: SimFleet
  readonly office: SimHost
  readonly dice: Random
  readonly moment: (name: string) => void
}
type Action = (stage: Stage, shop: FleetSite) => void

export const PROJECT = 'retail'
/** A VM outside the fleet, which is the target of queued commands. */
export const KIOSK = { name: 'kiosk', memoryMiB: 16 }

/** The actions, each with the weight with which it is drawn. */
export const ACTIONS: readonly (readonly [number, Action])[] = [
  [3, cut],
  [3, (stage, shop) => crash(stage, stage.dice.pick(shop.hosts))],
  [1, (stage) => crash(stage, stage.cluster.leader('mesh') ?? stage.office)],
  [
    4,
    (stage, shop) => {
      // A local change sets an odd memory size, and so cannot be confused with a revision of the fleet, whose sizes are
      // even.
      const memoryMiB = 33 + 2 * stage.dice.below(48)
      change(stage, shop, ['vm.set', { changes: { memoryMiB } }], 'memory', memoryMiB)
    },
  ],
  [1, (stage, shop) => change(stage, shop, ['vm.stop', {}], 'power', 'stopped')],
  [2, (stage, shop) => change(stage, shop, ['vm.start', {}], 'power', 'running')],
  [1, (stage, shop) => stage.dice.chance(0.3) && change(stage, shop, ['vm.delete', {}], 'presence', false)],
  [
    2,
    (stage, shop) =>
      create(stage, shop, { name: `own-${stage.dice.below(4)}`, memoryMiB: 16 + stage.dice.below(80) }),
  ],
  [1, (stage, shop) => order(stage, shop, 'hold')],
  [2, (stage, shop) => order(stage, shop, 'resume')],
]

export function type<M extends Method>(
  { cluster, moment }: Stage,
  at: SimHost,
  method: M,
  params: object,
  then: (answer: Answer<M>) => void = () => {},
): void {
  cluster.type(at, method, params, (outcome) => {
    cluster.world.record(
      `${at.terms.name}: ${method} ${JSON.stringify(params)}: ${outcome.ok ? 'done' : outcome.failure.code}`,
    )
    if (outcome.ok) then(outcome.value)
    else if (outcome.failure.code === 'OVER_QUOTA') moment('refused by the quota')
  })
}

export const order = (stage: Stage, { hosts }: FleetSite, what: 'hold' | 'resume'): void =>
  type(stage, stage.dice.pick(hosts), 'fleet.order', { name: FLEET, order: what })

export function create(stage: Stage, { hosts }: FleetSite, vm: typeof KIOSK): void {
  const at = stage.dice.pick(hosts)
  const spec = { ...vm, project: PROJECT, disks: [{ image: stage.fleet.importImage(at, stage.fleet.data) }] }
  type(stage, at, 'vm.create', { spec, start: false })
}

export function crash({ cluster, dice, moment }: Stage, host: SimHost): void {
  if (!host.running) return
  if (reportAt(host)?.state === 'updating') moment('crash during an update')
  if (dice.chance(0.5)) host.kill()
  else host.cutPower()
  cluster.world.after(200 + dice.below(5_000), () => host.start())
}

function change(
  stage: Stage,
  shop: FleetSite,
  [method, params]: [Method, object],
  aspect: Aspect,
  value: unknown,
): void {
  const name = stage.dice.pick([FLEET, FLEET, `${FLEET}-2`])
  const at = stage.dice.pick(shop.hosts)
  if (!shop.vms.has(name) || !at.running) return
  if (reportAt(at)?.state === 'updating') stage.moment('local change during an update')
  // A VM that the site's own staff have started need not stay running, because the fleet may stop it again by pruning
  // the site or lowering its number of VMs.
  type(stage, at, method, { name, ...params }, shop.asked(name, aspect, value, value !== 'running'))
}

function cut(stage: Stage, shop: FleetSite): void {
  const { network, world } = stage.cluster
  network.cutSite(shop.name)
  world.after(3_000 + stage.dice.below(12_000), () => network.heal(shop.name))
  queue(stage, shop)
}

/**
 * Queues a command for a shop (a site of the fleet) that is cut off. As soon as the command is carried out, the shop is
 * cut off again, so that the answer may be lost. The shop's operators also undo the change, so that a wrongly repeated
 * command would take effect again.
 */
function queue(stage: Stage, shop: FleetSite): void {
  const {
    cluster: { network, world },
    dice,
    moment,
    office,
  } = stage
  const set = (memoryMiB: number, then?: () => void): void =>
    type(stage, dice.pick(shop.hosts), 'vm.set', { name: KIOSK.name, changes: { memoryMiB } }, then)
  const onSeen = (): void => {
    moment('queued command carried out')
    network.cutSite(shop.name)
    world.after(dice.below(4_000), () => network.heal(shop.name))
    const leader = shop.hosts.find(({ node }) => node?.context.agreement.site.role === 'leader')
    const isAtOnce = dice.chance(0.3)
    if (leader && isAtOnce) crash(stage, leader)
    set(KIOSK.memoryMiB, () => leader && !isAtOnce && crash(stage, leader))
  }
  type(stage, office, 'queue.look', { name: `${shop.name}/${KIOSK.name}` }, ({ waiting }) => {
    if (waiting === undefined) return
    const { id, mesh, seen, site, vm } = waiting
    const memoryMiB = KIOSK.memoryMiB + 2 + shop.queued.size
    const expiresMs = Math.round(world.clock().wallMs()) + (dice.chance(0.2) ? 5_000 : 3_600_000)
    const command = {
      id,
      mesh,
      seen,
      site,
      vm,
      expiresMs,
      project: PROJECT,
      method: 'vm.set',
      params: { changes: { memoryMiB } },
    }
    shop.queued.set(id, { vm, memoryMiB, times: 0, onSeen })
    // The command is sent twice, as by a script that has lost the first answer.
    for (const ms of [0, dice.below(10_000)]) world.after(ms, () => type(stage, office, 'queue.add', command))
    if (dice.chance(0.2)) set(KIOSK.memoryMiB + 1)
  })
}
