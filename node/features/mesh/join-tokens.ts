/**
 * Creates and revokes join tokens. A token's secret is shown once and stored nowhere. The mesh's group stores its hash,
 * and admits one peer for each token.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { ADDRESSES_MAX } from '../../../protocols/join/messages.ts'
import { encodeToken } from '../../../protocols/join/token.ts'
import { DEPUTIES_MAX } from '../../../protocols/limits.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, parallel, type Routine, waitFor } from '../../base/routine.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { namesSigners } from '../../state/access/signers.ts'
import { foundsLimited, isTrusted } from '../../state/access/site-rights.ts'
import type { Spare } from '../../state/spares.ts'
import { ask } from '../../toolkit/ask.ts'
import { findCurrent, proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { findInMesh } from '../../toolkit/lookup.ts'
import { listenForJoins } from './join-listener.ts'
import { showTokens } from './show.ts'
import { newToken, tokenCleanupMs } from './viewer-tokens.ts'
import { peersOfSite, siteNamed } from '../../state/mesh.ts'
import type { Context, Handlers } from './context.ts'

/**
 * A token that is valid for longer than this gets deputies, which are other peers that also accept it. Such a token
 * waits with stored hardware, and its issuer may be gone by the time it is used.
 */
const SHELF_MS = 7 * 86_400_000

export const JOIN_TOKENS = {
  *'token.revoke'(context, { params }) {
    const token = yield* findCurrent(context, () => findInMesh('token', params.name, showTokens(context)))
    const kind = token.role === 'viewer' ? 'viewer-token-revoke' : 'token-revoke'
    yield* proposeMesh(context, { kind, id: token.id })
    return { ...token, state: token.state === 'open' ? 'revoked' : token.state }
  },

  *'token.create'(context, { params }) {
    const { mesh } = context.agreement
    yield* checkTrust(context, params.site, params.limited)
    const created = yield* createJoinToken(context, params)
    if (siteNamed(mesh.state, params.site) !== undefined) return created
    return { ...created, founds: foundsLimited(mesh.state, params, mesh.level) ? 'limited' : 'trusted' }
  },

  *'token.listen'(context) {
    yield* waitFor((done) => listenForJoins(context, done))
    return { addresses: context.ports.joinListener.addresses().slice(0, ADDRESSES_MAX) }
  },
} satisfies Handlers

export function* createJoinToken(
  context: Context,
  params: Params<'token.create'>,
  spare?: Omit<Spare, 'id' | 'peer'>,
): Routine<Answer<'token.create'>> {
  const { expiryMs, limited, name, site } = params
  const { config, ports } = context
  const { secret, ...made } = newToken(context, params)
  const { expiresMs, id, issuer } = made
  const isForShelf = expiryMs > SHELF_MS
  const deputies = isForShelf ? chooseDeputies(context, site) : []
  yield* proposeMesh(context, {
    kind: 'token-create',
    ...made,
    nowMs: tokenCleanupMs(context),
    siteName: site,
    ...(limited !== undefined && { limited }),
    makesRoom: true,
    ...(isForShelf && { deputies }),
    ...(spare && { spare }),
  })
  // The token contains the join listener's addresses, which are known once it is open.
  const opened = yield* attempt(waitFor((done) => listenForJoins(context, done)))
  if (!opened.ok) {
    // The token's secret was never shown, so the token is revoked. Otherwise it would be listed as usable.
    yield* attempt(proposeMesh(context, { kind: 'token-revoke', id }))
    refuse(opened.failure)
  }
  const listening = yield* parallel(deputies, function* (peer) {
    const answer = yield* attempt(ask(context, peer, 'token.listen', {}))
    return answer.ok ? [{ issuer: peer, ...answer.value }] : []
  })
  const token = encodeToken({
    mesh: config.identity.mesh,
    id,
    secret,
    issuer,
    addresses: ports.joinListener.addresses(),
    expiresMs,
    name,
    ...(site !== '' && { site }),
    ...(isForShelf && { deputies: listening.flat() }),
  })
  return { token, id, expiresAt: new Date(expiresMs).toISOString() }
}

/**
 * Chooses the peers that accept a token besides its issuer: hosts of this site, then voters of the mesh, which new
 * peers are most likely to reach. Voters are left out for a site with signers, which admits its hosts itself.
 */
function chooseDeputies({ agreement: { mesh }, config, observation }: Context, siteName: string): PeerId[] {
  const { peer: self, site } = config.identity
  const isClosed = namesSigners(mesh.state, siteNamed(mesh.state, siteName)?.id ?? '')
  const voters =
    isClosed || !isTrusted(mesh.state, self) ? [] : mesh.status().configuration.voters.map(peerOf)
  return [...new Set([...peersOfSite(mesh.state, site), ...voters])]
    .filter((peer) => peer !== self && observation.liveness.reaches(peer))
    .slice(0, DEPUTIES_MAX)
}

/**
 * Refuses a token for a new site whose maker has not said whether that site is trusted. It also refuses a `limited` flag
 * that contradicts an existing site, because a peer always has the rights of its site.
 */
function* checkTrust(context: Context, name: string, limited: boolean | undefined): Routine {
  const { mesh } = context.agreement
  if (limited === undefined && (name === '' || siteNamed(mesh.state, name) !== undefined)) return
  yield* tryToCatchUp(context, 'mesh')
  const site = siteNamed(mesh.state, name)
  // A limited site may make no token for a new site, which the mesh's log reports with a better reason.
  const hasChoice = mesh.state.newSites === undefined && isTrusted(mesh.state, context.config.identity.peer)
  if (site === undefined && limited === undefined && hasChoice)
    refuse({ code: 'TRUST_UNDECIDED', site: name })
  if (site === undefined || limited === undefined || limited === (site.limits !== undefined)) return
  const next = limited ? `godwit site limit ${name}` : `godwit site grant ${name} --trusted`
  refuse({ code: 'USAGE', why: `site ${name} exists, and is ${limited ? 'trusted' : 'limited'}`, next })
}
