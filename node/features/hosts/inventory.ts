/**
 * What a peer of any site holds. Its site's log has one half (node/state/inventory.ts), and the peer itself the other (sole-copies.ts).
 *
 * Invariant: a half that nobody could confirm is marked as such, and never taken for empty.
 */
import { LAST_COPIES } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, ok } from '../../../protocols/outcome.ts'
import { orAfter, until } from '../../base/tasks.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { VmView } from '../../rpc/views.ts'
import { siteGroupOf } from '../../state/genesis.ts'
import { heldBy } from '../../state/inventory.ts'
import { derived } from '../../state/mesh-index.ts'
import { isWitness, type SiteVm } from '../../state/site.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import type { FoundPeer } from '../../toolkit/lookup.ts'
import { caughtUp, withCurrent } from '../../toolkit/old/logs.ts'
import { askSite } from '../../toolkit/old/ask-site.ts'
import { withAllVmsCb } from '../vms/all-vms.ts'
import { isHostLost, showVms } from '../vms/list.ts'
import { findDueCb, handOverCb, type Left, type Occasion } from './hand-over.ts'
import { namesOf } from './sole-copies.ts'

export type Listed = {
  /** On the peer, or on their way to it. */
  readonly vms: readonly string[]
  /** The free ones that it keeps. */
  readonly volumes: readonly string[]
  /** Data of lost hosts and VMs, which no drain takes away. */
  readonly remains: readonly string[]
  /** Unless the site has `confirmed` them, these are what was seen last. */
  readonly site: 'confirmed' | 'leaderless' | 'silent'
}

/** Names in one answer. */
export const NAMED_MAX = 256
export const ASK_MS = 2_000
/** Leaves time for the answer to arrive within ASK_MS. */
const ANSWER_MS = 1_000
/** The peer asks its neighbours for their images first. */
const STORED_MS = 20_000
/** The result of a hand-over is for the command that waits for it. A later one has to look again. */
const RESULT_MS = 5_000

type Run = { readonly occasion: Occasion; end?: { readonly left: Left[]; readonly atMs: number } }
const handOverAt = derived((_context: Context): { run?: Run | undefined } => ({}))

export const INVENTORY = {
  'peer.lives'(context, { params: { name }, done }) {
    const answer = (isCurrent = false): void => done(ok({ ...byLog(context, name), isCurrent }))
    const read = orAfter(context.ports.clock, ANSWER_MS, answer, answer)
    caughtUp(context, 'site', (outcome) => read(outcome.ok))
  },

  'peer.stores'(context, { params, done }) {
    if (params.handOver !== undefined) return followHandOver(context, params.handOver, done)
    findDueCb(context, 'removal', (copies) => done(ok({ copies: namesOf(copies).slice(0, NAMED_MAX) })))
  },
} satisfies HandlersCb

export function findListed(context: Context, peer: FoundPeer, done: (listed: Listed) => void): void {
  const { agreement, config } = context
  const end: Done<Answer<'peer.lives'>> = (told) => {
    const { isCurrent = told.ok, remains = [], vms = [], volumes = [] } = told.ok ? told.value : {}
    const seen = isCurrent ? { vms: [], volumes: [] } : lastSeen(context, peer)
    const coming = Object.values(agreement.mesh.state.moves).filter(
      ({ host, state }) => host === peer.id && state === 'intended',
    )
    const otherwise = told.ok ? 'leaderless' : 'silent'
    done({
      vms: [...new Set([...vms, ...seen.vms, ...coming.map(({ name }) => name)])].toSorted(),
      volumes: [...new Set([...volumes, ...seen.volumes])],
      remains,
      site: isCurrent ? 'confirmed' : otherwise,
    })
  }
  const site = { id: peer.siteId, name: peer.site }
  if (site.id !== config.identity.site)
    return askSite(context, site, ['peer.lives', { name: peer.id }], end, {
      about: peer.id,
      timeoutMs: ASK_MS,
    })
  caughtUp(context, 'site', (read) => end(ok({ ...byLog(context, peer.id), isCurrent: read.ok })))
}

/** Undefined for a peer that cannot tell: it is out of reach, or of an older version. */
export function findStored(
  { config, observation, rpc }: Context,
  peer: PeerId,
  params: Params<'peer.stores'>,
  done: Done<Answer<'peer.stores'> | undefined>,
): void {
  if (peer !== config.identity.peer && !observation.liveness.reaches(peer)) return done(ok(undefined))
  const answered: typeof done = (told) =>
    done(!told.ok && told.failure.code === 'UNSUPPORTED' ? ok(undefined) : told)
  rpc.call(peer, 'peer.stores', params, answered, { timeoutMs: STORED_MS })
}

