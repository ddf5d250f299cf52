/**
 * Makes the recovery points that the protection rules of this host's VMs ask for. It needs no quorum: the rule is in
 * this host's own record of the VM (the grant), or in this peer's copy of the site's state. A failure pauses the
 * recovery points of a VM for a while, but never pauses its guest.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { compareEpochs } from '../../../../protocols/epoch.ts'
import { describeFailure, type Failure } from '../../../../protocols/errors.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import type { Grant } from '../../../../storage/records.ts'
import { backoffMs } from '../../../base/tasks.ts'
import type { Events } from '../../../base/events/event-log.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import { captureMsOf, DEFAULT_KEEP, historyMsOf, lifetimeMs } from '../../../vm/protection/protection.ts'
import type { Protection } from '../../../vm/spec/spec-protection.ts'
import type { Capturer } from './capturer.ts'
import type { Holdings } from './holdings.ts'
import { attempt, type Routine, sleep } from '../../../base/routine.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import { refuse } from '../../../../protocols/outcome.ts'

type Ports = {
  readonly clock: Clock
  readonly events: Events
  readonly vms: Pick<Vms, 'copiesOf' | 'grantOf' | 'grants' | 'hasGuest'>
  ruleOf(grant: Grant): Protection
}

type Turn = {
  /** The earliest time of the VM's next recovery point, whatever its protection rule says. */
  notBeforeMs: number
  /** The time at which the capture of the VM's newest scheduled recovery point began, on the clock of `uptimeMs`. */
  lastMs: number | undefined
  failures: number
  failure: Failure | undefined
  /** Whether the VM's newest recovery point was made while the VM was off, and the VM has been off since. */
  isUnchanged: boolean
  /** The value of `vms.copiesOf` at the last update. A change means that the stopped VM's disks may have changed. */
  copies?: number
  /** Whether the VM's next recovery point is due before its interval has passed. */
  isHastened?: boolean
}

/**
 * The work of making one recovery point. `isFirst` is true if the VM has no scheduled point on this host, so that
 * everything it has written must be read.
 */
type Capture = { readonly isFirst: boolean; run(): Routine }

type Senders = Readonly<Record<'sender' | 'settingsSender', { update(): void }>>

const TICK_MS = 1_000
/**
 * The limits for parallel captures of disks for recovery points, each of which takes 16 MiB. A capture counts against
 * `young` only for its first YOUNG_MS, so that large captures do not block small ones.
 */
const AT_ONCE = { young: 2, first: 4, all: 8 }
const YOUNG_MS = 3_000
/**
 * The minimum pause after a recovery point is made. It gives a move, which asks for the VM's disks once a second, a
 * chance to get them.
 */
const GAP_MS = 2_000
const RETRY_MS_MIN = 5_000
const RETRY_MS_MAX = 300_000
/** The value that stands for an unlimited lifetime in a record. */
const KEEP_MS_MAX = 2 ** 50

/**
 * The loop that makes scheduled recovery points. Its run with the empty key reads the protection rules of all VMs,
 * which is too slow for `due`. Each VM that this run chooses then gets a run of its own.
 */
export const POINT_SCHEDULE: Loop<{ points: { schedule: Schedule } & Senders; vms: Vms }> = {
  name: 'point-schedule',
  on: 'every-peer',
  outlastsRemoval: true,
  due: ({ points }) => ['', ...points.schedule.running.keys()],
  delayMs: 0,
  isFailing: ({ points }) => points.schedule.isFailing(),
  *run({ points, vms }, vm) {
    const capture = points.schedule.running.get(vm)
    if (capture !== undefined) return yield* capture.run()
    yield* sleep(TICK_MS)
    if (!vms.isStarted) return
    points.schedule.update()
    points.sender.update()
    points.settingsSender.update()
  },
}

/** The failures of a capture that end by themselves. The capture is tried again soon, and nothing is reported. */
const PASSING: ReadonlySet<string> = new Set(['BUSY', 'VM_INCOMPLETE'])

export class Schedule {
  /** The VMs whose recovery point is being made, each with the capture of its disks that is in progress. */
  readonly running = new Map<VmId, Capture & { readonly beganMs: number }>()
  /** The captures that are due. The VM that has waited longest comes first. */
  #due = new Map<VmId, Capture>()
  readonly #ports: Ports
  readonly #holdings: Holdings
  readonly #capturer: Capturer
  readonly #turns = new Map<VmId, Turn>()

  constructor(ports: Ports, holdings: Holdings, capturer: Capturer) {
    this.#ports = ports
    this.#holdings = holdings
    this.#capturer = capturer
  }

  /** Returns why the last scheduled recovery point of a VM has failed, or `undefined` if it has succeeded. */
  failureOf(vm: VmId): Failure | undefined {
    return this.#turns.get(vm)?.failure
  }

  /** Returns whether the VM has been off since its newest scheduled recovery point. */
  isUnchanged(vm: VmId): boolean {
    return this.#turns.get(vm)?.isUnchanged === true
  }

  isFailing(): boolean {
    return this.#turns.values().some(({ failure }) => failure !== undefined)
  }

