/**
 * The updater: switches this host to the release, configuration and operating system that its peer has prepared, and
 * rolls back if that fails. One such attempt is a *trial*.
 *
 *   waiting ──its turn──▶ switching ──▶ checking ──▶ baking ──▶ passed; once the revision is stable, the peer orders `keeping`
 *                             └────────────┴───────────┴──a fault──▶ returning ──▶ returned ──▶ failed
 *
 * Invariants: each phase is on disk before it begins, and can be repeated, so a kill or a power cut only delays the
 * trial. The rollback needs neither the peer nor the network.
 */
import { isDeepStrictEqual } from 'node:util'
import { describeFailure } from '../../../protocols/errors.ts'
import { must } from '../../../protocols/outcome.ts'
import { attempt, poll, type Routine, sleep, suspend, waitFor } from '../../base/routine.ts'
import {
  type Fault,
  isInUse,
  keptSetup,
  type OsStep,
  type Setup,
  type Trial,
  type UpgradeRecord,
  type Upgrades,
} from '../../drivers/upgrades.ts'
import { Restart, type RestartPorts } from './restart.ts'
import type { End } from './restart-turn.ts'
import { contactFault, guestFault, moveAway, moveHome, observe, snapshotOf } from './updater-checks.ts'

export type UpdaterPorts = Omit<RestartPorts, 'run'> & {
  readonly host: Upgrades
  /** Id of this boot of the machine. */
  readonly boot: string
  /** Returns whether an earlier restart has left its `draining` mark in the mesh's log. */
  isLeft(): boolean
  /** Records that the `draining` flag that a restart set on this host has been removed from the mesh's log. */
  released(): void
}

/**
 * How long to wait for this host's turn to restart. It is short, because the rollout may be withdrawn meanwhile. After
 * a timeout, the site's leader orders the attempt to upgrade again.
 */
const TURN_MS = 120_000
const LOOK_MS = 2_000
/** The pause after a step of an upgrade has failed. Without it the peer would order that step again at once. */
const RETRY_MS = 60_000
/**
 * The most starts of the updater in one attempt to upgrade before it rolls back. A release may crash the whole machine,
 * so that no deadline ever passes.
 */
const STARTS_MAX = 5
/**
 * The limit on the peer's crashes while a new release is being observed (the bake). Crashes are counted because systemd
 * restarts the peer long before a deadline passes.
 */
const CRASHES_MAX = 2

const FORWARD: readonly Trial['phase'][] = ['switching', 'checking', 'baking']

export class Updater {
  readonly #ports: UpdaterPorts
  #record: UpgradeRecord

