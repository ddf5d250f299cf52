/** Commands by which peers enter the mesh: its founding, join tokens, and admissions. */
import {
  ENDED_TOKENS,
  OPERATORS,
  PROTECTED_SITES,
  REPEATED_JOINS,
  SITE_RIGHTS,
  UNATTENDED,
  WAYS_BACK,
} from '../../../protocols/features.ts'
import { name, peerId, siteId, ulid } from '../../../protocols/ids.ts'
import {
  PEERS_MAX,
  SHELF_TOKENS_MAX,
  SITES_MAX,
  SPARES_MAX,
  TOKENS_MAX,
  VOTERS_MAX,
} from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Words } from '../../../protocols/wording/phrases.ts'
import { boolean, list, optional, record, type RecordOf, since, text } from '../../../protocols/shape.ts'
import { type At, meshRow } from '../commands.ts'
import {
  addresses,
  deputy,
  including,
  type MeshState,
  replaceable,
  secretHash,
  siteNamed,
  tokenTerms,
  wallMs,
} from '../mesh.ts'
import { exceedsSponsor } from '../access/operator-tokens.ts'
import { ISSUER, itself, OPERATOR } from '../access/proposers.ts'
import { rights } from '../access/rights.ts'
import { foundsLimited, limitsOfNewSite } from '../access/site-rights.ts'
import { sponsorOf } from '../access/sponsors.ts'
import { endEstate, inherit, park } from '../estates.ts'
import { removedSiteOf } from '../site-removal.ts'
import { dropped, spareFields } from '../spares.ts'
import { remove } from './peers.ts'

export type Admission = { site: string; founder: boolean; mesh: string }
type Token = MeshState['tokens'][string]
type Admit = RecordOf<typeof admitFields>

const admitFields = {
  tokenId: ulid,
  secretHash,
  nowMs: wallMs,
  peer: peerId,
  peerName: name,
  siteName: name,
  newSite: siteId,
  addresses,
  /** The token of an earlier admission of the joining peer, whose answer that peer never received. */
  repeats: since(REPEATED_JOINS, optional(ulid)),
  deputy,
}

