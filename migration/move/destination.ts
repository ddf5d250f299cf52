/**
 * The destination's half of a move m (source.ts states the invariant).
 *
 *                         ┌─ seed of a later round ─┐
 *   (first message) ─▶ seeding ─── fetched ───▶ seeded ─offer─▶ fetching ─▶ preparing ────┬─▶ taking ─committed take─▶ taken
 *                         ▲                        └─ make-ready ─▶ readying ─▶ awaiting ─hand-over─┘
 *                         └─ seed of a later round, make-ready of another attempt ──┘
 *                      any of them before `taken` ── cancel of m, refusal ──▶ dropped
 *
 * A hand-over that overtakes the last of the guest's memory is kept in `awaiting` until the guest is held here.
 *
 * The destination stores no progress. After a restart the source repeats its unanswered message, verified chunks are in
 * the store, and the take is in the log. Only the log leads to `taken`. This machine proposes the take, and only for an
 * offer that was made in the log's current generation.
 */
import { type DiskState, without } from '../../protocols/disk-state.ts'
import type { DiskWork } from '../../protocols/disk-work.ts'
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import { spelled } from '../../protocols/wording/phrases.ts'
import {
  addCosts,
  type Began,
  type Cost,
  type DirectAddress,
  fetchedBytesOf,
  type Message,
  NO_COST,
} from '../../protocols/move/messages.ts'

/**
 * A message in which the source describes the VM. It asks the destination to start a machine for the guest's memory, or
 * to take the VM with or without its memory.
 */
export type Offer = Message & { kind: 'offer' | 'make-ready' | 'hand-over' }
/** Any message that the source sends to the destination. */
export type Order = (Message & { kind: 'seed' }) | Offer

const ORDERS: ReadonlySet<Message['kind']> = new Set(['seed', 'make-ready', 'offer', 'hand-over'])
export const isForDestination = (message: Message): message is Order => ORDERS.has(message.kind)

export type Destination = {
  readonly m: string
  readonly vm: string
  /** The rate limit for this move's downloads. */
  readonly bytesPerSecond: number | undefined
  /** The disk images of pre-copy round number `round`. The destination fetches them while the guest runs at the source. */
  seeds: DiskState
  round: number
  /**
   * The base images of the VM's disks. They are kept until the move has ended, because their chunks make up most of the
   * later images.
   */
  readonly base: DiskState
  /** The disk images of the move's previous pre-copy round, which are discarded once the current images are fetched. */
  older: DiskState
  phase:
    | 'seeding'
    | 'seeded'
    | 'readying'
    | 'awaiting'
    | 'fetching'
    | 'preparing'
    | 'taking'
    | 'taken'
    | 'dropped'
  offer: Offer | undefined
  /**
   * The reason why this host cannot take the guest while it runs, or empty if it can. The caller sets it before each
   * event.
   */
  whyCold?: string | undefined
  /** The number of the migration attempt whose guest memory this host holds. The caller sets it before each event. */
  holds?: number | undefined
  /** The address at which the waiting machine accepts QEMU's own migration stream. */
  direct?: DirectAddress | undefined
  /** The wall-clock time. The caller sets it before each event. */
  wallMs?: number | undefined
  /** The progress of this host's current work on the VM's disks. The caller sets it before each event. */
  work?: DiskWork | undefined
  /** Cost of the finished downloads. */
  spent: Cost
  /** Cost of the running download; undefined when there is none. */
  current: Cost | undefined
  /** The number of consecutive downloads that have failed because no data arrived. */
  stalls: number
  /** The reason why this host refused the move, or empty if it has not refused. */
  why: string
  /** Whether the refusal had a temporary cause, so that the same move may succeed if it is retried. */
  mayRepeat: boolean
  /**
   * Whether the guest was seen running on this host. For a VM that should not run, it is enough that the VM is placed
   * here.
   */
  isRunning: boolean
  began?: Began | undefined
  /**
   * The reason why the guest did not start after the move made this host the VM's owner. The caller sets it before each
   * event.
   */
  startFailure?: string | undefined
  /** The generation of the group that owns the VM, as this host knows it. The caller sets it before each event. */
  generation?: number | undefined
  /**
   * The log's generation when the source's offer of the VM arrived, or NO_GENERATION if the offer is not valid in the
   * current generation.
   */
  offeredIn?: number | undefined
}

