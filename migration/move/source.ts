/**
 * The source's half of a move m (design.md, sections 3 and 8). The modes differ in what happens to the guest's memory:
 * in a live or warm move it crosses while the guest runs (node/drivers/guest-transfer.ts), in a cold one the guest is
 * shut down.
 *
 * Invariant (simulator/checkers/one-owner.ts): a guest runs on at most one host. Once `promise` is synced the source
 * runs the guest again only on the committed cancel of m; the destination runs it only on the committed take. Both are
 * compare-and-set in one log, that of the owning group: the site's for a move within a site, else the mesh's. An offer
 * counts only in the generation of that log in which it was made. After a recovery it is made again, once the promise
 * on disk names the new generation.
 *
 *   reserving ─▶ intending ─▶ marking ─▶ seeding ─┬─ cold ─▶ stopping ─▶ capturing ─┬─▶ promising ─▶ offering ─take─▶ taken ─▶ done
 *   (these two only between sites)        │  ▲    └─ live ─▶ readying ─▶ copying ───┘                    │
 *                                         ▼  │                  │ failed   │                             ▼
 *                                       updating ◀──────────────┴──────────┘   refused, deadline, operator: cancelling ─▶ cancelled
 *
 * Rounds of `updating` and `seeding` send what the running guest writes, so that little is left for its pause. After
 * `copying` the guest is held here, and runs nowhere until the log has decided. The offer may travel with the last of
 * its memory, which saves the pause a round trip; if that part is lost, the move is cancelled. Outside the operator's
 * time window, or before its turn in a batch of moves, the move is `waiting` after the rounds, and continues with
 * `updating`. It also returns to `waiting` if the window closes before the pause. Until then operators may start, stop
 * and pause the guest: the caller of this state machine holds the move back until their command has ended.
 *
 * Messages get lost, so every tick repeats what the current phase waits for.
 */
import { isDeepStrictEqual } from 'node:util'
import type { DiskState } from '../../protocols/disk-state.ts'
import { type DiskWork, hasAdvanced } from '../../protocols/disk-work.ts'
import type { Failure } from '../../protocols/errors.ts'
import {
  type DirectAddress,
  type Engine,
  type Message,
  NO_COST,
  type Rest,
  type MoveOptions,
} from '../../protocols/move/messages.ts'
import { recordOf, type VmRecord } from '../../protocols/vm-record.ts'
import { type Costs, noteCost } from './cost.ts'
import { compareClocks, type Downtime, endLastPause, endPause } from './downtime.ts'
import { type GuestState, hasMemory, type Known, restOf, whyCold, whyRefused } from './mode.ts'
import { discardSeeds, endRound, renumberRound } from './rounds.ts'

export type Phase =
  | 'reserving'
  | 'intending'
  | 'marking'
  | 'seeding'
  | 'updating'
  | 'stopping'
  | 'capturing'
  | 'waiting'
  | 'readying'
  | 'copying'
  | 'promising'
  | 'offering'
  | 'cancelling'
  | 'taken'
  | 'done'
  | 'cancelled'

/**
 * The state of a move at its source. While `isPreparing`, the caller copies `wanted` from the VM's record before each
 * event.
 */
