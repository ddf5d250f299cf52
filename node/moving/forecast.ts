/**
 * What a move will send, and how long it and the downtime will take.
 *
 * The source captures the disks as they are, which the move needs to do anyway, and samples the guest's memory. The destination compares these images with what it
 * and its neighbours hold, and measures the link. Only chunks and manifests are stored for it.
 */
import { modeOf } from '../../migration/move/mode.ts'
import { expectedRounds } from '../../migration/move/rounds.ts'
import type { MemoryProgress, Source } from '../../migration/move/source.ts'
import type { ImageId, PeerId } from '../../protocols/ids.ts'
import type { Wishes } from '../../protocols/move/messages.ts'
import { type Done, ok } from '../../protocols/outcome.ts'
import { votersOf } from '../../protocols/raft/configuration.ts'
import { BLANK } from '../../storage/images/blank.ts'
import type { Context } from '../api/context.ts'
import type { Call } from '../api/forwarding.ts'
import { nameOfPeer } from '../api/lookup.ts'
import type { MoveForecast } from '../api/views.ts'
import type { Carried } from '../images/link-speeds.ts'
import { costOfImage } from '../images/pull-plan.ts'
import type { SiteVm } from '../state/site.ts'
import { specOf } from '../vm/stored-spec.ts'

type Images = readonly { readonly image: ImageId; readonly bytes: number }[]
/** `from`: the source, which has the images. `memoryBytes`: what crosses besides them. */
export type CostQuestion = {
  readonly vm: string
  readonly from: PeerId
  readonly images: Images
  readonly memoryBytes?: number | undefined
}
export type CostAnswer = {
  readonly wireBytes: number
  readonly comparedBytes: number
  readonly bytesPerSecond: number | null
}

/** The survey of a terabyte takes 20 s, and an operator waits. */
const COST_MS = 60_000

/**
 * How long the disks that were captured for a forecast are kept, because the move needs them too. Who wants to move the VM after reading
 * the forecast does so within minutes.
 */
const KEPT_MS = 10 * 60_000

/** From the power button to the end of the guest: a server with systemd takes 2 to 10 s. */
const SHUTDOWN_MS = 5_000
/** To capture what was written last, make the disks from it, and start QEMU. */
const HANDOVER_MS = 2_000
/** To capture twice what a running guest has written, and make the disks from it. */
const ROUNDS_MS = 4_000
/** Requests and proposals that follow each other while the guest is off, and before that. */
const TRIPS = { off: 6, before: 8 }
/** They arrive within a second over any link, so its speed need not be known. */
const QUICK_BYTES = 64 * 1024
/** What is left for when the guest is off, unless it writes faster than the link carries. */
const LAST_BYTES = 1024 ** 2

/** What a Debian server changes while its memory crosses, on the wire: it is sent again. */
const CHANGED = { shareOfUsed: 0.005, bytesMax: 2 * 1024 ** 2 }
/** Of the time that the memory takes, the part for what has changed meanwhile: the pause of a warm move. */
const WARM_SHARE = 0.1
/** Changed chunks that both ends compare with their earlier blocks in a second, with two cores for all of that and the guest. */
const CHUNK_BYTES_PER_S = 12 * 1024 ** 2
/** Pages that both ends read, look up and write in a second, until a move has shown it: with two cores for all of that and the guest. */
const PAGE_BYTES_PER_S = 60 * 1024 ** 2
/** A guest that moves while it runs is paused while its last pages and blocks cross with the offer; then for the take. */
const PAUSE_MS = 140
const PAUSE_TRIPS = 1
/** Of a take, where the group that decides is not known. */
const TAKE_TRIPS = 1.5

/** Moves send in bursts. Together they keep a link busy for at most this part of their time, so that bursts seldom meet. */
const LINK_SHARE_MAX = 0.25
/** That a move keeps busy: a live one the guest, QEMU's migration, the codec and the peer. */
const CPUS = { live: 4, cold: 1 }
/** Each also reads and writes disks. */
const AT_ONCE_MAX = 4

type Plan = {
  readonly host: PeerId
  readonly limit: number | undefined
  readonly isRunning: boolean
  readonly mode: Wishes['mode']
  /** Why the guest is off meanwhile; empty when it is not. */
  readonly whyCold: string
}

/** At the source. */
export function forecast(context: Context, vm: SiteVm, plan: Plan, done: Done<MoveForecast>): void {
  const { asking, config } = context
  capture(context, vm, (captured) => {
    if (!captured.ok) return done(captured)
    const images = captured.value
    discardLater(context, images)
    weighMemory(context, vm, plan, images, (memory) => {
      if (!memory.ok) return done(memory)
      const memoryBytes = memory.value?.wireBytes ?? 0
      const question: CostQuestion = { vm: vm.id, from: config.identity.peer, images, memoryBytes }
      const answered: Done<unknown> = (cost) =>
        done(cost.ok ? ok(forecastOf(context, plan, cost.value as CostAnswer, memory.value)) : cost)
      asking.there(plan.host, 'move.cost', question, answered, 0, COST_MS)
    })
  })
}

