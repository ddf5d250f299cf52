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
import { FORMAT, openUnlessAbsent, privateKeyOf, write, writeIdentity, type OpenFolder } from './open.ts'
import { attemptsIn, attemptsOp, mayHaveAdmitted, withAttempt } from './join-attempts.ts'
import { dice } from './dice.ts'
import { initialLogs } from './initial-logs.ts'
import { forgetStartsOp } from './lineage.ts'

export type Joined = { readonly mesh: string; readonly peer: string; readonly site: string }
/** The result of a join. If the join has created a new site, `sitesBefore` lists the sites that the mesh had before. */
export type Join = Joined & { readonly sitesBefore?: readonly string[] }

type JoinOptions = {
  /** The join token, in the text form of `encodeToken`. */
  readonly token: string
  readonly site: string
  readonly name: string
  /** Fail with SITE_NEW rather than create a site that the token does not name. */
  readonly asksAboutSite?: boolean
  /** Called if the mesh could be reached only with small packets. */
  readonly onSmallPackets?: () => void
}

/** The timeout of a join: a dial that stalls, another with small packets over a slow link, and one commit in the mesh's group. */
const JOIN_MS = 30_000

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
 * groups. After a lost answer the join can be repeated with any valid token. Repeating a successful join with the same
 * token changes nothing.
 */
export async function joinMesh(config: Config, options: JoinOptions): Promise<Outcome<Join>> {
  const { site, name, asksAboutSite = false, onSmallPackets } = options
  const decoded = decodeToken(options.token)
  if (!decoded.ok) return decoded
  const token = decoded.value
  return withFolder<Join>(config, token.mesh, async ({ store, identity: known }) => {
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
    const { requestJoin } = await import('../../../protocols/libp2p/join-request.ts')
    const askAt = (at: Partial<Token>) =>
      requestJoin({ token: { ...token, ...at }, privateKey, hello, timeoutMs: JOIN_MS, onSmallPackets })
    let welcome = await askAt({})
    for (const deputy of token.deputies ?? []) {
      // Another peer named in the token is tried only if no connection was made. Any other failure is a real answer, or
      // the issuer may have admitted this peer.
      if (welcome.ok || welcome.failure.code !== 'PEER_UNREACHABLE' || mayHaveAdmitted(welcome.failure)) break
      welcome = await askAt(deputy)
    }
    if (!welcome.ok) {
      if (!mayHaveAdmitted(welcome.failure)) await write(store, [attemptsOp(before)])
      return failed(explainExpired(welcome.failure, token.expiresMs))
    }
    // A repeated join keeps the existing logs, because the peer may have run since the first join.
    if (isDone) return settle(store, known, [])
    const { meshId, siteId, founder, peers } = welcome.value
    const identity = identityOf(options, { mesh: meshId, peer, site: siteId, founds: false })
    const logs = initialLogs(store, known, identity, { foundsSite: founder, dice, wallMs: Date.now() })
    const joined = await settle(store, identity, [
      ...peers.map(({ id, addresses }) => knownPeerOp(id, addresses)),
      ...logs,
      forgetStartsOp,
    ])
    if (!joined.ok) return joined
    // The join is marked as complete last, so that it can be repeated after a crash at any earlier point.
    const ended = await write(store, [attemptsOp({ unanswered: [], joinedWith: token.id })])
    if (!ended.ok) return ended
    // A site's only peer that joins again is reported as its founder too, but has created no new site.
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

/**
 * Opens the data folder, runs `use`, and closes the folder.
 * @param mesh The only mesh to which the folder may already belong.
 */
export async function withFolder<T>(
  { dataDir: folder, markDir }: Config,
  mesh: string | undefined,
  use: (opened: OpenFolder) => Promise<Outcome<T>>,
): Promise<Outcome<T>> {
  const opened = await openUnlessAbsent({ dataDir: folder, markDir })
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
export async function settle(
  store: OpenFolder['store'],
  to: Identity,
  ops: readonly Op[],
): Promise<Outcome<Joined>> {
  const written = await write(store, ops)
  const bound = written.ok ? await writeIdentity(store, to) : written
  return bound.ok ? ok({ mesh: to.mesh, peer: to.peerName, site: to.siteName }) : bound
}

/**
 * Returns the addresses that other peers should dial: those in `announce`, or else the listen addresses without the
 * wildcard ones.
 */
export function addressesOf(config: Config, peer: string): string[] {
  const addresses =
    config.announce.length > 0
      ? config.announce
      : config.listen.filter((address) => !/\/(0\.0\.0\.0|::)\//.test(address))
  return addresses.map((address) => `${address}/p2p/${peer}`)
}
