/**
 * Sets deadlines on all calls that reconciliation makes to the host. A step is one call of a port; an operation of
 * plan.ts has one or several steps.
 *
 *     in progress ──no progress for SLOW_MS──▶ slow: a problem in `status` ──its deadline──▶ late: its operation fails, and is tried again
 *          └──────────────── it returns: its operation goes on ◀──┘                            └──it returns──▶ `returned`
 *
 * The steps of a start make progress for as long as the driver's work on the VM does (protocols/disk-work.ts).
 *
 * Only a download can be cancelled, so any other late step may still take effect. Invariant: a late step does no harm.
 * Its operation has ended, steps that it could undo are refused (CONFLICTS), and so are moves of the VM (`lateOf`).
 */
import type { Clock, Timer } from '../../protocols/clock.ts'
import { describeWork, type DiskWork, hasAdvanced } from '../../protocols/disk-work.ts'
import type { VmId } from '../../protocols/ids.ts'
import { type Done, failed, type Outcome } from '../../protocols/outcome.ts'
import { type Routine, waitFor } from '../base/routine.ts'
import type { Tasks } from '../base/tasks.ts'
import { because, type Reason } from '../../protocols/causes.ts'

/** What a step does to the guest or its files. */
type Effect = 'creates' | 'removes' | 'stops' | 'none'
type Row = readonly [what: string, effect: Effect, deadlineMs: number]

/**
 * The steps of reconciling a VM, each a call to the host, keyed by interface (port) and method. Each of these methods
 * takes the VM first, or a machine that names the VM, and exactly one function, its `done`.
 */
export const STEPS = {
  // This deadline counts from the last received byte: a download may take a day, and a link that is cut is often back
  // within minutes.
  'images.fetch': ['the next part of its download', 'none', 300_000],
  // Creating overlays takes seconds at any size, but waits for the changes to the disks of all other VMs.
  'disks.prepare': ['the creation of its disks', 'creates', 120_000],
  'disks.keepChanges': ['the change of its disks', 'removes', 120_000],
  'disks.change': ['the change of its disks', 'removes', 120_000],
  // The deadline is short, because this step handles only two small files and one record.
  'origin.prepare': ['the reading of its recovery point', 'creates', 60_000],
  // This step may have to roll a synchronous copy that was catching up back to its last consistent content.
  'copy.promote': ['the takeover of its synchronous copy', 'creates', 120_000],
  'disks.archive': ['the renaming of its disks', 'removes', 120_000],
  // ext4 takes minutes to free the blocks of a terabyte.
  'disks.remove': ['the deletion of its disks', 'removes', 600_000],
  // This check reads only a few small files of the host.
  'start.check': ['the check of its host', 'none', 60_000],
  // The probe of QEMU, the wait for the lock of an earlier guest's parent process (keeper), and QEMU's first answer
  // have shorter timeouts, whose errors name the cause.
  'guests.start': ['the start of its guest', 'creates', 60_000],
  // This deadline is added to the time that the guest gets to shut down.
  'guests.powerOff': ['the shutdown of its guest', 'stops', 30_000],
  // The deadline of a kill allows for the kernel, which takes seconds to free the memory of a large guest.
  'guests.kill': ['the end of its guest', 'stops', 60_000],
  // Each of these steps is one QMP command, which waits for the guest's writes in progress. The deadline is below the
  // 30 s that `vm pause` waits.
  'guests.wake': ['the waking of its guest', 'creates', 25_000],
  'guests.pause': ['the pause of its guest', 'stops', 25_000],
  'guests.resume': ['the resumption of its guest', 'stops', 25_000],
  'guests.reset': ['the reset of its guest', 'stops', 25_000],
  // The following steps get a long deadline although they handle small files, because guests may keep the disk busy.
  'guests.forget': ['the deletion of its logs', 'removes', 60_000],
  'userData.get': ['the reading of its user data', 'none', 60_000],
  'userData.put': ['the writing of its user data', 'none', 60_000],
  'userData.remove': ['the deletion of its user data', 'removes', 60_000],
  // The store writes in order, so a late write cannot undo a newer write.
  'grants.write': ['the writing of its grant', 'none', 60_000],
} as const satisfies Record<string, Row>