export type Source = Costs &
  VmRecord & {
    readonly m: string
    readonly vm: string
    readonly scope: 'site' | 'mesh'
    /** The site that the VM leaves. */
    readonly from: string
    readonly epoch: readonly [number, number, number, number]
    /**
     * The images from which the disks were made, which the destination fetches first. The list is empty if the disks
     * must be captured first.
     */
    readonly base: DiskState
    /** The rate limit for the destination's downloads. */
    readonly bytesPerSecond?: number | undefined
    /**
     * The engine that runs guests on this host, or undefined if it cannot migrate running guests. The caller sets it
     * before each event.
     */
    engine?: Engine | undefined
    /** The move is withdrawn after this time without progress. */
    readonly timeoutMs: number
    /** The options that the operator gave for the move. */
    readonly wishes?: MoveOptions | undefined
    /**
     * Whether `wishes.window`, `wishes.after` and the commands in progress allow the cutover at this time. The caller
     * sets it before each event.
     */
    mayCutOver?: boolean | undefined
    /**
     * The site whose traffic budget is used up, if the move crosses that site's link. The caller sets it before each
     * event.
     */
    spent?: string | undefined
    /** The guest's current state. The caller sets `guest`, `started`, `machine` and `limit` before each event. */
    guest: GuestState
    /** The spec with which the guest was started, if it runs and the move may be live. */
    started?: string | undefined
    /** The spec of the running machine, if a change to the VM's spec is pending until the guest's next start. */
    machine?: string | undefined
    limit?: Known['limit']
    /** The round-trip time to the destination. */
    rttMs?: number | undefined
    /**
     * The destination's answer from its `seeded` message. `isOutdated` means that the guest's CPU has changed since
     * that answer.
     */
    answer: (Pick<Known, 'answered'> & { readonly isOutdated?: true }) | undefined
    /**
     * The reason why the guest must be off during the move, or empty if it can keep running. It is undefined until the
     * destination has answered.
     */
    whyCold: string | undefined
    /** The power state in which the guest must arrive, if it is paused, asleep or off. */
    rest: Rest | undefined
    /** The spec of the machine that the destination was told to prepare for the incoming guest. */
    readied?: string | undefined
    /**
     * The number of the latest attempt to migrate the running guest. After a restart, the numbers begin above all
     * earlier numbers.
     */
    attempt: number
    /** The number of failed attempts. An attempt whose pause would have been too long counts as a fraction. */
    failures: number
    /**
     * Whether the guest is held on this host and all its memory was sent. After a restart, the value is recovered from
     * this host's stored promise not to run the VM.
     */
    isMemorySent: boolean
    /** Whether this process captured `images` after the guest had stopped. */
    isFinal?: boolean | undefined
    /**
     * Whether this host allows the memory to go through QEMU's own migration stream. The caller sets it before each
     * event.
     */
    mayBeDirect?: boolean | undefined
    /** The destination's address for QEMU's own migration stream in the current attempt. */
    direct?: DirectAddress | undefined
    /** Whether the destination has yet to acknowledge the last of the memory. */
    isInFlight?: boolean | undefined
    memory: MemoryProgress
    /** The bytes on the wire that earlier attempts spent on the guest's memory. */
    earlierWireBytes: number
    phase: Phase
    /**
     * The images that the destination fetches while the guest runs: first `base`, then the capture of each pre-copy
     * round.
     */
    seeds: DiskState
    /** The time at which the capture of the disks for the current pre-copy round began. */
    roundBeganMs?: number | undefined
    /** The value of `started` when the current pre-copy round began. */
    roundStarted?: string | undefined
    /** The number of the pre-copy round to which `seeds` belong. */
    round: number
    /** This host has restarted, so it does not know yet which images the destination has (`renumberRound`). */
    hasLostRounds?: boolean
    /**
     * The total bytes that the destination had received when this round began. `lastRoundBytes` is the size of the
     * previous round alone.
     */
    receivedBytes: number
    lastRoundBytes: number
    /** The disks as they were when the guest had stopped. */
    images: DiskState
    /** Phase that the destination reported. */
    remotePhase: string
    readonly downtime: Downtime
    /** Whether the destination has reported that the guest has reached its intended power state there. */
    isConfirmed: boolean
    /** The destination received the guest's memory, lost it, and booted the guest. */
    hasLostMemory: boolean
    /**
     * When this host learnt that the destination had taken over the VM, and the generation of the Raft group that
     * decides the move at that time.
     */
    takenAtMs: number
    takenIn?: number | undefined
    /** The destination's reason why the guest did not start there. */
    startFailure: string
    why: string
    failure: Failure | undefined
    /** Whether the destination refused only because it could not fetch the disks this time, so that a retry may succeed. */
    mayRepeat?: boolean | undefined
    /** The work on disks, at the source or the destination, for which the move's current phase waits. */
    work?: DiskWork | undefined
    /** Time of the last progress. */
    progressMs: number
    /** The current time. The caller sets it before each event. */
    nowMs: number
    /** The generation of the group that owns the VM, as this host knows it. The caller sets it before each event. */
    generation?: number | undefined
    /**
     * The log generation in this host's stored promise not to run the VM, or 0 if the promise names none. This move
     * makes offers only in that generation.
     */
    promisedIn?: number | undefined
    /** Whether the move was given up before any offer, while the log did not record it. */
    isUnoffered?: boolean
  }

