/**
 * Chooses the standby of a VM. It prefers a host that the VM's rule names, and then a host that can run the VM over a
 * host that can only store it.
 */
import { spelled } from '../../protocols/wording/phrases.ts'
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
import { because, type CauseCode, type Reason } from '../../protocols/causes.ts'

/** The causes for which a host refuses a copy only until it is back in service. */
const AWAY = new Set<CauseCode>(['temporary', 'drained', 'resting', 'disk-full', 'no-folder', 'unwritable'])

export function placeCopy(
  vm: SiteVm,
  all: readonly Host[],
  { preferred }: { readonly preferred: readonly PeerId[] },
): { host: PeerId } | Reason {
  const { hosts, request: whole } = afterLoss(vm, all)
  const stored = { ...whole, cpus: 0, memoryMiB: 0, isLastResort: true }
  // The placement requests go from strict to lenient. The last has no rules and no devices, because a copy runs no
  // guest.
  const requests = [
    whole,
    { ...whole, isLastResort: true },
    stored,
    { ...stored, rules: undefined, devices: undefined },
  ]
  const named = hosts.filter(({ id }) => preferred.includes(id))
  const vetoes = new Map(
    hosts.flatMap(({ id, logs, published }) => {
      const why = logs && whyNoStart(vm, id, published?.abilities, logs)?.why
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
  if (why === '') return because('no-standby', 'its site has no other host')
  // A host that is only away may hold the copy later, so its cause counts. A cause that an operator can end comes first.
  const causes = last?.ok === false ? last.causes : []
  const away = causes.filter(({ code, host = '' }) => AWAY.has(code) && able.includes(host))
  const cause = away.find(({ code }) => code !== 'temporary') ?? away[0] ?? 'no-standby'
  return because(cause, `no host can hold its copy: ${why}`)
}

/** Returns the placement rule that the VM would break if the standby took it over. */
export function whyNoTakeover(vm: SiteVm, standby: Host): string | undefined {
  const { hosts, request } = afterLoss(vm, [standby])
  const [host = standby] = hosts
  return spelled(
    whyUnmet(host, knownAt(host, rulesOf(request).require)) ??
      whyTied(host, { ...request, isLastResort: true }),
  )
}

/**
 * Returns the hosts and the placement request as they would be after the loss of the VM's host. Of that host's VMs with
 * `apart` or `together` rules, those with a lower id are assumed to be on their standbys, and the rest to follow. If
 * each VM depended on all the others, two VMs could change their standbys endlessly.
 */
function afterLoss(vm: SiteVm, hosts: readonly Host[]): { hosts: readonly Host[]; request: PlaceRequest } {
  if (tiesOf(vm).length === 0) return { hosts, request: requestOf(vm) }
  const all = Object.values(hosts[0]?.logs?.site.vms ?? {})
  const lost = all.filter((each) => each.host === vm.host && tiesOf(each).length > 0)
  const taken = lost.flatMap((each) => {
    const host = standbyOf(each)
    return host !== undefined && each.id < vm.id ? [{ ...each, host }] : []
  })
  // A `together` group that is split over two hosts, as between its moves, is no reason to choose a new standby.
  const following = [...lost, ...boundTo(vm, all, ({ by }) => by === 'host')]
    .map(({ id }) => id)
    .filter((id) => !taken.some((each) => each.id === id))
  // Only the locations of the VMs in `taken` count, not their sizes, because a VM with manual failover reserves no
  // memory on its standby.
  const logs = supposing(hosts, taken, vm.id)[0]?.logs
  return {
    hosts: hosts.map((host) => ({ ...host, ...(logs && { logs }) })),
    request: { ...requestOf(vm), following },
  }
}
