/** Calls a driver program, and checks its answers (protocol.ts). Invariant: no file runs that another user could have replaced. */
import { lstat, realpath } from 'node:fs/promises'
import { dirname } from 'node:path'
import type { z } from 'zod'
import { runProgram } from '../../base/program.ts'
import {
  described,
  type Description,
  inspected,
  LIMITS_MS,
  oneLine,
  OUTPUT_BYTES_MAX,
  PROTOCOL,
  type Report,
  type Subject,
  type Verb,
} from './protocol.ts'

export type Program = {
  /** Asks the driver program for its abilities. A failure of the program is reported in `lacks`. */
  describe(): Promise<Description>
  /** Returns one report for each workload, in the same order. A workload that the program did not report is `unknown`. */
  inspect(workloads: readonly Subject[]): Promise<Report[]>
  /** Runs a verb of the program on a workload. Rejects with the reason if the program fails. */
  order(verb: Verb, workload: Subject, signal?: AbortSignal): Promise<unknown>
}

/**
 * Returns a client for the driver program at `path`.
 * @param closed Aborts the calls in progress.
 */
export function programAt(path: string, closed = new AbortController().signal): Program {
  async function call<T>(verb: Verb, request: object, shape?: z.ZodType<T>, signal = closed): Promise<T> {
    try {
      const output = await runProgram([await trusted(path), verb], {
        input: `${JSON.stringify({ protocol: PROTOCOL, ...request })}\n`,
        cwd: '/',
        timeoutMs: LIMITS_MS[verb],
        outputBytesMax: OUTPUT_BYTES_MAX,
        hasOwnGroup: true,
        quotesErrors: true,
        signal: signal === closed ? closed : AbortSignal.any([closed, signal]),
      })
      return (shape && parse(output, shape)) as T
    } catch (cause) {
      throw new Error(oneLine(`${verb}: ${(cause as Error).message}`), { cause })
    }
  }
  return {
    describe: () =>
      call('describe', {}, described).catch((error: Error) => ({
        protocol: PROTOCOL,
        can: [],
        lacks: error.message,
      })),
    inspect: (workloads) =>
      call('inspect', { workloads }, inspected).then(
        (answer) => {
          const byId = Map.groupBy(answer.workloads, ({ id }) => id)
          return workloads.map(({ id }) => {
            const [report, second] = byId.get(id) ?? []
            return report && !second
              ? report
              : unknown(id, `inspect: its answer ${second ? 'repeats' : 'leaves out'} this workload`)
          })
        },
        (error: Error) => workloads.map(({ id }) => unknown(id, error.message)),
      ),
    order: (verb, workload, signal) => call(verb, workload, undefined, signal),
  }
}

const unknown = (id: string, why: string): Report => ({ id, state: 'unknown', why })

function parse<T>(output: string, shape: z.ZodType<T>): T {
  let value: unknown
  try {
    value = JSON.parse(output)
  } catch {
    throw new Error(`its answer is not JSON: ${output.trim() || 'it is empty'}`)
  }
  const { data, error } = shape.safeParse(value)
  if (error === undefined) return data
  throw new Error(`${error.issues[0]?.path.join('.') || 'its answer'}: ${error.issues[0]?.message}`)
}

const OTHERS_WRITE = 0o022
/** In a sticky folder such as /tmp, users can replace only their own files. */
const STICKY = 0o1000

/**
 * Returns the program's real path, after checking that no other user can replace the program. That includes every
 * folder above the file, or above a link to it.
 */
async function trusted(path: string): Promise<string> {
  const real = await realpath(path).catch(({ code }: NodeJS.ErrnoException) => {
    throw new Error(`the program ${path} ${code === 'ENOENT' ? 'does not exist' : `cannot be read: ${code}`}`)
  })
  for (const each of new Set([real, path].flatMap(withFolders))) {
    const found = await lstat(each)
    if (found.uid !== 0 && found.uid !== process.getuid?.())
      throw new Error(`${each} belongs to user ${found.uid}, who could replace the program`)
    const isGuarded = found.isSymbolicLink() || (found.isDirectory() && (found.mode & STICKY) !== 0)
    if (!isGuarded && (found.mode & OTHERS_WRITE) !== 0)
      throw new Error(`other users could replace the program: chmod go-w ${each}`)
  }
  return real
}

const withFolders = (path: string): string[] =>
  path === dirname(path) ? [path] : [path, ...withFolders(dirname(path))]
