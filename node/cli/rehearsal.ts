/** Asks the dry runs of a command with several VMs in turn, so that each counts the room that the earlier ones would take. */
import { EARLIER_BYTES_MAX, EARLIER_STEPS_MAX } from '../../protocols/limits.ts'
import type { Answer } from '../rpc/operations.ts'
import { unlessOlder } from './failures.ts'
import type { Session } from './session.ts'

type Step = 'vm.create' | 'vm.forecast' | 'vm.set'

export class Rehearsal {
  readonly #earlier: NonNullable<Answer<Step>['supposed']>[] = []

  /** Asks for the dry run of the next step. A peer of an older release tries the step on its own. */
  async next<M extends Step>(
    session: Session,
    method: M,
    params: object,
    timeoutMs: number,
  ): Promise<Answer<M>> {
    const earlier = this.#earlier
    const answer =
      (await unlessOlder(session.get(method, { ...params, earlier: [...earlier] }, timeoutMs))) ??
      (await session.get(method, params, timeoutMs))
    if (answer.supposed !== undefined) earlier.push(answer.supposed)
    while (earlier.length > EARLIER_STEPS_MAX || JSON.stringify(earlier).length > EARLIER_BYTES_MAX)
      earlier.shift()
    return answer
  }
}

/** Asks for a dry run as the next step of a rehearsal, or on its own. */
export const askDry = <M extends Step>(
  session: Session,
  method: M,
  params: object,
  timeoutMs: number,
  rehearsal?: Rehearsal,
): Promise<Answer<M>> =>
  rehearsal?.next(session, method, params, timeoutMs) ?? session.get(method, params, timeoutMs)
