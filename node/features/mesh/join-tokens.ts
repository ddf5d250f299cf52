/** Join tokens. A token's secret is shown once and stored nowhere: the mesh's group has its hash, and admits one peer for it. */
import { ENDED_TOKENS, SITE_RIGHTS } from '../../../protocols/features.ts'
import { encodeToken } from '../../../protocols/join/token.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import { findCurrent, proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { findInMesh } from '../../toolkit/lookup.ts'
import { listenForJoins } from './join-listener.ts'
import { showTokens } from './show.ts'
import { newToken } from './viewer-tokens.ts'
import { siteNamed } from '../../state/mesh.ts'
import type { Context, Handlers } from './context.ts'

export const JOIN_TOKENS = {
  *'token.revoke'(context, { params }) {
    const token = yield* findCurrent(context, () => findInMesh('token', params.name, showTokens(context)))
    const kind = token.role === 'viewer' ? 'viewer-token-revoke' : 'token-revoke'
    yield* proposeMesh(context, { kind, id: token.id })
    return { ...token, state: token.state === 'open' ? 'revoked' : token.state }
  },

  *'token.create'(context, { params }) {
    const { limited, site } = params
    const { agreement, config, ports } = context
    const { mesh } = config.identity
    yield* checkTrust(context, site, limited)
    const { secret, ...made } = newToken(context, params)
    const { expiresMs, id, issuer } = made
    yield* proposeMesh(context, {
      kind: 'token-create',
      ...made,
      siteName: site,
      ...(limited !== undefined && agreement.mesh.level >= SITE_RIGHTS && { limited }),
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

/** A peer has the rights of its site, so the token for a site that exists cannot choose. */
function* checkTrust(context: Context, name: string, limited: boolean | undefined): Routine {
  if (limited === undefined) return
  const { mesh } = context.agreement
  yield* tryToCatchUp(context, 'mesh')
  if (limited) refuseIf(mesh.lacks(SITE_RIGHTS))
  const site = siteNamed(mesh.state, name)
  if (site === undefined || limited === (site.limits !== undefined)) return
  const next = limited ? `godwit site limit ${name}` : `godwit site grant ${name} --trusted`
  refuse({ code: 'USAGE', why: `site ${name} exists, and is ${limited ? 'trusted' : 'limited'}`, next })
}
