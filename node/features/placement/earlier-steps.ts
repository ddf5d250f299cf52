/**
 * Lets the dry run of a command with several VMs count its earlier steps. Each step answers with its VM as it would be
 * placed, and the command sends these answers along with the next step. No peer remembers anything of a dry run.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { type Supposed, supposedIn } from '../../placement/hosts.ts'
import type { SiteState, SiteVm } from '../../state/site.ts'
import { specText } from '../../state/vm-spec.ts'
import { specOf, unsupportedIn, writeSpec } from '../../vm/spec/stored-spec.ts'
import { demandOf } from '../../state/capacity.ts'

/**
 * Returns the site's state as it would be after the earlier steps. Steps at other sites are left out.
 * @throws GodwitError FRAME_INVALID for a text that is no spec.
 */
export function siteAfter(site: SiteState, earlier: readonly Supposed[] = []): SiteState {
  const here = earlier.filter(
    ({ host, spec }) =>
      Object.hasOwn(site.hosts, host) && unsupportedIn({ spec: specText(spec, 'earlier.spec') }).length === 0,
  )
  return here.length === 0 ? site : supposedIn(site, here)
}

/** Returns the part of a dry run's answer that later steps count. It lacks the large keys that placement does not read. */
export function supposedOn(
  host: PeerId,
  vm: Pick<SiteVm, 'disks' | 'id' | 'name' | 'spec' | 'wanted'>,
): { supposed: Required<Supposed> } {
  const { id, name, wanted } = vm
  const { applied: _, cloudInit: _cloudInit, ...spec } = specOf(vm)
  return { supposed: { id, name, host, wanted, spec: writeSpec(spec), bytes: demandOf(vm).diskBytes } }
}
