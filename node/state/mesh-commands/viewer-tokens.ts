/** Commands for viewer tokens, which give access to the status endpoints of all peers (node/features/mesh/viewer-tokens.ts). */
import { VIEWER_TOKENS } from '../../../protocols/features.ts'
import { ulid } from '../../../protocols/ids.ts'
import { VIEWER_TOKENS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { meshRow } from '../commands.ts'
import { hasEnded, viewerTokenFields, wallMs } from '../mesh.ts'
import { exceedsSponsor } from '../access/operator-tokens.ts'
import { itself, OPERATOR } from '../access/proposers.ts'

export const VIEWERS = {
  /**
   * Creates a viewer token. It replaces an expired or revoked token that has the same name, or the oldest such token if
   * the list is full.
   */
  'viewer-token-create': meshRow({ ...viewerTokenFields, nowMs: wallMs })({
    level: VIEWER_TOKENS,
    by: itself('issuer'),
    uncommitted: 'applied',
    apply(state, { nowMs, ...token }, { level }) {
      if (exceedsSponsor(state, token, level)) return failed({ code: 'OPERATOR_UNKNOWN' })
      const all = Object.values(state.viewerTokens ?? {})
      const ended = all.filter((each) => hasEnded(each, nowMs)).toSorted((a, b) => (a.id < b.id ? -1 : 1))
      const namesake = all.find((each) => each.name === token.name)
      if (namesake !== undefined && !ended.includes(namesake))
        return failed({ code: 'NAME_TAKEN', what: 'token', name: token.name })
      const replaced = namesake ?? (all.length < VIEWER_TOKENS_MAX ? undefined : ended[0])
      if (replaced === undefined && all.length >= VIEWER_TOKENS_MAX)
        return failed({ code: 'RATE_LIMITED', what: { say: 'viewer-tokens' }, retryAfterMs: 0 })
      state.viewerTokens ??= {}
      if (replaced !== undefined) delete state.viewerTokens[replaced.id]
      state.viewerTokens[token.id] = token
      return ok(undefined)
    },
  }),

  'viewer-token-revoke': meshRow({ id: ulid })({
    level: VIEWER_TOKENS,
    by: OPERATOR,
    // A recovery of the log applies an uncommitted revocation, because it ends no host's right to run a VM, and a
    // leaked token must not become valid again.
    uncommitted: 'applied',
    apply({ viewerTokens: all = {} }, { id }) {
      const found = all[id]
      if (found === undefined) return failed({ code: 'NOT_FOUND', what: 'token', name: id })
      found.isRevoked = true
      return ok(undefined)
    },
  }),
}
