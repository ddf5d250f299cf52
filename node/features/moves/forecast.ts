/**
 * Measures what a move has to send. move-times.ts turns that into ranges of its bytes, time and downtime.
 *
 * The source captures the disks as they are, which the move needs to do anyway, and samples the guest's memory. The destination compares
 * these images with what it and its neighbours hold, and measures the link. Only chunks and manifests are stored for it.
 */
import { modeOf } from '../../../migration/move/mode.ts'
import { expectedRounds } from '../../../migration/move/rounds.ts'
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { MoveOptions } from '../../../protocols/move/messages.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { BLANK } from '../../../storage/images/blank.ts'
import { oneByOne } from '../../base/tasks.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { nameOfPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import type { MoveForecast } from '../../rpc/views.ts'
import { costOfImageCb } from '../images/pull-plan.ts'
import { isFull } from '../images/store/quota.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { figuresOf, type MemoryCost, movesAtOnce, QUICK_BYTES } from './host/move-times.ts'
import { atSource } from './host/remedies.ts'
import { storeCopyCb } from './host/standby-chunks.ts'
import type { Answer } from '../../rpc/operations.ts'

/** The survey of a terabyte takes 20 s, and an operator waits. */
const COST_MS = 60_000

/**
 * How long the disks that were captured for a forecast are kept, because the move needs them too. Operators usually start the move within
 * minutes of the forecast.
 */
const KEPT_MS = 10 * 60_000

type Plan = {
  readonly host: PeerId
  readonly limit: number | undefined
  readonly isRunning: boolean
  readonly mode: MoveOptions['mode']
  /** Why the guest is off meanwhile; empty when it is not. */
  readonly whyCold: string
}

/** At the source. */
export function forecast(context: Context, vm: SiteVm, plan: Plan, done: Done<MoveForecast>): void {
  const { rpc, config, ports } = context
  // The comparison and the test of the link are bulk data themselves.
  const spent = context.budgets.spentOn(plan.host)
  if (spent !== undefined) return done(failed({ code: 'BUDGET_SPENT', site: spent }))
  // Read first: the test of the link's speed fills its queues, and the guest is paused while they are empty.
  const rttMs = ports.transport.rttMs(plan.host)
  capture(context, vm, (captured) => {
    if (!captured.ok) return done(failed(atSource(captured.failure, vm.name, uniqueNameOf(context, vm.host))))
    const { images, overlayBytes } = captured.value
    discardLater(context, images)
    weighMemory(context, vm, plan, images, (memory) => {
      if (!memory.ok) return done(memory)
      const memoryBytes = memory.value?.wireBytes ?? 0
      const question = { vm: vm.id, from: config.identity.peer, images, memoryBytes }
      const answered: Done<Answer<'move.cost'>> = (cost) => {
        if (!cost.ok)
          return done(failed(atDestination(cost.failure, vm.name, uniqueNameOf(context, plan.host))))
        const disks = { ...cost.value, overlayBytes }
        done(ok(forecastOf(context, plan, { disks, memory: memory.value, rttMs })))
      }
      rpc.call(plan.host, 'move.cost', question, answered, { timeoutMs: COST_MS })
    })
  })
}

function atDestination(failure: Failure, vm: string, host: string): Failure {
  if (!isFull(failure)) return failure
  const why = `on ${host} ${describeFailure(failure)}`
  return { code: 'MOVE_REFUSED', vm, why, next: `godwit image prune --dry-run on ${host}` }
}

/** Undefined when it does not cross. */
function weighMemory(
  { whenIndexed, ports }: Context,
  vm: SiteVm,
  { host, isRunning, whyCold }: Plan,
  images: DiskState,
  done: Done<MemoryCost | undefined>,
): void {
  const { transfer } = ports.drivers.of(vm.id)
  if (transfer === undefined || !isRunning || whyCold !== '') return done(ok(undefined))
  const memoryBytes = specOf(vm).memoryMiB * 1024 ** 2
  const order = { to: host, images: imagesOf(images), memoryBytes }
  whenIndexed(() =>
    transfer.estimateMemory(vm.id, order, (shares) => {
      if (!shares.ok) return done(shares)
      const { used, onWire, speed } = shares.value
      const slowness = speed.slowness * speed.crowding
      done(ok({ memoryBytes: used * memoryBytes, wireBytes: Math.round(onWire * memoryBytes), slowness }))
    }),
  )
}

