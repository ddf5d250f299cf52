/**
 * Tokens for the status endpoints of all peers, in the state of the mesh's group. Once a mesh has had one, its endpoints answer no
 * request without (node/api/peers/viewer-tokens.ts), so revoking the last one does not open them: `viewerTokens` stays, if empty.
 */
import type { Failure } from '../../protocols/errors.ts'
import { name, peerId, ulid } from '../../protocols/ids.ts'
import { VIEWER_TOKENS_MAX } from '../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { boolean, dictionary, integer, matching, type Of, optional, record } from '../../protocols/shape.ts'

const wallMs = integer(0, 2 ** 48)
const secretHash = matching(/^[0-9a-f]{64}$/, 'a SHA-256 in hex')

const token = {
  id: ulid,
  name,
  secretHash,
  /** 0: never. */
  expiresMs: wallMs,
  issuer: peerId,
}
export const viewerTokenCreate = record({ ...token, nowMs: wallMs })
export const viewerTokenRevoke = record({ id: ulid })

const viewerToken = record({ ...token, isRevoked: optional(boolean) })
export type ViewerToken = Of<typeof viewerToken>
export const viewerTokens = optional(dictionary(viewerToken, VIEWER_TOKENS_MAX))

type State = { viewerTokens?: Record<string, ViewerToken> | undefined }

/** By the clock of the peer that asks. */
export const hasEnded = ({ expiresMs, isRevoked = false }: ViewerToken, nowMs: number): boolean =>
  isRevoked || (expiresMs > 0 && expiresMs <= nowMs)

/** An ended token makes room for a new one, and leaves it its name. */
export function createViewerToken(
  state: State,
  { id, name: called, secretHash: hash, expiresMs, issuer, nowMs }: Of<typeof viewerTokenCreate>,
): Outcome<undefined> {
  const all = Object.values(state.viewerTokens ?? {})
  const ended = all.filter((each) => hasEnded(each, nowMs)).toSorted((a, b) => (a.id < b.id ? -1 : 1))
  const namesake = all.find((each) => each.name === called)
  if (namesake !== undefined && !ended.includes(namesake))
    return failed({ code: 'NAME_TAKEN', what: 'token', name: called })
  const replaced = namesake ?? (all.length < VIEWER_TOKENS_MAX ? undefined : ended[0])
  if (replaced === undefined && all.length >= VIEWER_TOKENS_MAX) return failed(TOO_MANY)
  state.viewerTokens ??= {}
  if (replaced !== undefined) delete state.viewerTokens[replaced.id]
  state.viewerTokens[id] = { id, name: called, secretHash: hash, expiresMs, issuer }
  return ok(undefined)
}

const TOO_MANY: Failure = { code: 'RATE_LIMITED', what: { say: 'viewer-tokens' }, retryAfterMs: 0 }

export function revokeViewerToken({ viewerTokens: all = {} }: State, id: string): Outcome<undefined> {
  const found = all[id]
  if (found === undefined) return failed({ code: 'NOT_FOUND', what: 'token', name: id })
  found.isRevoked = true
  return ok(undefined)
}
