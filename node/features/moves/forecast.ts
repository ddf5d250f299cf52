/**
 * Measures what a move has to send. move-times.ts turns that into ranges of its bytes, time and downtime.
 *
 * An operator waits, so what can be measured side by side is, and only samples are compared:
 *
 *   the source captures the disks, which the move needs too ─┬─▶ the source samples the guest's memory ──────────────────┬─▶ figures
 *                                                            └─▶ the destination compares them with what its site holds ─┤
 *   the destination tests the link, for a live move ─────────────────────────────────────────────────────────────────────┘
 *
 * Meanwhile both hosts measure how fast they work. Only chunks, manifests and block lists are stored for a forecast.
 */
import { methodOf, RATE_BYTES_MIN } from '../../../migration/block-dedup/cost-benefit.ts'
import { modeOf } from '../../../migration/move/mode.ts'
import { expectedRounds } from '../../../migration/move/rounds.ts'
import type { MemoryShares } from '../../../migration/ram/encoder.ts'
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { FAST_DISKS } from '../../../protocols/features.ts'
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import type { MoveOptions } from '../../../protocols/move/messages.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { orAfter } from '../../../protocols/tasks.ts'
import { BLANK } from '../../../storage/images/blank.ts'
import { attempt, type Routine, spawn, suspend, waitFor, within } from '../../base/routine.ts'
import type { CapturedDisk } from '../../drivers/disks.ts'
import { ask } from '../../toolkit/ask.ts'
import { nameOfPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import type { MoveForecast } from '../../rpc/views.ts'
import { costOfImage } from '../images/pull-plan.ts'
import { isFull } from '../images/store/quota.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { DIRECT_BYTES_PER_S_MIN, hasDirectStream } from './host/live-checks.ts'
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

/** How long the estimate of the memory waits for the block lists of the captured disks. */
const LISTING_MS = 3_000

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
  const slowness = ports.watchSlowness()
  const askCost = (images: DiskState, memoryBytes: number) =>
    ask(
      context,
      plan.host,
      'move.cost',
      { vm: vm.id, from: config.identity.peer, images, memoryBytes },
      { timeoutMs: COST_MS },
    )
  const { transfer } = ports.drivers.of(vm.id)
  const memoryBytes = specOf(vm).memoryMiB * 1024 ** 2
  const isLive = transfer !== undefined && plan.isRunning && plan.whyCold === ''
  // A question about the memory alone has the destination test the link. It remembers the result.
  const tested = isLive ? yield* spawn(askCost([], memoryBytes)) : undefined
  function* testedSpeed(): Routine<number | null> {
    // A failure shows again when the disks are compared.
    const link = tested && (yield* attempt(tested.join()))
    return link?.ok === true ? link.value.bytesPerSecond : null
  }
  // Inside a site this test decides how the move sends the memory. It ends before the capture, beside which a fast link would seem slow.
  const isDirect = mayBeDirect(context, vm, plan) && ((yield* testedSpeed()) ?? 0) >= DIRECT_BYTES_PER_S_MIN
  const captured = yield* attempt(capture(context, vm))
  if (!captured.ok) refuse(atSource(captured.failure, vm.name, uniqueNameOf(context, vm.host)))
  const { images, overlayBytes } = captured.value
  discardLater(context, imagesOf(images))
  const sampled = isLive
    ? yield* spawn(estimateMemory(context, vm, { to: plan.host, images, isDirect }))
    : undefined
  // A destination of an earlier version would begin a second test, and each would find half of the link.
  if (context.agreement.mesh.level < FAST_DISKS) yield* testedSpeed()
  const cost = yield* attempt(askCost(images, 0))
  if (!cost.ok) refuse(atDestination(cost.failure, vm.name, uniqueNameOf(context, plan.host)))
  const memory = sampled && (yield* sampled.join())
  const bytesPerSecond = cost.value.bytesPerSecond ?? (yield* testedSpeed())
  // Where one host waits for the other, the slower one decides.
  const slowest = Math.max(slowness(), cost.value.slowness ?? 0)
  const measured = { ...cost.value, bytesPerSecond, overlayBytes, slowness: slowest }
  return forecastOf(context, plan, { measured, memory, memoryBytes })
}

/** Whether the memory goes from QEMU to QEMU if the link is fast enough. */
function mayBeDirect({ agreement, config, ports }: Context, vm: SiteVm, { host, limit }: Plan): boolean {
  const isSameSite = agreement.mesh.state.peers[host]?.site === config.identity.site
  return isSameSite && limit === undefined && hasDirectStream(ports.drivers.of(vm.id).transfer?.engine(vm.id))
}

function atDestination(failure: Failure, vm: string, host: string): Failure {
  if (!isFull(failure)) return failure
  const why = `on ${host} ${describeFailure(failure)}`
  return { code: 'MOVE_REFUSED', vm, why, next: `godwit image prune --dry-run on ${host}` }
}