export const ADMISSIONS = {
  /** The first entry of every mesh. `others` found it together with `peer`, in the same site; all are first voters of both groups. */
  found: meshRow({
    mesh: ulid,
    peer: peerId,
    peerName: name,
    site: siteId,
    siteName: name,
    addresses,
    others: optional(list(record({ peer: peerId, peerName: name, addresses }), VOTERS_MAX - 1)),
  })({
    by: {
      role: 'itself',
      allows: ({ peer, others = [] }, { from }) => peer === from || others.some((each) => each.peer === from),
    },
    uncommitted: 'applied',
    apply(state, { others = [], site, ...command }) {
      if (state.mesh !== '')
        return failed({ code: 'STALE', what: { say: 'mesh' }, expected: { say: 'none' }, found: state.mesh })
      state.mesh = command.mesh
      state.founder = command.peer
      state.sites = including(state.sites, { id: site, name: command.siteName, founder: command.peer })
      if (others.length > 0) state.others = others.map(({ peer }) => peer)
      for (const each of [command, ...others])
        state.peers = including(state.peers, {
          id: each.peer,
          name: each.peerName,
          site,
          addresses: each.addresses,
        })
      return ok(undefined)
    },
  }),

  /** Creates a join token. The peer `issuer` accepts joining peers while the token is open. */
  'token-create': meshRow({
    id: ulid,
    secretHash,
    siteName: text(63, 0),
    expiresMs: wallMs,
    nowMs: wallMs,
    issuer: peerId,
    /** Whether used, expired and revoked tokens may be deleted when the limit on tokens (TOKENS_MAX) is reached. */
    makesRoom: since(ENDED_TOKENS, optional(boolean)),
    /** Whether the token admits an operator instead of a peer. */
    operator: since(OPERATORS, optional(boolean)),
    rights,
    ...tokenTerms,
    /** Set if the peer that the token admits is a spare, which replaces a host of the token's site. */
    spare: since(UNATTENDED, optional(record(spareFields))),
  })({
    by: itself('issuer'),
    uncommitted: 'applied',
    apply(state, { nowMs, makesRoom = false, operator = false, spare, ...made }, { level }) {
      // A peer that is behind the log still takes requests from an operator who has been removed.
      if (exceedsSponsor(state, made, level)) return failed({ code: 'OPERATOR_UNKNOWN' })
      for (const token of Object.values(state.tokens)) {
        // A token is kept for a day after it expires, so that a peer that still uses it learns why it is refused.
        if (token.expiresMs + 86_400_000 < nowMs) delete state.tokens[token.id]
      }
      const max = made.deputies === undefined ? TOKENS_MAX : SHELF_TOKENS_MAX
      const alike = (): Token[] =>
        Object.values(state.tokens).filter((token) => !token.deputies === !made.deputies)
      if (makesRoom) for (const { id } of endedBeyond(alike(), nowMs, max - 1)) delete state.tokens[id]
      if (alike().length >= max) {
        const firstMs = Math.min(...alike().map((token) => token.expiresMs))
        const retryAfterMs = makesRoom ? Math.max(0, firstMs - nowMs) : 86_400_000
        return failed({ code: 'RATE_LIMITED', what: { say: 'join-tokens' }, retryAfterMs })
      }
      if (spare !== undefined) {
        if (state.sites[replaceable(state, spare.host, level)?.site ?? '']?.name !== made.siteName)
          return failed({ code: 'NOT_FOUND', what: 'peer', name: spare.host })
        if (!hasRoomForSpare(state)) return failed(tooMany('spares'))
        state.spares = { ...state.spares, [made.id]: { id: made.id, ...spare } }
      }
      state.tokens[made.id] = { ...made, state: 'open', usedBy: '', ...(operator && { operator }) }
      return ok(undefined)
    },
  }),

  'token-revoke': meshRow({ id: ulid })({
    by: OPERATOR,
    uncommitted: 'dropped',
    apply({ tokens }, { id }) {
      const token = tokens[id]
      if (token === undefined) return failed({ code: 'NOT_FOUND', what: 'token', name: id })
      if (token.state === 'open') token.state = 'revoked'
      return ok(undefined)
    },
  }),

  /**
   * Deletes the record of a spare host. `peer` is the spare that has finished replacing its host. Without `peer`, the
   * spare's join token must be unused, and is revoked.
   */
  'spare-end': meshRow({ id: ulid, peer: optional(peerId), dropped })({
    level: UNATTENDED,
    by: OPERATOR,
    uncommitted: 'applied',
    apply({ removed, spares = {}, tokens }, { dropped: lost, id, peer }) {
      if (spares[id]?.peer !== peer)
        return failed({ code: 'STALE', what: 'the spare', expected: 'unchanged', found: 'changed' })
      const host = removed?.[spares[id]?.host ?? '']
      if (host !== undefined && lost !== undefined) host.dropped = lost
      delete spares[id]
      if (tokens[id]?.state === 'open') tokens[id].state = 'revoked'
      return ok(undefined)
    },
  }),

  /** Admits a peer to the mesh. If no site is named `siteName`, that site is created with the id `newSite`. */
  admit: meshRow(admitFields)({ by: ISSUER, uncommitted: 'applied', apply: admit }),
}

/**
 * Returns the ended tokens to delete so that at most `room` tokens are left. Revoked tokens go first, then tokens that
 * have expired by the client's clock. Used tokens go last, because a peer that has lost the answer to its admission
 * asks again with its token. Among equals the oldest goes first, by id.
 */
function endedBeyond(all: readonly Token[], nowMs: number, room: number): Token[] {
  const rank = ({ state }: Token): number => (state === 'revoked' ? 0 : state === 'open' ? 1 : 2)
  const ended = all
    .filter(({ expiresMs, state }) => expiresMs < nowMs || state !== 'open')
    .toSorted((a, b) => rank(a) - rank(b) || (a.id < b.id ? -1 : 1))
  return ended.slice(0, Math.max(0, all.length - room))
}