export type SourceEvent =
  | { readonly kind: 'start' }
  /** The log entry that the move proposed for `step` is committed. */
  | { readonly kind: 'agreed'; readonly step: Step }
  | { readonly kind: 'refused'; readonly step: Step; readonly failure: Failure }
  | { readonly kind: 'message'; readonly message: Message }
  | { readonly kind: 'stopped' }
  | { readonly kind: 'captured'; readonly images: DiskState }
  /** This host's promise not to run the VM is synced to disk, and names `generation`. */
  | { readonly kind: 'promised'; readonly generation?: number }
  /**
   * All memory was sent, and the guest has been paused for `pausedMs`. With `isInFlight`, a `memory-acknowledged` or
   * `failed` event follows.
   */
  | { readonly kind: 'memory-sent'; readonly pausedMs: number; readonly isInFlight?: boolean }
  /** The destination has confirmed the last of the memory. */
  | { readonly kind: 'memory-acknowledged' }
  /** An abandoned attempt paused the guest for `pausedMs`, and the guest runs on this host again. */
  | { readonly kind: 'paused'; readonly pausedMs: number }
  /** The caller has changed `Source.guest`. */
  | { readonly kind: 'guest-changed' }
  /** More of the guest's memory has been sent. */
  | { readonly kind: 'memory-progress'; readonly memory: MemoryProgress }
  /** An action on the guest has failed. */
  | { readonly kind: 'failed'; readonly failure: Failure }
  /**
   * The log of the Raft group that decides this move has committed its outcome: the destination has taken the VM, or
   * the move is cancelled.
   */
  | { readonly kind: 'outcome'; readonly outcome: 'taken' | 'cancelled'; readonly why: string }
  /** The owning group's log has lost this move to a later move of the VM, or to a forced deletion. */
  | { readonly kind: 'superseded'; readonly why: string }
  | { readonly kind: 'cancel'; readonly why: string }
  /** Cancels the move because of a failure that another attempt would meet again. */
  | { readonly kind: 'abort'; readonly failure: Failure }
  /** The periodic timer. `work` is the progress of this host's current work on the VM's disks. */
  | { readonly kind: 'tick'; readonly work?: DiskWork | undefined }

type Step = 'reserve' | 'intend' | 'mark'

export type MemoryProgress = {
  /** The bytes sent on the link so far. */
  readonly wireBytes: number
  /** The bytes of guest memory sent so far, including pages that were sent again. */
  readonly memoryBytes: number
  /** The bytes that QEMU has sent plus the bytes that it still expects to send. */
  readonly totalBytes: number
}
const NO_MEMORY: MemoryProgress = { wireBytes: 0, memoryBytes: 0, totalBytes: 0 }

export type SourceEffect =
  | { readonly kind: 'propose'; readonly step: Step | 'cancel' }
  | { readonly kind: 'send'; readonly message: Message }
  /** Acts on the guest. `update` captures its disks while it runs, and `capture` does so after it has stopped. */
  | { readonly kind: 'guest'; readonly action: 'stop' | 'update' | 'capture' | 'send-memory' }
  /** Aborts `send-memory`, so that the guest keeps running on this host. */
  | { readonly kind: 'recall' }
  /** Deletes images that this move has made and has finished with. */
  | { readonly kind: 'discard'; readonly images: DiskState }
  | { readonly kind: 'promise'; readonly images: DiskState }
  /** The move is cancelled, so this host's promise not to run the VM is void, and the guest may run on this host again. */
  | { readonly kind: 'resume' }
  /** The destination now owns the VM, so this host releases its grant and its disks. */
  | { readonly kind: 'release' }

/** The number of failed attempts at live migration after which the cause counts as permanent, and the move is cancelled. */
const FAILURES_MAX = 3
/**
 * The most attempts at live migration that may fail because the guest's pause would be too long. With the pre-copy
 * rounds between them, they take some minutes.
 */
const PAUSES_MAX = 12
/**
 * The time within which the destination must take the VM while the guest is paused at both ends. It is short, because
 * the guest's clients notice the pause.
 */
const HELD_MS = 10_000

/**
 * How long the guest may take to run at the destination after the log has given the VM to that host. Then the move has
 * failed, though the VM stays there.
 */
