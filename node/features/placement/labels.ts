/** Handles `peer label`: changes the labels of a host in its site's log. The host need not answer. */
import { LABELS_MAX, PROPOSE_MS } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { findingBreaches } from '../../placement/breaches.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { relabelled } from '../../state/site-commands/hosts.ts'
import type { SiteState } from '../../state/site.ts'
import { fellowsOf } from '../../state/ties.ts'
import { askSite } from '../../toolkit/ask-site.ts'
import { changeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { findPeer, type FoundPeer } from '../../toolkit/lookup.ts'
import { hostsWithoutLoad } from './reachable-hosts.ts'
import { warningOf } from './rule-checks.ts'
import { runSearch } from './search.ts'
import type { Context, Handlers } from './context.ts'

/** The most warnings about VMs in one answer. */
const WARNINGS_MAX = 64

export const HOST_LABELS = {
  *'peer.label'(context, { params }) {
    const { name, remove, set } = params
    const { peer: self, site } = context.config.identity
    if ([...Object.keys(set), ...remove].includes('no-vote'))
      refuse({ code: 'USAGE', why: 'a peer reads no-vote from its configuration alone, at its start' })
    const peer = must(findPeer(context, name === 'self' ? self : name))
    if (peer.siteId === site) return yield* label(context, peer, params)
    const terms = { timeoutMs: 2 * PROPOSE_MS, check: `godwit peer label ${peer.site}/${peer.name}` }
    const itsSite = { id: peer.siteId, name: peer.site }
    return yield* askSite(context, itsSite, 'peer.label', { ...params, name: peer.id }, terms)
  },
} satisfies Handlers

function* label(
  context: Context,
  { id, name, site }: FoundPeer,
  params: Params<'peer.label'>,
): Routine<Answer<'peer.label'>> {
  const { agreement } = context
  const { dryRun, remove, set } = params
  yield* tryToCatchUp(context, 'site')
  const host = agreement.site.state.hosts[id]
  if (host === undefined) refuse({ code: 'NOT_FOUND', what: 'host', name })
  if (Object.keys(set).length + remove.length === 0)
    return { id, name, site, labels: host.labels, warnings: [] }
  const labels = relabelled(host.labels, params)
  if (Object.keys(labels).length > LABELS_MAX)
    refuse({ code: 'USAGE', why: `a host has at most ${LABELS_MAX} labels` })
  const unknown = remove
    .filter((key) => !Object.hasOwn(host.labels, key))
    .map((key) => `${name} has no label ${key}`)
  const broken = yield* runSearch(newBreaches(context, { ...host, labels }))
  yield* changeSite(context, { kind: 'host-label', host: id, set, remove }, dryRun)
  // This peer catches up, because the operator's next command reads the labels from its copy of the log.
  if (!dryRun) yield* tryToCatchUp(context, 'site')
  return { id, name, site, labels, warnings: [...unknown, ...broken].slice(0, WARNINGS_MAX) }
}

/**
 * Returns a warning for each placement rule that a host's new labels would break. Only the host's VMs and the members
 * of their groups can be affected.
 */
function* newBreaches(context: Context, changed: SiteState['hosts'][string]): Generator<void, string[]> {
  const { state } = context.agreement.site
  const all = Object.values(state.vms)
  const hosts = hostsWithoutLoad(context)
  const own = all.filter(({ host }) => host === changed.id)
  const vms = [...new Set([...own, ...fellowsOf(own, all)])]
  const before = new Set((yield* findingBreaches(vms, hosts)).map(warningOf))
  const then = hostsWithoutLoad(context, undefined, {
    ...state,
    hosts: { ...state.hosts, [changed.id]: changed },
  })
  return (yield* findingBreaches(vms, then)).map(warningOf).filter((text) => !before.has(text))
}
