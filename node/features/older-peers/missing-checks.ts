/** Makes the checks that a peer of an older release leaves out when it handles a request. */
import { featureName } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { failed, ok, type Outcome, refuse } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import type { Call } from '../../rpc/call.ts'
import type { VmView } from '../../rpc/views.ts'
import type { SiteVm } from '../../state/site.ts'
import type { Context } from '../../toolkit/context.ts'
import { answerOf, answerWith, atHost } from '../../toolkit/forwarding.ts'
import { levelOfSpec } from '../../vm/spec-levels.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { isHostSilent } from '../../vm/vm-marks.ts'

/**
 * Forwards a power command to the VM's host like `atHost`, and checks the answer, because a peer of an older release
 * reports success as soon as it has recorded the command.
 */
export function* confirmedAtHost(
  context: Context,
  call: Call<{ name: string }>,
  wanted: SiteVm['wanted'],
): Routine<SiteVm> {
  const vmOrAnswer = yield* answerOf<SiteVm | VmView>(atHost(context, call))
  if (!('state' in vmOrAnswer)) return vmOrAnswer
  const { host, hostState, name, site, state } = vmOrAnswer
  if (!isHostSilent(hostState) && (state === wanted || state === 'moving')) answerWith(vmOrAnswer)
  refuse({ code: 'DEFERRED', vm: `${site}/${name}`, host: `${site}/${host}`, wanted })
}

/**
 * Stands in for the preflight of a move when the peer `older` does not know that request. It refuses a spec with newer
 * keys, because that peer would accept the VM and never start it.
 */
export function unasked<Target extends { site: string }>(
  { agreement }: Context,
  vm: SiteVm,
  to: Target,
  older: PeerId,
): Outcome<Target> {
  const level = levelOfSpec(specOf(vm))
  if (level === 0) return ok(to)
  const group = `site/${agreement.mesh.state.sites[to.site]?.name ?? to.site}`
  return failed({ code: 'FEATURE_OFF', feature: featureName(level), group, lacking: [older] })
}