type Memory = Pick<MemoryProgress, 'memoryBytes' | 'wireBytes'>

/** Undefined when it does not cross. */
function weighMemory(
  { listed, ports: { guestTransfer } }: Context,
  vm: SiteVm,
  { host, isRunning, whyCold }: Plan,
  images: Images,
  done: Done<Memory | undefined>,
): void {
  if (guestTransfer === undefined || !isRunning || whyCold !== '') return done(ok(undefined))
  const memoryBytes = specOf(vm).memoryMiB * 1024 ** 2
  const order = { to: host, images: images.map(({ image }) => image), memoryBytes }
  listed(() =>
    guestTransfer.weigh(vm.id, order, (shares) => {
      if (!shares.ok) return done(shares)
      const { used, onWire } = shares.value
      const usedBytes = used * memoryBytes
      const changedBytes = Math.min(CHANGED.shareOfUsed * usedBytes, CHANGED.bytesMax)
      const wireBytes = Math.round(onWire * memoryBytes + changedBytes)
      done(ok({ memoryBytes: usedBytes, wireBytes }))
    }),
  )
}

function forecastOf(
  context: Context,
  { host, limit, isRunning, mode: asked, whyCold }: Plan,
  disks: CostAnswer,
  memory: Memory | undefined,
): MoveForecast {
  const { config, ports, speeds } = context
  const mode = modeOf(asked, memory !== undefined)
  const bytesPerSecond = Math.min(disks.bytesPerSecond ?? Infinity, limit ?? Infinity)
  const pagesSpeed = pageSpeedOf(speeds.lastCarried(host), disks.bytesPerSecond ?? Infinity)
  const times = timesOf({
    wireBytes: disks.wireBytes,
    workMs: (disks.comparedBytes * 1_000) / CHUNK_BYTES_PER_S,
    bytesPerSecond,
    rttMs: ports.transport.rttMs(host) ?? 0,
    takeTrips: takeTripsOf(context.agreement.mesh, host),
    guest: isRunning ? mode : 'off',
    ...(memory && {
      memory: { wireBytes: memory.wireBytes, workMs: (memory.memoryBytes * 1_000) / pagesSpeed },
    }),
  })
  const wireBytes = disks.wireBytes + (memory?.wireBytes ?? 0)
  const rounds = isRunning ? expectedRounds(disks.wireBytes, bytesPerSecond) : 0
  const atOnce = movesAtOnce({ ...times, wireBytes }, mode !== 'cold', config.capacity.cpus)
  return { host: nameOfPeer(context, host), wireBytes, ...times, rounds, atOnce, mode, whyCold }
}

/** One to the leader, and one from there to the other voters. Inside a site round trips do not matter. */
const takeTripsOf = (mesh: Context['agreement']['mesh'], host: PeerId): number =>
  Number(mesh.leader !== host) + Number(votersOf(mesh.status().configuration).length > 1)

/** How fast the hosts were in the last move, without the time that the link took. */
function pageSpeedOf(last: Carried | undefined, bytesPerSecond: number): number {
  if (last === undefined) return PAGE_BYTES_PER_S
  const linkMs = (last.wireBytes * 1_000) / bytesPerSecond
  // When the link took nearly all the time, the rest is no measure.
  const workMs = Math.sqrt(Math.max(last.ms ** 2 - linkMs ** 2, (last.ms / 4) ** 2))
  return (last.memoryBytes * 1_000) / workMs
}

/** They save the move most of its work, if it follows. */
function discardLater({ ports, retention }: Context, images: Images): void {
  ports.clock.after(KEPT_MS, () => retention.discard(images.map(({ image }) => image)))
}

/** Its disks as they are now. A VM that never ran has none: it moves as the images that it was created from. */
function capture({ ports }: Context, { id, disks }: SiteVm, done: Done<Images>): void {
  if (!ports.disks.has(id)) return done(ok(disks))
  ports.disks.capture(id, (outcome) =>
    done(outcome.ok ? ok(outcome.value.map(({ image, bytes }) => ({ image, bytes }))) : outcome),
  )
}

type Terms = {
  /** Of the disks. `workMs`: what the hosts need for them, however fast the link is. */
  readonly wireBytes: number
  readonly workMs?: number
  /** Infinity when it is not known. */
  readonly bytesPerSecond: number
  readonly rttMs: number
  readonly takeTrips?: number
  readonly guest: 'off' | 'cold' | 'warm' | 'live'
  readonly memory?: { readonly wireBytes: number; readonly workMs: number }
}

