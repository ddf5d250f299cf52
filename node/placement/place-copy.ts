/** Chooses the standby of a VM: a host that the rule names before another one, and one that can run the VM before one that can only store it. */
import { spelled } from '../../protocols/phrases.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { standbyOf } from '../state/pair-status.ts'
import type { SiteVm } from '../state/site.ts'
import { tiesOf } from '../state/ties.ts'
import type { Host, PlaceRequest } from './filters.ts'
import { boundTo } from './groups.ts'
import { requestOf, supposing } from './hosts.ts'
import { place, type Placement } from './place.ts'
import { knownAt, rulesOf, whyTied, whyUnmet } from './rules.ts'
import { whyNoStart } from './start-needs.ts'

export function placeCopy(
  vm: SiteVm,
  all: readonly Host[],
  { preferred }: { readonly preferred: readonly PeerId[] },
): { host: PeerId } | { why: string } {
  const { hosts, request: whole } = afterLoss(vm, all)
  const stored = { ...whole, cpus: 0, memoryMiB: 0, isLastResort: true }
  // A copy runs no guest, so it breaks no rule, and needs no device.
  const requests = [
    whole,
    { ...whole, isLastResort: true },
    stored,
    { ...stored, rules: undefined, devices: undefined },
  ]
  const named = hosts.filter(({ id }) => preferred.includes(id))
  const vetoes = new Map(
    hosts.flatMap(({ id, logs, published }) => {
      const why = logs && whyNoStart(vm, id, published?.abilities, logs)
      return why === undefined ? [] : [[id, why] as const]
    }),
  )
  let last: Placement | undefined
  for (const some of named.length > 0 ? [named, hosts] : [hosts])
    for (const request of requests) {
      last = place(request, some, request.memoryMiB > 0 ? { vetoes } : {})
      if (last.ok) return { host: last.host }
    }
  const able = hosts.filter(({ capacity }) => capacity.driver !== 'none').map(({ name }) => name)
  const reasons = last?.ok === false ? last.reasons.filter(({ host }) => able.includes(host)) : []
  const why = reasons.map(({ host, why: words }) => `${host} ${spelled(words)}`).join('; ')
  return { why: why === '' ? 'its site has no other host' : `no host can hold its copy: ${why}` }
}

/** The rule that the standby would break if it took the VM over. */
export function whyNoTakeover(vm: SiteVm, standby: Host): string | undefined {
  const { hosts, request } = afterLoss(vm, [standby])
  const [host = standby] = hosts
  return spelled(
    whyUnmet(host, knownAt(host, rulesOf(request).require)) ??
      whyTied(host, { ...request, isLastResort: true }),
  )
}

/**
 * The site once the VM's host is lost. Of the VMs there, those with a lower id are at their standbys, and the others follow: if each
 * went by all the others, two would change their standbys for ever.
 */
function afterLoss(vm: SiteVm, hosts: readonly Host[]): { hosts: readonly Host[]; request: PlaceRequest } {
  if (tiesOf(vm).length === 0) return { hosts, request: requestOf(vm) }
  const all = Object.values(hosts[0]?.logs?.site.vms ?? {})
  const lost = all.filter((each) => each.host === vm.host && tiesOf(each).length > 0)
  const taken = lost.flatMap((each) => {
    const host = standbyOf(each)
    return host !== undefined && each.id < vm.id ? [{ ...each, host }] : []
  })
  // A group that is on two hosts, as between its moves, is no reason for a new copy.
  const following = [...lost, ...boundTo(vm, all, ({ by }) => by === 'host')]
    .map(({ id }) => id)
    .filter((id) => !taken.some((each) => each.id === id))
  // Only their places count: one that is taken over by hand keeps no memory free.
  const logs = supposing(hosts, taken, vm.id)[0]?.logs
  return {
    hosts: hosts.map((host) => ({ ...host, ...(logs && { logs }) })),
    request: { ...requestOf(vm), following },
  }
}