function admit(state: MeshState, command: Admit, { level }: At): Outcome<Admission> {
  const { peer, peerName, siteName } = command
  const token = state.tokens[command.tokenId]
  const refuse = (why: 'unknown' | 'used' | 'expired' | 'revoked' | 'site' | 'not-new'): Outcome<Admission> =>
    failed({ code: 'TOKEN_REFUSED', why })

  if (token === undefined || token.secretHash !== command.secretHash || token.operator === true)
    return refuse('unknown')
  // An admitted peer may ask again because it has lost the answer, with the same token or with another token.
  const known = state.peers[peer]
  const earlier = state.tokens[command.repeats ?? '']
  const founds = earlier?.usedBy === peer && earlier.founds === true
  const again = (self: NonNullable<typeof known>): Outcome<Admission> =>
    ok({ site: self.site, founder: founds || foundsGroup(state, self), mesh: state.mesh })
  if (token.state === 'used' && token.usedBy === peer && known !== undefined) return again(known)
  if (token.state !== 'open') return refuse(token.state)
  if (exceedsSponsor(state, token, level)) return refuse('revoked')
  if (known !== undefined && earlier?.usedBy === peer) {
    if (command.nowMs > token.expiresMs) return refuse('expired')
    if (token.siteName !== '' && token.siteName !== state.sites[known.site]?.name) return refuse('site')
    Object.assign(token, { state: 'used', usedBy: peer }, founds && { founds })
    return again(known)
  }
  // A peer that is already in the mesh is refused, because joining again would quarantine its log of this mesh, which
  // may be the only copy.
  if (known !== undefined) {
    return failed({
      code: 'ILLEGAL_STATE',
      vm: known.name,
      state: { say: 'peer-of-mesh' },
      wanted: { say: 'joined-again' },
    })
  }
  if (command.nowMs > token.expiresMs) return refuse('expired')
  if (token.siteName !== '' && token.siteName !== siteName) return refuse('site')
  if (state.spares?.[token.id] !== undefined) return admitSpare(state, command, token, level)
  if (Object.keys(state.peers).length >= PEERS_MAX) return failed(tooMany({ say: 'peers' }))

  const site = siteNamed(state, siteName)
  const isForLimited = token.limited ?? state.newSites !== undefined
  // A token for a site with limited rights must not admit a peer to just any existing site: the joining peer chooses
  // the site's name, and would get that site's rights.
  if (
    site !== undefined &&
    isForLimited &&
    (token.siteName === '' || (token.limited === true && !site.limits))
  )
    return refuse('not-new')
  // The joining peer may hold VMs of a removed site. They belong to that site's id, which only this peer can bring
  // back.
  const own = removedSiteOf(state, peer)
  const newSite = own ?? command.newSite
  if (site !== undefined && own !== undefined)
    return failed({ code: 'NAME_TAKEN', what: 'site', name: siteName })
  if (site === undefined) {
    if (Object.keys(state.sites).length >= SITES_MAX) return failed(tooMany({ say: 'sites' }))
    if (state.sites[newSite] !== undefined) {
      return failed({
        code: 'STALE',
        what: { say: 'site-id' },
        expected: { say: 'new-one' },
        found: newSite,
      })
    }
    const limits = foundsLimited(state, token, level) && { limits: limitsOfNewSite(state) }
    state.sites = including(state.sites, { id: newSite, name: siteName, founder: peer, ...limits })
  } else if (hasPeer(state, site.id, (each) => each.name === peerName && each.id !== peer)) {
    return failed({ code: 'NAME_TAKEN', what: 'peer', name: `${siteName}/${peerName}` })
  } else if (!hasPeer(state, site.id) && state.removed?.[peer]?.site !== site.id) {
    // The site has no peers, so its log is lost or elsewhere. A peer that never belonged to it must not start a second
    // group under the same name, so it waits for the mesh's leader to recover the log, as a spare does.
    if (level < WAYS_BACK)
      return failed({
        code: 'ILLEGAL_STATE',
        vm: { say: 'site', name: siteName },
        state: { say: 'without-peers' },
        wanted: { say: 'joined-by-stranger' },
      })
    if (!hasRoomForSpare(state)) return failed(tooMany('spares'))
    const spare = { id: token.id, host: site.founder, labels: {}, vms: 0, anew: [], peer, isPlain: true }
    state.spares = { ...state.spares, [token.id]: spare }
    inherit(state, predecessorOf(state, site.id, peerName), peer, command.nowMs)
  }
  const siteOfPeer = site?.id ?? newSite
  token.state = 'used'
  token.usedBy = peer
  if (state.removed !== undefined) delete state.removed[peer]
  endEstate(state, peer)
  const origin = level >= SITE_RIGHTS && originOf(command, token, level)
  const admitted = { id: peer, name: peerName, site: siteOfPeer, addresses: command.addresses, ...origin }
  state.peers = including(state.peers, admitted)
  const founder = foundsGroup(state, admitted)
  if (founder && level >= REPEATED_JOINS) token.founds = true
  return ok({ site: siteOfPeer, founder, mesh: state.mesh })
}

