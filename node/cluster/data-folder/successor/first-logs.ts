/**
 * Makes the logs with which a successor starts, from the logs that its callers have sent. The successor becomes the
 * only host of a trusted site, and the only voter of that site and of the mesh. The functions are pure.
 */
import type { Dice } from '../../../../protocols/clock.ts'
import { nextGeneration, partsOf } from '../../../../protocols/epoch.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { NOBODY } from '../../../../protocols/raft/configuration.ts'
import { newEnvelope } from '../../../../protocols/raft/envelope.ts'
import type { Claim } from '../../../../protocols/successor/messages.ts'
import { initialOps } from '../../../../storage/raft-log.ts'
import { type Identity, knownPeerOp } from '../../../../storage/records.ts'
import type { Op } from '../../../../storage/store.ts'
import { listed } from '../../../base/text.ts'
import { MESH_GROUP, siteGroupOf } from '../../../state/genesis.ts'
import { remove } from '../../../state/mesh-commands/peers.ts'
import { setLimits } from '../../../state/mesh-commands/site-rights.ts'
import { including, type MeshState, peersOfSite, siteNamed } from '../../../state/mesh.ts'
import { fullName } from '../../../state/peer-names.ts'
import { openIn } from '../../../state/queue.ts'
import { isTrusted, NO_GRANTS } from '../../../state/access/site-rights.ts'
import { emptySite, type SiteState } from '../../../state/site.ts'
import { FORMAT } from '../open.ts'
import { firstLogAfter, type SurvivingLog } from '../recover.ts'
import type { CallerLogs, SentLog, Version } from './caller-logs.ts'
import {
  factsOf,
  holdersOf,
  inOrderOfTrust,
  newestLogFirst,
  type OtherLog,
  otherLogs,
  shortId,
  silentSites,
} from './review.ts'

/** The new peer, and the owner's corrections of the callers' logs. */
export type SuccessorOrder = {
  readonly peer: PeerId
  readonly peerName: string
  readonly siteName: string
  readonly addresses: readonly string[]
  /** The public recovery key. */
  readonly key: string
  /** The caller whose log is taken, by its site, `site/name` or the end of its id. */
  readonly from?: string | undefined
  /** The sites that lose all rights at other sites. */
  readonly limit: readonly string[]
  /** The peers and operators that are removed. */
  readonly without: readonly string[]
}

/** What the owner confirms. The command also prints it as JSON, so its field names must not change. */
export type Succession = {
  readonly mesh: string
  readonly site: string
  readonly peer: string
  /** The callers that have sent the chosen log. */
  readonly from: readonly string[]
  /** The sites that have not called. */
  readonly silent: readonly string[]
  /** Who has which rights after the recovery. */
  readonly facts: readonly string[]
  readonly others: readonly OtherLog[]
  readonly removed: readonly string[]
  /** The number of VMs in the site's log, or null if no trusted caller has a copy of that log. */
  readonly vms: number | null
  /** The number of queued commands that are dropped. */
  readonly queued: number
}

export type SuccessorPlan = {
  readonly view: Succession
  readonly identity: Identity
  /** The claim that the recovery key has to sign, for the purpose `recovery`. */
  readonly claim: Claim
  /** Returns the records with which the successor starts. */
  opsWith(signature: string): Op[]
}

/**
 * The most recoveries by which another caller may be ahead of the chosen log and still follow the new generation. A
 * larger lead is taken for a lie.
 */
const LEAD_MAX = 16

