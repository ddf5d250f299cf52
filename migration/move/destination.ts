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
 * It stores no progress: after a restart the source repeats what it waits for, verified chunks are in the store, and the
 * take is in the log. Only the log leads to `taken`. This machine proposes the take, and only for an offer that was
 * made in the log's current generation.
 */
import { type DiskState, hasImages, without } from '../../protocols/disk-state.ts'
import type { DiskWork } from '../../protocols/disk-work.ts'
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import { spelled } from '../../protocols/phrases.ts'
import {
  addCosts,
  type Began,
  type Cost,
  type DirectAddress,
  fetchedBytesOf,
  type Message,
  NO_COST,
  type MoveOptions,
} from '../../protocols/move/messages.ts'

/** What the source tells of the VM: to make its machine ready, or to take it, with or without its memory. */
export type Offer = Message & { kind: 'offer' | 'make-ready' | 'hand-over' }
/** What a source sends. */
export type Order = (Message & { kind: 'seed' }) | Offer

const ORDERS: ReadonlySet<Message['kind']> = new Set(['seed', 'make-ready', 'offer', 'hand-over'])
export const isForDestination = (message: Message): message is Order => ORDERS.has(message.kind)

export type Destination = {
  readonly m: string
  readonly vm: string
  /** Limit for this move's downloads. Kept here, because a restarted source does not know it. */
  readonly bytesPerSecond: number | undefined
  /** What it has, or fetches, while the guest runs at the source, with the number of the round. */
  seeds: DiskState
  round: number
  /** What the VM's disks began from. It stays until the move has ended: its chunks make up most of the later images. */
  readonly base: DiskState
  /** Images of the round before. */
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
  /** As the source named them first. Kept here, because a restarted source does not know them. */
  readonly wishes: MoveOptions | undefined
  /** Why this host cannot take the guest while it runs; empty when it can; set by the shell before each event. */
  whyCold?: string | undefined
  /** The attempt whose memory this host holds; set by the shell before each event. */
  holds?: number | undefined
  /** Images on which this host has started a machine for the guest's memory; set by the shell before each event. */
  readied?: readonly string[] | undefined
  /** Of the machine that waits. */
  direct?: DirectAddress | undefined
  /** Set by the shell before each event. */
  wallMs?: number | undefined
  /** Of this host on the VM's disks; set by the shell before each event. */
  work?: DiskWork | undefined
  /** Cost of the finished downloads. */
  spent: Cost
  /** Cost of the running download; undefined when there is none. */
  current: Cost | undefined
  /** Downloads in a row that have failed because nothing arrived. */
  stalls: number
  /** Reason of the refusal; empty if there is none. */
  why: string
  /** The refusal says nothing against the host: the same move may succeed now. */
  mayRepeat: boolean
  /** The guest was seen running, or is placed if it should not run. */
  isRunning: boolean
  began?: Began | undefined
  /** Why the guest of a VM that was taken did not start; set by the shell before each event. */
  startFailure?: string | undefined
  /** Generation of the owning group, as this host knows it; set by the shell before each event. */
  generation?: number | undefined
  /** Generation in which the offer arrived; NO_GENERATION when the offer does not count in the current one. */
  offeredIn?: number | undefined
}

export type DestinationEvent =
  | { readonly kind: 'message'; readonly message: Message }
  | { readonly kind: 'pulling'; readonly cost: Cost }
  | { readonly kind: 'pulled'; readonly cost: Cost }
  | { readonly kind: 'prepared' }
  /** The machine waits for the guest's memory. */
  | { readonly kind: 'awaiting'; readonly attempt: number; readonly direct?: DirectAddress | undefined }
  /** A guest of this host has changed: `holds` may name the attempt now. */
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
  /** Images that only this move needed, and needs no more. */
  | { readonly kind: 'discard'; readonly images: DiskState }
  /** Ends a running download, and removes what was prepared and belongs to no VM. */
  | { readonly kind: 'drop' }

const NO_GENERATION = -1

/** Outlasts a link that is cut for some seconds, and a source that is busy for a minute. The guest runs on meanwhile. */
const STALLS_MAX = 3

