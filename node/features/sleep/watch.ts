/**
 * Acts on the records of hosts that sleep. A host that is leaving hands its work over. The site's leader sees hosts fall silent and
 * return, wakes those that are needed, and tells the mesh. Without such a host no timer runs.
 *
 * Invariant: everything here follows from the logs, so a new leader continues. Only its timeouts begin again.
 */
import { isDeepStrictEqual } from 'node:util'
import type { PeerId } from '../../../protocols/ids.ts'
import { attempt, type Routine, type Runner, sleep, spawn } from '../../base/routine.ts'
import { SingleFlight } from '../../base/single-flight.ts'
import { listed } from '../../base/text.ts'
import { admittedOf } from '../../state/mesh-index.ts'
import type { MeshCommand } from '../../state/mesh-machine.ts'
import { isAsleep, isResting, openJobs, type SleepRecord } from '../../state/sleep.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import { proposeMesh } from '../../toolkit/logs.ts'
import { findStandIn } from '../placement/sleep-placement.ts'
import { depart } from './departure.ts'
import { whyShort } from '../../placement/needed-hosts.ts'
import { type Change, commitStep } from './records.ts'
import { LOOK_MS, Signals, timeoutMsOf, wakeWithoutLog } from './signals.ts'
import { awakePeers, needsOf, whyWanted } from '../placement/site-needs.ts'
import type { Context } from './context.ts'

/** Between two searches for a reason to wake a host. Each reads all VMs of the site. */
const NEEDS_MS = 5_000
/** Between two plans for the VMs of a host that stays lost. */
const PLAN_MS = 30_000
/** Between two signals to a host whose wake has failed. */
const MISSING_MS = 60_000
/** The voters are back sooner after a power cut. */
const LEADERLESS_MS = 180_000
/** The peer of a host that is leaving may restart. */
const RESTART_MS = 30_000

/** What the leader has seen of one turn of a record. */
type Seen = { readonly turn: number; readonly sinceMs: number; readonly signals: Signals }
type Records = readonly (readonly [PeerId, SleepRecord])[]

export class SleepWatch {
  readonly #context: Context
  readonly #runner: Runner
  readonly #work = new SingleFlight()
  readonly #seen = new Map<PeerId, Seen>()
  /** The turn of this host's record in which its last departure has begun. */
  #departureTurn: number | undefined
  #needsDueMs = 0
  #hasWokenAll = false

  constructor(context: Context) {
    this.#context = context
    this.#runner = context.bugs.runner('the sleep of hosts')
  }

  /** Agreed state, or the leader, has changed. */
  update(): void {
    if (this.#records().length === 0 && this.#unpublished().length === 0) return
    this.#runner.soon('look', LOOK_MS, () => {
      if (this.#context.isReady()) this.#look()
      this.update()
    })
  }

  stop(): void {
    this.#runner.stop()
  }

