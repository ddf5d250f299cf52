/**
 * The state machine of the mesh's group. `applyMesh` is total and deterministic: the same commands in the same order
 * give the same state on every peer, and a command that cannot be carried out answers with a failure and changes
 * nothing.
 */
import { compareEpochs, compareHomes, nextHome } from '../../protocols/epoch.ts'
import type { Failure } from '../../protocols/errors.ts'
import { FEATURE_LEVEL, MOVES_ACROSS_RECOVERIES, REPEATED_JOINS } from '../../protocols/features.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { PEERS_MAX, REMOVED_MAX, SITES_MAX, TOKENS_MAX } from '../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { heard as heardWhy, type Words } from '../../protocols/phrases.ts'
import type { Machine } from '../../protocols/raft/envelope.ts'
import { withheldText } from '../vm/withheld-user-data.ts'
import { register } from './generations.ts'
import {
  emptyMesh,
  homeOf,
  meshCommand,
  type MeshCommand,
  type MeshMove,
  meshState,
  type MeshState,
  siteNamed,
  takenEpoch,
} from './mesh.ts'
import { staleOffer } from './move-offers.ts'
import { admitOperator, removeOperator } from './operators.ts'
import { generationOf, heard, isUncertain } from './recovery.ts'
import { answeredAt, reasonAt } from './refusals.ts'
import { createViewerToken, revokeViewerToken } from './viewer-tokens.ts'
import { refusesSiteRemoval, removedSiteOf } from './site-removal.ts'

export type Admission = { site: string; founder: boolean; mesh: string }

/** Carries out one command. `admit` answers an Admission, all others nothing. */
export const applyMesh = (
  state: MeshState,
  command: MeshCommand,
  level: number = FEATURE_LEVEL,
): Outcome<Admission | undefined> => answeredAt(apply(state, command, level), level)

export const MESH: Machine<MeshState, MeshCommand> = {
  empty: emptyMesh,
  state: meshState,
  command: meshCommand,
  apply: applyMesh,
}

/** Long: one case for each command. */
function apply(state: MeshState, command: MeshCommand, level: number): Outcome<Admission | undefined> {
  if (state.mesh === '' && command.kind !== 'found') {
    return failed({ code: 'PROPOSAL_DROPPED', group: 'mesh', why: { say: 'mesh-not-founded' } })
  }
  switch (command.kind) {
    case 'found': {
      if (state.mesh !== '')
        return failed({
          code: 'STALE',
          what: { say: 'mesh' },
          expected: { say: 'none' },
          found: state.mesh,
        })
      state.mesh = command.mesh
      state.founder = command.peer
      state.sites = including(state.sites, {
        id: command.site,
        name: command.siteName,
        founder: command.peer,
      })
      const { others = [] } = command
      if (others.length > 0) state.others = others.map(({ peer }) => peer)
      for (const { peer, peerName, addresses } of [command, ...others])
        state.peers = including(state.peers, { id: peer, name: peerName, site: command.site, addresses })
      return ok(undefined)
    }
    case 'token-create':
      return createToken(state, command)
    case 'token-revoke': {
      const token = state.tokens[command.id]
      if (token === undefined) return failed({ code: 'NOT_FOUND', what: 'token', name: command.id })
      if (token.state === 'open') token.state = 'revoked'
      return ok(undefined)
    }
    case 'admit':
      return admit(state, command, level)
    case 'peer-update': {
      const peer = state.peers[command.peer]
      if (peer === undefined) return failed({ code: 'NOT_ADMITTED', peer: command.peer })
      state.peers = including(state.peers, { ...peer, addresses: command.addresses })
      return ok(undefined)
    }
    case 'move-intend':
      return intend(state, command)
    case 'move-take': {
      const move = state.moves[command.vm]
      // Repeated by the same host, which may not have had its answer.
      if (move?.m === command.m && move.state === 'taken' && move.host === command.host) return ok(undefined)
      if (move?.m !== command.m || move.state !== 'intended') return failed(cancelled(command.vm, move))
      if (move.host !== command.host) {
        return failed({ code: 'NOT_GRANTED', vm: move.name, why: { say: 'other-host-named' } })
      }
      const stale = staleOffer(state, move, command)
      if (stale !== undefined) return failed(stale)
      // That generation gives the epoch: the present one may have given the same epoch to another host.
      if (command.offered !== undefined && command.offered > 0) move.generation = command.offered
      move.state = 'taken'
      move.disks = command.disks
      move.wanted = command.wanted ?? move.wanted
      state.homes[command.vm] = { site: move.to, epoch: takenEpoch(move) }
      return ok(undefined)
    }
    case 'move-cancel':
      return cancel(state, command)
    case 'move-wish': {
      const { m, vm, wanted, kill, atMs } = command
      const move = state.moves[vm]
      if (move === undefined || (move.m === m && move.state !== 'taken')) return failed(cancelled(vm, move))
      if (move.wish?.m !== m) move.wish = { m, wanted, kill, atMs }
      return ok(undefined)
    }
    case 'vm-deleted':
      return forget(state, command)
    case 'vm-withhold': {
      const move = state.moves[command.vm]
      if (move?.state === 'taken') move.spec = withheldText(move.spec)
      return ok(undefined)
    }
    case 'peer-drain': {
      const peer = state.peers[command.peer]
      if (peer === undefined) return failed({ code: 'NOT_ADMITTED', peer: command.peer })
      const { draining: _, ...undrained } = peer
      state.peers = including(state.peers, command.draining ? { ...peer, draining: true } : undrained)
      return ok(undefined)
    }
    case 'peer-remove':
      return remove(state, command)
    case 'site-remove': {
      const failure = refusesSiteRemoval(state, command.site, command.force)
      if (failure !== undefined) return failed(failure)
      state.sites = without(state.sites, command.site)
      // A host that brings the site back registers its generation again.
      if (state.generations !== undefined) delete state.generations[command.site]
      return ok(undefined)
    }
    case 'present-grant':
      present(state, command, level)
      return ok(undefined)
    case 'presented':
      heard(state, command.peer, command.generation)
      return ok(undefined)
    case 'site-generation':
      return register(state, command)
    case 'viewer-token-create':
      return createViewerToken(state, command)
    case 'viewer-token-revoke':
      return revokeViewerToken(state, command.id)
    case 'operator-admit':
      return admitOperator(state, command)
    case 'operator-remove':
      return removeOperator(state, command.operator)
  }
}

