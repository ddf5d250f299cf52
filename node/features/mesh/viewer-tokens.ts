/**
 * Creates viewer tokens for the status endpoints, and decides which requests those endpoints answer. The mesh's group
 * stores the hash of a token, and the token itself is shown once. A peer that is cut off decides by its copy of the
 * log, so it learns of a revocation only when it reconnects.
 */
import { timingSafeEqual } from 'node:crypto'
import { isPostdated } from '../../../protocols/dates.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { TOKENS_MAX } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { TokenRule } from '../../base/config/node-config.ts'
import { hasEnded, type MeshState } from '../../state/mesh.ts'
import { proposeMesh } from '../../toolkit/logs.ts'
import type { Context, Handlers } from './context.ts'

/** The prefix by which people and scanners for leaked secrets recognize a viewer token. */
const PREFIX = 'gwview1.'
const NAME_END = 6

export const VIEWER_TOKENS = {
  *'token.create-viewer'(context, { params }) {
    const { secret, ...made } = newToken(context, params)
    const { expiresMs, id } = made
    const { name = `viewer-${id.slice(-NAME_END).toLowerCase()}` } = params
    yield* proposeMesh(context, { kind: 'viewer-token-create', ...made, name })
    const token = PREFIX + Buffer.from(secret).toString('base64url')
    return { token, id, name, expiresAt: expiryText(expiresMs) }
  },
} satisfies Handlers

type Order = { readonly expiryMs?: number | undefined; readonly sponsor?: string | undefined }

/**
 * Creates a token of any role, and returns its secret with the fields that the mesh's log stores. Without `expiryMs`
 * the token does not expire. It never outlasts the rights of its sponsor, the operator who asked for it.
 */
export function newToken({ agreement, config, observation, ports }: Context, { expiryMs, sponsor }: Order) {
  const { earliestMs, nowMs } = observation.time()
  if (expiryMs !== undefined && isPostdated(nowMs, earliestMs))
    refuse({
      code: 'USAGE',
      why: "the token might last too long, because this host's clock is over a day ahead of half the clocks that it knows",
      next: 'timedatectl on each host, or create the token at another peer',
    })
  const id = newUlid(nowMs, ports.dice)
  const secret = ports.secrets.make()
  const sponsorMs = agreement.mesh.state.operators?.[sponsor ?? '']?.endsMs || Infinity
  const endsMs = Math.min(nowMs + (expiryMs ?? Infinity), sponsorMs)
  const expiresMs = endsMs === Infinity ? 0 : endsMs
  return {
    secret,
    id,
    secretHash: ports.secrets.hash(secret),
    expiresMs,
    nowMs,
    issuer: config.identity.peer,
    ...(sponsor !== undefined && { sponsor }),
  }
}

/**
 * Returns the time by which `token-create` deletes expired tokens. A clock that no other peer confirms deletes tokens
 * only when the new token needs their room.
 */
export function tokenCleanupMs({ agreement, observation }: Context): number {
  const { confirmedMs, earliestMs } = observation.time()
  return Object.keys(agreement.mesh.state.tokens).length < TOKENS_MAX ? confirmedMs : earliestMs
}

export const expiryText = (expiresMs: number): string =>
  expiresMs === 0 ? '' : new Date(expiresMs).toISOString()

/** The result of checking a request's token. `unknown` means that this peer has not read the mesh's log yet. */
export type Access = 'allowed' | 'missing' | 'invalid' | 'unknown'

type Known = Pick<MeshState, 'mesh' | 'viewerTokens'>

/** Decides whether a request that presents `token` is answered. */
export function accessWith(
  token: string | undefined,
  rule: TokenRule,
  { mesh, viewerTokens }: Known,
  secrets: { hash(secret: Uint8Array): string },
  nowMs: number,
): Access {
  if (rule === 'off') return 'allowed'
  if (mesh === '') return 'unknown'
  if (token === undefined) return 'missing'
  if (!token.startsWith(PREFIX)) return 'invalid'
  const hash = Buffer.from(secrets.hash(Buffer.from(token.slice(PREFIX.length), 'base64url')))
  // Every stored hash is compared, each in constant time, so that the duration reveals nothing about any token.
  const matching = Object.values(viewerTokens ?? {}).filter((each) =>
    timingSafeEqual(Buffer.from(each.secretHash), hash),
  )
  return matching.some((each) => !hasEnded(each, nowMs)) ? 'allowed' : 'invalid'
}