const CONFIRM_MS = 60_000
/**
 * Replaces CONFIRM_MS once the destination has reported why the guest did not start. Within this time it tries three
 * times.
 */
const FAILING_MS = 10_000

/**
 * A move that was recovered from a log, or from this host's stored promise not to run the VM. `images` is set if this
 * host has written its promise. `withdrawn` is the reason if the move must be cancelled.
 */
export type Resumed = {
  readonly images: DiskState | undefined
  /** The number of the attempt that sent the guest's memory, if any attempt did. */
  readonly attempt?: number | undefined
  readonly withdrawn?: string | undefined
  readonly rest?: Rest | undefined
  readonly downtime?: Omit<Downtime, 'offsetMs'> | undefined
}

export function startSource(
  terms: Omit<
    Source,
    | 'phase'
    | 'progressMs'
    | 'seeds'
    | 'round'
    | 'receivedBytes'
    | 'lastRoundBytes'
    | 'images'
    | 'cost'
    | 'remotePhase'
    | 'downtime'
    | 'isConfirmed'
    | 'hasLostMemory'
    | 'guest'
    | 'answer'
    | 'rest'
    | 'takenAtMs'
    | 'startFailure'
    | 'why'
    | 'failure'
    | 'whyCold'
    | 'attempt'
    | 'failures'
    | 'isMemorySent'
    | 'memory'
    | 'earlierWireBytes'
  > & { readonly attempt?: number },
  recovered?: Resumed,
): Source {
  const first = terms.scope === 'mesh' ? 'reserving' : 'marking'
  const phase: Phase = recovered === undefined ? first : phaseOf(recovered)
  return {
    ...terms,
    phase,
    progressMs: terms.nowMs,
    seeds: terms.base,
    round: 0,
    hasLostRounds: recovered !== undefined,
    receivedBytes: 0,
    lastRoundBytes: Infinity,
    images: recovered?.images ?? [],
    cost: NO_COST,
    remotePhase: '',
    downtime: { endedMs: 0, sinceMs: undefined, offsetMs: Infinity, ...recovered?.downtime },
    isConfirmed: false,
    hasLostMemory: false,
    guest: terms.wanted === 'running' ? 'running' : 'off',
    answer: undefined,
    rest: recovered?.rest,
    takenAtMs: 0,
    startFailure: '',
    why: '',
    whyCold: undefined,
    attempt: recovered?.attempt ?? terms.attempt ?? 0,
    failures: 0,
    isMemorySent: recovered?.attempt !== undefined,
    earlierWireBytes: 0,
    memory: NO_MEMORY,
    failure:
      recovered?.withdrawn === undefined
        ? undefined
        : { code: 'MOVE_CANCELLED', vm: terms.name, why: recovered.withdrawn },
  }
}

function phaseOf({ images, withdrawn }: Resumed): Phase {
  if (withdrawn !== undefined) return 'cancelling'
  return images === undefined ? 'seeding' : 'offering'
}

