/** Join tokens. A token's secret is shown once and stored nowhere: the mesh's group has its hash, and admits one peer for it. */
import { ENDED_TOKENS } from '../../../protocols/features.ts'
import { encodeToken } from '../../../protocols/join/token.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, waitFor } from '../../base/routine.ts'
import { findCurrent, proposeMesh } from '../../toolkit/logs.ts'
import { findInMesh } from '../../toolkit/lookup.ts'
import { listenForJoins } from './join-listener.ts'
import { showTokens } from './show.ts'
import { newToken } from './viewer-tokens.ts'
import type { Handlers } from './context.ts'

export const JOIN_TOKENS = {
  *'token.revoke'(context, { params }) {
    const token = yield* findCurrent(context, () => findInMesh('token', params.name, showTokens(context)))
    const kind = token.role === 'viewer' ? 'viewer-token-revoke' : 'token-revoke'
    yield* proposeMesh(context, { kind, id: token.id })
    return { ...token, state: token.state === 'open' ? 'revoked' : token.state }
  },

  *'token.create'(context, { params }) {
    const { site, expiryMs } = params
    const { agreement, config, ports } = context
    const { mesh } = config.identity
    const { secret, ...made } = newToken(context, expiryMs)
    const { expiresMs, id, issuer } = made
    yield* proposeMesh(context, {
      kind: 'token-create',
      ...made,
      siteName: site,
      ...(agreement.mesh.level >= ENDED_TOKENS && { makesRoom: true }),
    })
    // The token contains the join listener's addresses, which are known once it is open.
    const opened = yield* attempt(waitFor((done) => listenForJoins(context, done)))
    if (!opened.ok) {
      // Its secret was never shown. Unless revoked it would be listed as usable.
      yield* attempt(proposeMesh(context, { kind: 'token-revoke', id }))
      refuse(opened.failure)
    }
    const addresses = ports.joinListener.addresses()
    const token = encodeToken({
      mesh,
      id,
      secret,
      issuer,
      addresses,
      expiresMs,
      ...(site !== '' && { site }),
    })
    return { token, id, expiresAt: new Date(expiresMs).toISOString() }
  },
} satisfies Handlers