  #records(): Records {
    return Object.entries(this.#context.agreement.site.state.sleep ?? {}).filter(
      ([, { state }]) => state !== 'awake',
    )
  }

  #look(): void {
    const context = this.#context
    const { site } = context.agreement
    const own = site.state.sleep?.[context.config.identity.peer]
    if (own?.state === 'leaving' && own.turn !== this.#departureTurn) {
      this.#departureTurn = own.turn
      this.#runner.run(depart(context, own))
    }
    const records = this.#records()
    if (site.role !== 'leader') {
      this.#seen.clear()
      return this.#wakeIfLeaderless(records)
    }
    for (const [host, record] of records) this.#start(host, this.#follow(host, record))
    for (const command of this.#unpublished()) this.#start(`mesh ${command.peer}`, this.#publish(command))
    if (context.ports.clock.nowMs() >= this.#needsDueMs) this.#start('needs', this.#wakeIfNeeded(records))
  }

  /** Does nothing while work of that name is in progress. A later look repeats work that has failed. */
  #start(name: string, work: Routine): void {
    this.#work.run(name, (done) => this.#runner.run(work, done))
  }

  *#publish(command: MeshCommand): Routine {
    const outcome = yield* attempt(proposeMesh(this.#context, command))
    yield* sleep(outcome.ok ? LOOK_MS : NEEDS_MS)
  }

  *#follow(host: PeerId, record: SleepRecord): Routine {
    const context = this.#context
    const { liveness } = context.observation
    const { state, turn } = record
    const nowMs = context.ports.clock.nowMs()
    if (this.#seen.get(host)?.turn !== turn)
      this.#seen.set(host, { turn, sinceMs: nowMs, signals: new Signals(context, host) })
    const { signals, sinceMs } = this.#seen.get(host) as Seen
    const step = (change: Change): Routine => commitStep(context, host, turn, change)
    const timeoutMs = timeoutMsOf(context, host)
    const isLate = nowMs - sinceMs >= timeoutMs
    const goneMs = liveness.goneMs(host)
    if (state === 'leaving') {
      if ((goneMs ?? 0) >= RESTART_MS) yield* step({ to: 'awake', why: 'it has stopped answering' })
      return
    }
    if (state === 'stopping') {
      if (goneMs !== undefined) yield* step({ to: 'asleep' })
      else if (isLate)
        yield* step({ to: 'awake', why: `it still answers ${timeoutMs / 1_000} s after its sleep.command` })
      return
    }
    const isCalled = openJobs(record).length > 0
    if (liveness.answers(host)) {
      const back = yield* attempt(ask(context, host, 'sleep.back', {}))
      // A missing host may only have been cut off, so its return proves nothing.
      const proof = state === 'waking' && { isWoken: signals.fault === undefined }
      if (back.ok && back.value.isReady && !signals.isSending)
        return yield* step({ to: 'awake', why: signals.fault ?? '', ...proof })
    } else if (isCalled) yield* spawn(signals.sendIfDue())
    else if (state === 'missing' && !this.#isDrained(host)) yield* spawn(signals.sendIfDue(MISSING_MS))
    if (isCalled && isLate) yield* step({ to: 'missing', isWoken: false, why: signals.whyUnanswered })
  }

  /** One host at a time. A drained host is left alone: it may be open on a bench. */
  *#wakeIfNeeded(records: Records): Routine {
    const context = this.#context
    this.#needsDueMs = context.ports.clock.nowMs() + NEEDS_MS
    const asleep = records.flatMap(([host, { state }]) =>
      state === 'asleep' && !this.#isDrained(host) ? [host] : [],
    )
    if (asleep.length === 0) return
    function* wake(name: PeerId, why: string): Routine {
      yield* askHere(context, 'peer.wake', { name, why, dryRun: false })
    }
    const needs = needsOf(context)
    for (const host of asleep) {
      const why = whyShort(needs) ?? whyWanted(context, host)
      if (why !== undefined) return yield* wake(host, why)
    }
    const vms = Object.values(context.agreement.site.state.vms)
    const lost = needs.peers.filter(
      ({ id, state }) => state === 'lost' && vms.some(({ host }) => host === id),
    )
    if (lost.length === 0) return
    this.#needsDueMs += PLAN_MS
    const why = `no other host has room for the VMs of ${listed(lost.map(({ name }) => name))}`
    const lostIds = lost.map(({ id }) => id)
    const standIn = yield* findStandIn(context, lostIds)
    if (standIn !== undefined) yield* wake(standIn, why)
  }

  /** Once for each loss of the majority, by the first peer that is left. */
  #wakeIfLeaderless(records: Records): void {
    const context = this.#context
    const { ageMs, stale } = context.agreement.site.freshness()
    if (!stale) this.#hasWokenAll = false
    if (!stale || ageMs < LEADERLESS_MS || this.#hasWokenAll) return
    if (awakePeers(context)[0] !== context.config.identity.peer) return
    this.#hasWokenAll = true
    for (const [host] of records) if (!this.#isDrained(host)) this.#runner.run(wakeWithoutLog(context, host))
  }

  #isDrained(host: PeerId): boolean {
    return this.#context.agreement.mesh.state.peers[host]?.draining === true
  }

  /** At the leader: the commands that bring the mesh's log in line with the site's. */
  #unpublished() {
    const {
      agreement: { mesh, site },
      config,
    } = this.#context
    if (site.role !== 'leader') return []
    return admittedOf(mesh.state.peers, config.identity.site).flatMap(({ peer }) => {
      const level = site.state.sleep?.[peer]?.sleeper?.level ?? site.level
      const sleep = isResting(site.state, peer) ? { isAsleep: isAsleep(site.state, peer), level } : undefined
      const { sleep: agreed } = mesh.state.peers[peer] ?? {}
      return isDeepStrictEqual(sleep, agreed && { ...agreed })
        ? []
        : [{ kind: 'peer-sleep', peer, ...(sleep && { sleep }) } as const]
    })
  }
}