export type StepName = keyof typeof STEPS

/**
 * For each effect of a reconciliation step, the effects that conflict with it. A step is refused while a step with a
 * conflicting effect is past its deadline. A guest can always be stopped.
 */
const CONFLICTS: Readonly<Record<Effect, readonly Effect[]>> = {
  creates: ['removes', 'stops'],
  removes: ['creates'],
  stops: [],
  none: [],
}

/**
 * The steps of a start, which may wait for long work of the driver, such as a file system check or the loading of
 * memory.
 */
const OF_START: ReadonlySet<StepName> = new Set(['disks.prepare', 'copy.promote', 'guests.start'])
const WORK_LOOK_MS = 10_000

/**
 * The time without progress after which a step (one call that reconciliation makes to the host) is reported as slow. On
 * a healthy host each step takes a few seconds at most.
 */
const SLOW_MS = 30_000
/**
 * The most hung calls of one reconciliation step, such as `disks.prepare`, for one VM. Each may block one of the four
 * threads that all file access shares.
 */
const LATE_MAX = 2

type Step = {
  readonly name: StepName
  /** The time at which this reconciliation step last made progress. For a shutdown, the guest's grace period is added. */
  sinceMs: number
  isLate: boolean
  cancel?: (() => void) | undefined
}

/** Starts the work of a step. It returns a handle if the work can be cancelled. */
type Work<T> = (done: Done<T>, progressed: () => void) => { cancel(): void } | void

export class Steps {
  readonly #clock: Clock
  readonly #tasks: Tasks
  readonly #returned: (vm: VmId, name: StepName, outcome: Outcome<unknown>) => void
  readonly #workOn: (vm: VmId) => DiskWork | undefined
  readonly #open = new Map<VmId, Step[]>()

  /** `returned` is called with the outcome of a step that ends after its deadline. */
  constructor(
    clock: Clock,
    tasks: Tasks,
    returned: (vm: VmId, name: StepName, outcome: Outcome<unknown>) => void,
    workOn: (vm: VmId) => DiskWork | undefined = () => undefined,
  ) {
    this.#workOn = workOn
    this.#clock = clock
    this.#tasks = tasks
    this.#returned = returned
  }

  /** Wraps a port so that each method with a row in STEPS has a deadline. */
  timed<P extends object>(prefix: 'disks' | 'guests' | 'userData', port: P): P {
    return new Proxy(port, {
      get: (_, key) => {
        const member: unknown = Reflect.get(port, key)
        if (typeof member !== 'function') return member
        const name = `${prefix}.${String(key)}` as StepName
        if (!Object.hasOwn(STEPS, name)) return member.bind(port) as unknown
        return (subject: VmId | { vm: VmId }, ...rest: unknown[]): void => {
          const at = rest.findIndex((each) => typeof each === 'function')
          const vm = typeof subject === 'string' ? subject : subject.vm
          const graceMs = name === 'guests.powerOff' ? Number(rest[0]) : 0
          const work: Work<unknown> = (own) => void member.call(port, subject, ...rest.with(at, own))
          this.run(vm, name, work, rest[at] as Done<unknown>, graceMs)
        }
      },
    })
  }