/** The VMs of this site whose host is lost, and whose newest reachable data is their synchronous copy on `standby`. */
export const strandedAt = (context: Context, standby: PeerId): SiteVm[] =>
  heldBy(context.agreement.site.state, standby).copies.filter(
    ({ host, pair }) => pair?.copy !== undefined && isHostLost(context, host),
  )

function byLog(context: Context, host: PeerId): Answer<'peer.lives'> {
  const { arriving, lostVolumes, vms, volumes } = heldBy(context.agreement.site.state, host)
  const remains = [
    ...strandedAt(context, host).map(({ name }) => `the synchronous copy of ${name}`),
    ...lostVolumes.map((name) => `the lost volume ${name}`),
  ]
  return {
    vms: [...vms, ...arriving].map(({ name }) => name).toSorted(),
    volumes: volumes.slice(0, NAMED_MAX),
    remains: remains.slice(0, NAMED_MAX),
  }
}

/** From the site's last digest, and from this peer's copy of its log. A host that has joined a site without a leader knows nothing. */
function lastSeen(context: Context, { id, site }: FoundPeer): Pick<Listed, 'vms' | 'volumes'> {
  const copy = context.copies.get(siteGroupOf({ siteName: site }))
  const { vms = [], volumes = [] } = copy ? heldBy(copy.state, id) : {}
  const published = showVms(context).filter(({ hostId }) => hostId === id)
  return { vms: [...vms, ...published].map(({ name }) => name), volumes }
}

/** Begins a hand-over unless one is in progress. It goes on without the asker, for as long as this peer is drained. */
function followHandOver(context: Context, occasion: Occasion, done: Done<Answer<'peer.stores'>>): void {
  const { agreement, config, ports } = context
  const { peer: self } = config.identity
  const state = handOverAt(context)
  if (ports.clock.nowMs() - (state.run?.end?.atMs ?? Infinity) > RESULT_MS) state.run = undefined
  const run: Run = state.run ?? { occasion }
  if (state.run === undefined) {
    state.run = run
    const goesOn = (): boolean => context.isReady() && agreement.mesh.state.peers[self]?.draining === true
    withCurrent(context, ['mesh'], () =>
      handOverCb(context, occasion, goesOn, (left) =>
        withAllVmsCb(context, () => (run.end = { left, atMs: ports.clock.nowMs() })),
      ),
    )
  }
  const answer = (end: Run['end']): void => {
    if (end !== undefined && state.run === run) state.run = undefined
    if (end === undefined || run.occasion !== occasion) return done(ok({ copies: [], isBusy: true }))
    const why = whyStillNeeded(context, occasion, end.left)
    done(ok({ copies: namesOf(end.left).slice(0, NAMED_MAX), ...(why && { why }) }))
  }
  until(ports.clock, ANSWER_MS, () => run.end, answer)
}

/** Why this peer cannot leave with the copies that no host has taken. Undefined if a warning is enough. */
function whyStillNeeded(context: Context, occasion: Occasion, left: readonly Left[]): string | undefined {
  const { level, state } = context.agreement.site
  const { peer: self } = context.config.identity
  // A site's catalog of images ends with its last host.
  const isLast = Object.values(state.hosts).every((host) => host.id === self || isWitness(host))
  // An older peer takes images only from a host that goes to sleep.
  const mayLoseImages = isLast || (occasion === 'removal' && level < LAST_COPIES)
  const intact = new Set(
    showVms(context)
      .filter((vm) => vm.hostId !== self && hasItsDisks(vm))
      .map(({ id }) => id),
  )
  return left.find(({ kind, what }) => {
    if (kind === 'replica' && what !== undefined && 'point' in what) return !intact.has(what.point.vm)
    return kind !== 'image' || !mayLoseImages
  })?.why
}

/** In any other state the VM's host may still be fetching its disks from a replica, as after a failover. */
const hasItsDisks = ({ deleting, hostState, lacksDisks, stale, state }: VmView): boolean =>
  hostState === 'alive' &&
  !stale &&
  !deleting &&
  lacksDisks === undefined &&
  ['running', 'paused', 'asleep', 'stopped'].includes(state)