/** VMs that a refused removal names; the group keeps the answer. */
const COMING_NAMED = 32

/** Ends the admission. Grants and homes stay, and a host that has not presented its grants still has to. */
function remove(state: MeshState, command: MeshCommand & { kind: 'peer-remove' }): Outcome<undefined> {
  const { peer: id, nowMs: atMs, orphans, by, revokes = false, idle = false } = command
  const peer = state.peers[id]
  // Repeated: the first removal stands.
  if (peer === undefined) return state.removed?.[id] === undefined ? failed(unknownPeer(id)) : ok(undefined)
  if (Object.keys(state.peers).length === 1) {
    return failed({
      code: 'ILLEGAL_STATE',
      vm: peer.name,
      state: { say: 'last-peer' },
      wanted: { say: 'removed' },
    })
  }
  const coming = Object.values(state.moves).filter(({ host, state: at }) => host === id && at === 'intended')
  if (idle && coming.length > 0) {
    const vms = coming.map(({ name: each }) => each).toSorted()
    return failed({ code: 'PEER_IN_USE', peer: peer.name, vms: vms.slice(0, COMING_NAMED) })
  }
  state.peers = without(state.peers, id)
  for (const token of Object.values(state.tokens))
    if (revokes && token.issuer === id && token.state === 'open') token.state = 'revoked'
  const removed = Object.values(state.removed ?? {}).toSorted((a, b) => b.atMs - a.atMs)
  state.removed = Object.fromEntries(removed.slice(0, REMOVED_MAX - 1).map((each) => [each.id, each]))
  state.removed[id] = { id, name: peer.name, site: peer.site, atMs, orphans, ...(by !== undefined && { by }) }
  return ok(undefined)
}

/** After a recovery: a grant proves a take that the log has lost. The higher home wins. */
function present(state: MeshState, command: MeshCommand & { kind: 'present-grant' }, level: number): void {
  const { peer, vm, epoch: held, disks: captured } = command
  const site = state.peers[peer]?.site
  if (command.generation !== generationOf(state) || site === undefined) return
  if (compareHomes(held, homeOf(state, vm).epoch) <= 0) return
  state.homes[vm] = { site, epoch: held }
  const move = state.moves[vm]
  if (move === undefined || compareHomes(move.epoch, held) >= 0) return
  if (move.state !== 'intended') return
  // The peer took this move, or a later one that the log has lost. Either way it is over.
  if (move.host === peer) {
    Object.assign(move, { state: 'taken', disks: captured })
    // A generation of this log that gave way had the take: `takenEpoch` must give the epoch of the grant.
    if (level >= MOVES_ACROSS_RECOVERIES && held[0] > 0) move.generation = held[0]
  } else Object.assign(move, { state: 'cancelled', why: reasonAt({ say: 'later-move' }, level), spec: '' })
}

