/**
 * Finds the VMs that the replacement of a host has dropped: VMs of which the site's recovered log knows nothing, not
 * even their deletion. No other record names such a VM, so the mesh's log keeps the list for `godwit status`.
 */
import { SAFE_DEFAULTS } from '../../../../protocols/features.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { DROPPED_VMS_MAX } from '../../../../protocols/limits.ts'
import { attempt, type Routine } from '../../../base/routine.ts'
import { homeOf } from '../../../state/mesh.ts'
import type { NamedVm, Spare } from '../../../state/spares.ts'
import { ask } from '../../../toolkit/ask.ts'
import { isCreatedAfter } from '../../../vm/twins.ts'
import { CHECK_MS } from '../failover-site.ts'
import { findRemains } from '../lost-site/remains.ts'
import type { Context } from '../context.ts'

export type Joined = Spare & { readonly peer: PeerId; readonly site: string }

/** Returns the newest of the VMs, each once. An older copy of a log lacks the newest VMs. */
export const newestVms = (vms: readonly NamedVm[]): NamedVm[] =>
  [...new Map(vms.map(({ id, name }) => [id, { id, name }])).values()]
    .toSorted((a, b) => Number(isCreatedAfter(b.id, a.id)) - Number(isCreatedAfter(a.id, b.id)))
    .slice(0, DROPPED_VMS_MAX)

/** Checks the VMs that were known when the spare was ordered, and the VMs of the site that have replicas. */
export function* findDropped(context: Context, { expected, host, peer, site }: Joined): Routine<NamedVm[]> {
  const { mesh } = context.agreement
  if (mesh.level < SAFE_DEFAULTS) return []
  const siteId = mesh.state.peers[peer]?.site ?? ''
  const replicated = (yield* findRemains(context, siteId)).vms.filter(({ hasReplica }) => hasReplica)
  const ordered = (expected?.vms ?? []).filter(({ id }) => homeOf(mesh.state, id).site === siteId)
  const sought = newestVms([...ordered, ...replicated])
  const survey = yield* attempt(
    ask(context, peer, 'spare.survey', { site, host, sought }, { timeoutMs: CHECK_MS }),
  )
  // A site without a leader cannot say that it has a VM.
  if (!survey.ok || !survey.value.isLed) return newestVms(ordered)
  return sought.filter(({ id }) => survey.value.unknown?.includes(id))
}