/** Advances `source` by one event, and returns the effects that the caller must carry out, in order. */
export function stepSource(source: Source, event: SourceEvent): SourceEffect[] {
  if (source.guest === 'running' && mayRunHere(source)) endPause(source.downtime, source.nowMs)
  switch (event.kind) {
    case 'start':
      return request(source)

    case 'guest-changed':
      return []

    case 'paused':
      source.downtime.endedMs += event.pausedMs
      return []

    case 'agreed':
      if (event.step === 'reserve' && source.phase === 'reserving') return enter(source, 'intending')
      if (event.step === 'intend' && source.phase === 'intending') return enter(source, 'marking')
      if (event.step === 'mark' && source.phase === 'marking') return enter(source, 'seeding')
      return []

    case 'refused':
      return giveUp(source, event.failure)

    case 'message':
      return receive(source, event.message)

    case 'stopped':
      return source.phase === 'stopping' ? enter(source, 'capturing') : []

    case 'memory-progress': {
      // Before the guest's memory, the migration stream carries the disk blocks that the guest has changed since the
      // last pre-copy round. Until the memory begins, the bytes on the wire count as progress.
      const counted = event.memory.memoryBytes === 0 ? 'wireBytes' : 'memoryBytes'
      if (event.memory[counted] > source.memory[counted]) source.progressMs = source.nowMs
      source.memory = event.memory
      return []
    }

    case 'memory-sent':
      if (restOf(source) === undefined) source.downtime.sinceMs ??= source.nowMs - event.pausedMs
      if (source.phase !== 'copying') return []
      Object.assign(source, { isMemorySent: true, images: source.seeds, isInFlight: event.isInFlight })
      // The guest may have suspended itself, or woken up, while its memory was being sent.
      source.rest = restOf(source)
      return enter(source, 'promising')

    case 'memory-acknowledged':
      source.isInFlight = false
      return []

    case 'captured':
      if (source.phase === 'updating') return seedAgain(source, event.images)
      if (source.phase !== 'capturing') return []
      Object.assign(source, { images: event.images, isFinal: true })
      return [...enter(source, 'promising'), ...discardSeeds(source, event.images)]

    case 'promised':
      source.promisedIn = event.generation
      if (source.phase === 'offering') return request(source)
      return source.phase === 'promising' ? enter(source, 'offering') : []

    case 'failed':
      return fail(source, event.failure)

    case 'outcome':
      return settle(source, event.outcome, event.why)

    case 'superseded': {
      // The log's answer to cancelling the move tells whether the destination took over the VM. If it did, the VM has
      // moved on since, and no `running` message will come.
      if (source.phase === 'taken') source.phase = 'done'
      const failure = { code: 'MOVE_CANCELLED', vm: source.name, why: event.why } as const
      return giveUp(source, failure, source.phase !== 'offering')
    }

    case 'abort':
      return giveUp(source, event.failure)

    case 'cancel':
      return giveUp(source, { code: 'MOVE_CANCELLED', vm: source.name, why: event.why })

    case 'tick':
      if (isReading(source)) noteWork(source, event.work)
      if (source.phase === 'taken') {
        const waitMs = source.startFailure === '' ? CONFIRM_MS : FAILING_MS
        if (source.nowMs - source.takenAtMs > waitMs) return endUnconfirmed(source)
      }
      // When the wait for the cutover ends, another pre-copy round first sends what the guest has written meanwhile.
      if (source.phase === 'waiting') return source.mayCutOver === false ? [] : enter(source, 'updating')
      if (source.mayCutOver === false && (source.phase === 'readying' || source.phase === 'copying'))
        return [...recall(source), ...enter(source, 'waiting')]
      // The wait for a traffic budget may last for weeks, so the move neither times out nor repeats its messages.
      if (waitsForBudget(source)) {
        source.progressMs = source.nowMs
        return []
      }
      const timeoutMs = source.phase === 'offering' && source.isMemorySent ? HELD_MS : source.timeoutMs
      if (source.nowMs - source.progressMs >= timeoutMs && canCancel(source)) {
        const what = `the move of ${source.name}`
        return giveUp(source, { code: 'TIMEOUT', what, afterMs: timeoutMs })
      }
      return request(source)
  }
}

export const hasEnded = ({ phase }: Source): boolean => phase === 'done' || phase === 'cancelled'

const isReading = ({ phase }: Source): boolean => phase === 'updating' || phase === 'capturing'

function noteWork(source: Source, work: DiskWork | undefined): void {
  if (hasAdvanced(source.work, work)) source.progressMs = source.nowMs
  source.work = work
}

/** Handles a failed action on the guest, by retrying or by giving up the move. */
function fail(source: Source, failure: Failure): SourceEffect[] {
  const { phase } = source
  // In `waiting`, the failure comes from an attempt that the move itself aborted, so it is ignored.
  if (phase === 'waiting') return []
  const isFirst = source.seeds.length === 0 && failure.code === 'BUSY'
  const isLive = phase === 'copying' || (phase === 'updating' && (source.whyCold === '' || isFirst))
  // A refused live migration is not retried, because the operator prefers a failed move to a throttled guest.
  if (isLive && failure.code === 'MOVE_REFUSED') return giveUp(source, failure)
  if (isLive) {
    // A pause that would have been too long only shows that the guest was busy, so it counts as a fraction of a
    // failure.
    const isTooLong = failure.code === 'TIMEOUT' && source.wishes?.pauseMsMax !== undefined
    // A guest that has just ended does not count as a failed attempt. The move's next pre-copy round finds that there
    // is no memory to transfer.
    const hasJustEnded = phase === 'copying' && !hasMemory(source.guest)
    if (!hasJustEnded) source.failures += isTooLong ? FAILURES_MAX / PAUSES_MAX : 1
    return source.failures < FAILURES_MAX ? enter(source, 'updating') : giveUp(source, failure)
  }
  // The guest's QEMU cannot capture disks for pre-copy rounds. The rounds only save time, so the move goes on without
  // them.
  if (phase === 'updating' && failure.code === 'HYPERVISOR') return cutOver(source)
  return canCancel(source) ? giveUp(source, failure) : []
}

