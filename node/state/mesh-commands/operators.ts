/**
 * The mesh's log records operators: people who use the mesh from machines that run no peer. An operator is known by the key of such a
 * machine, and admitted with a token like a peer (admissions.ts), but is in no group and hosts nothing.
 */
import { FLEETS, OPERATORS } from '../../../protocols/features.ts'
import { name, peerId, ulid } from '../../../protocols/ids.ts'
import { OPERATORS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { basis, whyOutdated } from '../basis.ts'
import { meshRow } from '../commands.ts'
import { endsMs, secretHash, wallMs } from '../mesh.ts'
import { confineTokens, exceedsSponsor } from '../access/operator-tokens.ts'
import { ISSUER, OPERATOR } from '../access/proposers.ts'
import { rights, withRights } from '../access/rights.ts'
import { noteDeparture } from '../access/sponsors.ts'

export const OPERATOR_KEYS = {
  'operator-admit': meshRow({ tokenId: ulid, secretHash, nowMs: wallMs, operator: peerId, name })({
    level: OPERATORS,
    by: ISSUER,
    uncommitted: 'applied',
    apply(state, { nowMs, operator: id, name: called, ...command }, { level }) {
      const token = state.tokens[command.tokenId]
      const all = Object.values(state.operators ?? {})
      const known = state.operators?.[id]
      if (token?.operator !== true || token.secretHash !== command.secretHash)
        return failed({ code: 'TOKEN_REFUSED', why: 'unknown' })
      // The operator may repeat the request after losing the answer.
      if (token.state === 'used' && token.usedBy === id && known !== undefined) return ok(undefined)
      if (token.state !== 'open') return failed({ code: 'TOKEN_REFUSED', why: token.state })
      if (exceedsSponsor(state, token, level)) return failed({ code: 'TOKEN_REFUSED', why: 'revoked' })
      if (nowMs > token.expiresMs) return failed({ code: 'TOKEN_REFUSED', why: 'expired' })
      if (all.some((each) => each.name === called && each.id !== id))
        return failed({ code: 'NAME_TAKEN', what: 'operator', name: called })
      if (known === undefined && all.length >= OPERATORS_MAX)
        return failed({ code: 'RATE_LIMITED', what: { say: 'operators' }, retryAfterMs: 0 })
      // An operator that logs in again, with a token of its own making, must not lose its first sponsor.
      if (known !== undefined) noteDeparture(state, id, level)
      Object.assign(token, { state: 'used', usedBy: id })
      state.operators ??= {}
      state.operators[id] = {
        id,
        name: called,
        sinceMs: nowMs,
        issuer: token.issuer,
        ...withRights(token.rights),
        ...(token.sponsor !== undefined && { sponsor: token.sponsor }),
        ...(token.endsMs !== undefined && { endsMs: token.endsMs }),
      }
      confineTokens(state, id, level)
      return ok(undefined)
    },
  }),

  /**
   * Sets an operator's rights. An `endsMs` of 0 means that they never end, and without `endsMs` their end stays as it
   * was.
   */
  'operator-set': meshRow({ operator: peerId, rights, basis, endsMs })({
    level: FLEETS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { operator: id, basis: read, ...given }, { level }) {
      const { operators = {} } = state
      const known = Object.hasOwn(operators, id) ? operators[id] : undefined
      if (known === undefined) return failed({ code: 'NOT_FOUND', what: 'operator', name: id })
      const outdated = whyOutdated(known.name, read, known.rights)
      if (outdated !== undefined) return failed(outdated)
      delete known.rights
      Object.assign(known, given)
      confineTokens(state, id, level)
      return ok(undefined)
    },
  }),

  'operator-remove': meshRow({ operator: peerId })({
    level: OPERATORS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { operator }, { level }) {
      noteDeparture(state, operator, level)
      delete state.operators?.[operator]
      confineTokens(state, operator, level)
      return ok(undefined)
    },
  }),
}
