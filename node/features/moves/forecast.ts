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
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import type { MoveOptions } from '../../../protocols/move/messages.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { BLANK } from '../../../storage/images/blank.ts'
import { attempt, type Routine, suspend, waitFor, within } from '../../base/routine.ts'
import type { CapturedDisk } from '../../drivers/disks.ts'
import type { MemoryEstimate } from '../../drivers/guest-transfer.ts'
import { ask } from '../../toolkit/ask.ts'
import { nameOfPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import type { MoveForecast } from '../../rpc/views.ts'
import { costOfImage } from '../images/pull-plan.ts'
import { isFull } from '../images/store/quota.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { figuresOf, type MemoryCost, movesAtOnce, QUICK_BYTES } from './host/move-times.ts'
import { atSource } from './host/remedies.ts'
import { storeCopy } from './host/standby-chunks.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { Context, Handlers } from './context.ts'

/** The survey of a terabyte takes 20 s, and an operator waits. */
const COST_MS = 60_000
/** A replica that takes longer to resolve does not count, and the forecast is too high. */
const RESOLVE_MS = COST_MS / 2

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
export function* forecast(context: Context, vm: SiteVm, plan: Plan): Routine<MoveForecast> {
  const { budgets, config, ports } = context
  // The comparison and the test of the link are bulk data themselves.
  const spent = budgets.spentOn(plan.host)
  if (spent !== undefined) refuse({ code: 'BUDGET_SPENT', site: spent })
  // Read first: the test of the link's speed fills its queues, and the guest is paused while they are empty.
  const rttMs = ports.transport.rttMs(plan.host)
  const captured = yield* attempt(capture(context, vm))
  if (!captured.ok) refuse(atSource(captured.failure, vm.name, uniqueNameOf(context, vm.host)))
  const { images, overlayBytes } = captured.value
  discardLater(context, imagesOf(images))
  const memory = yield* estimateMemory(context, vm, plan, images)
  const question = { vm: vm.id, from: config.identity.peer, images, memoryBytes: memory?.wireBytes ?? 0 }
  const cost = yield* attempt(ask(context, plan.host, 'move.cost', question, { timeoutMs: COST_MS }))
  if (!cost.ok) refuse(atDestination(cost.failure, vm.name, uniqueNameOf(context, plan.host)))
  return forecastOf(context, plan, { disks: { ...cost.value, overlayBytes }, memory, rttMs })
}

function atDestination(failure: Failure, vm: string, host: string): Failure {
  if (!isFull(failure)) return failure
  const why = `on ${host} ${describeFailure(failure)}`
  return { code: 'MOVE_REFUSED', vm, why, next: `godwit image prune --dry-run on ${host}` }
}

/** Returns undefined if the move sends no memory. */
function* estimateMemory(
  { whenIndexed, ports }: Context,
  vm: SiteVm,
  { host, isRunning, whyCold }: Plan,
  images: DiskState,
): Routine<MemoryCost | undefined> {
  const { transfer } = ports.drivers.of(vm.id)
  if (transfer === undefined || !isRunning || whyCold !== '') return undefined
  const memoryBytes = specOf(vm).memoryMiB * 1024 ** 2
  const order = { to: host, images: imagesOf(images), memoryBytes }
  yield* suspend((resume) => whenIndexed(resume))
  const { used, onWire, speed } = yield* waitFor<MemoryEstimate>((done) =>
    transfer.estimateMemory(vm.id, order, done),
  )
  const slowness = speed.slowness * speed.crowding
  return { memoryBytes: used * memoryBytes, wireBytes: Math.round(onWire * memoryBytes), slowness }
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

/** The images save a move most of its work, if one follows the forecast. */
function discardLater({ ports, retention }: Context, images: readonly ImageId[]): void {
  ports.clock.after(KEPT_MS, () => retention.discard(images))
}

/** Captures the VM's disks as they are now. A VM that never ran has none: it moves as the images that it was created from. */
function* capture({ ports }: Context, vm: SiteVm): Routine<{ images: DiskState; overlayBytes: number }> {
  if (!ports.drivers.disks.has(vm.id)) return { images: vm.disks, overlayBytes: 0 }
  const disks = yield* waitFor<readonly CapturedDisk[]>((done) => ports.drivers.capture(vm.id, done))
  const images = disks.map(({ image, bytes }) => ({ image, bytes }))
  return { images, overlayBytes: disks.reduce((sum, disk) => sum + disk.overlayBytes, 0) }
}

export const DESTINATION_FORECAST = {
  /** At the destination. */
  *'move.cost'(context, { params }) {
    const { agreement, ports, retention, speeds } = context
    const { sites, peers } = agreement.mesh.state
    const { from } = params
    const id = peers[from]?.site ?? ''
    const site = sites[id]?.name ?? id
    yield* within(RESOLVE_MS, context.points.resolver.resolveNewest(params.vm))
    const standbyImages = yield* storeCopy(ports.drivers, params.vm)
    if (standbyImages.length > 0) discardLater(context, standbyImages)
    const sum = { wireBytes: 0, comparedBytes: 0, unsureBytes: 0 }
    for (const each of params.images.filter(({ image }) => image !== BLANK.image)) {
      const cost = yield* costOfImage(context, { ...each, name: '', site, dataBytes: 0 }, from)
      // Only a manifest that was fetched for the forecast has no other use.
      if (cost.manifestBytes > 0) discardLater(context, imagesOf([each]))
      sum.wireBytes += cost.wireBytes
      sum.unsureBytes += cost.unsureBytes
      sum.comparedBytes += cost.comparedBytes
    }
    // This host has to store at least the bytes that are sent.
    yield* retention.quota.canReserve('its disks', sum.wireBytes - sum.unsureBytes)
    const isQuick = sum.wireBytes + (params.memoryBytes ?? 0) <= QUICK_BYTES
    if (isQuick) return { ...sum, bytesPerSecond: null }
    const speed = yield* suspend<number | undefined>((resume) => speeds.from(from, resume))
    return { ...sum, bytesPerSecond: speed ?? null }
  },
} satisfies Handlers
