/**
 * Records the attempts of `join` in the data folder, so that `join` can be repeated at any time. The mesh may admit a
 * peer whose answer is then lost. The mesh refuses a member that joins again, because that would discard the member's
 * logs. So the peer names the tokens of its unanswered attempts: if one of them has admitted it, it has no logs of that
 * admission yet.
 */
import { codec } from '../../../protocols/codec.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { ulid } from '../../../protocols/ids.ts'
import { UNANSWERED_MAX } from '../../../protocols/join/messages.ts'
import { list, type Of, optional, record } from '../../../protocols/shape.ts'
import { key } from '../../../storage/keyspace.ts'
import type { Op, Store } from '../../../storage/store.ts'

const shape = record({
  /** The token ids of the attempts to join the mesh that got no answer, oldest first. */
  unanswered: list(ulid, UNANSWERED_MAX),
  /** Id of the token of the last join that was completed. */
  joinedWith: optional(ulid),
})
export type JoinAttempts = Of<typeof shape>

const RECORD = codec('join-attempts', shape)
const KEY = key('meta', 'join')

export function attemptsIn(store: Pick<Store, 'recovered'>): JoinAttempts {
  const [found] = store.recovered(KEY)
  return found === undefined ? { unanswered: [] } : RECORD.decode(found[1])
}

export const attemptsOp = (attempts: JoinAttempts): Op => ({
  kind: 'put',
  key: KEY,
  value: RECORD.encode(attempts),
})

/** Adds an unanswered attempt to join the mesh. The result must be on disk before the join token is presented. */
export const withAttempt = (attempts: JoinAttempts, token: string): JoinAttempts => ({
  ...attempts,
  unanswered: [...new Set([...attempts.unanswered, token])].slice(-UNANSWERED_MAX),
})

/** The failures that are definite refusals. After any other failure the admission may still have been committed. */
const REFUSALS = new Set([
  'TOKEN_REFUSED',
  'SITE_NEW',
  'NAME_TAKEN',
  'ILLEGAL_STATE',
  'USAGE',
  'RATE_LIMITED',
  'FEATURE_UNKNOWN',
])

/**
 * Returns whether the mesh may have admitted this peer despite the failure. `tried` is set only if no connection was
 * made.
 */
export const mayHaveAdmitted = (failure: Failure): boolean =>
  failure.code === 'PEER_UNREACHABLE' ? failure.tried === undefined : !REFUSALS.has(failure.code)
