/**
 * Finds the VMs and data that a peer of any site holds. The log of its site lists one part (node/state/inventory.ts),
 * and only the peer itself knows the other part (sole-copies.ts).
 *
 * Invariant: a part that could not be confirmed is marked as unconfirmed, and never treated as empty.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { attempt, type Routine, within } from '../../base/routine.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { VmView } from '../../rpc/views.ts'
import { siteGroupOf } from '../../state/genesis.ts'
import { heldBy } from '../../state/inventory.ts'
import { isWitness, type SiteVm } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { FollowedWork } from '../../toolkit/followed-work.ts'
import type { FoundPeer } from '../../toolkit/lookup.ts'
import { catchUp, tryToCatchUp } from '../../toolkit/logs.ts'
import { askSite } from '../../toolkit/ask-site.ts'
import { refreshVms } from '../vms/all-vms.ts'
import { showVms } from '../vms/list.ts'
import { findDue, handOver, type Left, type Occasion } from './hand-over.ts'
import { namesOf } from './sole-copies.ts'
import { strandedAt } from '../vms/lost-source.ts'
import type { Context, Handlers } from './context.ts'

export type Listed = {
  /** The VMs that are on the peer, or are moving to it. */
  readonly vms: readonly string[]
  /** The volumes on the peer that no VM holds. */
  readonly volumes: readonly string[]
  /** The data of lost hosts and VMs that is on the peer. A drain does not move this data. */
  readonly remains: readonly string[]
  /**
   * Whether the peer's site has confirmed the lists of the peer's VMs and volumes. If it has not, they show the last
   * known state.
   */
  readonly site: 'confirmed' | 'leaderless' | 'silent'
  readonly labels: Record<string, string> | undefined
}

/** The most names in one list of an answer. */
export const NAMED_MAX = 256
export const ASK_MS = 2_000
/** The longest wait inside a handler. It leaves time for the answer to arrive within ASK_MS. */
const ANSWER_MS = 1_000
/**
 * The timeout of `peer.stores`. It is long, because the peer first asks the other hosts of its site which images they
 * have.
 */
const STORED_MS = 20_000
/**
 * The time for which the result of handing this peer's only copies of data over to other peers is kept for the command
 * that waits for it. A later command starts a new hand-over.
 */
const RESULT_MS = 5_000

type HandedOver = { readonly occasion: Occasion; readonly left: Left[] }

const handOversAt = memory(
  ({ bugs, ports }: Context) =>
    new FollowedWork<HandedOver>(ports.clock, bugs.runner('the hand-over of sole copies'), {
      waitMs: ANSWER_MS,
      freshMs: RESULT_MS,
      isTakenOnce: true,
      max: 1,
    }),
)

export const INVENTORY = {
  *'peer.lives'(context, { params }) {
    const read = yield* within(ANSWER_MS, attempt(catchUp(context, 'site')))
    return { ...byLog(context, params.name), isCurrent: read?.ok === true }
  },

  *'peer.stores'(context, { params }) {
    if (params.handOver !== undefined) return yield* followHandOver(context, params.handOver)
    return { copies: namesOf(yield* findDue(context, 'removal')).slice(0, NAMED_MAX) }
  },
} satisfies Handlers

export function* findListed(context: Context, peer: FoundPeer): Routine<Listed> {
  const read = yield* attempt(readSiteLog(context, peer))
  const { isCurrent = read.ok, remains = [], vms = [], volumes = [] } = read.ok ? read.value : {}
  const seen = isCurrent ? { vms: [], volumes: [] } : lastSeen(context, peer)
  const coming = Object.values(context.agreement.mesh.state.moves).filter(
    ({ host, state }) => host === peer.id && state === 'intended',
  )
  const copy = context.copies.get(siteGroupOf({ siteName: peer.site }))
  const otherwise = read.ok ? 'leaderless' : 'silent'
  return {
    vms: [...new Set([...vms, ...seen.vms, ...coming.map(({ name }) => name)])].toSorted(),
    volumes: [...new Set([...volumes, ...seen.volumes])],
    remains,
    site: isCurrent ? 'confirmed' : otherwise,
    labels: (read.ok ? read.value.labels : undefined) ?? copy?.state.hosts[peer.id]?.labels,
  }
}

function* readSiteLog(context: Context, peer: FoundPeer): Routine<Answer<'peer.lives'>> {
  const site = { id: peer.siteId, name: peer.site }
  const terms = { about: peer.id, timeoutMs: ASK_MS }
  if (site.id !== context.config.identity.site)
    return yield* askSite(context, site, 'peer.lives', { name: peer.id }, terms)
  const read = yield* attempt(catchUp(context, 'site'))
  return { ...byLog(context, peer.id), isCurrent: read.ok }
}