/**
 * Whether only the move may start or stop the guest. Once the VM is offered, this host's promise not to run it prevents
 * a start instead. Before the stop, and in a cancel without a promise, the guest may run, because it was offered to no
 * destination.
 */
export const holdsGuest = ({ phase }: Source): boolean =>
  phase === 'stopping' || phase === 'capturing' || phase === 'copying' || phase === 'promising'

/**
 * Returns whether the VM is marked as moving and only its disks were sent so far. In these phases the move still
 * follows changes of the guest's power state.
 */
export const isPreparing = ({ phase }: Source): boolean =>
  phase === 'seeding' || phase === 'updating' || phase === 'waiting'

/**
 * Returns whether the guest is paused or down until the destination has the remaining data. A used-up traffic budget
 * does not delay that data.
 */
export const isGuestWaiting = ({ phase, rest, wanted }: Source): boolean =>
  phase === 'offering' && wanted === 'running' && rest !== 'off'

export const waitsForBudget = (source: Source): boolean =>
  source.spent !== undefined &&
  (source.phase === 'seeding' ||
    source.phase === 'waiting' ||
    (source.phase === 'offering' && !isGuestWaiting(source) && !source.isMemorySent))

const mayRunHere = (source: Source): boolean =>
  !holdsGuest(source) && source.phase !== 'offering' && source.phase !== 'taken'

/**
 * Returns the effects that request what the move's current phase waits for, such as a log entry or an answer of the
 * destination.
 */
function request(source: Source): SourceEffect[] {
  const { attempt, images, seeds } = source
  switch (source.phase) {
    case 'reserving':
      return [{ kind: 'propose', step: 'reserve' }]
    case 'intending':
      return [{ kind: 'propose', step: 'intend' }]
    case 'marking':
      return [{ kind: 'propose', step: 'mark' }]
    case 'seeding':
      if (seeds.length === 0) return enter(source, 'updating')
      return [{ kind: 'send', message: seedOf(source) }]
    case 'updating':
      return [{ kind: 'guest', action: 'update' }]
    case 'stopping':
      return [{ kind: 'guest', action: 'stop' }]
    case 'capturing':
      return [{ kind: 'guest', action: 'capture' }]
    case 'readying':
      return [
        {
          kind: 'send',
          message: { kind: 'make-ready', attempt, ...termsOf(source, seeds), ...directOf(source) },
        },
      ]
    case 'copying':
      // A guest that has restarted since `make-ready` has applied its pending spec changes, so it does not match the
      // destination's machine.
      if (
        hasStartedWithOtherSpec(source) ||
        (source.guest === 'running' && source.readied !== source.machine)
      )
        return [...recall(source), ...enter(source, 'updating')]
      return [{ kind: 'guest', action: 'send-memory' }]
    case 'promising':
      return [{ kind: 'promise', images }]
    case 'offering':
    case 'taken': // After the take, the destination answers a repeated offer with `running`.
      // After a recovery of the log, cancelling the move depends on the generation in which the VM was offered to the
      // destination. So the source's promise on disk not to run the VM again must name that generation before the offer
      // is sent.
      if (source.phase === 'offering' && !isPromiseCurrent(source)) return [{ kind: 'promise', images }]
      return [{ kind: 'send', message: offerOf(source) }]
    case 'cancelling':
      return [{ kind: 'propose', step: 'cancel' }]
    default:
      return []
  }
}

function seedOf(source: Source): Message {
  const { m, vm, engine, round, seeds } = source
  const known = { ...limitOf(source), ...(round > 0 && { round }), ...(engine && { engine }) }
  return { kind: 'seed', m, vm, images: [...seeds], ...known }
}

