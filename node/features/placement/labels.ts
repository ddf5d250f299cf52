/** `peer label`: changes the labels of a host in its site's log. The host need not answer. */
import { PLACEMENT } from '../../../protocols/features.ts'
import { LABELS_MAX, PROPOSE_MS } from '../../../protocols/limits.ts'
import { failed, must, ok } from '../../../protocols/outcome.ts'
import { findingBreaches } from '../../placement/breaches.ts'
import { inSlices } from '../../placement/slices.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { relabelled } from '../../state/site-commands/hosts.ts'
import type { SiteState } from '../../state/site.ts'
import { fellowsOf } from '../../state/ties.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { findPeer, type FoundPeer } from '../../toolkit/lookup.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { askSite } from '../../toolkit/old/ask-site.ts'
import { hostsWithoutLoad } from './reachable-hosts.ts'
import { warningOf } from './rule-checks.ts'

/** VMs in one answer. */
const WARNINGS_MAX = 64

export const HOST_LABELS = {
  'peer.label'(context, call) {
    const { name, remove, set } = call.params
    const { peer: self, site } = context.config.identity
    if ([...Object.keys(set), ...remove].includes('no-vote'))
      refuse({ code: 'USAGE', why: 'a peer reads no-vote from its configuration alone, at its start' })
    const peer = must(findPeer(context, name === 'self' ? self : name))
    if (peer.siteId === site) return withCurrent(context, ['site'], () => label(context, peer, call))
    const terms = { timeoutMs: 2 * PROPOSE_MS, check: `godwit peer label ${peer.site}/${peer.name}` }
    askSite(
      context,
      { id: peer.siteId, name: peer.site },
      ['peer.label', { ...call.params, name: peer.id }],
      call.done,
      terms,
    )
  },
} satisfies HandlersCb

function label(
  context: Context,
  { id, name, site }: FoundPeer,
  { params, done }: CallOfCb<'peer.label'>,
): void {
  const { agreement } = context
  const [{ state }, { dryRun, remove, set }] = [agreement.site, params]
  const host = state.hosts[id]
  if (host === undefined) return done(failed({ code: 'NOT_FOUND', what: 'host', name }))
  if (Object.keys(set).length + remove.length === 0)
    return done(ok({ id, name, site, labels: host.labels, warnings: [] }))
  const off = agreement.site.lacks(PLACEMENT)
  if (off !== undefined) return done(failed(off))
  const labels = relabelled(host.labels, params)
  if (Object.keys(labels).length > LABELS_MAX)
    return done(failed({ code: 'USAGE', why: `a host has at most ${LABELS_MAX} labels` }))
  const unknown = remove
    .filter((key) => !Object.hasOwn(host.labels, key))
    .map((key) => `${name} has no label ${key}`)
  inSlices(context.ports.clock, newBreaches(context, { ...host, labels }), (broken) => {
    const answer = ok({ id, name, site, labels, warnings: [...unknown, ...broken].slice(0, WARNINGS_MAX) })
    if (dryRun) return done(answer)
    agreement.proposeSite({ kind: 'host-label', host: id, set, remove }, (outcome) =>
      // The next command reads the labels here.
      outcome.ok ? withCurrent(context, ['site'], () => done(answer)) : done(outcome),
    )
  })
}

/** Only the host's VMs and the members of their groups can be concerned. */
function* newBreaches(context: Context, changed: SiteState['hosts'][string]): Generator<void, string[]> {
  const { state } = context.agreement.site
  const [all, hosts] = [Object.values(state.vms), hostsWithoutLoad(context)]
  const own = all.filter(({ host }) => host === changed.id)
  const vms = [...new Set([...own, ...fellowsOf(own, all)])]
  const before = new Set((yield* findingBreaches(vms, hosts)).map(warningOf))
  const then = hostsWithoutLoad(context, undefined, {
    ...state,
    hosts: { ...state.hosts, [changed.id]: changed },
  })
  return (yield* findingBreaches(vms, then)).map(warningOf).filter((text) => !before.has(text))
}