  readonly #phases: Record<Trial['phase'], (trial: Trial) => Routine> = {
    waiting: () => this.#begin(),
    switching: (trial) => this.#switch(trial),
    checking: (trial) => this.#check(trial),
    baking: (trial) => this.#bake(trial),
    returning: () => this.#activate(keptSetup(this.#ports.host, this.#record), 'returned'),
    returned: (trial) => this.#settle(trial),
    keeping: (trial) => this.#keep(trial),
  }

  constructor(ports: UpdaterPorts) {
    this.#ports = ports
    this.#record = ports.host.read()
  }

  /**
   * Runs the attempt to upgrade this host (the trial) until it is over or the host reboots. After a failure it must be
   * run again.
   */
  *run(): Routine {
    const { phase, starts = 0 } = this.#record.trial ?? {}
    if (phase !== undefined && FORWARD.includes(phase)) {
      yield* this.#goOn({ starts: starts + 1 })
      if (starts >= STARTS_MAX) yield* this.#fail({ why: `the host was interrupted ${starts} times` })
    }
    yield* this.#advance()
  }

  *#advance(until?: Trial['phase']): Routine {
    for (let { trial } = this.#record; trial && trial.phase !== until; { trial } = this.#record) {
      if (trial.rebootFrom === this.#ports.boot) return yield* this.#reboot()
      this.#ports.say(`revision ${trial.revision}: ${trial.phase}`)
      yield* this.#phases[trial.phase](trial)
    }
  }

  *#begin(): Routine {
    const why = yield* this.#inTurn(this.#tryInTurn())
    const { os, trial } = this.#record
    if (trial?.phase !== 'waiting') return
    // A rollback does not need this host's turn to restart, because the faulty release may be what blocks the turn.
    if (this.#isKept(trial.to) && trial.to.os === os) yield* this.#goOn({ phase: 'returning' })
    else yield* this.#end({ note: why, trial: trial.interrupted })
  }

  /**
   * Switches this host to the new release and checks it, during its turn to restart. The turn ends before the period of
   * observation (the bake), so that the site's next host can begin.
   */
  *#tryInTurn(): Routine {
    const before = yield* snapshotOf(this.#ports)
    yield* this.#save({ ...this.#record, trial: { ...this.#trial, phase: 'switching', before } })
    yield* this.#advance('baking')
  }

  *#switch({ to }: Trial): Routine {
    const outcome = yield* attempt(this.#activate(to, 'checking'))
    if (!outcome.ok) yield* this.#fail({ why: describeFailure(outcome.failure) })
  }

  *#activate(setup: Setup, phase: 'checking' | 'returned'): Routine {
    const { boot, host } = this.#ports
    yield* waitFor<void>((done) => host.use(setup, done))
    let needsReboot = false
    if (setup.os !== this.#record.os) {
      this.#record = { ...this.#record, os: undefined }
      yield* this.#goOn({})
      const changed = yield* attempt(
        this.#changeOs(setup.os === this.#record.kept.os ? 'back' : 'try', setup.os),
      )
      // A failed rollback of the operating system must not block the rollback of the release.
      if (changed.ok || phase === 'checking') needsReboot = must(changed)
      else yield* this.#addToFault(`its system has not gone back: ${describeFailure(changed.failure)}`)
    }
    if (needsReboot)
      yield* moveAway(this.#ports, (vm) => this.#goOn({ moved: [...(this.#trial.moved ?? []), vm] }))
    else yield* this.#control('restart-peer')
    this.#record = { ...this.#record, os: setup.os }
    yield* this.#goOn({ phase, ...(needsReboot && { rebootFrom: boot }) })
  }

  *#check(trial: Trial): Routine {
    const fault = yield* this.#awaitHealth(trial)
    if (fault !== undefined) return yield* this.#fail(fault)
    if (!isInUse(this.#ports.host, this.#record, trial.to))
      return yield* this.#fail({ why: 'another release or configuration was installed meanwhile' })
    const isNewOs = trial.to.os !== this.#record.kept.os
    const committed = isNewOs && (yield* attempt(this.#changeOs('commit', trial.to.os)))
    if (committed && !committed.ok) return yield* this.#fail({ why: describeFailure(committed.failure) })
    yield* this.#goOn({ phase: 'baking' })
  }

  /**
   * Waits until the peer and its guests are healthy.
   * @returns The fault that remains at the deadline.
   */
  *#awaitHealth({ before, deadlineMs }: Trial): Routine<Fault | undefined> {
    const { clock } = this.#ports
    for (const endMs = clock.nowMs() + deadlineMs; ; yield* sleep(LOOK_MS)) {
      const seen = yield* observe(this.#ports)
      const fault = 'why' in seen ? seen : (contactFault(seen, before) ?? guestFault(seen, before))
      if (fault === undefined || clock.nowMs() >= endMs) return fault
    }
  }

  *#bake({ bakeMs, before, deadlineMs, moved, revision }: Trial): Routine {
    const { clock } = this.#ports
    yield* moveHome(this.#ports, moved)
    if (moved !== undefined) yield* this.#goOn({ moved: undefined })
    const endMs = clock.nowMs() + bakeMs
    for (let wellMs = clock.nowMs(), answeredMs = Infinity, crashes = 0; ; yield* sleep(LOOK_MS)) {
      const seen = yield* observe(this.#ports)
      let fault: Fault | undefined = 'why' in seen ? seen : undefined
      if ('status' in seen) {
        // A crash is detected by a start time after the previous answer. The uptime need not have fallen, because a
        // peer may crash soon after it begins to answer.
        if (seen.atMs - seen.status.uptimeMs > answeredMs) crashes++
        answeredMs = seen.atMs
        fault = contactFault(seen, before)
      }
      if (crashes > CRASHES_MAX) return yield* this.#fail({ why: `its peer has ended ${crashes} times` })
      if (fault === undefined) wellMs = clock.nowMs()
      else if (clock.nowMs() - wellMs >= deadlineMs) return yield* this.#fail(fault)
      if (wellMs >= endMs) return yield* this.#end({ revision, doubted: undefined })
    }
  }

  #fail(fault: Fault): Routine {
    this.#ports.say(`going back: ${fault.why}`)
    return this.#goOn({ phase: 'returning', fault })
  }

  #addToFault(more: string): Routine {
    const { fault } = this.#trial
    this.#ports.say(more)
    return this.#goOn({ fault: { why: fault ? `${fault.why}; ${more}` : more } })
  }

  /**
   * Records the result after a host's upgrade was rolled back. A first loss of contact with other peers may be a cut
   * link, so the revision gets another attempt. That attempt begins only with contact, so a second loss counts against
   * the revision.
   */
  *#settle(trial: Trial): Routine {
    const { fault: { isOfContact, why } = { why: '' }, moved, revision, to } = trial
    if (moved !== undefined && (yield* this.#awaitHealth(trial)) === undefined)
      yield* moveHome(this.#ports, moved)
    const back = { revision: this.#record.kept.revision }
    if (this.#isKept(to)) yield* this.#end({ ...back, note: why || undefined })
    else if (isOfContact && this.#record.doubted !== revision)
      yield* this.#end({ ...back, doubted: revision, note: `${why}; it has gone back, and tries once more` })
    else yield* this.#end({ ...back, doubted: undefined, failed: { revision, why } })
  }

  *#keep({ holdsLevel, madeMs, revision, to: { config, os } }: Trial): Routine {
    const installed = yield* attempt(waitFor<void>((done) => this.#ports.host.keep(done)))
    if (!installed.ok) {
      const note = `dpkg cannot install the release: ${describeFailure(installed.failure)}`
      this.#ports.say(note)
      yield* sleep(RETRY_MS)
      return yield* this.#end({ note })
    }
    yield* this.#save({ ...this.#record, revision, kept: { revision, madeMs, config, os } })
    yield* this.#end({ note: holdsLevel ? yield* this.#inTurn(this.#control('restart-peer')) : undefined })
  }

  /**
   * Runs `work` during this host's turn to restart.
   * @returns Why the work has not run or has failed, or undefined after success.
   */
  *#inTurn(work: Routine): Routine<string | undefined> {
    const ports = this.#ports
    const end = yield* suspend<End>((resume, runner) => {
      const run: RestartPorts['run'] = (done) =>
        runner.run(work, (outcome) => done(outcome.ok ? '' : describeFailure(outcome.failure)))
      new Restart({ ...ports, run }, TURN_MS, ports.isLeft(), resume).start()
    })
    // If the restart has left this host marked as `draining` in the mesh's log, the peer clears that flag once this
    // process has ended.
    if (end.holds === undefined) ports.released()
    return end.failure && describeFailure(end.failure)
  }

  /** Reboots the host, and waits until the reboot ends this process. */
  *#reboot(): Routine {
    yield* this.#control('reboot')
    yield* poll(Infinity, () => false, RETRY_MS)
  }

  *#changeOs(step: OsStep, os: string): Routine<boolean> {
    const { changeOs } = this.#ports.host
    return (
      changeOs !== undefined &&
      (yield* waitFor<{ needsReboot: boolean }>((done) => changeOs(step, os, done))).needsReboot
    )
  }

  #control(action: 'reboot' | 'restart-peer'): Routine {
    return waitFor((done) => this.#ports.host.control(action, done))
  }

  #isKept(setup: Setup): boolean {
    return isDeepStrictEqual(setup, keptSetup(this.#ports.host, this.#record))
  }

  get #trial(): Trial {
    return this.#record.trial as Trial
  }

  /**
   * Updates the record of the upgrade in progress and tries to save it. A failed save is ignored, because a full disk
   * must not block the rollback. An unsaved phase is repeated after an interruption.
   */
  *#goOn(changes: Partial<Trial>): Routine {
    this.#record = { ...this.#record, trial: { ...this.#trial, ...changes } }
    yield* attempt(this.#save(this.#record))
  }

  /**
   * Saves the result of an attempt to upgrade (a trial), and retries while the disk is full, because a repeated trial
   * would restart the peer again.
   */
  *#end(result: Partial<UpgradeRecord>): Routine {
    const record = { ...this.#record, note: undefined, trial: undefined, ...result }
    while (!(yield* attempt(this.#save(record))).ok) yield* sleep(RETRY_MS)
  }

  *#save(record: UpgradeRecord): Routine {
    yield* waitFor<void>((done) => this.#ports.host.write(record, done))
    this.#record = record
  }
}