function createToken(state: MeshState, command: MeshCommand & { kind: 'token-create' }): Outcome<undefined> {
  const {
    id,
    secretHash: hash,
    siteName,
    expiresMs,
    nowMs,
    issuer,
    makesRoom = false,
    operator = false,
  } = command
  for (const token of Object.values(state.tokens)) {
    // Kept for a day after the end, so that a peer that still uses the token learns why it is refused.
    if (token.expiresMs + 86_400_000 < nowMs) delete state.tokens[token.id]
  }
  if (makesRoom) forgetEnded(state.tokens, nowMs, TOKENS_MAX - 1)
  if (Object.keys(state.tokens).length >= TOKENS_MAX) {
    const firstMs = Math.min(...Object.values(state.tokens).map((token) => token.expiresMs))
    const retryAfterMs = makesRoom ? Math.max(0, firstMs - nowMs) : 86_400_000
    return failed({ code: 'RATE_LIMITED', what: { say: 'join-tokens' }, retryAfterMs })
  }
  const token = { id, secretHash: hash, siteName, expiresMs, issuer, state: 'open', usedBy: '' } as const
  state.tokens[id] = { ...token, ...(operator && { operator }) }
  return ok(undefined)
}

/**
 * Deletes ended tokens until `room` are left. Revoked ones go first, then expired ones by the clock of the client, then
 * used ones, because a peer that has lost the answer to its admission asks again with its token. Among equals the
 * oldest goes first, by id.
 */
function forgetEnded(tokens: MeshState['tokens'], nowMs: number, room: number): void {
  const all = Object.values(tokens)
  const rank = ({ state }: (typeof all)[number]): number =>
    state === 'revoked' ? 0 : state === 'open' ? 1 : 2
  const ended = all
    .filter(({ expiresMs, state }) => expiresMs < nowMs || state !== 'open')
    .toSorted((a, b) => rank(a) - rank(b) || (a.id < b.id ? -1 : 1))
  for (const { id } of ended.slice(0, Math.max(0, all.length - room))) delete tokens[id]
}

function admit(
  state: MeshState,
  command: MeshCommand & { kind: 'admit' },
  level: number,
): Outcome<Admission> {
  const { peer, peerName, siteName } = command
  const token = state.tokens[command.tokenId]
  const refuse = (why: 'unknown' | 'used' | 'expired' | 'revoked' | 'site'): Outcome<Admission> =>
    failed({ code: 'TOKEN_REFUSED', why })

  if (token === undefined || token.secretHash !== command.secretHash || token.operator === true)
    return refuse('unknown')
  // The peer asks again because it has lost the answer: with the same token, or with another one.
  const known = state.peers[peer]
  const earlier = state.tokens[command.repeats ?? '']
  const founds = earlier?.usedBy === peer && earlier.founds === true
  const again = (self: NonNullable<typeof known>): Outcome<Admission> =>
    ok({ site: self.site, founder: founds || isAlone(state, self), mesh: state.mesh })
  if (token.state === 'used' && token.usedBy === peer && known !== undefined) return again(known)
  if (token.state !== 'open') return refuse(token.state)
  if (known !== undefined && earlier?.usedBy === peer) {
    if (command.nowMs > token.expiresMs) return refuse('expired')
    if (token.siteName !== '' && token.siteName !== state.sites[known.site]?.name) return refuse('site')
    Object.assign(token, { state: 'used', usedBy: peer }, founds && { founds })
    return again(known)
  }
  // Joining again would quarantine its log of this mesh, which may be the only one.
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
  if (Object.keys(state.peers).length >= PEERS_MAX) return failed(tooMany({ say: 'peers' }))

  const site = siteNamed(state, siteName)
  // It may hold VMs of a removed site. They belong to the id of that site, which only this peer can bring back.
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
    state.sites = including(state.sites, { id: newSite, name: siteName, founder: peer })
  } else if (hasPeer(state, site.id, ({ id, name }) => name === peerName && id !== peer)) {
    return failed({ code: 'NAME_TAKEN', what: 'peer', name: `${siteName}/${peerName}` })
  } else if (!hasPeer(state, site.id) && state.removed?.[peer]?.site !== site.id) {
    // The log of the site's group is lost or elsewhere. A stranger would start a second group under the same name.
    return failed({
      code: 'ILLEGAL_STATE',
      vm: { say: 'site', name: siteName },
      state: { say: 'without-peers' },
      wanted: { say: 'joined-by-stranger' },
    })
  }
  const siteOfPeer = site?.id ?? newSite
  token.state = 'used'
  token.usedBy = peer
  if (state.removed !== undefined) delete state.removed[peer]
  const admitted = { id: peer, name: peerName, site: siteOfPeer, addresses: command.addresses }
  state.peers = including(state.peers, admitted)
  const founder = isAlone(state, admitted)
  if (founder && level >= REPEATED_JOINS) token.founds = true
  return ok({ site: siteOfPeer, founder, mesh: state.mesh })
}