/**
 * Whether the guest has started with another spec since the last pre-copy round began. A start adds, grows and removes
 * disks, and a live migration carries only the writes to the disks of that round.
 */
const hasStartedWithOtherSpec = ({ roundStarted, started }: Source): boolean =>
  started !== undefined && started !== roundStarted

const limitOf = ({ bytesPerSecond }: Source): { bytesPerSecond?: number } =>
  bytesPerSecond === undefined ? {} : { bytesPerSecond }

/**
 * Allows QEMU's own stream only within a site, without a rate limit and before any failure. That stream cannot be
 * rate-limited, does not survive a cut link, and may have caused the failure.
 */
const directOf = ({ bytesPerSecond, failures, mayBeDirect, scope }: Source): { mayBeDirect?: true } =>
  mayBeDirect === true && scope === 'site' && failures === 0 && bytesPerSecond === undefined
    ? { mayBeDirect }
    : {}

/** Returns the fields that the destination needs to run the VM. */
function termsOf(source: Source, images: DiskState): Omit<Message & { kind: 'offer' }, 'kind'> {
  const { m, vm, scope, from, epoch, readied: spec = source.spec, generation, rest } = source
  const valid = { ...(generation !== undefined && { generation }), ...(rest && { rest }) }
  return {
    ...recordOf(source),
    m,
    vm,
    scope,
    from,
    epoch,
    spec,
    images: [...images],
    ...limitOf(source),
    ...valid,
  }
}

function offerOf(source: Source): Message {
  const { attempt, images, isMemorySent, isFinal, isInFlight } = source
  const terms = termsOf(source, images)
  return isMemorySent
    ? { kind: 'hand-over', attempt, ...terms, ...(isInFlight && { isInFlight }) }
    : { kind: 'offer', ...terms, ...(isFinal && { isFinal }) }
}

const isPromiseCurrent = ({ promisedIn = 0, generation }: Source): boolean =>
  promisedIn === 0 || promisedIn === generation

function enter(source: Source, phase: Phase): SourceEffect[] {
  if (phase === 'stopping') {
    if (hasMemory(source.guest)) source.downtime.sinceMs ??= source.nowMs
    // A paused guest is resumed for its shutdown. If a restart of this host interrupts the shutdown, the guest must
    // still arrive paused.
    const wasPaused = source.rest === 'paused' && source.wishes?.mode === 'cold'
    source.rest = wasPaused ? 'paused' : source.guest === 'asleep' ? undefined : restOf(source)
    source.readied = undefined
  }
  if (phase === 'updating')
    Object.assign(source, { roundBeganMs: source.nowMs, roundStarted: source.started })
  if (phase === 'readying') {
    Object.assign(source, { rest: restOf(source), readied: source.machine })
    source.attempt++
    source.earlierWireBytes += source.memory.wireBytes
    source.memory = NO_MEMORY
  }
  source.progressMs = source.nowMs
  source.phase = phase
  source.work = undefined
  return request(source)
}

function receive(source: Source, message: Message): SourceEffect[] {
  if (message.m !== source.m || hasEnded(source)) return []
  if ('wallMs' in message)
    compareClocks(source.downtime, source.nowMs, message.wallMs, message.kind === 'seeded')
  switch (message.kind) {
    case 'progress':
      if (noteCost(source, message.cost) || message.phase !== source.remotePhase)
        source.progressMs = source.nowMs
      if (!isReading(source)) noteWork(source, message.work)
      source.remotePhase = message.phase
      source.startFailure = message.startFailure ?? ''
      return []
    case 'seeded':
      noteCost(source, message.cost)
      if (source.phase !== 'seeding' || message.round < source.round) return []
      source.answer = { answered: message.whyCold }
      return decideMode(source) ?? afterRound(source, message.round)
    case 'awaiting':
      if (source.phase !== 'readying' || message.attempt !== source.attempt) return []
      source.direct = message.direct
      return enter(source, 'copying')
    case 'running':
      // The destination reports that it has taken the VM, but this peer learns the outcome only from the log.
      noteCost(source, message.cost)
      endLastPause(source.downtime, message.began, source.nowMs, source.rttMs ?? 0)
      source.isConfirmed = true
      source.hasLostMemory = source.isMemorySent && message.began?.isWoken === false
      if (source.phase === 'taken') source.phase = 'done'
      return []
    case 'refused':
      source.mayRepeat = message.mayRepeat
      return giveUp(source, { code: 'MOVE_REFUSED', vm: source.name, why: message.why })
    default:
      return [] // Seeds and offers go to destinations.
  }
}

