/**
 * Join tokens, and the admission of peers that bring one. A token's secret is shown once and stored nowhere: the mesh's group has its
 * hash, and admits one peer for it. The issuer's join listener stays open until its last token expires, also for tokens that were used or revoked: the
 * peer learns why it is refused, and one whose answer was lost gets it again.
 */
import { ENDED_TOKENS, FIRST_RELEASE_LEVEL, REPEATED_JOINS, FLEETS } from '../../../protocols/features.ts'
import { namesSigners } from '../../state/signers.ts'
import { invite } from '../../toolkit/old/invitations.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { newSiteId } from '../../../protocols/ids.ts'
import type { JoinHello, JoinWelcome } from '../../../protocols/join/messages.ts'
import { encodeToken } from '../../../protocols/join/token.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Agreement } from '../../cluster/agreement/agreement.ts'
import type { NodeConfig } from '../../base/config/node-config.ts'
import type { Ports } from '../../ports.ts'
import { type MeshState, siteNamed } from '../../state/mesh.ts'
import type { Admission } from '../../state/mesh-commands/admissions.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { showTokens } from './show.ts'
import { caughtUp } from '../../toolkit/old/logs.ts'
import { findInMesh } from '../../toolkit/lookup.ts'
import type { TokenView } from '../../rpc/views.ts'
import { newToken } from './viewer-tokens.ts'
import { ADDRESSES_MAX } from '../../cluster/peers/self-report.ts'

/** The part of a peer that issues tokens and admits peers. */
type Issuer = {
  readonly agreement: Pick<Agreement, 'mesh' | 'proposeMesh' | 'proposeSite' | 'site'>
  readonly config: Pick<NodeConfig, 'identity' | 'signers'>
  readonly ports: Pick<Ports, 'clock' | 'dice' | 'joinListener' | 'secrets' | 'transport'>
}

export const JOIN_TOKENS = {
  'token.revoke'(context, { params: { name }, done }) {
    const find = (): Outcome<TokenView> => findInMesh('token', name, showTokens(context))
    const here = find()
    if (here.ok) return revoke(context, here.value, done)
    // This peer may not have applied the token's entry yet.
    caughtUp(context, 'mesh', (outcome) => {
      const there = outcome.ok ? find() : here
      if (!there.ok) return done(there)
      revoke(context, there.value, done)
    })
  },

  'token.create'(context, { params, done }) {
    const { site, expiryMs } = params
    const { agreement, config, ports } = context
    const { mesh } = config.identity
    const { secret, ...made } = newToken(context, expiryMs)
    const { expiresMs, id, issuer } = made
    const command = {
      kind: 'token-create' as const,
      ...made,
      siteName: site,
      ...(agreement.mesh.level >= ENDED_TOKENS && { makesRoom: true }),
    }
    agreement.proposeMesh(command, (outcome) => {
      if (!outcome.ok) return done(outcome)
      // The token contains the join listener's addresses, which are known once it is open.
      ports.joinListener.open(admit(context), (opened) => {
        // Its secret was never shown. Unless revoked it would be listed as usable.
        if (!opened.ok) return agreement.proposeMesh({ kind: 'token-revoke', id }, () => done(opened))
        const token = encodeToken({
          mesh,
          id,
          secret,
          issuer,
          addresses: ports.joinListener.addresses(),
          expiresMs,
          ...(site !== '' && { site }),
        })
        done(ok({ token, id, expiresAt: new Date(expiresMs).toISOString() }))
      })
    })
  },
} satisfies HandlersCb

function revoke({ agreement }: Context, token: TokenView, done: Done<TokenView>): void {
  const kind = token.role === 'viewer' ? 'viewer-token-revoke' : 'token-revoke'
  agreement.proposeMesh({ kind, id: token.id }, (outcome) =>
    done(outcome.ok ? ok({ ...token, state: token.state === 'open' ? 'revoked' : token.state }) : outcome),
  )
}

