/**
 * Handles the requests about replacing a dead host with a spare host, on a peer that has the site's log or a copy of
 * it. The peer reports what the dead host had, and recovers that log.
 */
import type { VmId } from '../../../../protocols/ids.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { votersOf } from '../../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import { attempt } from '../../../base/routine.ts'
import type { SiteGroup } from '../../../cluster/agreement/agreement.ts'
import { siteGroupOf } from '../../../state/genesis.ts'
import { homeOf, isRemoved, siteNamed } from '../../../state/mesh.ts'
import { standbyOf } from '../../../state/pair-status.ts'
import { fleetOfVm } from '../../../state/fleets/site-fleets.ts'
import { deletedUnder, type SiteState } from '../../../state/site.ts'
import type { NamedVm } from '../../../state/spares.ts'
import { catchUp } from '../../../toolkit/logs.ts'
import { uniqueNameOf } from '../../../toolkit/lookup.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { standsFor } from '../../../vm/twins.ts'
import { assetsOfVm } from '../../../toolkit/assets.ts'
import { recoverWithout } from '../failover-site.ts'
import { lacksMajority } from '../lost-site/removed-hosts.ts'
import type { Context, Handlers } from '../context.ts'
import { ruleInForce } from '../../../vm/protection/rule-kinds.ts'
import { siteRule } from '../../../vm/protection/site-rule.ts'

export const SPARE_SITE_LOG = {
  *'spare.survey'(context, { params: { host, site, sought } }) {
    const log = logOf(context, site)
    const mayBeLed = log === context.agreement.site && log.leader !== ''
    const isLed = mayBeLed && (yield* attempt(catchUp(context, 'site'))).ok
    const { state } = log
    const { state: mesh } = context.agreement.mesh
    // A copy of the site's log still lists the VMs that `site recover` has taken to another site.
    const isAtHome = (vm: VmId): boolean => homeOf(mesh, vm).site === siteNamed(mesh, site)?.id
    const vms = Object.values(state.vms).filter((vm) => vm.host === host && !vm.deleting && isAtHome(vm.id))
    return {
      isLed,
      ...(sought && { unknown: sought.filter((vm) => !hasTraceOf(state, vm)).map(({ id }) => id) }),
      labels: state.hosts[host]?.labels ?? {},
      vms: vms.map((vm) => {
        const { backups = [], replicas = [] } = ruleInForce(specOf(vm).protect, siteRule(state.protect))
        const fleet = fleetOfVm(state, vm.id)?.name
        // Any protection rule of the site counts, because it may ask for replicas or for a standby.
        const hasCopies = replicas.length > 0 || standbyOf(vm) !== undefined || state.protect !== undefined
        return {
          id: vm.id,
          name: vm.name,
          ...(fleet && { fleet }),
          hasCopies,
          hasBackups: backups.length > 0,
          assets: assetsOfVm(vm.id, vm),
        }
      }),
      volumes: (state.volumes ?? []).flatMap((each) => (each.host === host ? each.name : [])),
    }
  },

  *'spare.recover'(context, { params: { isAnew = false, site } }) {
    yield* catchUp(context, 'mesh')
    const { state } = context.agreement.mesh
    const log = logOf(context, site)
    const id = siteNamed(state, site)?.id
    const spare = Object.values(state.spares ?? {}).find(({ peer = '' }) => state.peers[peer]?.site === id)
    const voters = votersOf(log.status().configuration).map(peerOf)
    const isEmpty = voters.length === 0 && log.appliedIndex === 0
    const isDue = isAnew
      ? isEmpty && spare?.peer === context.config.identity.peer
      : voters.length > 0 && lacksMajority(context, voters)
    if (spare === undefined || !isDue) return {}
    const lost = voters.find((voter) => isRemoved(state, voter)) ?? spare.host
    recoverWithout(context, log, uniqueNameOf(context, lost))
    return {}
  },
} satisfies Handlers

/** Whether a site has a VM, has deleted it, or has a later VM in its place. */
const hasTraceOf = (state: SiteState, lost: NamedVm): boolean =>
  deletedUnder(state, lost.id) !== undefined || Object.values(state.vms).some((vm) => standsFor(vm, lost))

function logOf({ agreement, copies }: Context, siteName: string): SiteGroup {
  const group = siteGroupOf({ siteName })
  const log = group === agreement.siteGroup ? agreement.site : copies.get(group)
  return log ?? refuse({ code: 'NOT_FOUND', what: 'log of group', name: group })
}
