/** `init` and `join`: make a data folder that belongs to a mesh. The peer is started later, by `up`. */
import type { Failure } from '../../protocols/errors.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import { newSiteId, newUlid } from '../../protocols/ids.ts'
import { decodeToken } from '../../protocols/join/token.ts'
import { newPrivateKey, peerIdOf } from '../../protocols/libp2p/identity.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { key } from '../../storage/keyspace.ts'
import { type Identity, knownPeer } from '../../storage/records.ts'
import type { Store } from '../../storage/store.ts'
import type { Config } from '../config/config.ts'
import { FORMAT, openFolder, privateKeyOf, write, writeIdentity } from './open.ts'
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
export async function initialise(
  config: Config,
  { site, name }: { site: string; name: string },
): Promise<Outcome<Joined>> {
  return withFolder(config, undefined, (peer) => {
    const identity: Identity = {
      format: FORMAT,
      mesh: newUlid(Date.now(), dice),
      peer,
      peerName: name,
      site: newSiteId(dice),
      siteName: site,
      founds: true,
    }
    return Promise.resolve(ok({ identity, foundsSite: true, peers: [] }))
  })
}

/**
 * Joins the mesh that issued the token. Ends once the mesh has committed the admission. A peer that was removed from
 * that mesh can join again with its old data folder: it keeps its key, grants and disks, and is a new member of its
 * groups. It can be repeated, with any valid token after a lost answer, and with the same one after success, which changes nothing.
 */
export async function joinMesh(
  config: Config,
  { token: text, site, name, asksAboutSite = false }: JoinOptions,
): Promise<Outcome<Join>> {
  const decoded = decodeToken(text)
  if (!decoded.ok) return decoded
  const token = decoded.value
  let sitesBefore: string[] | undefined
  const joined = await withFolder(
    config,
    { mesh: token.mesh, site },
    async (peer, privateKey, known, store) => {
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
      const { requestJoin } = await import('../../protocols/libp2p/join-listener.ts')
      const welcome = await requestJoin({ token, privateKey, hello, timeoutMs: JOIN_MS })
      if (!welcome.ok) {
        if (!mayHaveAdmitted(welcome.failure)) await write(store, [attemptsOp(before)])
        return failed(explainExpired(welcome.failure, token.expiresMs))
      }
      // The peer may have run since, and its logs must stay.
      if (isDone) return ok({ identity: known, peers: [] })
      const { meshId, siteId, founder, peers } = welcome.value
      const identity: Identity = {
        format: FORMAT,
        mesh: meshId,
        peer,
        peerName: name,
        site: siteId,
        siteName: site,
        founds: false,
      }
      // The only peer of a site that joins again is its founder, too.
      if (founder && known?.site !== siteId)
        sitesBefore = [...new Set(peers.map((each) => each.site))].filter((each) => each !== site).toSorted()
      return ok({ identity, foundsSite: founder, peers, token: token.id })
    },
  )
  return joined.ok && sitesBefore !== undefined ? ok({ ...joined.value, sitesBefore }) : joined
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

type Membership = {
  identity: Identity
  /** Absent: the folder has its logs already. */
  foundsSite?: boolean
  /** Id of the token that has admitted it. */
  token?: string
  peers: readonly { id: string; addresses: readonly string[] }[]
}

/**
 * @param again For `join`: the mesh that the folder may belong to already, and the site that the operator has typed.
 */
async function withFolder(
  config: Config,
  again: { readonly mesh: string; readonly site: string } | undefined,
  make: (
    peer: string,
    privateKey: Uint8Array,
    known: Identity | undefined,
    store: Store,
  ) => Promise<Outcome<Membership>>,
): Promise<Outcome<Joined>> {
  const opened = await openFolder(config.dataDir)
  if (!opened.ok) return opened
  const { store, identity: known } = opened.value
  try {
    if (known !== undefined && known.mesh !== again?.mesh)
      return failed<Joined>({ code: 'DATA_EXISTS', folder: config.dataDir } satisfies Failure)
    if (known !== undefined && known.siteName !== again?.site && store.recovered(key('grant')).length > 0) {
      const why = `this peer holds VMs of site ${known.siteName}, so it can only join that site again`
      return failed<Joined>({ code: 'USAGE', why, next: `godwit join --site ${known.siteName}` })
    }
    const privateKey = privateKeyOf(config.dataDir, newPrivateKey)
    const made = await make(peerIdOf(privateKey), privateKey, known, store)
    if (!made.ok) return made
    const { identity, foundsSite, peers, token } = made.value
    const records = peers.map(({ id, addresses }) => ({
      kind: 'put' as const,
      key: key('peer', id),
      value: knownPeer.encode({ id, addresses: [...addresses] }),
    }))
    const logs =
      foundsSite === undefined
        ? []
        : initialLogs(store, known, identity, { foundsSite, dice, wallMs: Date.now() })
    const steps = [
      () => write(store, [...records, ...logs]),
      () => writeIdentity(store, identity),
      // Last, so that a crash before it leaves a join that can be repeated.
      () => write(store, token === undefined ? [] : [attemptsOp({ unanswered: [], joinedWith: token })]),
    ]
    for (const step of steps) {
      const written = await step()
      if (!written.ok) return written
    }
    return ok({ mesh: identity.mesh, peer: identity.peerName, site: identity.siteName })
  } finally {
    await store.close()
  }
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