/** For a running guest whose driver can send it. */
function* estimateMemory(
  { whenIndexed, ports }: Context,
  vm: SiteVm,
  { to, images, isDirect }: { readonly to: PeerId; readonly images: DiskState; readonly isDirect: boolean },
): Routine<MemoryCost> {
  const memoryBytes = specOf(vm).memoryMiB * 1024 ** 2
  let isListed = false
  const whenListed = (done: () => void): void =>
    whenIndexed(
      orAfter(ports.clock, LISTING_MS, done, () => {
        isListed = true
        done()
      }),
    )
  const order = { to, images: imagesOf(images), memoryBytes, ...(isDirect ? { isDirect } : { whenListed }) }
  const {
    used,
    onWire,
    savedByLookUps = 0,
  } = yield* waitFor<MemoryShares>((done) =>
    ports.drivers.of(vm.id).transfer?.estimateMemory(vm.id, order, done),
  )
  const wireBytes = Math.round(onWire * memoryBytes)
  // Without the newest lists, pages count as sent that the move will find on the disks. That is seldom more than half of them.
  const unsureBytes = isListed || isDirect ? 0 : wireBytes / 2
  return {
    usedBytes: used * memoryBytes,
    wireBytes,
    unsureBytes,
    savedBytes: savedByLookUps * memoryBytes,
    isDirect,
  }
}

type Findings = {
  readonly measured: Answer<'move.cost'> & { readonly overlayBytes: number; readonly slowness: number }
  /** Undefined if the move sends no memory. */
  readonly memory: MemoryCost | undefined
  /** This is the size of the guest's whole memory. */
  readonly memoryBytes: number
}

function forecastOf(
  context: Context,
  { host, limit, isRunning, mode: asked, whyCold }: Plan,
  { measured, memory, memoryBytes }: Findings,
): MoveForecast {
  const { config, ports } = context
  const mode = modeOf(asked, memory !== undefined)
  const bytesPerSecond = Math.min(measured.bytesPerSecond ?? Infinity, limit ?? Infinity)
  const figures = figuresOf({
    ...measured,
    bytesPerSecond,
    // The smoothed round trip remembers full queues and busy hosts for minutes, and the guest is paused while the queues are empty.
    rttMs: ports.transport.minRttMs?.(host) ?? ports.transport.rttMs(host) ?? 0,
    takeTrips: takeTripsOf(context.agreement.mesh, host),
    guest: isRunning ? mode : 'off',
    memory,
    memoryBytes,
  })
  const rounds = isRunning ? expectedRounds(measured.wireBytes, bytesPerSecond, mode !== 'cold') : 0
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
    const slowness = ports.watchSlowness()
    const id = peers[from]?.site ?? ''
    const site = sites[id]?.name ?? id
    // The question about the link alone must not pay for these a second time.
    const hasDisks = params.images.length > 0
    if (hasDisks) yield* within(RESOLVE_MS, context.points.resolver.resolveNewest(params.vm))
    const standbyImages = hasDisks ? yield* storeCopy(ports.drivers, params.vm) : []
    if (standbyImages.length > 0) discardLater(context, standbyImages)
    const sum = { wireBytes: 0, comparedBytes: 0, unsureBytes: 0 }
    let wholeBytes = 0
    for (const each of params.images.filter(({ image }) => image !== BLANK.image)) {
      const cost = yield* costOfImage(context, { ...each, name: '', site, dataBytes: 0 }, from)
      // Only a manifest that was fetched for the forecast has no other use.
      if (cost.manifestBytes > 0) discardLater(context, imagesOf([each]))
      sum.wireBytes += cost.wireBytes
      sum.unsureBytes += cost.unsureBytes
      sum.comparedBytes += cost.comparedBytes
      wholeBytes += cost.wholeBytes
    }
    // This host has to store at least the bytes that are sent.
    yield* retention.quota.canReserve('its disks', sum.wireBytes - sum.unsureBytes)
    const isQuick = sum.wireBytes + (params.memoryBytes ?? 0) <= QUICK_BYTES
    const speed = isQuick
      ? undefined
      : yield* suspend<number | undefined>((resume) => speeds.from(from, resume))
    const measured = { bytesPerSecond: speed ?? null, slowness: slowness() }
    if (sum.wireBytes < RATE_BYTES_MIN || methodOf(speed ?? 0).kind === 'blocks')
      return { ...sum, ...measured }
    // A download changes to whole chunks once it has seen how fast the link is. Busy CPUs may hide that from it.
    const unsureBytes = wholeBytes - sum.wireBytes + sum.unsureBytes
    return { wireBytes: wholeBytes, comparedBytes: 0, unsureBytes, ...measured }
  },
} satisfies Handlers