/**
 * Decides between a live and a cold move, from the destination's answer and the guest's current state.
 * @returns The effects of a refusal, or undefined if the move continues.
 */
function decideMode(source: Source): SourceEffect[] | undefined {
  const { answer, engine, guest, name, wanted, wishes } = source
  const known: Known = {
    mode: 'auto',
    answered: undefined,
    ...wishes,
    ...answer,
    engine,
    limit: source.limit,
    guest,
    wanted,
  }
  source.whyCold = whyCold(known)
  const refusal = whyRefused(name, known)
  return refusal && giveUp(source, refusal)
}

function afterRound(source: Source, round: number): SourceEffect[] {
  if (renumberRound(source, round)) return enter(source, 'seeding')
  return endRound(source, round) ? cutOver(source) : enter(source, 'updating')
}

/**
 * Starts the cutover, or waits until it is allowed. The destination has the disks by then, except for the guest's last
 * few seconds of writes.
 */
function cutOver(source: Source): SourceEffect[] {
  if (source.mayCutOver === false) return enter(source, 'waiting')
  const refusal = decideMode(source)
  if (refusal !== undefined) return refusal
  if (source.whyCold !== '' || !hasMemory(source.guest)) return enter(source, 'stopping')
  return enter(source, hasStartedWithOtherSpec(source) ? 'updating' : 'readying')
}

function seedAgain(source: Source, images: DiskState): SourceEffect[] {
  const discard = discardSeeds(source, images)
  const isUnchanged = isDeepStrictEqual(source.seeds, images)
  if (isUnchanged && source.hasLostRounds !== true)
    return source.answer?.isOutdated ? enter(source, 'seeding') : cutOver(source)
  source.seeds = images
  source.round++
  return [...enter(source, 'seeding'), ...discard]
}

/**
 * Ends the move at once if nothing is committed. When a log may already record the move, only a committed cancel entry
 * ends it. If the entry by which the destination takes the VM was committed earlier, that entry wins.
 */
function giveUp(
  source: Source,
  failure: Failure,
  isUnoffered = source.phase === 'intending',
): SourceEffect[] {
  if (!canCancel(source)) return []
  source.failure = failure
  if (source.phase === 'reserving') return settle(source, 'cancelled', 'nothing was agreed on yet')
  source.isUnoffered = isUnoffered
  return [...recall(source), ...enter(source, 'cancelling')]
}

const recall = ({ phase }: Source): SourceEffect[] => (phase === 'copying' ? [{ kind: 'recall' }] : [])

/**
 * Cancelling a move may be proposed until its outcome is known. The Raft log decides whether the destination took the
 * VM first.
 */
const canCancel = ({ phase }: Source): boolean =>
  phase !== 'cancelling' && phase !== 'taken' && phase !== 'done' && phase !== 'cancelled'

function settle(source: Source, outcome: 'taken' | 'cancelled', why: string): SourceEffect[] {
  if (hasEnded(source) || source.phase === 'taken') return []
  // The log answers `taken` whenever the VM has a newer home. For a VM that was never offered, another move has done that.
  if (outcome === 'cancelled' || source.isUnoffered === true) {
    source.why = why
    source.phase = 'cancelled'
    endPause(source.downtime, source.nowMs)
    return [{ kind: 'resume' }]
  }
  source.failure = undefined
  source.takenAtMs = source.nowMs
  source.takenIn = source.generation
  source.phase = source.isConfirmed ? 'done' : 'taken'
  return [{ kind: 'release' }]
}

/**
 * Ends a move whose destination became the VM's owner but did not report a running guest. That is a failure if the
 * guest should run. The caller fills in the names of the hosts.
 */
function endUnconfirmed(source: Source): SourceEffect[] {
  const { name: vm, rest, startFailure, wanted } = source
  const why = startFailure || `no running guest was reported within ${CONFIRM_MS / 1_000} s`
  if (wanted === 'running' && rest !== 'off')
    source.failure = { code: 'MOVED_NOT_RUNNING', vm, why, host: '', back: '' }
  source.phase = 'done'
  return []
}