/** The first message of the source creates the destination. @param since The time by the wall clock. */
export function startDestination(message: Order, since?: number): Destination {
  return {
    m: message.m,
    vm: message.vm,
    bytesPerSecond: message.bytesPerSecond,
    seeds: message.images,
    round: message.kind === 'seed' ? (message.round ?? 0) : 0,
    base: message.kind === 'seed' && (message.round ?? 0) === 0 ? message.images : [],
    older: [],
    wishes: message.kind === 'seed' ? message.wishes : undefined,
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
  // Even if the group returns to that generation: the source may have withdrawn the offer in between.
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
      // The log settles a refused take. Any other failure must be reported to the source.
      if (phase === 'taking' || phase === 'taken' || phase === 'dropped') return []
      // This host runs as many downloads as it may. A guest that is down is better off started at its source again.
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

/** The next seed or offer of the source starts the download again. It shows that the source can be reached, and stored chunks are not fetched again. */
function awaitSeed(destination: Destination): DestinationEffect[] {
  const { spent, current = NO_COST } = destination
  const { compressedBytes, wireBytes } = current
  const dedupBytes = fetchedBytesOf(current)
  destination.spent = addCosts(spent, { ...NO_COST, dedupBytes, compressedBytes, wireBytes })
  destination.current = undefined
  destination.phase = 'seeding'
  return []
}

/** The source adds that the VM cannot move. */
function reasonOf({ seeds }: Destination, failure: Failure): string {
  if (failure.code === 'MOVE_REFUSED') return spelled({ why: failure.why }).why
  if (failure.code !== 'NO_SOURCE') return describeFailure(failure)
  // The image of a running guest's disk has no name that an operator could look up.
  const disk = seeds.findIndex(({ image }) => image === failure.image)
  const chunks = failure.missing === 1 ? '1 chunk' : `${failure.missing} chunks`
  return `${chunks} of disk ${Math.max(0, disk)} did not arrive: no peer that can be reached sends the rest`
}

const isOffer = (message: Message): message is Message & { kind: 'offer' | 'hand-over' } =>
  message.kind === 'offer' || message.kind === 'hand-over'

const attemptOf = (offer: Offer | undefined): number | undefined =>
  offer === undefined || offer.kind === 'offer' ? undefined : offer.attempt

/** The source repeats its offer until the outcome is known, so each offer names its generation. */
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
      // A destination that restarted gets an offer without a seed; the download finds the chunks that are here.
      if (!READY.has(destination.phase) && !isIdle(destination)) return []
      if (lacksLastWrites(destination, message))
        return refuse(
          destination,
          'it was offered without its memory, on disks that lack what the guest wrote last',
        )
      destination.offer = message
      replaceSeeds(destination, message.images)
      destination.seeds = message.images
      destination.phase = 'fetching'
      return [{ kind: 'pull', images: message.images, bytesPerSecond }]

    default:
      return [] // Only sources hear the rest.
  }
}

/** A source that was rolled back to the first release offers the images of its promise, which were meant to go with the memory. */
const lacksLastWrites = (
  { readied }: Destination,
  { images, isFinal }: Message & { kind: 'offer' },
): boolean => isFinal !== true && readied !== undefined && hasImages(images, readied)

function refuse(destination: Destination, why: string): DestinationEffect[] {
  destination.phase = 'dropped'
  destination.why = why.slice(0, 300)
  return [{ kind: 'drop' }, refused(destination)]
}

/** The images of a round are here. A machine that waits for memory is given up when the source goes back to the rounds. */
const READY: ReadonlySet<Destination['phase']> = new Set(['seeded', 'readying', 'awaiting'])

/** After a restart of this host: nothing is being fetched, and the last message tells what is needed. */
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

/** The source holds the guest, and has offered it. */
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

/** The source still asks after the take: it has not heard whether the guest runs. */
function confirm(destination: Destination): DestinationEffect[] {
  if (destination.isRunning) return [{ kind: 'send', message: running(destination) }]
  return destination.startFailure === undefined ? [] : [progress(destination)]
}

/** Until the next images are here, those of the last round save most of the download. Those of the first are the VM's base. */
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
  const { m, round, whyCold, wishes } = destination
  const live = { ...(whyCold !== undefined && { whyCold }), ...(wishes && { wishes }) }
  return {
    kind: 'send',
    message: {
      kind: 'seeded',
      m,
      cost: costs(destination),
      round,
      ...live,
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
  ...(destination.wishes && { wishes: destination.wishes }),
  ...(destination.began && { began: destination.began }),
  ...clockOf(destination),
})
