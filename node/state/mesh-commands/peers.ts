/** Commands that change or remove admitted peers and sites. */
import {
  FEATURE_LEVEL,
  MOVES_ACROSS_RECOVERIES,
  OWNED_FACTS,
  QUIET,
  REMOVED_TOKENS,
  REMOVERS,
  SAFE_DEFAULTS,
  SITE_REMOVALS,
  SITE_RIGHTS,
  PLACEMENT,
  PROTECTED_SITES,
  FLEETS,
  TRANSITIONS,
  WAYS_BACK,
} from '../../../protocols/features.ts'
import { givenUpFields, signers } from '../access/signers.ts'
import { peerId, siteId } from '../../../protocols/ids.ts'
import { FORMER_SIGNERS_MS, REMOVED_MAX, SIGNERS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { boolean, integer, optional, since } from '../../../protocols/shape.ts'
import { meshRow } from '../commands.ts'
import {
  addresses,
  budget,
  formerLabels,
  including,
  type MeshState,
  metered,
  wallMs,
  without,
  sleep,
} from '../mesh.ts'
import { itself, OPERATOR } from '../access/proposers.ts'
import { endEstate, endUnclaimed, park } from '../estates.ts'
import { networksOf } from '../networks.ts'
import { isKeyOf, noteDeparture, sponsorOf, withAdmitted } from '../access/sponsors.ts'
import { closeEntry } from './network-access.ts'
import { cancelMovesFrom, refusesSiteRemoval } from '../site-removal.ts'

/** The most VMs that a refused removal names. The list is bounded because the group stores the answer. */
const COMING_NAMED = 32

export const PEERS = {
  'peer-update': meshRow({
    peer: peerId,
    addresses,
    metered,
    budget,
    signers,
    /** The time from which dropped signers expire, by most peers' clocks. The replicated clock lags in an idle group. */
    nowMs: since(OWNED_FACTS, optional(wallMs)),
  })({
    by: itself('peer'),
    uncommitted: 'applied',
    apply(state, command, at) {
      const peer = state.peers[command.peer]
      if (peer === undefined) return failed({ code: 'NOT_ADMITTED', peer: command.peer })
      const { metered: _, budget: __, signers: named = [], ...kept } = peer
      const dropped = named.filter((key) => !command.signers?.includes(key))
      if (dropped.length > 0 && at.level >= SITE_RIGHTS) {
        const { nowMs = at.nowMs } = command
        const { keys = [], untilMs = 0 } = peer.formerSigners ?? {}
        const all = new Set([...(nowMs <= untilMs ? keys : []), ...dropped])
        kept.formerSigners = {
          keys: [...all].slice(0, SIGNERS_MAX),
          untilMs: Math.floor(nowMs) + FORMER_SIGNERS_MS,
        }
      }
      state.peers = including(state.peers, {
        ...kept,
        addresses: command.addresses,
        ...(command.metered === true && { metered: true }),
        ...(command.budget && { budget: command.budget }),
        ...(command.signers && { signers: command.signers }),
      })
      return ok(undefined)
    },
  }),

  /** A draining peer gets no votes and no VMs, and its votes go to other peers. */
  'peer-drain': meshRow({ peer: peerId, draining: boolean })({
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, command) {
      const peer = state.peers[command.peer]
      if (peer === undefined) return failed({ code: 'NOT_ADMITTED', peer: command.peer })
      const { draining: _, ...undrained } = peer
      state.peers = including(state.peers, command.draining ? { ...peer, draining: true } : undrained)
      return ok(undefined)
    },
  }),

  /** Copies a peer's sleep state from its site's log into the mesh's log, so that other sites know it. */
  'peer-sleep': meshRow({ peer: peerId, sleep })({
    level: PLACEMENT,
    by: { role: 'home', allows: ({ peer }, { mesh, site }) => mesh.peers[peer]?.site === site },
    uncommitted: 'applied',
    apply(state, command) {
      const peer = state.peers[command.peer]
      if (peer === undefined) return failed({ code: 'NOT_ADMITTED', peer: command.peer })
      const { sleep: _, ...awake } = peer
      state.peers = including(state.peers, { ...awake, ...(command.sleep && { sleep: command.sleep }) })
      return ok(undefined)
    },
  }),

  /**
   * Removes a peer from the mesh. Grants and the VMs' home sites stay, and a host that has not presented its grants
   * after a recovery still has to. `orphans` is the number of VMs on the peer, and `by` is the peer at which the
   * operator gave the command.
   */
  'peer-remove': meshRow({
    peer: peerId,
    nowMs: wallMs,
    orphans: integer(0, 2 ** 20),
    by: since(REMOVERS, optional(peerId)),
    /** Whether to also revoke the open tokens that the peer has issued. */
    revokes: since(REMOVED_TOKENS, optional(boolean)),
    /** Whether to refuse the removal while a VM is moving to the peer. */
    idle: since(MOVES_ACROSS_RECOVERIES, optional(boolean)),
    /**
     * The time at which the peer was stolen. The peers, operators and tokens that it has admitted since then are
     * removed too, even if the peer itself was removed before.
     */
    stolenMs: since(SITE_RIGHTS, optional(wallMs)),
    labels: formerLabels,
    /** Whether a spare has replaced the peer, in entries that a recovery has lost (../lost-removals.ts). */
    isReplaced: since(SAFE_DEFAULTS, optional(boolean)),
  })({
    by: { role: 'operator', allows: ({ by }, { from }) => (by ?? from) === from },
    uncommitted: 'dropped',
    apply(
      state,
      { peer: id, nowMs: atMs, orphans, by, revokes = false, idle = false, stolenMs, labels, isReplaced },
      { level },
    ) {
      const peer = state.peers[id]
      if (peer === undefined) {
        if (state.removed?.[id] === undefined) return failed({ code: 'NOT_FOUND', what: 'peer', name: id })
        // A repeated removal succeeds, and leaves the record of the first removal unchanged.
        if (stolenMs === undefined || level < WAYS_BACK) return ok(undefined)
      } else if (Object.keys(state.peers).length === 1) {
        return failed({
          code: 'ILLEGAL_STATE',
          vm: peer.name,
          state: { say: 'last-peer' },
          wanted: { say: 'removed' },
        })
      }
      const coming = Object.values(state.moves).filter(
        ({ host, state: at }) => host === id && at === 'intended',
      )
      if (peer !== undefined && idle && coming.length > 0) {
        const vms = coming.map(({ name }) => name).toSorted()
        return failed({ code: 'PEER_IN_USE', peer: peer.name, vms: vms.slice(0, COMING_NAMED) })
      }
      const ended = stolenMs === undefined ? new Set([id]) : withAdmitted(state, id, stolenMs, level)
      // The requesting peer is not removed along with the stolen peer, so the mesh keeps at least one peer.
      if (by !== id) ended.delete(by ?? '')
      // Only a removal by force leaves an estate, because a host that leaves in order has no heir.
      if (idle && peer !== undefined) endEstate(state, id)
      else if (level >= PROTECTED_SITES) park(state, id)
      for (const each of ended)
        remove(
          state,
          each,
          {
            atMs,
            orphans: each === id ? orphans : 0,
            ...(by !== undefined && { by }),
            ...(each === id && labels && { labels }),
            ...(each === id && isReplaced && { isReplaced }),
          },
          level,
        )
      const record = state.removed?.[id]
      if (record !== undefined && stolenMs !== undefined && level >= WAYS_BACK) record.isStolen = true
      if (stolenMs !== undefined && isKeyOf(state, ended, stolenMs)) delete state.recoveryKey
      const isOfEnded = (token: { issuer: string }): boolean =>
        ended.has(token.issuer) || ended.has(sponsorOf(token))
      for (const token of Object.values(state.tokens).filter(isOfEnded)) {
        const hasDeputy = stolenMs === undefined && token.deputies?.some((each) => state.peers[each])
        if (revokes && token.state === 'open' && !hasDeputy) token.state = 'revoked'
      }
      for (const token of Object.values(state.viewerTokens ?? {}).filter(isOfEnded))
        if (stolenMs !== undefined) token.isRevoked = true
      return ok(undefined)
    },
  }),

  /** Lets a site's bulk data exceed its budget until `untilMs`. 0 ends the permission. */
  'site-overdraw': meshRow({ site: siteId, untilMs: wallMs })({
    level: QUIET,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, command) {
      const site = state.sites[command.site]
      if (site === undefined) return failed({ code: 'NOT_FOUND', what: 'site', name: command.site })
      state.sites = including(state.sites, { ...site, overdrawsUntilMs: command.untilMs })
      return ok(undefined)
    },
  }),

  /** Gives up a lost site that demands signed requests, so that `vm-recover` may take its VMs, or only `vm`, until `untilMs`. */
  'site-give-up': meshRow({ site: siteId, ...givenUpFields })({
    level: FLEETS,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, { site: id, to, untilMs, vm }) {
      const site = state.sites[id]
      if (site === undefined) return failed({ code: 'NOT_FOUND', what: 'site', name: id })
      state.sites = including(state.sites, { ...site, givenUp: { to, untilMs, ...(vm && { vm }) } })
      return ok(undefined)
    },
  }),

  /** Removes a site. With `force` it does so even while removed peers of the site hold VMs, which are given up. */
  'site-remove': meshRow({ site: siteId, force: optional(boolean) })({
    level: SITE_REMOVALS,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, command, { level }) {
      const failure = refusesSiteRemoval(state, command.site, command.force)
      if (failure !== undefined) return failed(failure)
      const lost = Object.values(state.removed ?? {}).filter(
        ({ orphans, site }) => site === command.site && orphans > 0,
      )
      const lostSite = state.sites[command.site]?.name
      if (level >= PROTECTED_SITES && lostSite !== undefined)
        for (const host of lost) state.removed = { ...state.removed, [host.id]: { ...host, lostSite } }
      state.sites = without(state.sites, command.site)
      endUnclaimed(state)
      if (level >= TRANSITIONS) cancelMovesFrom(state, command.site)
      // The generation of the site's group can be forgotten, because a host that brings the site back registers it
      // again.
      if (state.generations !== undefined) delete state.generations[command.site]
      return ok(undefined)
    },
  }),
}

/** Removes the peer or the operator with this id from the mesh's state. */
export function remove(
  state: MeshState,
  id: string,
  terms: Omit<NonNullable<MeshState['removed']>[string], 'id' | 'name' | 'site'>,
  level = FEATURE_LEVEL,
): void {
  const peer = state.peers[id]
  if (peer !== undefined || state.operators?.[id] !== undefined) noteDeparture(state, id, level)
  if (peer === undefined) return void delete state.operators?.[id]
  state.peers = without(state.peers, id)
  for (const network of networksOf(state)) closeEntry(network, id)
  const removed = Object.values(state.removed ?? {}).toSorted((a, b) => b.atMs - a.atMs)
  state.removed = Object.fromEntries(removed.slice(0, REMOVED_MAX - 1).map((each) => [each.id, each]))
  state.removed[id] = { id, name: peer.name, site: peer.site, ...terms }
  endUnclaimed(state)
}