export function timesOf({
  wireBytes,
  workMs = 0,
  bytesPerSecond,
  rttMs,
  takeTrips = TAKE_TRIPS,
  guest,
  memory = { wireBytes: 0, workMs: 0 },
}: Terms): Pick<MoveForecast, 'bytesPerSecond' | 'seconds' | 'downtimeSeconds'> {
  if (bytesPerSecond === Infinity && wireBytes + memory.wireBytes > QUICK_BYTES)
    return { bytesPerSecond: null, seconds: null, downtimeSeconds: null }
  const sendMs = (bytes: number): number => (bytes * 1_000) / bytesPerSecond
  // Link and hosts work at once, but some parts keep only the link busy, and others only the hosts.
  const memoryMs = Math.hypot(sendMs(memory.wireBytes), memory.workMs)
  const pauseMs = PAUSE_MS + (PAUSE_TRIPS + takeTrips) * rttMs
  const offMs = {
    off: 0,
    cold: SHUTDOWN_MS + HANDOVER_MS + TRIPS.off * rttMs + sendMs(Math.min(wireBytes, LAST_BYTES)),
    warm: pauseMs + WARM_SHARE * memoryMs,
    live: pauseMs,
  }[guest]
  const handoverMs = guest === 'live' || guest === 'warm' ? ROUNDS_MS + pauseMs : Math.max(HANDOVER_MS, offMs)
  const allMs = TRIPS.before * rttMs + Math.hypot(sendMs(wireBytes), workMs) + memoryMs + handoverMs
  const rounded = (ms: number): number => Math.round(ms / 100) / 10
  return {
    bytesPerSecond: bytesPerSecond === Infinity ? null : Math.round(bytesPerSecond),
    seconds: rounded(allMs),
    downtimeSeconds: offMs < 1_000 ? Math.round(offMs / 10) / 100 : rounded(offMs),
  }
}

/** How many such moves fit side by side, so that none is slower than alone. */
export function movesAtOnce(
  { bytesPerSecond, seconds, wireBytes }: Pick<MoveForecast, 'bytesPerSecond' | 'seconds' | 'wireBytes'>,
  isLive: boolean,
  cpus: number,
): number {
  if (seconds === null) return 1
  const linkShare = wireBytes / (bytesPerSecond ?? Infinity) / seconds
  const fitting = Math.min(LINK_SHARE_MAX / linkShare, cpus / (isLive ? CPUS.live : CPUS.cold), AT_ONCE_MAX)
  return Math.max(1, Math.floor(fitting))
}

/** Of a move that runs, before the guest is off; null while it is not known whether the guest will be. */
export function expectedDowntimeMs(
  { downtimeMs, wanted, whyCold }: Pick<Source, 'downtimeMs' | 'wanted' | 'whyCold'>,
  link: { readonly bytesPerSecond: number; readonly rttMs: number },
): number | null {
  if (whyCold === undefined || wanted === 'stopped' || downtimeMs > 0) return null
  const guest = whyCold === '' ? 'live' : 'cold'
  const { downtimeSeconds } = timesOf({ ...link, wireBytes: guest === 'live' ? 0 : LAST_BYTES, guest })
  return downtimeSeconds === null ? null : Math.round(downtimeSeconds * 1_000)
}

/** At the destination. */
export function answerCost(context: Context, { params, done }: Call<CostQuestion, CostAnswer>): void {
  const { sites, peers } = context.agreement.mesh.state
  const { from } = params
  const id = peers[from]?.site ?? ''
  const site = sites[id]?.name ?? id
  const images = params.images.filter(({ image }) => image !== BLANK.image)
  const sum = { wireBytes: 0, comparedBytes: 0 }
  const measure = (): void => {
    const isQuick = sum.wireBytes + (params.memoryBytes ?? 0) <= QUICK_BYTES
    if (isQuick) return done(ok({ ...sum, bytesPerSecond: null }))
    context.speeds.from(from, (speed) => done(ok({ ...sum, bytesPerSecond: speed ?? null })))
  }
  const next = (at: number): void => {
    const each = images[at]
    if (each === undefined) return measure()
    costOfImage(context, { ...each, name: '', site, dataBytes: 0 }, from, (cost) => {
      if (!cost.ok) return done(cost)
      // Only a manifest that was fetched for the forecast is in nobody's use.
      if (cost.value.manifestBytes > 0) discardLater(context, [each])
      sum.wireBytes += cost.value.wireBytes
      sum.comparedBytes += cost.value.comparedBytes
      next(at + 1)
    })
  }
  next(0)
}
