/**
 * Snapshots of several VMs at one moment, on any hosts. The peer at which the command is typed leads. It starts a snapshot at each host,
 * and lets all of them pass a stage (node/drivers/moment.ts) once all have reached it. So there is a time at which all guests are held, and
 * none has changed its disks between that and its capture.
 *
 * Invariant: no guest depends on the leading peer. A host that is not asked any more fails its snapshot, and its driver lets the guest go
 * on even if that host's peer dies. After a failure the leading peer has the snapshots deleted that were made.
 */
import type { Clock, Timer } from '../../../protocols/clock.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { type Done, must, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { all } from '../../base/tasks.ts'
import { type Stage, STAGES } from '../../drivers/moment.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost, refuse } from '../../toolkit/old/forwarding.ts'
import { withVms } from '../../toolkit/old/resolver.ts'
import { cancelled, type PointJob, runJob } from './point-jobs.ts'

/** Without a question for so long, the leading peer is dead or cut off. */
const SILENT_MS = 10_000
/** Between questions: short while guests are frozen or held. */
const ASK_MS = { held: 10, free: 100 }

type Progress = Answer<'point.meet'>

/** One VM's part, at its host. */
export class Member {
  /** Numbers of stages. */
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

  /** A capture that begins again after a stage was passed would have another moment. */
  readonly meet = (stage: Stage, go: Done<void>): void => {
    const index = STAGES.indexOf(stage)
    if (this.#isAbandoned || index < this.#passed) return go(cancelled('the snapshot of several VMs'))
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
    this.#continue(cancelled('the snapshot of several VMs'))
  }

  #continue(outcome: Outcome<void>): void {
    const go = this.#go
    this.#go = undefined
    go?.(outcome)
  }
}

const members = new WeakMap<Context['points'], Map<string, Member>>()

export function join({ points, ports }: Context, vm: VmId, group: string): Member {
  const known = members.get(points) ?? new Map<string, Member>()
  const member = new Member(ports.clock, {
    forgotten: () => void known.delete(`${vm} ${group}`),
    unwanted: (point) => points.holdings.remove(vm, [point], () => {}),
  })
  members.set(points, known.set(`${vm} ${group}`, member))
  return member
}

export const SHARED_MOMENT = {
  'vm.snapshot.group'(context, { params: { names, ...terms }, done }) {
    withVms(context, names, done, (vms) => {
      const twice = vms.find(({ id }, at) => vms.findIndex((each) => each.id === id) < at)
      if (twice !== undefined) refuse({ code: 'USAGE', why: `${twice.name} is named twice` })
      const time = new Date(context.ports.clock.wallMs()).toISOString()
      const { snapshot = `snap-${time.slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')}` } = terms
      const subject = vms.map(({ name }) => name).join(',')
      runJob(context, { kind: 'snapshot', subject: subject.slice(0, 200) }, done, (job) =>
        lead(context, job, vms, { ...terms, snapshot, group: job.id }, (led) =>
          job.end(led.ok ? ok({ snapshot, guests: led.value }) : led),
        ),
      )
    })
  },

  'point.meet'(context, call) {
    const { done, params } = call
    atHost(context, call, ({ id, name }) => {
      const member = members.get(context.points)?.get(`${id} ${params.group}`)
      done(member?.ask(params) ?? cancelled(`the snapshot of ${name}, by a move or a restart of its peer,`))
    })
  },
} satisfies HandlersCb

/** `done` with the state of each guest, for people. */
function lead(
  { ports, rpc }: Context,
  job: PointJob,
  vms: readonly { readonly id: VmId; readonly name: string }[],
  terms: Omit<Params<'vm.snapshot'>, 'name'> & { readonly group: string },
  done: Done<string>,
): void {
  const askAll = (passed: number, isAborted: boolean, then: (answers: Outcome<Progress>[]) => void): void =>
    all(
      vms,
      ({ id }, next: Done<Progress>) =>
        rpc.callLocal('point.meet', { name: id, group: terms.group, passed, isAborted }, next),
      then,
    )
  const abort = (outcome: Outcome<never>): void => askAll(0, true, () => done(outcome))
  const round = (passed: number): void =>
    askAll(passed, false, (answers) => {
      const failure = job.isCancelled() ? cancelled('the snapshot') : answers.find((each) => !each.ok)
      if (failure !== undefined) return abort(failure)
      const seen = answers.map(must)
      if (seen.every(({ guest }) => guest !== undefined))
        return done(ok(vms.map(({ name }, at) => `${name} ${seen[at]?.guest}`).join(', ')))
      const reached = Math.min(...seen.map((each) => each.reached))
      if (reached > passed) return round(reached)
      const isFree = passed === 0 || passed === STAGES.length
      ports.clock.after(isFree ? ASK_MS.free : ASK_MS.held, () => round(passed))
    })
  job.phase('capturing')
  all(
    vms,
    ({ id }, next: Done<unknown>) => rpc.callLocal('vm.snapshot', { ...terms, name: id }, next),
    (started) => {
      const failure = started.find((each) => !each.ok)
      if (failure === undefined) round(0)
      else abort(failure)
    },
  )
}
