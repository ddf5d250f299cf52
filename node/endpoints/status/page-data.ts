/** Collects the data of the status page from the peer. */
import type { Outcome } from '../../../protocols/outcome.ts'
import type { StatusView } from '../../rpc/views.ts'
import type { History, PageData } from './page/data.ts'
import { shownWithSites } from '../../base/text.ts'
import type { Answer, Method } from '../../rpc/operations.ts'
import { eventOf, fleetOf, fleetSiteOf, hostOf, jobOf, linkOf, siteOf, tunnelOf, vmOf } from './page-items.ts'

export type Ask = (method: string, params: object) => Promise<Outcome<unknown>>

/** The number of events that are shown, which is as many as fit beside the map. */
const EVENTS = 12

/** The event codes that the page omits, because they concern Raft or single steps of a move. `godwit events` shows them. */
const DETAILS: ReadonlySet<string> = new Set(['leader-elected', 'leader-changed', 'move-phase', 'vm-held'])
/**
 * The refresh interval of the load history. It is long because the history's newest value changes constantly, and an
 * answer for 300 VMs has 90 KB.
 */
const HISTORY_MS = 10 * 60_000

/** Returns a function that reads the page's data. That function yields undefined while the peer does not answer. */
export function pageReader(ask: Ask): () => Promise<PageData | undefined> {
  const history = historyReader(ask)
  const list = async <M extends Method>(method: M, params: object = {}): Promise<Answer<M>> => {
    const outcome = await ask(method, params)
    return (outcome.ok ? outcome.value : []) as Answer<M>
  }
  return async () => {
    const [status, sites, links, tunnels, fleets, fleetSites, peers, vms, jobs, events] = await Promise.all([
      ask('status', {}),
      list('site.list'),
      list('links'),
      list('tunnel.list'),
      list('fleet.list'),
      list('fleet.sites'),
      list('peer.list'),
      list('vm.list'),
      list('job.list'),
      list('events', { limit: 5 * EVENTS }),
    ])
    if (!status.ok) return undefined
    const { peer, problems, site, survival } = status.value as StatusView
    const nowMs = Date.now()
    const past = history()
    const trouble = events.findLast(({ level }) => level === 'warn' || level === 'error')
    return {
      asOf: new Date(nowMs).toISOString(),
      peer,
      site,
      problems: problems.map(shownWithSites),
      ...(survival && { survival: survival.lines }),
      sites: sites.filter(({ peers }) => peers > 0).map(siteOf),
      links: links.map(linkOf),
      ...(tunnels.length > 0 && { tunnels: tunnels.map(tunnelOf) }),
      ...(fleets.length > 0 && { fleets: fleets.map(fleetOf), fleetSites: fleetSites.map(fleetSiteOf) }),
      hosts: peers.map(hostOf),
      vms: vms.map((vm) => vmOf(vm, nowMs)),
      jobs: jobs
        .filter(
          ({ kind, state }) => state === 'running' && !['drain', 'move-batch', 'rebalance'].includes(kind),
        )
        .map(jobOf),
      events: events
        .filter(({ code }) => !DETAILS.has(code))
        // The page shows an event only once if a peer has repeated it several times in a row.
        .filter(({ peerId, text }, at, all) => all[at + 1]?.text !== text || all[at + 1]?.peerId !== peerId)
        .slice(-EVENTS)
        .toReversed()
        .map(eventOf),
      ...(trouble !== undefined && { lastTrouble: eventOf(trouble) }),
      ...(past !== undefined && { history: past }),
    }
  }
}

/**
 * Returns a function that gives the cached load history and refreshes it in the background. The history comes from all
 * hosts, so no page waits for it.
 */
function historyReader(ask: Ask): () => History | undefined {
  let known: History | undefined
  let askedMs = -Infinity
  const hear = (outcome: Outcome<unknown>): void => {
    if (outcome.ok) known = (outcome.value as { readonly vms: History }).vms
  }
  return () => {
    if (performance.now() - askedMs > HISTORY_MS) {
      askedMs = performance.now()
      void ask('history', {}).then(hear)
    }
    return known
  }
}