  /** Makes the VM's next recovery point due at once, also if its disks are unchanged. */
  hasten(vm: VmId): void {
    this.#turnOf(vm).isHastened = true
  }

  /** Chooses the next recovery points to make. */
  update(): void {
    const { vms } = this.#ports
    const all = vms.grants().flatMap((grant) => {
      const rule = this.#ports.ruleOf(grant)
      const everyMs = captureMsOf(rule)
      return everyMs === undefined || grant.deleting
        ? []
        : [{ grant, rule, everyMs, turn: this.#turnOf(grant.vm) }]
    })
    const ruled = new Set(all.map(({ grant }) => grant.vm))
    for (const vm of this.#turns.keys()) if (!ruled.has(vm)) this.#turns.delete(vm)
    const nowMs = this.#holdings.uptimeMs()
    all.sort((a, b) => (a.turn.lastMs ?? -1) - (b.turn.lastMs ?? -1))
    this.#due = new Map()
    for (const { everyMs, grant, rule, turn } of all) {
      const copies = vms.copiesOf(grant.vm)
      turn.isUnchanged &&= !vms.hasGuest(grant.vm) && copies === (turn.copies ?? 0) && this.#isOfNewest(grant)
      turn.copies = copies
      const dueMs = turn.isHastened === true ? nowMs : (turn.lastMs ?? -Infinity) + everyMs
      const isDue = nowMs >= Math.max(turn.notBeforeMs, dueMs)
      if (isDue && (turn.isHastened === true || !turn.isUnchanged) && !this.running.has(grant.vm))
        this.#due.set(grant.vm, {
          isFirst: turn.lastMs === undefined,
          run: () => this.#capture(grant, rule, turn),
        })
    }
    this.#admit()
  }

  #admit(): void {
    const nowMs = this.#holdings.uptimeMs()
    for (const [vm, capture] of this.#due) {
      const all = [...this.running.values()]
      const young = all.filter(({ beganMs }) => nowMs - beganMs < YOUNG_MS)
      if (young.length >= AT_ONCE.young || all.length >= AT_ONCE.all) return
      if (capture.isFirst && all.filter(({ isFirst }) => isFirst).length >= AT_ONCE.first) continue
      this.#due.delete(vm)
      this.running.set(vm, { ...capture, beganMs: nowMs })
    }
  }

  *#capture({ name, vm }: Grant, rule: Protection, turn: Turn): Routine {
    const { keep = DEFAULT_KEEP } = rule
    const { clock, events } = this.#ports
    const beganMs = this.#holdings.uptimeMs()
    const keepMs = Math.min(
      KEEP_MS_MAX,
      lifetimeMs(keep, clock.wallMs(), this.#newest(vm)?.point.atMs, historyMsOf(rule)),
    )
    const wasHastened = turn.isHastened
    try {
      const outcome = yield* attempt(this.#capturer.capture(vm, { cause: 'schedule', keepMs }))
      const nowMs = this.#holdings.uptimeMs()
      turn.notBeforeMs = nowMs + GAP_MS
      if (outcome.ok) {
        if (turn.failure !== undefined) events.record('protection-resumed', { vm, name })
        if (wasHastened === true) turn.isHastened = false
        const isUnchanged = outcome.value.guest === 'off'
        Object.assign(turn, { lastMs: beganMs, failures: 0, failure: undefined, isUnchanged })
      } else if (!PASSING.has(outcome.failure.code) && this.#ports.vms.grantOf(vm) !== undefined) {
        const why = describeFailure(outcome.failure)
        if (turn.failure?.code !== outcome.failure.code) events.record('protection-paused', { vm, name, why })
        turn.failure = outcome.failure
        turn.notBeforeMs = nowMs + backoffMs(RETRY_MS_MIN, RETRY_MS_MAX, turn.failures++)
        refuse(outcome.failure)
      }
    } finally {
      this.running.delete(vm)
      this.#admit()
    }
  }

  #turnOf(vm: VmId): Turn {
    const known = this.#turns.get(vm)
    if (known !== undefined) return known
    const newest = this.#newest(vm)
    // The newest recovery point's age uses the wall clock, so that it includes the time for which this peer was off. At
    // worst the next point is made early.
    const ageMs = newest && this.#ports.clock.wallMs() - newest.point.atMs
    const lastMs = newest && Math.min(newest.storedMs, this.#holdings.uptimeMs() - (ageMs ?? 0))
    const turn = { notBeforeMs: 0, lastMs, failures: 0, failure: undefined, isUnchanged: false }
    this.#turns.set(vm, turn)
    return turn
  }

  #newest(vm: VmId): ReturnType<Holdings['of']>[number] | undefined {
    return this.#holdings.of(vm).findLast(({ point, role }) => role === 'own' && point.cause === 'schedule')
  }

  #isOfNewest({ epoch, spec, vm }: Grant): boolean {
    const newest = this.#newest(vm)?.point
    return newest?.spec === spec && compareEpochs(newest.epoch, epoch) === 0
  }
}
