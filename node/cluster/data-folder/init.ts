/** `init` and `join`: make a data folder that belongs to a mesh. The peer is started later, by `up`. */
import type { Failure } from '../../../protocols/errors.ts'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import { newSiteId, newUlid } from '../../../protocols/ids.ts'
import { decodeToken, type Token } from '../../../protocols/join/token.ts'
import { newPrivateKey, peerIdOf } from '../../../protocols/libp2p/identity.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { key } from '../../../storage/keyspace.ts'
import { type Identity, knownPeerOp } from '../../../storage/records.ts'
import type { Op } from '../../../storage/store.ts'
import type { Config } from '../../base/config/config.ts'
import { FORMAT, openFolder, privateKeyOf, write, writeIdentity, type OpenFolder } from './open.ts'
import { attemptsIn, attemptsOp, mayHaveAdmitted, withAttempt } from './join-attempts.ts'
import { dice } from './dice.ts'
import { initialLogs } from './initial-logs.ts'

export type Joined = { readonly mesh: string; readonly peer: string; readonly site: string }
/** `sitesBefore`: those that the mesh had, if the join created another one. */
export type Join = Joined & { readonly sitesBefore?: readonly string[] }

type JoinOptions = {
  /** As encodeToken printed it. */
  readonly token: string
  readonly site: string
  readonly name: string
  /** Fail with SITE_NEW rather than create a site that the token does not name. */
  readonly asksAboutSite?: boolean
}

/** Six round trips over a slow link and an entry of the mesh's group, with a margin of the same length. */
const JOIN_MS = 20_000

/** Founds a new mesh, with this peer as its first, and a new site. */
export const initialise = (config: Config, names: { site: string; name: string }): Promise<Outcome<Joined>> =>
  withFolder(config, undefined, async ({ store }) => {
    const peer = peerIdOf(privateKeyOf(config.dataDir, newPrivateKey))
    const identity = identityOf(names, {
      mesh: newUlid(Date.now(), dice),
      peer,
      site: newSiteId(dice),
      founds: true,
    })
    return settle(
      store,
      identity,
      initialLogs(store, undefined, identity, { foundsSite: true, dice, wallMs: Date.now() }),
    )
  })

/**
 * Joins the mesh that issued the token. Ends once the mesh has committed the admission. A peer that was removed from
 * that mesh can join again with its old data folder: it keeps its key, grants and disks, and is a new member of its
 * groups. It can be repeated, with any valid token after a lost answer, and with the same one after success, which changes nothing.
 */