type Findings = {
  readonly disks: Answer<'move.cost'> & { readonly overlayBytes: number }
  readonly memory: MemoryCost | undefined
  /** Undefined when the hosts were not connected before. */
  readonly rttMs: number | undefined
}

function forecastOf(
  context: Context,
  { host, limit, isRunning, mode: asked, whyCold }: Plan,
  { disks, memory, rttMs }: Findings,
): MoveForecast {
  const { config, ports } = context
  const mode = modeOf(asked, memory !== undefined)
  const bytesPerSecond = Math.min(disks.bytesPerSecond ?? Infinity, limit ?? Infinity)
  const figures = figuresOf({
    ...disks,
    bytesPerSecond,
    rttMs: rttMs ?? ports.transport.rttMs(host) ?? 0,
    takeTrips: takeTripsOf(context.agreement.mesh, host),
    guest: isRunning ? mode : 'off',
    memory,
  })
  const rounds = isRunning ? expectedRounds(disks.wireBytes, bytesPerSecond) : 0
  const atOnce = movesAtOnce(figures, mode !== 'cold', config.capacity.cpus)
  return { host: nameOfPeer(context, host), ...figures, rounds, atOnce, mode, whyCold }
}

/** One to the leader, and one from there to the other voters. Inside a site round trips do not matter. */
const takeTripsOf = (mesh: Context['agreement']['mesh'], host: PeerId): number =>
  Number(mesh.leader !== host) + Number(votersOf(mesh.status().configuration).length > 1)

/** They save the move most of its work, if it follows. */
function discardLater({ ports, retention }: Context, images: DiskState): void {
  ports.clock.after(KEPT_MS, () => retention.discard(imagesOf(images)))
}

/** Its disks as they are now. A VM that never ran has none: it moves as the images that it was created from. */
function capture(
  { ports }: Context,
  { id, disks }: SiteVm,
  done: Done<{ images: DiskState; overlayBytes: number }>,
): void {
  if (!ports.drivers.disks.has(id)) return done(ok({ images: disks, overlayBytes: 0 }))
  ports.drivers.capture(id, (outcome) => {
    if (!outcome.ok) return done(outcome)
    const images = outcome.value.map(({ image, bytes }) => ({ image, bytes }))
    done(ok({ images, overlayBytes: outcome.value.reduce((sum, disk) => sum + disk.overlayBytes, 0) }))
  })
}

export const MOVE_COST = {
  /** At the destination. */
  'move.cost'(context, { params, done }) {
    const { sites, peers } = context.agreement.mesh.state
    const { from } = params
    const id = peers[from]?.site ?? ''
    const site = sites[id]?.name ?? id
    const images = params.images.filter(({ image }) => image !== BLANK.image)
    const sum = { wireBytes: 0, comparedBytes: 0, unsureBytes: 0 }
    const measure = (): void => {
      const isQuick = sum.wireBytes + (params.memoryBytes ?? 0) <= QUICK_BYTES
      if (isQuick) return done(ok({ ...sum, bytesPerSecond: null }))
      context.speeds.from(from, (speed) => done(ok({ ...sum, bytesPerSecond: speed ?? null })))
    }
    const add = (each: (typeof images)[number], next: () => void): void =>
      costOfImageCb(context, { ...each, name: '', site, dataBytes: 0 }, from, (cost) => {
        if (!cost.ok) return done(cost)
        // Only a manifest that was fetched for the forecast has no other use.
        if (cost.value.manifestBytes > 0) discardLater(context, [each])
        sum.wireBytes += cost.value.wireBytes
        sum.unsureBytes += cost.value.unsureBytes
        sum.comparedBytes += cost.value.comparedBytes
        next()
      })
    storeCopyCb(context.ports.drivers, params.vm, (copied) => {
      if (copied.length > 0) context.ports.clock.after(KEPT_MS, () => context.retention.discard(copied))
      // What crosses is the least that has to be stored.
      oneByOne(images, add, () =>
        context.retention.quota.canReserve('its disks', sum.wireBytes - sum.unsureBytes, (room) =>
          room.ok ? measure() : done(room),
        ),
      )
    })
  },
} satisfies HandlersCb