/** Returns the host whose heir the first host of an emptied site is: its namesake, or else the last one that left an estate. */
function predecessorOf({ estates, removed = {} }: MeshState, site: string, peerName: string): string {
  const former = Object.values(removed)
    .filter((each) => each.site === site && estates?.[each.id] !== undefined)
    .toSorted((a, b) => b.atMs - a.atMs || (a.id < b.id ? -1 : 1))
  return (former.find((each) => each.name === peerName) ?? former[0])?.id ?? ''
}

const originOf = ({ deputy: via, nowMs }: Admit, token: Token, level: number) => ({
  admitted: {
    by: sponsorOf(token),
    atMs: nowMs,
    ...(via && { deputy: via }),
    ...(token.sponsor !== undefined && level >= WAYS_BACK && { issuer: token.issuer }),
  },
})

const hasRoomForSpare = ({ spares = {} }: MeshState): boolean => Object.keys(spares).length < SPARES_MAX

/**
 * Admits a spare in place of a host. A spare founds no group, even as the only peer of its site, because the site's log
 * comes from a log copy.
 */
function admitSpare(state: MeshState, command: Admit, token: Token, level: number): Outcome<Admission> {
  const { addresses: at, nowMs: atMs, peer: id, peerName } = command
  const spare = state.spares?.[token.id]
  const host = replaceable(state, spare?.host ?? '', level)
  const issuer = state.peers[token.issuer]
  // The host that the spare is to replace is missing if another spare has already replaced it.
  if (spare === undefined || host === undefined || issuer === undefined)
    return failed({ code: 'TOKEN_REFUSED', why: 'revoked' })
  if (hasPeer(state, host.site, (each) => each.name === peerName && each !== host))
    return failed({ code: 'NAME_TAKEN', what: 'peer', name: `${token.siteName}/${peerName}` })
  if (level >= PROTECTED_SITES) park(state, host.id)
  if ('orphans' in host) Object.assign(host, { isReplaced: true, orphans: Math.max(host.orphans, spare.vms) })
  else remove(state, host.id, { atMs, orphans: spare.vms, by: issuer.id, isReplaced: true }, level)
  for (const each of Object.values(state.tokens))
    if (each.issuer === host.id && each.state === 'open') each.state = 'revoked'
  Object.assign(token, { state: 'used', usedBy: id })
  spare.peer = id
  inherit(state, host.id, id, atMs)
  delete state.removed?.[id]
  endEstate(state, id)
  const origin = { ...originOf(command, token, level), spareFrom: issuer.site }
  state.peers = including(state.peers, { id, name: peerName, site: host.site, addresses: at, ...origin })
  return ok({ site: host.site, founder: false, mesh: state.mesh })
}

/**
 * Whether a peer either has the log of its site's group, or founds the group. That is so for the only peer of a site,
 * unless it has taken the place of other hosts.
 */
const foundsGroup = (state: MeshState, { id, site, spareFrom }: MeshState['peers'][string]): boolean =>
  spareFrom === undefined &&
  !Object.values(state.spares ?? {}).some(({ isPlain, peer }) => isPlain && peer === id) &&
  !hasPeer(state, site, (each) => each.id !== id)

/** Whether a site has a matching peer. Every peer runs this at every admission, so it allocates nothing. */
function hasPeer(
  { peers }: MeshState,
  site: string,
  matches: (peer: MeshState['peers'][string]) => boolean = () => true,
): boolean {
  for (const id in peers) {
    const peer = peers[id]
    if (peer?.site === site && matches(peer)) return true
  }
  return false
}

const tooMany = (what: Words) => ({ code: 'RATE_LIMITED', what, retryAfterMs: 0 }) as const
