/** `peer label`: changes the labels of a host in its site's log. The host need not answer. */
import { PLACEMENT } from '../../../protocols/features.ts'
import { LABELS_MAX, PROPOSE_MS } from '../../../protocols/limits.ts'
import { failed, must, ok } from '../../../protocols/outcome.ts'
import { breachesOf } from '../../placement/breaches.ts'
import { within } from '../../placement/hosts.ts'
import type { CallOf } from '../../rpc/operations.ts'
import { relabelled } from '../../state/site-commands/hosts.ts'
import type { Context, Handlers } from '../context.ts'
import { refuse } from '../forwarding.ts'
import { connectedOf, findPeer, type FoundPeer } from '../lookup.ts'
import { withCurrent } from '../raft-handlers.ts'
import { reachableHosts } from '../vms/reachable-hosts.ts'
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
    const [there = peer.id] = connectedOf(context, peer.siteId)
    context.rpc.forward(there, { ...call, params: { ...call.params, name: peer.id } }, 2 * PROPOSE_MS)
  },
} satisfies Handlers

function label(
  context: Context,
  { id, name, site }: FoundPeer,
  { params, done }: CallOf<'peer.label'>,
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
  const [vms, hosts] = [Object.values(state.vms), reachableHosts(context)]
  const before = new Set(breachesOf(vms, hosts).map(warningOf))
  const after = breachesOf(
    vms,
    within(hosts, { ...state, hosts: { ...state.hosts, [id]: { ...host, labels } } }),
  )
  const warnings = [
    ...remove.filter((key) => !Object.hasOwn(host.labels, key)).map((key) => `${name} has no label ${key}`),
    ...after.map(warningOf).filter((text) => !before.has(text)),
  ].slice(0, WARNINGS_MAX)
  const answer = ok({ id, name, site, labels, warnings })
  if (dryRun) return done(answer)
  agreement.proposeSite({ kind: 'host-label', host: id, set, remove }, (outcome) =>
    // The next command reads the labels here.
    outcome.ok ? withCurrent(context, ['site'], () => done(answer)) : done(outcome),
  )
}
