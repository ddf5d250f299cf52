/**
 * Requests to a running peer that is older than this command, as between the installation of a new version and the restart of the peer.
 * An older peer refuses options that it does not know, also those that were not typed and have their default.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Failure } from '../../protocols/errors.ts'
import { failed, type Outcome } from '../../protocols/outcome.ts'
import type { Answered, ControlClient } from '../endpoints/control/client.ts'

/** As every version since the first release words it. */
const UNKNOWN_OPTIONS = /unrecognized keys?: (.+)$/
const OLDER_CARDS = /nics\.\d+\.kind: .*"bridge"$/

export type Request = { readonly method: string; readonly params: object; readonly timeoutMs: number }

/** @returns The answer without the defaults, or what the peer does not know; undefined when `refused` has another reason. */
export async function askOlder(
  client: ControlClient,
  { method, params, timeoutMs }: Request,
  refused: Failure,
): Promise<Outcome<Answered> | undefined> {
  const isOlder = `on ${client.hello.peer}, which runs an older godwit until it restarts,`
  if (refused.code === 'UNSUPPORTED' && refused.what === method)
    return failed({ code: 'UNSUPPORTED', what: `${method} ${isOlder}` })
  if (refused.code === 'USAGE' && OLDER_CARDS.test(refused.why))
    return failed({ code: 'UNSUPPORTED', what: `a card of this kind ${isOlder}` })
  const options = unknownOptions(refused)
  if (options === undefined) return undefined
  // Loaded only here, because it brings the whole peer with it.
  const [{ isMethod, OPERATIONS }, { omitDefaults }] = await Promise.all([
    import('../rpc/operations.ts'),
    import('../vm/defaults.ts'),
  ])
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