export type DestinationEvent =
  | { readonly kind: 'message'; readonly message: Message }
  | { readonly kind: 'pulling'; readonly cost: Cost }
  | { readonly kind: 'pulled'; readonly cost: Cost }
  | { readonly kind: 'prepared' }
  /** A machine has started on this host and waits for the guest's memory. */
  | { readonly kind: 'awaiting'; readonly attempt: number; readonly direct?: DirectAddress | undefined }
  /** The state of a guest on this host has changed, so the awaited memory may have arrived (see `holds`). */
  | { readonly kind: 'guest-changed' }
  | { readonly kind: 'failed'; readonly failure: Failure }
  | { readonly kind: 'outcome'; readonly outcome: 'taken' | 'cancelled' }
  /** The guest runs here, or is placed here if it should not run. */
  | { readonly kind: 'running'; readonly began?: Began }
  | { readonly kind: 'tick' }

export type DestinationEffect =
  | {
      readonly kind: 'pull'
      readonly images: DiskState
      readonly bytesPerSecond: number | undefined
    }
  | { readonly kind: 'prepare'; readonly offer: Offer }
  /** Makes the disks, and starts a machine that waits for memory. */
  | { readonly kind: 'ready'; readonly offer: Message & { kind: 'make-ready' } }
  | { readonly kind: 'take'; readonly offer: Offer }
  | { readonly kind: 'send'; readonly message: Message }
  /** Deletes images that only this move needed and that it has finished with. */
  | { readonly kind: 'discard'; readonly images: DiskState }
  /** Ends a running download, and removes what was prepared and belongs to no VM. */
  | { readonly kind: 'drop' }

const NO_GENERATION = -1

/**
 * The number of consecutive stalled downloads at which the move is refused. The retries outlast a link that is cut for
 * some seconds, or a source that is busy for a minute. The guest keeps running meanwhile.
 */
const STALLS_MAX = 3

/**
 * Creates the destination's state from the source's first message.
 * @param since The current wall-clock time.
 */
export function startDestination(message: Order, since?: number): Destination {
  return {
    m: message.m,
    vm: message.vm,
    bytesPerSecond: message.bytesPerSecond,
    seeds: message.images,
    round: message.kind === 'seed' ? (message.round ?? 0) : 0,
    base: message.kind === 'seed' && (message.round ?? 0) === 0 ? message.images : [],
    older: [],
    phase: 'seeding',
    offer: undefined,
    spent: since === undefined ? NO_COST : { ...NO_COST, since },
    current: undefined,
    isRunning: false,
    stalls: 0,
    why: '',
    mayRepeat: false,
  }
}

export function stepDestination(destination: Destination, event: DestinationEvent): DestinationEffect[] {
  const { phase } = destination
  // A change of the log's generation voids the source's offer of the VM. It stays void even if the group returns to its
  // generation, because the source may have withdrawn it in between.
  if (destination.offeredIn !== destination.generation) destination.offeredIn = NO_GENERATION
  switch (event.kind) {
    case 'message':
      if (isOffer(event.message)) renewOffer(destination, event.message)
      return receive(destination, event.message)

    case 'pulling':
      destination.current = event.cost
      return phase === 'seeding' || phase === 'fetching' ? [progress(destination)] : []

    case 'pulled':
      destination.spent = addCosts(destination.spent, event.cost)
      destination.current = undefined
      destination.stalls = 0
      if (phase === 'seeding') {
        destination.phase = 'seeded'
        return [seeded(destination), ...discard(destination)]
      }
      if (phase !== 'fetching' || destination.offer === undefined) return []
      destination.phase = 'preparing'
      return [progress(destination), { kind: 'prepare', offer: destination.offer }, ...discard(destination)]

    case 'awaiting':
      if (phase !== 'readying' || attemptOf(destination.offer) !== event.attempt) return []
      destination.phase = 'awaiting'
      destination.direct = event.direct
      return [awaiting(destination, event.attempt)]

    case 'guest-changed':
      return phase === 'awaiting' && destination.offer?.kind === 'hand-over'
        ? takeHeld(destination, destination.offer)
        : []

    case 'prepared':
      if (phase !== 'preparing' || destination.offer === undefined) return []
      destination.phase = 'taking'
      return [progress(destination), ...take(destination)]

    case 'failed': {
      // Once this host has proposed the log entry that takes the VM, only the log decides the outcome. An earlier
      // failure must be reported to the source.
      if (phase === 'taking' || phase === 'taken' || phase === 'dropped') return []
      // This host is at its limit of concurrent downloads, so the move waits. If the guest is already shut down, the
      // move is refused instead, so that the source restarts the guest.
      if (event.failure.code === 'PEER_BUSY' && (phase === 'seeding' || phase === 'fetching')) {
        if (!isDown(destination)) return awaitSeed(destination)
        destination.mayRepeat = true
      }
      if (event.failure.code === 'NO_SOURCE') {
        destination.mayRepeat = true
        if (phase === 'seeding' && ++destination.stalls < STALLS_MAX) return awaitSeed(destination)
      }
      return refuse(destination, reasonOf(destination, event.failure))
    }

    case 'outcome':
      if (phase === 'taken' || phase === 'dropped') return []
      destination.phase = event.outcome === 'taken' ? 'taken' : 'dropped'
      return event.outcome === 'taken' ? [] : [{ kind: 'drop' }]

    case 'running':
      destination.isRunning = true
      destination.began = event.began
      return phase === 'taken' ? [{ kind: 'send', message: running(destination) }] : []

    case 'tick':
      if (destination.work !== undefined && (phase === 'seeding' || phase === 'fetching'))
        return [progress(destination)]
      if (destination.offer === undefined) return []
      if (phase === 'readying' && destination.offer.kind === 'make-ready')
        return [{ kind: 'ready', offer: destination.offer }]
      if (phase === 'preparing') return [{ kind: 'prepare', offer: destination.offer }]
      return phase === 'taking' ? take(destination) : []
  }
}

