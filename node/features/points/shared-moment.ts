/**
 * Takes snapshots of several VMs at one moment, on any hosts. The peer at which the command is typed coordinates. It
 * starts a snapshot at each host, and lets the snapshots pass a stage (node/drivers/moment.ts) once all have reached
 * it. So there is a time at which all guests are held, and no guest has changed its disks between that time and its
 * capture.
 *
 * Invariant: no guest depends on the coordinator. A host that is not polled any more fails its snapshot, and its driver
 * resumes the guest even if that host's peer dies. After a failure, the coordinator has the finished snapshots deleted.
 */
import type { Clock, Timer } from '../../../protocols/clock.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { type Done, failed, must, ok, type Outcome, refuse } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { attempt, parallel, type Routine, sleep } from '../../base/routine.ts'
import { type Stage, STAGES } from '../../drivers/moment.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { askHere } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { type Job, startJob } from '../../toolkit/jobs/runner.ts'
import { requireVm } from '../../toolkit/resolver.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Context, Handlers } from './context.ts'

/** The time without a request after which the peer that coordinates a snapshot of several VMs counts as dead or cut off. */
const SILENT_MS = 10_000
/**
 * The intervals at which the hosts are polled during a snapshot of several VMs. The short interval applies while guests
 * are frozen or paused.
 */
const ASK_MS = { held: 10, free: 100 }
const ABANDONED = failed({ code: 'CANCELLED', what: 'the snapshot of several VMs' })

type Progress = Answer<'point.meet'>

/** One VM's part in a snapshot of several VMs, on that VM's host. */
export class Member {
  /**
   * The number of stages of the joint snapshot, such as freezing and pausing, that this VM has reached. `#passed`
   * counts the stages that it was allowed to pass.
   */
  #reached = 0
  #passed = 0
  #go: Done<void> | undefined
  #outcome: Outcome<Point> | undefined
  #isAbandoned = false
  #isUnwanted = false
  #timer: Timer | undefined
  readonly #clock: Clock
  readonly #on: { forgotten(): void; unwanted(point: Point): void }

  constructor(clock: Clock, on: { forgotten(): void; unwanted(point: Point): void }) {
    this.#clock = clock
    this.#on = on
    this.ask({ passed: 0, isAborted: false })
  }

  /**
   * Holds one VM's snapshot at a stage until the peer that coordinates the snapshots of several VMs lets it pass. A
   * snapshot that restarts after it has passed a stage fails, because it would show a different moment.
   */
  readonly meet = (stage: Stage, go: Done<void>): void => {
    const index = STAGES.indexOf(stage)
    if (this.#isAbandoned || index < this.#passed) return go(ABANDONED)
    this.#reached = index + 1
    this.#go = go
  }

  end(outcome: Outcome<Point>): void {
    this.#outcome = outcome
    if (this.#isUnwanted && outcome.ok) this.#on.unwanted(outcome.value)
  }

  ask({ isAborted, passed }: Pick<Params<'point.meet'>, 'isAborted' | 'passed'>): Outcome<Progress> {
    this.#timer?.cancel()
    this.#timer = this.#clock.after(SILENT_MS, () => {
      this.#abandon()
      this.#on.forgotten()
    })
    if (isAborted) {
      this.#isUnwanted = true
      this.#abandon()
      if (this.#outcome !== undefined) this.end(this.#outcome)
    } else if (passed === this.#reached && passed > this.#passed) {
      this.#passed = passed
      this.#continue(ok(undefined))
    }
    if (this.#outcome?.ok === false) return this.#outcome
    return ok({ reached: this.#reached, ...(this.#outcome && { guest: this.#outcome.value.guest }) })
  }

  #abandon(): void {
    this.#isAbandoned = true
    this.#continue(ABANDONED)
  }

  #continue(outcome: Outcome<void>): void {
    const go = this.#go
    this.#go = undefined
    go?.(outcome)
  }
}

/** The local members of group snapshots, keyed by VM id and group id. */
const membersOf = memory(() => new Map<string, Member>())

export function join(context: Context, vm: VmId, group: string): Member {
  const members = membersOf(context)
  const member = new Member(context.ports.clock, {
    forgotten: () => void members.delete(`${vm} ${group}`),
    unwanted: (point) => context.points.holdings.remove(vm, [point], () => {}),
  })
  members.set(`${vm} ${group}`, member)
  return member
}

export const SHARED_MOMENT = {
  *'vm.snapshot.group'(context, { params: { names, ...terms } }) {
    const vms = yield* parallel(names, (name) => requireVm(context, name))
    const twice = vms.find(({ id }, at) => vms.findIndex((each) => each.id === id) < at)
    if (twice !== undefined) refuse({ code: 'USAGE', why: `${twice.name} is named twice` })
    const time = new Date(context.ports.clock.wallMs()).toISOString()
    const { snapshot = `snap-${time.slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')}` } = terms
    const subject = vms.map(({ name }) => name).join(',')
    return yield* startJob(context, { kind: 'snapshot', subject: subject.slice(0, 200) }, function* (job) {
      return { snapshot, guests: yield* lead(context, job, vms, { ...terms, snapshot }) }
    })
  },

  *'point.meet'(context, call) {
    const { id, name, spec } = yield* atHost(context, call)
    const member = membersOf(context).get(`${id} ${call.params.group}`)
    if (member === undefined)
      refuse({ code: 'CANCELLED', what: `the snapshot of ${name}, by a move or a restart of its peer,` })
    return {
      ...must(member.ask(call.params)),
      ...(specOf({ spec }).os === 'windows' && { freezesLast: true }),
    }
  },
} satisfies Handlers

/** @returns The state of each guest, as a text for the operator. */
function* lead(
  context: Context,
  job: Job,
  vms: readonly { readonly id: VmId; readonly name: string }[],
  terms: Omit<Params<'vm.snapshot'>, 'name'>,
): Routine<string> {
  let seen: readonly Progress[] = []
  const waitsToFreeze = (at: number): boolean =>
    seen[at]?.freezesLast === true && seen.some(({ freezesLast, reached }) => !freezesLast && reached < 2)
  const askAll = (passed: number, isAborted: boolean): Routine<Progress[]> =>
    parallel([...vms.entries()], ([at, { id }]) =>
      askHere(context, 'point.meet', {
        name: id,
        group: job.id,
        passed: waitsToFreeze(at) ? 0 : passed,
        isAborted,
      }),
    )
  job.phase('capturing')
  try {
    yield* parallel(vms, ({ id }) => askHere(context, 'vm.snapshot', { ...terms, group: job.id, name: id }))
    let passed = 0
    for (;;) {
      const answers = yield* attempt(askAll(passed, false))
      job.endIfCancelled('the snapshot')
      seen = must(answers)
      if (seen.every(({ guest }) => guest !== undefined))
        return vms.map(({ name }, at) => `${name} ${seen[at]?.guest}`).join(', ')
      const reached = Math.min(...seen.map((each) => each.reached))
      const isFree = passed === 0 || passed === STAGES.length
      if (reached > passed) passed = reached
      else yield* sleep(isFree ? ASK_MS.free : ASK_MS.held)
    }
  } catch (error) {
    yield* attempt(askAll(0, true))
    throw error
  }
}
