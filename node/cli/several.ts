/**
 * Runs a command for each of several names: `vm stop web db`. The answers are printed as one list. A failure ends only the run for
 * its name; it is printed to stderr, and is part of the JSON on stdout.
 */
import type { Answered } from '../endpoints/control/client.ts'
import type { ErrorEnvelope } from '../endpoints/control/envelope.ts'
import type { ArgumentRow } from './command.ts'
import { envelopeOf, INTERRUPTED, PARTIAL, printError } from './failures.ts'
import { failureAsTyped } from './output/hints.ts'
import { withStartCommand } from './start-command.ts'
import type { Session } from './session.ts'

/**
 * The number of names processed concurrently. It is below the control socket's limit for one client, and keeps starting
 * VMs from taking all of a host's CPU.
 */
const AT_ONCE_MAX = 16

type Run = {
  readonly exit: number
  readonly shown: readonly (readonly [kind: string, answered: Answered])[]
  readonly failure?: ErrorEnvelope
}

export async function runEach(
  session: Session,
  argument: ArgumentRow,
  run: (session: Session) => Promise<number>,
  names: readonly string[] = session.names,
): Promise<number> {
  const runs: (Run | undefined)[] = names.map(() => undefined)
  const rest = [...names.entries()]
  let interrupted = false
  const work = async (): Promise<void> => {
    for (let next = rest.shift(); next !== undefined && !interrupted; next = rest.shift()) {
      const [at, name] = next
      const done = await runFor(session, argument.name, name, run)
      runs[at] = done
      interrupted ||= done.exit === INTERRUPTED
      if (done.failure !== undefined) session.io.err(printError(done.failure, session.isJson))
    }
  }
  const workers = argument.several === 'in turn' ? 1 : AT_ONCE_MAX
  await Promise.all(Array.from({ length: Math.min(workers, names.length) }, work))

  const ended = runs.filter((each) => each !== undefined)
  await print(session, ended)
  return interrupted ? INTERRUPTED : commonExit(ended.map(({ exit }) => exit))
}

async function runFor(
  session: Session,
  argument: string,
  name: string,
  run: (session: Session) => Promise<number>,
): Promise<Run> {
  const shown: [string, Answered][] = []
  const own = session.each(argument, name, (kind, answered) => void shown.push([kind, answered]))
  try {
    return { exit: await run(own), shown }
  } catch (error) {
    const failure = failureAsTyped(envelopeOf(error, own.peer), own)
    const next = await withStartCommand(failure.next, own)
    return { exit: failure.exit, shown, failure: { ...failure, next, details: { ...failure.details, name } } }
  }
}

/** Prints the answers of all runs, as one list for each kind of answer. */
async function print(session: Session, runs: readonly Run[]): Promise<void> {
  const failures = runs.flatMap(({ failure }) => (failure === undefined ? [] : [failure]))
  const byKind = Map.groupBy(
    runs.flatMap(({ shown }) => shown),
    ([kind]) => kind,
  )
  for (const [kind, answers] of byKind) {
    const asOf = answers.map(([, each]) => each.asOf).toSorted()[0] ?? ''
    await session.show(kind, { value: answers.flatMap(([, { value }]) => value), asOf, failures })
  }
}

/** Returns the common exit status of all runs. If they differ, it is PARTIAL if any run succeeded, or else 1. */
export function commonExit(exits: readonly number[]): number {
  const [first = 0] = exits
  if (exits.every((exit) => exit === first)) return first
  return exits.includes(0) ? PARTIAL : 1
}
