/**
 * Admits peers that present a join token. The listener stays open until the last token of this peer expires, even if
 * that token was used or revoked. A joining peer thus learns why it is refused, and gets its answer again if the first
 * answer was lost.
 */
import { isPostdated } from '../../../protocols/dates.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { BASELINE_LEVEL } from '../../../protocols/features.ts'
import { newSiteId, type PeerId } from '../../../protocols/ids.ts'
import type { JoinHello, JoinWelcome } from '../../../protocols/join/messages.ts'
import { type Done, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { NodeConfig } from '../../base/config/node-config.ts'
import type { Bugs } from '../../base/events/bugs.ts'
import type { Routine } from '../../base/routine.ts'
import { msOfUlid, timeOfUlid } from '../../base/ulid.ts'
import type { Agreement } from '../../cluster/agreement/agreement.ts'
import { ADDRESSES_MAX } from '../../cluster/peers/self-report.ts'
import type { Observation } from '../../observation/observation.ts'
import type { Ports } from '../../ports.ts'
import type { Admission } from '../../state/mesh-commands/admissions.ts'
import { type MeshState, siteNamed } from '../../state/mesh.ts'
import { namesSigners } from '../../state/access/signers.ts'
import { invite } from '../../toolkit/invitations.ts'
import { proposeMesh } from '../../toolkit/logs.ts'

/** The part of a peer that issues tokens and admits peers. */
type Issuer = {
  readonly agreement: Pick<Agreement, 'mesh' | 'proposeMesh' | 'proposeSite' | 'site'>
  readonly bugs: Bugs
  readonly config: Pick<NodeConfig, 'identity' | 'signers'>
  readonly observation: Pick<Observation, 'time'>
  readonly ports: Pick<Ports, 'clock' | 'dice' | 'joinListener' | 'secrets' | 'transport'>
}

/** Opens or closes the join listener. It is called when tokens are created, and every few seconds because tokens expire. */
export function updateJoinListener(issuer: Issuer): void {
  const { agreement, config, ports } = issuer
  const { peers, tokens } = agreement.mesh.state
  // A removed peer cannot admit others.
  const isMember = peers[config.identity.peer] !== undefined
  const open =
    isMember &&
    Object.values(tokens).some(
      (token) =>
        admitsWith(token, config.identity.peer) &&
        token.operator !== true &&
        token.expiresMs > issuer.observation.time().nowMs,
    )
  if (open) listenForJoins(issuer, () => {})
  else ports.joinListener.close()
}

export const admitsWith = (
  { deputies = [], issuer }: { readonly issuer: PeerId; readonly deputies?: readonly PeerId[] },
  peer: PeerId,
): boolean => issuer === peer || deputies.includes(peer)

export function listenForJoins(issuer: Issuer, done: Done<unknown>): void {
  const runner = issuer.bugs.runner('a join')
  issuer.ports.joinListener.open((from, hello, reply) => runner.run(admit(issuer, from, hello), reply), done)
}

/** Returns the time by which a token's expiry is judged. Fails if the token is dated in the future, because its age is then unknown. */
export function admissionMs({ agreement, observation }: Issuer, tokenId: string): number {
  const { nowMs } = observation.time()
  if (agreement.mesh.state.tokens[tokenId]?.state !== 'open' || !isPostdated(msOfUlid(tokenId), nowMs))
    return nowMs
  const why = `the token is dated ${timeOfUlid(tokenId)}, but the clock of its issuer shows ${new Date(nowMs).toISOString()}`
  refuse({ code: 'USAGE', why, next: 'timedatectl on that peer; if its clock is right, godwit token create' })
}

function* admit(issuer: Issuer, from: PeerId, hello: JoinHello): Routine<JoinWelcome> {
  const { agreement, config, ports } = issuer
  const level = Math.max(agreement.mesh.level, BASELINE_LEVEL)
  const known = hello.level ?? 0
  // A joining peer below the mesh's feature level could not apply the mesh's log.
  if (level > known) refuse({ code: 'FEATURE_UNKNOWN', level, known })
  const { state } = agreement.mesh
  // Of the peer's earlier joins whose answer was lost, the newest counts, because the peer may have been removed since
  // an older join.
  const repeats = hello.unanswered?.findLast((id) => state.tokens[id]?.usedBy === from)
  const isRepeated = repeats !== undefined || state.tokens[hello.tokenId]?.usedBy === from
  if (isRepeated) refuseIf(otherNames(state, from, hello))
  const secretHash = ports.secrets.hash(hello.secret)
  refuseIf(refusesNewSite(state, hello, secretHash))
  // A spare's token is refused if the host that it replaces is connected, because the mesh's leader is about to revoke
  // the token.
  const replaced = state.peers[state.spares?.[hello.tokenId]?.host ?? '']
  if (!isRepeated && replaced !== undefined && ports.transport.connected().includes(replaced.id))
    refuse({ code: 'TOKEN_REFUSED', why: 'revoked' })
  if (!isRepeated && replaced === undefined && state.spares?.[hello.tokenId]?.host === from)
    refuse({
      code: 'USAGE',
      why: 'this token is for the spare of this host',
      next: `godwit token create --site ${hello.site}`,
    })
  const { peer: self } = config.identity
  const admission = (yield* proposeMesh(issuer, {
    kind: 'admit',
    tokenId: hello.tokenId,
    secretHash,
    nowMs: admissionMs(issuer, hello.tokenId),
    peer: from,
    peerName: hello.name,
    siteName: hello.site,
    newSite: newSiteId(ports.dice),
    addresses: hello.addresses,
    ...(repeats !== undefined && { repeats }),
    ...(state.tokens[hello.tokenId]?.deputies?.includes(self) && { deputy: self }),
  })) as Admission
  const { peers, sites } = agreement.mesh.state
  // This peer sends its current addresses. A new address reaches the log some seconds late, and the new peer may be
  // unable to reach any other peer.
  const own = ports.transport.addresses().slice(0, ADDRESSES_MAX)
  const welcome = {
    meshId: admission.mesh,
    siteId: admission.site,
    founder: admission.founder,
    // The new peer fetches the mesh's log from these peers.
    peers: Object.values(peers)
      .filter(({ site }) => site === admission.site || !sites[site]?.limits)
      .map(({ id, name, site, addresses }) => ({
        id,
        name,
        site: sites[site]?.name ?? site,
        addresses: id === ports.transport.self && own.length > 0 ? own : addresses,
      })),
  }
  const isClosed = Boolean(config.signers?.length) || namesSigners(state, admission.site)
  if (isClosed && admission.site === config.identity.site) yield* invite(issuer, from)
  return welcome
}

/**
 * Refuses a repeated join under a different peer or site name. A repeated join gets the first admission, so different
 * names in its data folder would contradict the mesh.
 */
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

/** The most sites that the failure SITE_NEW lists. */
const SITES_NAMED_MAX = 32

/**
 * Returns SITE_NEW if a join would create a site. The name may be a typing mistake, so the operator must confirm it.
 * Only a valid token reveals the names of the existing sites.
 */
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