/** Called when tokens are created, and every few seconds, because they expire. */
export function updateJoinListener(issuer: Issuer): void {
  const { agreement, config, ports } = issuer
  const { peers, tokens } = agreement.mesh.state
  // A removed peer cannot admit others.
  const isMember = peers[config.identity.peer] !== undefined
  const open =
    isMember &&
    Object.values(tokens).some(
      ({ expiresMs, issuer: by, operator }) =>
        by === config.identity.peer && operator !== true && expiresMs > ports.clock.wallMs(),
    )
  if (open) ports.joinListener.open(admit(issuer), () => {})
  else ports.joinListener.close()
}

const admit =
  ({ agreement, config, ports }: Issuer) =>
  (from: PeerId, hello: JoinHello, reply: Done<JoinWelcome>): void => {
    const { level } = agreement.mesh
    const known = hello.level ?? FIRST_RELEASE_LEVEL
    // It could not apply the mesh's log.
    if (level > known) return reply(failed({ code: 'FEATURE_UNKNOWN', level, known }))
    const { state } = agreement.mesh
    // The newest: the peer may have been removed since an older one.
    const repeats = hello.unanswered?.findLast((id) => state.tokens[id]?.usedBy === from)
    const isRepeated = repeats !== undefined || state.tokens[hello.tokenId]?.usedBy === from
    const refusal =
      (isRepeated ? otherNames(state, from, hello) : undefined) ??
      refusesNewSite(state, hello, ports.secrets.hash(hello.secret))
    if (refusal !== undefined) return reply(failed(refusal))
    const command = {
      kind: 'admit' as const,
      tokenId: hello.tokenId,
      secretHash: ports.secrets.hash(hello.secret),
      nowMs: ports.clock.wallMs(),
      peer: from,
      peerName: hello.name,
      siteName: hello.site,
      newSite: newSiteId(ports.dice),
      addresses: hello.addresses,
      ...(repeats !== undefined && level >= REPEATED_JOINS && { repeats }),
    }
    agreement.proposeMesh(command, (outcome) => {
      if (!outcome.ok) return reply(outcome)
      const admission = outcome.value as Admission
      const { peers, sites } = agreement.mesh.state
      // The log gets a new address of this peer some seconds late, and the new peer may have no other way into the mesh.
      const own = ports.transport.addresses().slice(0, ADDRESSES_MAX)
      const welcome = ok({
        meshId: admission.mesh,
        siteId: admission.site,
        founder: admission.founder,
        peers: Object.values(peers).map(({ id, name, site, addresses }) => ({
          id,
          name,
          site: sites[site]?.name ?? site,
          addresses: id === ports.transport.self && own.length > 0 ? own : addresses,
        })),
      })
      const isClosed = Boolean(config.signers?.length) || namesSigners(state, admission.site)
      if (!isClosed || admission.site !== config.identity.site || agreement.site.level < FLEETS)
        return reply(welcome)
      invite({ agreement, ports }, from, (invited) => reply(invited.ok ? welcome : invited))
    })
  }

/** A repeated join gets the first admission. With other names the data folder would contradict the mesh. */
function otherNames({ peers, sites }: MeshState, from: PeerId, hello: JoinHello): Failure | undefined {
  const known = peers[from]
  const site = sites[known?.site ?? '']?.name
  if (known === undefined || (known.name === hello.name && site === hello.site)) return undefined
  return {
    code: 'USAGE',
    why: `an earlier join has admitted this peer as ${site}/${known.name}`,
    next: `godwit join --site ${site} --name ${known.name}; or first, on another peer: godwit peer remove ${site}/${known.name} --force`,
  }
}

/** Sites that SITE_NEW names. */
const SITES_NAMED_MAX = 32

/** A new site may be a typing mistake, so its operator is asked first. Only a valid token reveals the names of sites. */
export function refusesNewSite(
  state: Pick<MeshState, 'sites' | 'tokens'>,
  hello: JoinHello,
  secretHash: string,
): Failure | undefined {
  const token = state.tokens[hello.tokenId]
  if (hello.asksAboutSite !== true || token?.state !== 'open' || token.secretHash !== secretHash)
    return undefined
  if (token.siteName !== '' || siteNamed(state, hello.site) !== undefined) return undefined
  const sites = Object.values(state.sites).map(({ name }) => name)
  return { code: 'SITE_NEW', site: hello.site, sites: sites.toSorted().slice(0, SITES_NAMED_MAX) }
}