export async function joinMesh(config: Config, options: JoinOptions): Promise<Outcome<Join>> {
  const { site, name, asksAboutSite = false } = options
  const decoded = decodeToken(options.token)
  if (!decoded.ok) return decoded
  const token = decoded.value
  return withFolder(config, token.mesh, async ({ store, identity: known }) => {
    if (known !== undefined && known.siteName !== site && store.recovered(key('grant')).length > 0) {
      const why = `this peer holds VMs of site ${known.siteName}, so it can only join that site again`
      return failed({ code: 'USAGE', why, next: `godwit join --site ${known.siteName}` })
    }
    const privateKey = privateKeyOf(config.dataDir, newPrivateKey)
    const peer = peerIdOf(privateKey)
    const before = attemptsIn(store)
    const isDone = known !== undefined && before.joinedWith === token.id
    const noted = await write(store, isDone ? [] : [attemptsOp(withAttempt(before, token.id))])
    if (!noted.ok) return noted
    const hello = {
      tokenId: token.id,
      secret: token.secret,
      name,
      site,
      addresses: addressesOf(config, peer),
      version: 1 as const,
      level: FEATURE_LEVEL,
      ...(asksAboutSite && { asksAboutSite }),
      ...(before.unanswered.length > 0 && { unanswered: before.unanswered }),
    }
    // Imported here, because `init` needs no network: without these packages it takes half the time.
    const { requestJoin } = await import('../../../protocols/libp2p/join-listener.ts')
    const askAt = (at: Partial<Token>) =>
      requestJoin({ token: { ...token, ...at }, privateKey, hello, timeoutMs: JOIN_MS })
    let welcome = await askAt({})
    for (const deputy of token.deputies ?? []) {
      // Any other failure is an answer, or the issuer may have admitted this peer.
      if (welcome.ok || welcome.failure.code !== 'PEER_UNREACHABLE' || mayHaveAdmitted(welcome.failure)) break
      welcome = await askAt(deputy)
    }
    if (!welcome.ok) {
      if (!mayHaveAdmitted(welcome.failure)) await write(store, [attemptsOp(before)])
      return failed(explainExpired(welcome.failure, token.expiresMs))
    }
    // The peer may have run since, and its logs must stay.
    if (isDone) return settle(store, known, [])
    const { meshId, siteId, founder, peers } = welcome.value
    const identity = identityOf(options, { mesh: meshId, peer, site: siteId, founds: false })
    const logs = initialLogs(store, known, identity, { foundsSite: founder, dice, wallMs: Date.now() })
    const joined = await settle(store, identity, [
      ...peers.map(({ id, addresses }) => knownPeerOp(id, addresses)),
      ...logs,
    ])
    if (!joined.ok) return joined
    // Last, so that a crash before it leaves a join that can be repeated.
    const ended = await write(store, [attemptsOp({ unanswered: [], joinedWith: token.id })])
    if (!ended.ok) return ended
    // The only peer of a site that joins again is its founder, too.
    if (!founder || known?.site === siteId) return joined
    const sitesBefore = [...new Set(peers.map((each) => each.site))]
      .filter((each) => each !== site)
      .toSorted()
    return ok({ ...joined.value, sitesBefore })
  })
}

/**
 * Whether a token has expired is decided by its issuer, because the clock of this host may be wrong. But the issuer
 * stops listening when its last token expires. So an unreachable issuer is reported as an expired token if this clock
 * agrees.
 */
function explainExpired(failure: Failure, expiresMs: number): Failure {
  const nowMs = Date.now()
  if (failure.code !== 'PEER_UNREACHABLE' || nowMs < expiresMs) return failure
  const [expired, clock] = [expiresMs, nowMs].map((ms) => new Date(ms).toISOString())
  return { code: 'TOKEN_REFUSED', why: 'expired', expired, clock }
}

/** @param mesh The only one that the folder may belong to already. */
async function withFolder(
  { dataDir: folder }: Config,
  mesh: string | undefined,
  use: (opened: OpenFolder) => Promise<Outcome<Join>>,
): Promise<Outcome<Join>> {
  const opened = await openFolder(folder)
  if (!opened.ok) return opened
  const { store, identity } = opened.value
  try {
    if (identity !== undefined && identity.mesh !== mesh) return failed({ code: 'DATA_EXISTS', folder })
    return await use(opened.value)
  } finally {
    await store.close()
  }
}

const identityOf = (
  { name, site }: Pick<JoinOptions, 'name' | 'site'>,
  ids: Pick<Identity, 'mesh' | 'peer' | 'site' | 'founds'>,
): Identity => ({ format: FORMAT, peerName: name, siteName: site, ...ids })

/** Writes the records with which the peer starts, and then its identity, which makes the folder belong to the mesh. */
async function settle(
  store: OpenFolder['store'],
  to: Identity,
  ops: readonly Op[],
): Promise<Outcome<Joined>> {
  const written = await write(store, ops)
  const bound = written.ok ? await writeIdentity(store, to) : written
  return bound.ok ? ok({ mesh: to.mesh, peer: to.peerName, site: to.siteName }) : bound
}

/**
 * Addresses for other peers: the configured ones, else the listen addresses, except those that stand for any interface.
 */
function addressesOf(config: Config, peer: string): string[] {
  const addresses =
    config.announce.length > 0
      ? config.announce
      : config.listen.filter((address) => !/\/(0\.0\.0\.0|::)\//.test(address))
  return addresses.map((address) => `${address}/p2p/${peer}`)
}
