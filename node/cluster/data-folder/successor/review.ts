/**
 * Chooses among the logs that callers have sent to a successor, and describes the chosen log so that the owner can
 * recognise a false one. The functions are pure.
 */
import type { PeerId } from '../../../../protocols/ids.ts'
import { many } from '../../../../protocols/wording/plural.ts'
import { digestOf } from '../../../../protocols/signatures.ts'
import { newestFirst } from '../../../../protocols/raft/newest-log.ts'
import { listed } from '../../../base/text.ts'
import { fleetsOf } from '../../../state/fleets/mesh-fleets.ts'
import { type MeshState, peersOfSite } from '../../../state/mesh.ts'
import { networksOf } from '../../../state/networks.ts'
import { fullName, nameOrId } from '../../../state/peer-names.ts'
import { ALL_RIGHTS, describeRights } from '../../../state/access/rights.ts'
import type { Limits } from '../../../state/access/site-rights.ts'
import type { Version } from './caller-logs.ts'

/** A version of the mesh's log that was not chosen. `has` and `lacks` are the facts in which it differs. */
export type OtherLog = { readonly from: string[]; readonly has: string[]; readonly lacks: string[] }

/** The length of the end of a peer id or hash that tells it from others at a glance. */
const SHORT_LENGTH = 8
/** The time in which every site calls once: its pause of 20 s, a dial that was in progress, and the transfer of its log. */
const LISTEN_MS_MIN = 40_000

/** Orders the versions: the one that most sites have sent comes first, and the newest among equals. */
export const inOrderOfTrust = (versions: readonly Version[]): Version[] =>
  versions.toSorted((a, b) => sitesOf(b).size - sitesOf(a).size || newestLogFirst(a, b))

type Sent = { readonly generation: number; readonly log: { readonly index: number } }

export const newestLogFirst = (a: Sent, b: Sent): number =>
  newestFirst(
    { generation: a.generation, index: a.log.index },
    { generation: b.generation, index: b.log.index },
  )

const sitesOf = ({ holders, state }: Version): Set<string | undefined> =>
  new Set(holders.map((peer) => state.peers[peer]?.site))

/** Names the callers that have sent a version, as that version names them. The end of the id tells an impostor apart. */
export const holdersOf = ({ holders, state }: Version): string[] =>
  holders.map((peer) => `${fullName(state, peer)} (${shortId(peer)})`).toSorted()

export const shortId = (peer: PeerId): string => peer.slice(-SHORT_LENGTH)

/** Returns the sites of a version, other than `siteName`, of which no host has called. */
export function silentSites({ state }: Version, all: readonly Version[], siteName: string): string[] {
  const callers = new Set(all.flatMap(({ holders }) => holders))
  return Object.values(state.sites)
    .filter(({ id, name }) => {
      const hosts = peersOfSite(state, id)
      return name !== siteName && hosts.length > 0 && !hosts.some((peer) => callers.has(peer))
    })
    .map(({ name }) => name)
    .toSorted()
}

/**
 * Whether the successor may stop listening. A liar can call first, with a log whose sites all seem to have called, so
 * the honest sites always get the time for one call.
 */
export const haveAllCalled = (versions: readonly Version[], siteName: string, listenedMs: number): boolean =>
  listenedMs >= LISTEN_MS_MIN &&
  versions.length > 0 &&
  versions.every((each) => silentSites(each, versions, siteName).length === 0)

export function otherLogs(chosen: Version, all: readonly Version[]): OtherLog[] {
  const own = new Set(factsOf(chosen.state))
  return all
    .filter((version) => version !== chosen)
    .map((version) => {
      const theirs = new Set(factsOf(version.state))
      return {
        from: holdersOf(version),
        has: [...theirs.difference(own)],
        lacks: [...own.difference(theirs)],
      }
    })
}

/** Returns a sentence for each fact of the mesh's state that gives somebody a right, or makes a site run something. */
export function factsOf(mesh: MeshState): string[] {
  const siteName = (id: string): string => mesh.sites[id]?.name ?? 'a removed site'
  const hostsAt = (site: string): string[] =>
    peersOfSite(mesh, site).map((peer) => `${nameOrId(mesh, peer)} (${shortId(peer)})`)
  const arrivals = Map.groupBy(Object.entries(mesh.homes), ([, { site }]) => site)
  return [
    ...Object.values(mesh.sites).map(
      ({ id, limits, name }) =>
        `site ${name} is ${rightsText(mesh, limits)}; hosts: ${hostsAt(id).toSorted().join(', ') || 'none'}`,
    ),
    `sites that join later are ${mesh.newSites ? rightsText(mesh, mesh.newSites) : 'limited, unless their token says --trusted'}`,
    ...(mesh.newLimitedSites
      ? [`sites that join with a limited token are ${rightsText(mesh, mesh.newLimitedSites)}`]
      : []),
    ...new Set(
      Object.values(mesh.formerHomes ?? {}).flatMap(({ anchor, isCleared }) => {
        if (anchor === undefined) return []
        const home = siteName(anchor.site)
        const cleared = isCleared ? `, and site return has cleared ${home} for them` : ''
        return `VMs that have left site ${home} had replicas at ${anchor.rule.replicas.join(', ')}${cleared}`
      }),
    ),
    ...Object.values(mesh.operators ?? {}).map(
      ({ id, name, rights = ALL_RIGHTS }) => `operator ${name} (${shortId(id)}) is ${describeRights(rights)}`,
    ),
    ...Object.values(mesh.viewerTokens ?? {}).flatMap(({ id, isRevoked, name }) =>
      isRevoked ? [] : `the token ${name} (${shortId(id)}) may read the status`,
    ),
    ...[...arrivals].map(([site, homes]) => {
      const names = homes.flatMap(([vm]) => mesh.moves[vm]?.name ?? []).toSorted()
      const some = names.length === 0 ? '' : `: ${listed(names)}`
      return `site ${siteName(site)} has received ${many(homes.length, 'VM')} from other sites${some}`
    }),
    ...fleetsOf(mesh).map(
      ({ name, revisions }) =>
        `fleet ${name} is at revision ${revisions.at(-1)?.number ?? 0} (${shortId(digestOf(revisions))})`,
    ),
    ...networksOf(mesh).map(
      (network) =>
        `network ${network.name} has its rules and ways in (${shortId(digestOf({ ...network, blocks: {} }))})`,
    ),
  ].toSorted()
}

function rightsText(mesh: MeshState, limits: Limits | undefined): string {
  if (limits === undefined) return 'TRUSTED'
  return [
    'limited',
    ...limits.grants.map(({ role, site }) => `${role} of ${site}`),
    ...limits.networks.flatMap((id) => (mesh.networks?.[id] ? `on network ${mesh.networks[id].name}` : [])),
  ].join(', ')
}