/** Whether the guest was shut down for the move, and waits for its disks to start again. */
export const isDown = ({ offer, phase }: Destination): boolean =>
  phase === 'fetching' && offer?.wanted === 'running' && offer.rest !== 'off'

/**
 * Ends the failed download and waits for the source's next `seed` or `offer` message, which restarts it. That message
 * shows that the source is reachable. Chunks that are stored already are not fetched again.
 */
function awaitSeed(destination: Destination): DestinationEffect[] {
  const { spent, current = NO_COST } = destination
  const { compressedBytes, wireBytes } = current
  const dedupBytes = fetchedBytesOf(current)
  destination.spent = addCosts(spent, { ...NO_COST, dedupBytes, compressedBytes, wireBytes })
  destination.current = undefined
  destination.phase = 'seeding'
  return []
}

/** Returns the reason for a refusal as text. It leaves out that the VM cannot move, because the source adds those words. */
function reasonOf({ seeds }: Destination, failure: Failure): string {
  if (failure.code === 'MOVE_REFUSED') return spelled({ why: failure.why }).why
  if (failure.code !== 'NO_SOURCE') return describeFailure(failure)
  // The message names the disk, because the image of a running guest's disk has no name that an operator could look up.
  const disk = seeds.findIndex(({ image }) => image === failure.image)
  const chunks = failure.missing === 1 ? '1 chunk' : `${failure.missing} chunks`
  return `${chunks} of disk ${Math.max(0, disk)} did not arrive: no peer that can be reached sends the rest`
}

const isOffer = (message: Message): message is Message & { kind: 'offer' | 'hand-over' } =>
  message.kind === 'offer' || message.kind === 'hand-over'

const attemptOf = (offer: Offer | undefined): number | undefined =>
  offer === undefined || offer.kind === 'offer' ? undefined : offer.attempt

/**
 * Records the latest offer, and whether it was made in the current generation. The source repeats its offer until the
 * outcome is known, and each offer names its generation.
 */
function renewOffer(destination: Destination, offer: Offer): void {
  const { generation } = destination
  destination.offeredIn = (offer.generation ?? generation) === generation ? generation : NO_GENERATION
  if (destination.offer !== undefined && isOffer(destination.offer)) destination.offer = offer
}

const take = ({ offer, offeredIn }: Destination): DestinationEffect[] =>
  offer === undefined || offeredIn === NO_GENERATION ? [] : [{ kind: 'take', offer }]

function receive(destination: Destination, message: Message): DestinationEffect[] {
  // A refusal may get lost like any other message, so it is repeated when the source asks again.
  if (destination.phase === 'dropped' && destination.why !== '') return [refused(destination)]
  const { bytesPerSecond } = destination
  switch (message.kind) {
    case 'seed': {
      const round = message.round ?? 0
      const isReady = READY.has(destination.phase)
      const isLater = isReady && round > destination.round
      if (isLater) replaceSeeds(destination, message.images)
      if (isLater || isIdle(destination)) {
        Object.assign(destination, { phase: 'seeding', round, seeds: message.images })
        destination.current = NO_COST
        return [{ kind: 'pull', images: message.images, bytesPerSecond }]
      }
      return isReady ? [seeded(destination)] : []
    }

    case 'make-ready':
      return makeReady(destination, message)

    case 'hand-over':
      if (destination.phase === 'taken') return confirm(destination)
      if (destination.phase === 'taking') return []
      return takeHeld(destination, message)

    case 'offer':
      if (destination.phase === 'taken') return confirm(destination)
      // A destination that restarted gets an offer without an earlier `seed` message. The download then reuses the
      // chunks that are stored already.
      if (!READY.has(destination.phase) && !isIdle(destination)) return []
      destination.offer = message
      replaceSeeds(destination, message.images)
      destination.seeds = message.images
      destination.phase = 'fetching'
      return [{ kind: 'pull', images: message.images, bytesPerSecond }]

    default:
      return [] // The other kinds of message are addressed to the source.
  }
}

