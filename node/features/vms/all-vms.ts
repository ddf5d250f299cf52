/**
 * Handles `vm list`, including the VMs that gossip leaves out: a sample names some of a host's VMs and a digest some of
 * a site's (protocols/limits.ts), and the remaining VMs are fetched when an operator lists VMs.
 *
 *   this peer ──vm.page of: host──▶ each host of this site whose sample is truncated
 *             ──vm.page of: site──▶ a peer of each other site whose digest is truncated, which asks its hosts first
 *
 * An answer is cached for MORE_MS. After that, the next list still uses it but refreshes it in the background. Without
 * a usable answer the list waits for up to WAIT_MS.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { PEERS_KEPT_MAX, SITE_VMS_MAX, STALE_MS } from '../../../protocols/limits.ts'
import { attempt, type Branch, parallel, type Routine, spawn, within } from '../../base/routine.ts'
import { reportedVm, type ReportedVm } from '../../rpc/views.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { ask } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { refreshReplicas } from '../../toolkit/fresh-load.ts'
import { showVms, vmViewer } from './list.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The time for which another peer's answer with its list of VMs is cached, which equals the lifetime of a gossiped host
 * sample. An answer with 1,000 VMs has 300 KB.
 */
const MORE_MS = 10_000
/** The time that a list waits for answers: two round trips over a slow link, and one page at 5 Mbit/s. */
const WAIT_MS = 2_000
/** The time that a peer which answers for its site waits for the site's hosts. */
const HOSTS_WAIT_MS = 1_000
/**
 * The limit for the VMs in one page. It is half of what an answer may hold, because names and reasons may need
 * escaping.
 */
const PAGE_LENGTH_MAX = 200 * 1024

type Source = { readonly id: string; readonly of: 'host' | 'site'; readonly peer: PeerId }
/**
 * The fetches of VM lists that are in progress, keyed by the id of the host or site. Concurrent `vm list` requests
 * share them.
 */
const fetchesOf = memory(() => new Map<string, Branch<void>>())

export const VM_LIST = {
  *'vm.list'(context, { params }) {
    if (!params.whole) return showVms(context, params)
    yield* refreshVms(context)
    yield* refreshReplicas(context)
    return showVms(context, params)
  },

  /** Returns one page of the VMs of this host or of this site to another peer, ordered by id. */
  *'vm.page'(context, { params: { of, after } }) {
    if (of === 'site') yield* within(HOSTS_WAIT_MS, refresh(context, cutHosts(context)))
    const { agreement, config } = context
    const listed = Object.values(agreement.site.state.vms)
      .filter(({ id, host }) => id > after && (of === 'site' || host === config.identity.peer))
      .toSorted((a, b) => (a.id < b.id ? -1 : 1))
    const view = vmViewer(context)
    const vms: ReportedVm[] = []
    let length = 0
    for (const vm of listed) {
      const reported = reportedVm.parse(view(vm))
      length += JSON.stringify(reported).length
      if (length > PAGE_LENGTH_MAX) break
      vms.push(reported)
    }
    return { vms, more: vms.length < listed.length }
  },
} satisfies Handlers

/** Waits until `showVms` has the VMs that gossip leaves out, but at most WAIT_MS. */
export function* refreshVms(context: Context): Routine {
  yield* within(WAIT_MS, refresh(context, [...cutHosts(context), ...cutSites(context)]))
}

function cutHosts({ agreement, config, observation }: Context): Source[] {
  const { peer: self, site } = config.identity
  return peersOfSite(agreement.mesh.state, site).flatMap((id) => {
    const sample = id === self ? undefined : observation.sample(id)?.sample
    return sample !== undefined && sample.vmsTotal > sample.vms.length ? [{ id, of: 'host', peer: id }] : []
  })
}

/**
 * Returns the sites whose digest is truncated, each with a peer to ask. The digest's author is preferred, because as
 * the site's leader it has the samples of all hosts.
 */
function cutSites({ agreement, config, observation }: Context): Source[] {
  return Object.keys(agreement.mesh.state.sites).flatMap((id) => {
    const digest = id === config.identity.site ? undefined : observation.digest(id)?.digest
    if (digest === undefined || digest.vmsTotal <= digest.vms.length) return []
    const peers = [digest.author, ...peersOfSite(agreement.mesh.state, id)]
    const peer = peers.find((each) => observation.liveness.reaches(each))
    return peer === undefined ? [] : [{ id, of: 'site', peer }]
  })
}

/**
 * Fetches again the outdated VM lists of other hosts and sites. It waits only for the sources whose last answer is too
 * old to be shown.
 */
function* refresh(context: Context, sources: readonly Source[]): Routine {
  const { observation } = context
  const ageOf = ({ id }: Source): number => observation.moreVms(id)?.ageMs ?? Infinity
  const due = sources.filter((source) => ageOf(source) > MORE_MS).slice(0, PEERS_KEPT_MAX)
  const awaited = due.filter((source) => ageOf(source) > STALE_MS)
  for (const source of due) if (!awaited.includes(source)) yield* spawn(fetchShared(context, source))
  yield* parallel(awaited, (source) => attempt(fetchShared(context, source)))
}

function* fetchShared(context: Context, source: Source): Routine {
  const fetches = fetchesOf(context)
  const fetch = fetches.get(source.id) ?? (yield* spawn(fetchPages(context, source)))
  fetches.set(source.id, fetch)
  try {
    yield* fetch.join()
  } finally {
    if (fetches.get(source.id) === fetch) fetches.delete(source.id)
  }
}

/**
 * Fetches all pages of the VM list from a source, which is a host or a site. If a page fails, the source's previous
 * answer is kept, because that answer is complete.
 */
function* fetchPages(context: Context, { id, of, peer }: Source): Routine {
  const vms: ReportedVm[] = []
  while (vms.length < SITE_VMS_MAX) {
    const page = yield* ask(context, peer, 'vm.page', { of, after: vms.at(-1)?.id ?? '' })
    vms.push(...page.vms)
    if (!page.more || page.vms.length === 0) break
  }
  context.observation.addMoreVms(id, vms)
}