/** @throws GodwitError USAGE or NOT_FOUND for a name in the order that the log does not have. */
export function planSuccessor(
  callers: Pick<CallerLogs, 'siteLogs' | 'versions'>,
  order: SuccessorOrder,
  wallMs: number,
  dice: Dice,
): SuccessorPlan {
  const { addresses, key, peer, peerName, siteName } = order
  const versions = inOrderOfTrust(callers.versions())
  const chosen = choose(versions, order.from)
  const state = structuredClone(chosen.state)
  const ended = order.without.map((typed) => memberNamed(state, typed))
  for (const name of order.limit) setLimits(state, siteIn(state, name).id, NO_GRANTS)
  const site = lostSiteIn(state, siteName)
  const lostHosts = peersOfSite(state, site.id)
  const removed = [...lostHosts, ...ended].map(
    (id) => fullName(state, id) ?? state.operators?.[id]?.name ?? id,
  )
  for (const id of ended) remove(state, id, { atMs: wallMs, orphans: 0, by: peer })

  const [copy] = [...callers.siteLogs]
    .flatMap(([caller, sent]) => (caller in state.peers && isTrusted(state, caller) ? sent : []))
    .toSorted(newestLogFirst)
  const vms = Object.values((copy?.log.envelope.state as SiteState | undefined)?.vms ?? {})
  state.sites = including(state.sites, site)
  state.peers = including(state.peers, { id: peer, name: peerName, site: site.id, addresses: [...addresses] })
  const identity = {
    format: FORMAT,
    mesh: state.mesh,
    peer,
    peerName,
    site: site.id,
    siteName,
    founds: false,
  }
  // The site's log begins while the lost hosts are still its peers, so that a host which turns up presents its VMs.
  const ofSite = opsOf(siteGroupOf(identity), identity, copy?.log ?? emptyLog(), { mesh: state }, dice)
  for (const id of lostHosts)
    remove(state, id, { atMs: wallMs, orphans: vms.filter(({ host }) => host === id).length, by: peer })

  const queued = openIn(state).length
  // A caller could have invented these records, and each would act without another command of the owner.
  delete state.queue
  delete state.spares
  state.recoveryKey = state.recoveryKey?.key === key ? state.recoveryKey : { key, by: peer, atMs: wallMs }
  const generation = nextGeneration(highestGeneration(chosen, versions), dice)
  return {
    view: {
      mesh: state.mesh,
      site: siteName,
      peer: peerName,
      from: holdersOf(chosen),
      silent: silentSites(chosen, versions, siteName),
      facts: factsOf(state),
      others: otherLogs(chosen, versions),
      removed,
      vms: copy === undefined ? null : vms.length,
      queued,
    },
    identity,
    claim: { mesh: state.mesh, generation, peer },
    opsWith(signature) {
      state.successor = { generation, peer, signature }
      const log = { ...chosen.log, envelope: { ...chosen.log.envelope, state } }
      return [
        ...Object.values(state.peers).map((each) => knownPeerOp(each.id, each.addresses)),
        ...opsOf(MESH_GROUP, identity, log, { mesh: state, generation }, dice),
        ...ofSite,
      ]
    },
  }
}

function choose(versions: readonly Version[], from: string | undefined): Version {
  const isNamed = ({ holders, state }: Version): boolean =>
    holders.some((peer) => {
      const name = fullName(state, peer) ?? ''
      return [name, name.split('/')[0], shortId(peer), peer].includes(from)
    })
  const [first, second] = from === undefined ? versions.slice(0, 1) : versions.filter(isNamed)
  if (first === undefined)
    refuse({ code: 'NOT_FOUND', what: 'caller', name: from ?? '', check: 'the same command with --dry-run' })
  if (second !== undefined)
    refuse({
      code: 'AMBIGUOUS',
      what: 'caller',
      name: from ?? '',
      choices: [first, second].flatMap(holdersOf).slice(0, 8),
    })
  return first
}

const siteIn = (mesh: MeshState, name: string): MeshState['sites'][string] =>
  siteNamed(mesh, name) ??
  refuse({ code: 'NOT_FOUND', what: 'site', name, check: 'the same command with --dry-run' })

/** Finds the site that the successor takes over. A mistyped name must not found a site and leave the lost one trusted. */
function lostSiteIn(mesh: MeshState, name: string): MeshState['sites'][string] {
  const site = siteNamed(mesh, name)
  if (site !== undefined && site.limits === undefined) return site
  const trusted = Object.values(mesh.sites).flatMap((each) => (each.limits ? [] : each.name))
  return refuse({
    code: 'USAGE',
    why: site === undefined ? `the mesh has no site named ${name}` : `site ${name} is limited`,
    next: `--site with the name of the lost trusted site: ${listed(trusted.toSorted())}`,
  })
}

/** Finds a peer by `site/name`, an operator by name, or either by the end of its id. */
function memberNamed(mesh: MeshState, typed: string): PeerId {
  const found = [...Object.keys(mesh.peers), ...Object.keys(mesh.operators ?? {})].filter((id) =>
    [fullName(mesh, id) ?? mesh.operators?.[id]?.name, shortId(id), id].includes(typed),
  )
  if (found.length > 1)
    refuse({ code: 'AMBIGUOUS', what: 'peer or operator', name: typed, choices: found.slice(0, 8) })
  return (
    found[0] ??
    refuse({
      code: 'NOT_FOUND',
      what: 'peer or operator',
      name: typed,
      check: 'the same command with --dry-run',
    })
  )
}

function highestGeneration(chosen: SentLog, all: readonly SentLog[]): number {
  const ordinalMax = partsOf(chosen.generation).ordinal + LEAD_MAX
  return Math.max(
    ...all.flatMap(({ generation }) => (partsOf(generation).ordinal <= ordinalMax ? generation : [])),
  )
}

const emptyLog = (): SurvivingLog => ({
  owner: undefined,
  index: 0,
  term: 0,
  configuration: NOBODY,
  envelope: newEnvelope(emptySite()),
})

function opsOf(
  group: string,
  identity: Identity,
  log: SurvivingLog,
  terms: { readonly mesh: MeshState; readonly generation?: number },
  dice: Dice,
): Op[] {
  const { first, owner } = firstLogAfter(group, identity, log, { floor: 0, from: undefined, ...terms }, dice)
  return initialOps(group, owner, first)
}
