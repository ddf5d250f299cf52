/**
 * Checks requests of other peers by the tables of operations.ts and peer-questions.ts. An operation without `askers` is for the
 * control socket: to another peer it does not exist.
 */
import { z } from 'zod'
import { parseJson } from '../../protocols/ask/answers.ts'
import { type Failure, GodwitError } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { REQUEST_KEYS_MAX } from '../../protocols/limits.ts'
import { homeOf, isRemoved, type MeshState } from '../state/mesh.ts'
import { specText } from '../state/vm-spec.ts'
import { omitDefaults } from '../vm/defaults.ts'
import { type Operation, OPERATIONS, type Params, type RequestName } from './operations.ts'
import { PEER_QUESTIONS } from './peer-questions.ts'

type Question = Pick<Operation, 'askers' | 'params' | 'passed' | 'reaches' | 'secret'> & {
  readonly changes?: boolean
}

const QUESTIONS: ReadonlyMap<string, Question> = new Map(
  Object.entries<Question>({ ...OPERATIONS, ...PEER_QUESTIONS }).filter(
    ([, { askers }]) => askers !== undefined,
  ),
)

export const isQuestion = (method: string): boolean => QUESTIONS.has(method)

/** Whether the journal records which peer has sent this request. It does so for changes, secrets, and access to a guest. */
export function isNoted(method: string): boolean {
  const { changes, reaches, secret } = QUESTIONS.get(method) ?? {}
  return changes === true || secret === true || reaches === 'guest'
}

function paramsOf(method: string): z.ZodType {
  const { params = z.unknown(), passed } = QUESTIONS.get(method) ?? {}
  return passed === undefined ? params : passed.pipe(params)
}

/** Omits options with their default value, which an older peer may not know. */
export const leanQuestion = (method: string, params: unknown): unknown =>
  omitDefaults(paramsOf(method), params)

/** The validation issues that a request of a newer release can cause: a new option, a new choice, or a larger bound. */
const OF_NEWER: ReadonlySet<string> = new Set(['unrecognized_keys', 'invalid_value', 'too_big'])

/** The requests that carry a VM's spec as the JSON text that a Raft log stores. */
const WITH_SPEC: ReadonlySet<string> = new Set(['move.reserve', 'move.check', 'move.check-host'])

/**
 * Validates the parameters of another peer's request. An unknown option is refused, not ignored, because it may be what
 * makes the request safe.
 *
 * @throws GodwitError UNSUPPORTED if a newer release may have sent the request, otherwise FRAME_INVALID.
 */
export function checkQuestion(method: string, params: unknown): unknown {
  const checked = paramsOf(method).safeParse(params)
  if (checked.success) {
    if (WITH_SPEC.has(method)) {
      const at = `${method}.spec`
      parseJson(specText((checked.data as Params<'move.reserve'>).spec, at), at, REQUEST_KEYS_MAX)
    }
    return checked.data
  }
  const [issue] = checked.error.issues
  const path = issue?.path.join('.') ?? ''
  if (checked.error.issues.every(({ code }) => OF_NEWER.has(code))) {
    const unknown = issue?.code === 'unrecognized_keys' ? [path, ...issue.keys] : [path]
    const what = `${method} with ${unknown.filter((part) => part !== '').join(' ')}`
    throw new GodwitError({ code: 'UNSUPPORTED', what: what.slice(0, 200) })
  }
  throw new GodwitError({
    code: 'FRAME_INVALID',
    at: `${method}.${path}`.slice(0, 200),
    expected: 'as its schema says',
  })
}

/**
 * Returns why a peer may not send this request, or undefined if it may. The verdict rests on this peer's copy of the
 * mesh's log, which may be behind.
 */
export function refusesAsker(
  mesh: MeshState,
  site: string,
  asker: { readonly peer: PeerId; readonly site: string | undefined; readonly isDestination: boolean },
  method: string,
  params: unknown,
): Failure | undefined {
  const { peer: id } = asker
  if (isRemoved(mesh, id)) return { code: 'NOT_ADMITTED', peer: id }
  const askers = QUESTIONS.get(method)?.askers ?? 'site'
  if (askers === 'mesh' || asker.site === site) return undefined
  if (askers === 'destination' && asker.isDestination) return undefined
  const { name = '' } = params as { readonly name?: string }
  if (askers === 'source' && mesh.moves[name]?.source === id) return undefined
  const isHome = askers === 'home' && homeOf(mesh, (params as Params<'move.reserve'>).vm).site === asker.site
  return isHome ? undefined : { code: 'FORBIDDEN', what: method, peer: id, allowed: askers }
}

export const REQUEST_NAMES = Object.keys({ ...OPERATIONS, ...PEER_QUESTIONS }) as RequestName[]
