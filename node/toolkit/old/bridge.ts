/** Lets callbacks and routines call each other until every feature is converted. */
import { type Done, must } from '../../../protocols/outcome.ts'
import { type Routine, Runner, suspend, waitFor } from '../../base/routine.ts'
import type { Context, Handlers, HandlersCb } from '../context.ts'

export const waitingFor =
  <A extends unknown[], T>(old: (...args: [...A, Done<T>]) => void) =>
  (...args: A): Routine<T> =>
    waitFor((done) => old(...args, done))
export const suspending =
  <A extends unknown[], T>(old: (...args: [...A, (value: T) => void]) => void) =>
  (...args: A): Routine<T> =>
    suspend((resume) => old(...args, resume))

export function runForCallback<T>(first: unknown, routine: Routine<T>, done: Done<T>): void {
  const { bugs, ports } = first as Partial<Context>
  new Runner(ports?.clock as never).run(routine, bugs?.bind(done) ?? done)
}

export const callbackOf =
  <A extends unknown[], T>(work: (...args: A) => Routine<T>) =>
  (...args: [...A, Done<T>]): void =>
    runForCallback(args[0], work(...(args.slice(0, -1) as A)), args.at(-1) as Done<T>)
export const plainCallbackOf =
  <A extends unknown[], T>(work: (...args: A) => Routine<T>) =>
  (...args: [...A, (value: T) => void]): void =>
    runForCallback(args[0], work(...(args.slice(0, -1) as A)), (outcome) =>
      (args.at(-1) as (value: T) => void)(must(outcome)),
    )

export const fromCallbacks = <H extends HandlersCb>(
  table: H,
): Pick<Required<Handlers>, keyof H & keyof Handlers> =>
  Object.fromEntries(
    Object.entries(table).map(([method, old]) => [
      method,
      (context: Context, call: object) =>
        waitFor((done) =>
          context.bugs.contain(method, done, (own) => old(context, { ...call, done: own } as never)),
        ),
    ]),
  ) as never
