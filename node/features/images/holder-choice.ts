/**
 * Chooses the *holders* of images: the hosts that store a pinned image, or the images of a fleet's revision. The mesh's
 * log lists them as `keepers`. The choice reads only that log and what this peer has heard, and asks no other peer.
 *
 * Invariant: a holder is released only when it has left the mesh, or when enough other hosts have complete copies.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { COPIES_MAX, LOST_MS } from '../../../protocols/limits.ts'
import { compare } from '../../base/collections.ts'
import { DISK_ALARMS } from '../../observation/history/disk-trend.ts'
import { hostState, hostStatus, whyNotServing } from '../../observation/host-status.ts'
import { meteredSites } from '../../state/mesh-index.ts'
import { mayKeepPin, type MeshPin } from '../../state/mesh-pins.ts'
import { refusesVms } from '../../state/mesh.ts'
import { inOrderFor } from '../../state/replica-targets.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import { isWitness } from '../../state/site.ts'
import type { Context } from './context.ts'

/** A pinned image or a fleet's revision, with the copies that it needs and has. */
export type Kept = Pick<MeshPin, 'copies' | 'damaged' | 'image' | 'keepers'> & {
  /** The most holders that the mesh's log can record. */
  readonly holdersMax: number
  /** Returns whether a site, given by id, is trusted with a copy. */
  readonly mayKeep: (site: string) => boolean
  /** Ranks the sites, given by id, that are otherwise equally suitable. The lowest rank is chosen first. */
  readonly rankOf: (site: string) => number
}

/** Describes a pin. The image's own site is chosen first, and limited sites last. */
export const keptPin = ({ agreement: { mesh } }: Context, pin: MeshPin): Kept => ({
  ...pin,
  holdersMax: COPIES_MAX,
  mayKeep: (site) => mayKeepPin(mesh.state, pin, site),
  rankOf: (site) => (site === pin.site ? 0 : 1 + Number(isLimited(mesh.state, site))),
})

/**
 * Returns the hosts that should keep the copies: present holders, and hosts that can fetch a copy now.
 * @param without The hosts that have failed to fetch a copy.
 */
export function chooseHolders(context: Context, kept: Kept, without: readonly PeerId[] = []): PeerId[] {
  const sound = soundHolders(context, kept)
  const sites = new Set(sound.map((host) => siteOf(context, host)))
  // The usual case needs no look at the other hosts, of which a mesh may have thousands.
  if (sites.size >= kept.copies) return pick(context, kept, sound)
  const others = possibleHolders(context, kept).filter(
    (host) => !sound.includes(host) && !without.includes(host) && whyUnable(context, host) === undefined,
  )
  return pick(context, kept, [...sound, ...others])
}

/**
 * Returns the holders to record once the hosts `fetched` have complete copies. Until enough copies are sound no holder
 * is released, because a copy that does not count may be the only intact one.
 */
export function nextHolders(context: Context, kept: Kept, fetched: readonly PeerId[]): PeerId[] {
  const sound = pick(context, kept, [...new Set([...soundHolders(context, kept), ...fetched])])
  return sound.length >= kept.copies ? sound : withPresentHolders(context, kept, sound)
}

/** Adds the recorded holders that are still in the mesh. If the log cannot record them all, damaged copies go first. */
export function withPresentHolders(context: Context, kept: Kept, hosts: readonly PeerId[]): PeerId[] {
  const present = kept.keepers
    .filter((host) => host in context.agreement.mesh.state.peers)
    .toSorted((a, b) => Number(kept.damaged.includes(a)) - Number(kept.damaged.includes(b)))
  return [...new Set([...hosts, ...present])].slice(0, kept.holdersMax)
}

export const soundHolders = (context: Context, kept: Kept): PeerId[] =>
  kept.keepers.filter((host) => whyUnsound(context, kept, host) === undefined)

/**
 * Returns why a holder's copy does not count, in words that follow the holder's name. The copy of a sleeping host
 * counts, and so does that of a host which has been silent for less than LOST_MS.
 */
export function whyUnsound(context: Context, kept: Kept, host: PeerId): string | undefined {
  const state = hostState(context, host)
  // A host that this peer has not heard since its own start stays `unknown`, and never becomes `lost`.
  const unheardMs = state === 'unknown' ? (context.observation.liveness.goneMs(host) ?? 0) : 0
  if (!(host in context.agreement.mesh.state.peers)) return 'was removed'
  if (!isPossibleHolder(context, kept, host)) return 'may not hold it'
  if (state === 'lost' || unheardMs >= LOST_MS) return 'is lost'
  return kept.damaged.includes(host) ? 'has a damaged copy' : undefined
}

/** Returns the hosts that may hold a copy, whether or not they answer. */
export const possibleHolders = (context: Context, kept: Kept): PeerId[] =>
  Object.keys(context.agreement.mesh.state.peers).filter((host) => isPossibleHolder(context, kept, host))

/** Returns why a host cannot fetch a copy now, in words that follow its name. */
export function whyUnable(context: Context, host: PeerId): string | undefined {
  const { agreement, budgets, observation } = context
  const site = siteOf(context, host)
  const { hosts, level = 0 } = observation.digest(site)?.digest ?? {}
  const report = hosts?.find(({ id }) => id === host)
  const absence = whyNotServing(context, host) ?? refusesVms(agreement.mesh.state, host)
  if (absence !== '') return absence
  if (report === undefined) return 'has not reported yet'
  if (level < agreement.mesh.level) return 'is at a site that needs an upgrade'
  if (report.writeFault !== undefined) return 'cannot write to its disk'
  if ((report.diskFreeBytes ?? Infinity) < DISK_ALARMS.fullBytes) return 'has a full disk'
  return budgets.spent(site) === undefined ? undefined : 'is at a site whose traffic budget is used up'
}

/** Picks up to `copies` of the hosts, one after the other. */
function pick(context: Context, kept: Kept, hosts: readonly PeerId[]): PeerId[] {
  if (hosts.length <= kept.copies) return [...hosts]
  const { peers, sites } = context.agreement.mesh.state
  const metered = meteredSites(peers)
  const left = inOrderFor(kept.image, hosts).map((id) => ({ id, site: siteOf(context, id) }))
  const picked: typeof left = []
  const copiesAt = (site: string): number => picked.filter((each) => each.site === site).length
  while (picked.length < kept.copies) {
    left.sort(
      (a, b) =>
        copiesAt(a.site) - copiesAt(b.site) ||
        Number(kept.keepers.includes(b.id)) - Number(kept.keepers.includes(a.id)) ||
        Number(hostStatus(context, b.id) === 'serving') - Number(hostStatus(context, a.id) === 'serving') ||
        Number(metered.has(a.site)) - Number(metered.has(b.site)) ||
        kept.rankOf(a.site) - kept.rankOf(b.site) ||
        compare(sites[a.site]?.name ?? '', sites[b.site]?.name ?? ''),
    )
    picked.push(...left.splice(0, 1))
  }
  return picked.map(({ id }) => id)
}

function isPossibleHolder(context: Context, kept: Kept, host: PeerId): boolean {
  const site = siteOf(context, host)
  if (!kept.mayKeep(site)) return false
  return !isWitness(context.observation.digest(site)?.digest.hosts?.find(({ id }) => id === host))
}

const siteOf = ({ agreement }: Context, host: PeerId): string => agreement.mesh.state.peers[host]?.site ?? ''