  /**
   * Runs a step (one call that reconciliation makes to the host) with its deadline. `done` is called once: with the
   * outcome, with TIMEOUT at the deadline, or with BUSY because an earlier step is still running past its deadline.
   */
  run<T>(vm: VmId, name: StepName, work: Work<T>, done: Done<T>, graceMs = 0): void {
    const [what, , deadlineMs] = STEPS[name]
    const obstacle = this.#obstacle(vm, name)
    if (obstacle !== undefined) return done(failed({ code: 'BUSY', vm, by: hangs(obstacle) }))
    const step: Step = { name, sinceMs: this.#clock.nowMs() + graceMs, isLate: false }
    this.#open.set(vm, [...this.#stepsOf(vm), step])
    let timer: Timer | undefined
    let seen: DiskWork | undefined
    const check = (): void => {
      const now = OF_START.has(name) ? this.#workOn(vm) : undefined
      if (hasAdvanced(seen, now)) step.sinceMs = this.#clock.nowMs()
      seen = now
      const leftMs = step.sinceMs + deadlineMs - this.#clock.nowMs()
      const lookMs = OF_START.has(name) ? WORK_LOOK_MS : Infinity
      if (leftMs >= 1) return void (timer = this.#tasks.after(Math.min(leftMs, lookMs), check))
      step.isLate = true
      step.cancel?.()
      done(failed({ code: 'TIMEOUT', what, afterMs: graceMs + deadlineMs }))
    }
    check()
    const end: Done<T> = (outcome) => {
      timer?.cancel()
      if (!this.#close(vm, step)) return
      if (step.isLate) this.#returned(vm, name, outcome)
      else done(outcome)
    }
    const running = work(end, () => void (step.sinceMs = this.#clock.nowMs()))
    if (running === undefined) return
    step.cancel = () => {
      const isOpen = this.#close(vm, step)
      timer?.cancel()
      running.cancel()
      if (isOpen && !step.isLate) done(failed({ code: 'CANCELLED', what }))
    }
  }

  /** Does the same as `run`, as a routine. */
  wait<T>(vm: VmId, name: StepName, work: Work<T>): Routine<T> {
    return waitFor((done) => this.run(vm, name, work, done))
  }

  /** Ends the downloads for a VM, with CANCELLED. */
  cancel(vm: VmId): void {
    for (const step of this.#stepsOf(vm)) step.cancel?.()
  }

  isLate(vm: VmId, name: StepName): boolean {
    return this.#stepsOf(vm).some((step) => step.isLate && step.name === name)
  }

  /** Describes, for operators, a step that is past its deadline and may still change the guest or its files. */
  lateOf(vm: VmId): string | undefined {
    const step = this.#stepsOf(vm).find(({ isLate, name }) => isLate && STEPS[name][1] !== 'none')
    return step && hangs(step)
  }

  /** Describes, for operators, the slow step that holds the VM up. Returns undefined while all steps are on time. */
  slowOf(vm: VmId): Reason | undefined {
    const nowMs = this.#clock.nowMs()
    const step = this.#stepsOf(vm).find(({ isLate, sinceMs }) => isLate || nowMs - sinceMs > SLOW_MS)
    if (step === undefined) return undefined
    if (step.isLate) return because('step-hangs', hangs(step))
    return because('temporary', `${STEPS[step.name][0]} has taken more than ${SLOW_MS / 1_000} s`)
  }

  /** Describes, for operators, the driver's current work on the VM's start. */
  workOf(vm: VmId): string | undefined {
    const work = this.#stepsOf(vm).some(({ name }) => OF_START.has(name)) ? this.#workOn(vm) : undefined
    return work && describeWork(work)
  }

  #obstacle(vm: VmId, name: StepName): Step | undefined {
    const late = this.#stepsOf(vm).filter(({ isLate }) => isLate)
    const same = late.filter((step) => step.name === name)
    const conflicts = CONFLICTS[STEPS[name][1]]
    return same.length >= LATE_MAX ? same[0] : late.find((step) => conflicts.includes(STEPS[step.name][1]))
  }

  #stepsOf(vm: VmId): readonly Step[] {
    return this.#open.get(vm) ?? []
  }

  /**
   * Removes a step (one call that reconciliation makes to the host) from the VM's unfinished steps, and returns whether
   * it was among them.
   */
  #close(vm: VmId, step: Step): boolean {
    const all = this.#stepsOf(vm)
    const rest = all.filter((each) => each !== step)
    if (rest.length === 0) this.#open.delete(vm)
    else this.#open.set(vm, rest)
    return rest.length < all.length
  }
}

const hangs = ({ name }: Step): string =>
  `${STEPS[name][0]} hangs; a restart of the peer on its host ends that, and guests run on`