/** Asks a peer for the data that only it stores. Returns `undefined` if the peer is unreachable. */
export function* findStored(
  context: Context,
  peer: PeerId,
  params: Params<'peer.stores'>,
): Routine<Answer<'peer.stores'> | undefined> {
  if (peer !== context.config.identity.peer && !context.observation.liveness.reaches(peer)) return undefined
  return yield* ask(context, peer, 'peer.stores', params, { timeoutMs: STORED_MS })
}

function byLog(context: Context, host: PeerId): Answer<'peer.lives'> {
  const { arriving, lostVolumes, vms, volumes } = heldBy(context.agreement.site.state, host)
  const remains = [
    ...strandedAt(context, host).map(({ name }) => `the synchronous copy of ${name}`),
    ...lostVolumes.map((name) => `the lost volume ${name}`),
    ...takenWhileSilent(context, host).map(({ name }) => `the earlier disks and snapshots of ${name}`),
  ]
  const { labels } = context.agreement.site.state.hosts[host] ?? {}
  return {
    ...(labels && { labels }),
    vms: [...vms, ...arriving].map(({ name }) => name).toSorted(),
    volumes: volumes.slice(0, NAMED_MAX),
    remains: remains.slice(0, NAMED_MAX),
  }
}

/**
 * Returns the VMs that have failed over from an unreachable host, which cannot hand over the disks and snapshots that
 * they left there.
 */
function takenWhileSilent({ agreement, config, observation }: Context, host: PeerId): SiteVm[] {
  const { hosts, vms } = agreement.site.state
  const name = hosts[host]?.name
  if (name === undefined || host === config.identity.peer || observation.liveness.reaches(host)) return []
  return Object.values(vms).filter(({ origin }) => origin?.takeover?.from.split('/').at(-1) === name)
}

/**
 * Returns a peer's VMs and volumes according to its site's last digest and the local copy of the site's log. The site's
 * own answer is not enough, because a host that joined a leaderless site knows nothing.
 */
function lastSeen(context: Context, { id, site }: FoundPeer): Pick<Listed, 'vms' | 'volumes'> {
  const copy = context.copies.get(siteGroupOf({ siteName: site }))
  const { vms = [], volumes = [] } = copy ? heldBy(copy.state, id) : {}
  const published = showVms(context).filter(({ hostId }) => hostId === id)
  return { vms: [...vms, ...published].map(({ name }) => name), volumes }
}

/**
 * Starts the hand-over of the data that only this peer stores, unless a hand-over is in progress, and reports its
 * state. The hand-over outlives the request, and continues for as long as this peer is drained.
 */
function* followHandOver(context: Context, occasion: Occasion): Routine<Answer<'peer.stores'>> {
  const { peer: self } = context.config.identity
  // The occasion is not the subject, because a hand-over for another occasion must end before the next one begins.
  const end = yield* handOversAt(context).follow(self, self, () => handOverWhileDrained(context, occasion))
  if (end?.occasion !== occasion) return { copies: [], isBusy: true }
  const { left } = end
  const why = whyStillNeeded(context, left)
  return { copies: namesOf(left).slice(0, NAMED_MAX), ...(why && { why }) }
}

function* handOverWhileDrained(context: Context, occasion: Occasion): Routine<HandedOver> {
  const { agreement, config } = context
  const { peer: self } = config.identity
  const goesOn = (): boolean => context.isReady() && agreement.mesh.state.peers[self]?.draining === true
  yield* tryToCatchUp(context, 'mesh')
  const left = yield* handOver(context, occasion, goesOn)
  yield* refreshVms(context)
  return { occasion, left }
}

/**
 * Returns why this peer cannot leave while it has sole copies that no host has taken, or `undefined` if a warning is
 * enough.
 */
function whyStillNeeded(context: Context, left: readonly Left[]): string | undefined {
  const { state } = context.agreement.site
  const { peer: self } = context.config.identity
  // The last host of a site need not hand over images, because the site's image catalog ends with that host.
  const isLast = Object.values(state.hosts).every((host) => host.id === self || isWitness(host))
  const intact = new Set(
    showVms(context)
      .filter((vm) => vm.hostId !== self && hasItsDisks(vm))
      .map(({ id }) => id),
  )
  return left.find(({ kind, what }) => {
    if (kind === 'replica' && what !== undefined && 'point' in what) return !intact.has(what.point.vm)
    return kind !== 'image' || !isLast
  })?.why
}

/**
 * Returns whether a VM's host certainly has its disks. In states other than those listed, the host may still be
 * fetching them from a replica, as after a failover.
 */
const hasItsDisks = ({ deleting, hostState, incomplete, lacksDisks, stale, state }: VmView): boolean =>
  hostState === 'alive' &&
  !stale &&
  !deleting &&
  lacksDisks === undefined &&
  incomplete === undefined &&
  ['running', 'paused', 'asleep', 'stopped'].includes(state)