/** The only peer of a site has the log of its group, or founds the group. */
const isAlone = (state: MeshState, { id, site }: { id: PeerId; site: string }): boolean =>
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

function intend(state: MeshState, command: MeshCommand & { kind: 'move-intend' }): Outcome<undefined> {
  const { kind: _, ...move } = command
  const newest = state.moves[move.vm]
  if (newest?.m === move.m)
    return newest.state === 'intended' ? ok(undefined) : failed(cancelled(move.vm, newest))
  if (newest?.state === 'intended')
    return failed({ code: 'BUSY', vm: move.name, by: { say: 'move', m: newest.m } })
  const home = homeOf(state, move.vm)
  if (home.site !== move.from) {
    return failed({
      code: 'STALE',
      what: { say: 'home-of', name: move.name },
      expected: move.from,
      found: home.site,
    })
  }
  if (compareEpochs(move.epoch, home.epoch) < 0) {
    return failed({
      code: 'STALE',
      what: { say: 'epoch-of', name: move.name },
      expected: move.epoch.join('.'),
      found: home.epoch.join('.'),
    })
  }
  if (state.peers[move.host]?.site !== move.to) return failed({ code: 'NOT_ADMITTED', peer: move.host })
  const current = generationOf(state)
  state.moves[move.vm] = {
    ...move,
    state: 'intended',
    why: '',
    disks: [],
    ...(current > 0 && { generation: current }),
  }
  return ok(undefined)
}

/** Ok: the move is not taken, and never will be under that epoch. MOVE_TAKEN: the take came first. */
function cancel(
  state: MeshState,
  { m, vm, epoch: under, why, force = false, host, ...said }: MeshCommand & { kind: 'move-cancel' },
): Outcome<undefined> {
  const move = state.moves[vm]
  if (move?.m === m && move.state === 'taken')
    return failed({ code: 'MOVE_TAKEN', vm: move.name, by: move.host })
  // Only the newest move of a VM is kept. An older one that was taken shows in a higher home.
  const home = homeOf(state, vm)
  if (move?.m !== m && compareHomes(home.epoch, under) > 0)
    return failed({ code: 'MOVE_TAKEN', vm, by: home.site })
  const known = move?.m === m ? move : undefined
  const destination = known?.host ?? host
  if (known?.state !== 'cancelled' && isUncertain(state, said, destination)) {
    if (force) {
      // The new epoch is above any that a lost take gave, so that copy of the VM ends as soon as its host hears of this
      // one.
      state.homes[vm] = { site: home.site, epoch: nextHome(home.epoch, generationOf(state)), unsafe: true }
      if (known !== undefined) Object.assign(known, { state: 'cancelled', why, spec: '' })
      return ok(undefined)
    }
    return failed({ code: 'UNCERTAIN', vm: known?.name ?? vm, group: 'mesh', host: destination ?? '' })
  }
  if (move?.m === m && move.state === 'intended') Object.assign(move, { state: 'cancelled', why, spec: '' })
  return ok(undefined)
}

const unknownPeer = (peer: PeerId): Failure => ({ code: 'NOT_FOUND', what: 'peer', name: peer })
/**
 * Deletes the newest move of a VM that was deleted. The home stays as its tombstone: from it a former home that was cut
 * off learns that its copy is void, and a source that cancels an old move learns that it was taken.
 */
function forget(
  state: MeshState,
  { vm, epoch: under }: MeshCommand & { kind: 'vm-deleted' },
): Outcome<undefined> {
  const move = state.moves[vm]
  if (move === undefined) return ok(undefined)
  if (move.state === 'intended')
    return failed({ code: 'BUSY', vm: move.name, by: { say: 'move', m: move.m } })
  const home = homeOf(state, vm)
  if (compareHomes(under, home.epoch) < 0) {
    return failed({
      code: 'STALE',
      what: { say: 'home-of', name: move.name },
      expected: under.join('.'),
      found: home.epoch.join('.'),
    })
  }
  delete state.moves[vm]
  return ok(undefined)
}

const tooMany = (what: Words): Failure => ({ code: 'RATE_LIMITED', what, retryAfterMs: 0 })

function cancelled(vm: VmId, move: MeshMove | undefined): Failure {
  return {
    code: 'MOVE_CANCELLED',
    vm: move?.name ?? vm,
    why: move?.why ? heardWhy(move.why) : { say: 'over' },
  }
}

type ById<T> = Readonly<Record<string, T>>

const including = <T extends { readonly id: string }>(all: ById<T>, one: T): ById<T> => ({
  ...all,
  [one.id]: one,
})

function without<T>(all: ById<T>, id: string): ById<T> {
  const { [id]: _, ...rest } = all
  return rest
}