function refuse(destination: Destination, why: string): DestinationEffect[] {
  destination.phase = 'dropped'
  destination.why = why.slice(0, 300)
  return [{ kind: 'drop' }, refused(destination)]
}

/**
 * The phases in which the images of a round are complete on this host. If the source starts another round, a machine
 * that waits for memory is given up.
 */
const READY: ReadonlySet<Destination['phase']> = new Set(['seeded', 'readying', 'awaiting'])

/**
 * Returns whether no download has started yet, as after a restart of this host. The source's next message then says
 * what to fetch.
 */
const isIdle = ({ phase, current }: Destination): boolean => phase === 'seeding' && current === undefined

function makeReady(destination: Destination, message: Message & { kind: 'make-ready' }): DestinationEffect[] {
  const { phase, bytesPerSecond } = destination
  if (isIdle(destination)) {
    destination.current = NO_COST
    return [{ kind: 'pull', images: message.images, bytesPerSecond }]
  }
  if (!READY.has(phase)) return []
  const isKnown = phase !== 'seeded' && attemptOf(destination.offer) === message.attempt
  if (isKnown) return phase === 'awaiting' ? [awaiting(destination, message.attempt)] : []
  destination.phase = 'readying'
  destination.offer = message
  return [progress(destination), { kind: 'ready', offer: message }]
}

/**
 * Handles a hand-over, in which the source offers a paused guest. Once this host holds the guest's memory, it proposes
 * the log entry that makes it the VM's owner.
 */
function takeHeld(destination: Destination, message: Message & { kind: 'hand-over' }): DestinationEffect[] {
  if (destination.holds !== message.attempt) {
    const isAwaited = destination.phase === 'awaiting' && attemptOf(destination.offer) === message.attempt
    if (isAwaited && message.isInFlight === true) {
      destination.offer = message
      return []
    }
    return refuse(destination, 'it lost the memory of the guest')
  }
  destination.offer = message
  destination.phase = 'taking'
  return [progress(destination), ...take(destination)]
}

/**
 * Answers the source if it offers the VM again after this host has become the VM's owner. The repetition means that the
 * source has not heard whether the guest runs.
 */
function confirm(destination: Destination): DestinationEffect[] {
  if (destination.isRunning) return [{ kind: 'send', message: running(destination) }]
  return destination.startFailure === undefined ? [] : [progress(destination)]
}

/**
 * Switches to the images of a new pre-copy round. The previous round's images stay until the new images are fetched,
 * because they save most of the download. The first round's images stay as the VM's base.
 */
function replaceSeeds(destination: Destination, images: DiskState): void {
  const { round, seeds } = destination
  destination.older = round === 0 ? [] : without(seeds, images)
}

function discard(destination: Destination): DestinationEffect[] {
  const { older } = destination
  destination.older = []
  return older.length === 0 ? [] : [{ kind: 'discard', images: older }]
}

const costs = ({ spent, current }: Destination): Cost => addCosts(spent, current ?? NO_COST)

function progress(destination: Destination): DestinationEffect {
  const { m, phase, startFailure, work } = destination
  const known = phase === 'fetching' || phase === 'preparing' || phase === 'taking' ? phase : 'seeding'
  const shown = phase === 'taken' ? 'taking' : known
  const failing = startFailure === undefined ? {} : { startFailure }
  return {
    kind: 'send',
    message: {
      kind: 'progress',
      m,
      phase: shown,
      cost: costs(destination),
      ...failing,
      ...(work && { work }),
    },
  }
}

function seeded(destination: Destination): DestinationEffect {
  const { m, round, whyCold } = destination
  return {
    kind: 'send',
    message: {
      kind: 'seeded',
      m,
      cost: costs(destination),
      round,
      ...(whyCold !== undefined && { whyCold }),
      keepsRest: true,
      ...clockOf(destination),
    },
  }
}

const clockOf = ({ wallMs }: Destination): { wallMs?: number } => (wallMs === undefined ? {} : { wallMs })

const awaiting = (destination: Destination, attempt: number): DestinationEffect => ({
  kind: 'send',
  message: {
    kind: 'awaiting',
    m: destination.m,
    attempt,
    acceptsInFlight: true,
    ...(destination.direct && { direct: destination.direct }),
    ...clockOf(destination),
  },
})

const refused = ({ m, why, mayRepeat }: Destination): DestinationEffect => ({
  kind: 'send',
  message: { kind: 'refused', m, why, ...(mayRepeat && { mayRepeat }) },
})

const running = (destination: Destination): Message => ({
  kind: 'running',
  m: destination.m,
  cost: costs(destination),
  ...(destination.began && { began: destination.began }),
  ...clockOf(destination),
})
