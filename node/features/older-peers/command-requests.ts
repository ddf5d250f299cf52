/**
 * Requests to a running peer that is older than this command, as between the installation of a new version and the restart of the peer.
 * An older peer refuses options that it does not know, also those that were not typed and have their default.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Failure } from '../../../protocols/errors.ts'
import { failed, type Outcome } from '../../../protocols/outcome.ts'

/** Matches the error about unknown options, as every release words it. */
const UNKNOWN_OPTIONS = /unrecognized keys?: (.+)$/

type Request = { readonly method: string; readonly params: object; readonly timeoutMs: number }

/** The command's connection to the running peer. */
type Client<Answer> = {
  readonly hello: { readonly peer: string }
  ask(method: string, params: unknown, timeoutMs: number): Promise<Outcome<Answer>>
}

/**
 * Repeats a request that an older peer has refused, without the options that have their default values.
 * @returns The answer, or a failure that names what the peer does not support. Undefined if `refused` has another
 * cause.
 */
export async function askOlder<Answer>(
  client: Client<Answer>,
  { method, params, timeoutMs }: Request,
  refused: Failure,
): Promise<Outcome<Answer> | undefined> {
  const isOlder = `on ${client.hello.peer}, which runs an older godwit until it restarts,`
  // The table of operations is loaded lazily, because it imports the code of the whole peer.
  const operations = () => import('../../rpc/operations.ts')
  if (refused.code === 'UNSUPPORTED' && refused.what === method) {
    const isKnown = (await operations()).isMethod(method)
    return failed({ code: 'UNSUPPORTED', what: isKnown ? `${method} ${isOlder}` : `the method ${method}` })
  }
  const options = unknownOptions(refused)
  if (options === undefined) return undefined
  const { isMethod, OPERATIONS } = await operations()
  const { omitDefaults } = await import('../../vm/defaults.ts')
  const lean = isMethod(method) ? omitDefaults(OPERATIONS[method].params, params) : params
  const outcome = isDeepStrictEqual(lean, params)
    ? failed(refused)
    : await client.ask(method, lean, timeoutMs)
  const typed = outcome.ok ? undefined : unknownOptions(outcome.failure)
  if (typed === undefined) return outcome
  return failed({ code: 'UNSUPPORTED', what: `${method} with ${typed} ${isOlder}` })
}

const unknownOptions = (failure: Failure): string | undefined =>
  failure.code === 'USAGE' ? UNKNOWN_OPTIONS.exec(failure.why)?.[1]?.replaceAll('"', '') : undefined
