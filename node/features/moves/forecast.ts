/**
 * Measures what a move has to send. move-times.ts turns that into ranges of its bytes, time and downtime.
 *
 * An operator waits, so measurements run in parallel where they can, and only samples are compared:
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
import { specOf } from '../../vm/spec/stored-spec.ts'
import { DIRECT_BYTES_PER_S_MIN, hasDirectStream } from './host/live-checks.ts'
import { figuresOf, type MemoryCost, movesAtOnce, QUICK_BYTES } from './host/move-times.ts'
import { atSource } from './host/remedies.ts'
import { storeCopy } from './host/standby-chunks.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { Context, Handlers } from './context.ts'

/** The timeout of the destination's cost estimate. Surveying a terabyte takes 20 s, and an operator waits. */
const COST_MS = 60_000
/**
 * The timeout for hashing the deltas of the VM's replica into whole images at the destination. A replica that takes
 * longer is ignored, which makes the forecast too high.
 */
const RESOLVE_MS = COST_MS / 2

/**
 * How long the disks that were captured for a forecast are kept, because the move needs them too. Operators usually start the move within
 * minutes of the forecast.
 */
const KEPT_MS = 10 * 60_000

/** How long the estimate of the memory to send waits for the lists of block hashes of the captured disks. */
const LISTING_MS = 3_000

type Plan = {
  readonly host: PeerId
  readonly limit: number | undefined
  readonly isRunning: boolean
  readonly mode: MoveOptions['mode']
  /** The reason why the guest is off during the move, or an empty string for a live move. */
  readonly whyCold: string
}

/** Predicts the bytes, the duration and the downtime of a move. Runs at the source. */
export function* forecast(context: Context, vm: SiteVm, plan: Plan): Routine<MoveForecast> {
  const { budgets, config, ports } = context
  // The forecast needs traffic budget itself, because the comparison of the disks and the speed test are bulk data.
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
  // A request without images makes the destination only test the link. The destination caches the result.
  const tested = isLive ? yield* spawn(askCost([], memoryBytes)) : undefined
  function* testedSpeed(): Routine<number | null> {
    // A failure of the link's speed test is ignored here, because it occurs again when the disks are compared.
    const link = tested && (yield* attempt(tested.join()))
    return link?.ok === true ? link.value.bytesPerSecond : null
  }
  // Inside a site, the speed test decides how the move sends the memory. The test must end before the capture begins,
  // because a fast link would seem slow during the capture.
  const isDirect = mayBeDirect(context, vm, plan) && ((yield* testedSpeed()) ?? 0) >= DIRECT_BYTES_PER_S_MIN
  const captured = yield* attempt(capture(context, vm))
  if (!captured.ok) refuse(atSource(captured.failure, vm.name, uniqueNameOf(context, vm.host)))
  const { images, overlayBytes } = captured.value
  discardLater(context, imagesOf(images))
  const sampled = isLive
    ? yield* spawn(estimateMemory(context, vm, { to: plan.host, images, isDirect }))
    : undefined
  const cost = yield* attempt(askCost(images, 0))
  if (!cost.ok) refuse(atDestination(cost.failure, vm.name, uniqueNameOf(context, plan.host)))
  const memory = sampled && (yield* sampled.join())
  const bytesPerSecond = cost.value.bytesPerSecond ?? (yield* testedSpeed())
  // The slower host sets the pace, because each host waits for the other.
  const slowest = Math.max(slowness(), cost.value.slowness ?? 0)
  const measured = { ...cost.value, bytesPerSecond, overlayBytes, slowness: slowest }
  return forecastOf(context, plan, { measured, memory, memoryBytes })
}

/** Returns whether the memory would go directly from QEMU to QEMU, given a link that is fast enough. */
function mayBeDirect({ agreement, config, ports }: Context, vm: SiteVm, { host, limit }: Plan): boolean {
  const isSameSite = agreement.mesh.state.peers[host]?.site === config.identity.site
  return isSameSite && limit === undefined && hasDirectStream(ports.drivers.of(vm.id).transfer?.engine(vm.id))
}

function atDestination(failure: Failure, vm: string, host: string): Failure {
  if (!isFull(failure)) return failure
  const why = `on ${host} ${describeFailure(failure)}`
  return { code: 'MOVE_REFUSED', vm, why, next: `godwit image prune --dry-run on ${host}` }
}

/** Estimates the bytes of memory that a move sends. The guest must be running, and its driver must support live moves. */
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
  // Without the newest lists of the disks' block hashes, the estimate includes memory pages that the move will find on
  // the disks and not send. These are seldom more than half of the pages.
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
  /** The estimate for the guest's memory, or `undefined` if the move sends no memory. */
  readonly memory: MemoryCost | undefined
  /** The size of the guest's whole memory. */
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
    // The minimum round-trip time is used, because the guest is paused while the link's queues are empty. The smoothed
    // value still reflects full queues and busy hosts for minutes.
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

/**
 * Returns the round trips needed to commit the `take` entry, which gives the VM to its destination: one to the mesh's
 * leader, and one from the leader to the other voters. Inside a site, round trips are negligible.
 */
const takeTripsOf = (mesh: Context['agreement']['mesh'], host: PeerId): number =>
  Number(mesh.leader !== host) + Number(votersOf(mesh.status().configuration).length > 1)

/** Discards the images only after KEPT_MS, because they save most of the work if a move follows the forecast. */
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
  /**
   * Estimates the bytes that this host would have to fetch for a move, and the speed of the link. Runs at the
   * destination.
   */
  *'move.cost'(context, { params }) {
    const { agreement, ports, retention, speeds } = context
    const { sites, peers } = agreement.mesh.state
    const { from } = params
    const slowness = ports.watchSlowness()
    const id = peers[from]?.site ?? ''
    const site = sites[id]?.name ?? id
    // A request that only tests the link skips turning this host's replica and standby copy of the VM into chunks, so
    // that this work is not done twice.
    const hasDisks = params.images.length > 0
    if (hasDisks) yield* within(RESOLVE_MS, context.points.resolver.resolveNewest(params.vm))
    const standbyImages = hasDisks ? yield* storeCopy(ports.drivers, params.vm) : []
    if (standbyImages.length > 0) discardLater(context, standbyImages)
    const sum = { wireBytes: 0, comparedBytes: 0, unsureBytes: 0 }
    let wholeBytes = 0
    for (const each of params.images.filter(({ image }) => image !== BLANK.image)) {
      const cost = yield* costOfImage(context, { ...each, name: '', site, dataBytes: 0 }, from)
      // The manifest is discarded only if it was fetched for this forecast. Otherwise it has another use.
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
    // On a fast link, a download switches from blocks to whole chunks once it has measured the speed. Busy CPUs may
    // prevent the switch, so the difference counts as uncertain.
    const unsureBytes = wholeBytes - sum.wireBytes + sum.unsureBytes
    return { wireBytes: wholeBytes, comparedBytes: 0, unsureBytes, ...measured }
  },
} satisfies Handlers
