/** Asks the dry runs of a command with several VMs in turn, so that each counts the room that the earlier ones would take. */
import { EARLIER_BYTES_MAX, EARLIER_STEPS_MAX } from '../../protocols/limits.ts'
import type { Answer } from '../rpc/operations.ts'
import { envelopeOf, unlessOlder } from './failures.ts'
import type { Session } from './session.ts'
import { commonExit } from './several.ts'

type Step = 'vm.create' | 'vm.forecast' | 'vm.set'

export class Rehearsal {
  readonly #earlier: NonNullable<Answer<Step>['supposed']>[] = []
  readonly #exits: number[] = []

  /** The exit status that the real command would have after the steps that were given to `whyRefused`. */
  get exit(): number {
    return commonExit(this.#exits)
  }

  /** Waits for the dry run of a step whose refusal would not end the command, and returns the refusal's message. */
  async whyRefused(step: Promise<unknown>): Promise<string | undefined> {
    const refusal = await step.then(
      () => undefined,
      (error: unknown) => envelopeOf(error, ''),
    )
    this.#exits.push(refusal?.exit ?? 0)
    return refusal?.message
  }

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
