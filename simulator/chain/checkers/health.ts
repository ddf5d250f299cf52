/** Finds, from the simulator's ground truth, the VMs that do not run as wanted or are not protected as their spec asks. */
import { drillName } from '../../../node/vm/drill-vms.ts'
import type { ProblemView } from '../../../node/rpc/views.ts'
import { stableOf } from '../../../node/state/fleets/mesh-fleets.ts'
import { parseSpan } from '../../../node/vm/protection/protection.ts'
import type { SimHost } from '../../host.ts'
import type { Orders } from '../orders.ts'
import { FLEET, type Shops, type Vm } from '../shops.ts'
import { isDrill } from './changes.ts'

/**
 * The time for which a problem may exist before `status` reports it. Other sites learn of a problem only with the next
 * summary (digest) that its site publishes.
 */
export const UNNAMED_MS = 90_000

export type Ailment = { readonly vm: Vm; readonly what: string }

export function ailmentsOf({ orders, shops }: { readonly orders: Orders; readonly shops: Shops }): Ailment[] {
  return [...shops.vms().values()].flatMap((vm) => {
    const what = whyNotAsWanted(shops, vm) ?? whyBroken(orders, vm) ?? whyUnprotected(shops, vm)
    return what === undefined ? [] : { vm, what }
  })
}

/**
 * Returns whether a VM can be armed for automatic failover: its site has three hosts in service, and nothing in its
 * spec keeps any of them from being its standby.
 */
export function canBeArmed(shops: Shops, { site, spec }: Vm): boolean {
  const hosts = shops.up(site).filter((host) => !isDrained(shops, host))
  const isChoosy =
    spec.placement !== undefined ||
    spec.devices !== undefined ||
    spec.nics.some(({ bridge, forwards }) => (bridge ?? forwards) !== undefined)
  return spec.protect?.rpo === '0' && hosts.length === 3 && !isChoosy && spec.dependsOn.length === 0
}

type Named = { readonly name: string }

/** Returns whether a problem in `status` refers to a VM, either by name or as a problem of the VM's whole host or site. */
export function names(
  { kind, level, next, text, title, vms = [] }: ProblemView,
  { address, host, record, site }: Pick<Vm, 'address' | 'site'> & { host: { terms: Named }; record: Named },
): boolean {
  // These kinds of `status` message report a past event, not a current problem.
  if (['taken-over', 'recovered-site', 'left-behind'].includes(kind)) return false
  const words = [...`${title} ${text}`.split(/[^\w/-]+/), ...next, ...vms]
  if (words.includes(address) || title.includes(`${record.name} at ${site}`)) return true
  // The `status` message `unproven-vm` gives the fleet with its site, and the VM by its name alone. The two names
  // differ once the VM was renamed.
  if (kind === 'unproven-vm' && words.includes(site) && words.includes(record.name)) return true
  const isOfPlace = level === 'act' && /host|site|group|disk|line/.test(kind)
  return (
    isOfPlace && [site, host.terms.name, `${site}/${host.terms.name}`].some((name) => words.includes(name))
  )
}

function whyNotAsWanted(shops: Shops, vm: Vm): string | undefined {
  const { deleting, move, wanted } = vm.record
  const guest = shops.guestOf(vm)
  if (isDrill(vm.spec)) return isInTrial(shops, vm) ? undefined : 'is left from a drill'
  if (deleting) return 'is not deleted'
  if (move !== undefined && !isAwaited(shops, move.host)) return 'is in a move'
  // A stopped VM on a dead host is no problem if the host is drained. Such a host may be off for maintenance, and a
  // stopped VM does not need it.
  if (shops.dead.has(vm.host))
    return wanted === 'stopped' && isDrained(shops, vm.host) ? undefined : 'is on a dead host'
  if (wanted === 'stopped') return guest && 'runs although it was stopped'
  if (guest === undefined) return 'does not run'
  if (guest.isPaused) return 'is paused'
  return undefined
}

/**
 * Returns whether a restore drill is still waiting for this VM. A drill gives its guest ten minutes to pass the check,
 * which a broken system never does.
 */
const isInTrial = (shops: Shops, { host, id, record, site }: Vm): boolean =>
  host.disks.isBroken(id) &&
  shops
    .up(site)
    .flatMap(({ node }) => node?.context.jobs.list() ?? [])
    .some((job) => job.state === 'running' && drillName(job) === record.name)

const isDrained = (shops: Shops, { terms }: SimHost): boolean =>
  shops.up().some(({ node }) => node?.context.agreement.mesh.state.peers[terms.id]?.draining === true)

/**
 * Returns whether a move may still be waiting for its dead destination. A move waits half an hour, unless the
 * destination is removed. The guest still has to run meanwhile.
 */
const isAwaited = (shops: Shops, destination: string): boolean =>
  shops.dead.has(shops.hostOf(destination) as SimHost) &&
  shops.up().some(({ node }) => node?.context.agreement.mesh.state.peers[destination] !== undefined)

/**
 * Reports a fleet's VM that runs a broken revision. The fleet must roll such a VM back, unless an operator has restored
 * the broken state, or the fleet has never had a revision that works.
 */
function whyBroken(orders: Orders, { host, id, isOfFleet, record }: Vm): string | undefined {
  if (!isOfFleet || record.wanted === 'stopped' || !host.disks.isBroken(id)) return undefined
  const fleet = host.node?.context.agreement.mesh.state.fleets?.[FLEET]
  if (fleet && stableOf(fleet) === undefined && host.disks.renewalOf(id) === undefined) return undefined
  return orders.about(id).some(({ command }) => command.endsWith('restore'))
    ? undefined
    : 'runs a broken system'
}

function whyUnprotected(shops: Shops, vm: Vm): string | undefined {
  const { host, id, record, spec } = vm
  if (record.wanted === 'stopped') return undefined
  const { backups = [], remoteRpo, replicas = [], rpo } = spec.protect ?? {}
  const isRecent = (atMs: number, within = '1m'): boolean =>
    shops.world.clock().wallMs() - atMs < 2 * (parseSpan(within)?.ms ?? 0)
  if (rpo === '0' && host.node?.context.ports.drivers.pairing.links.of(id)?.state !== 'paired')
    return 'has no copy in sync'
  if (rpo === '0' && spec.failover === 'automatic' && record.pair?.state !== 'armed') return 'is not armed'
  for (const holder of replicas) {
    const hosts = shops.cluster.hosts.filter(({ terms: { name, site } }) =>
      [name, site, `${site}/${name}`].includes(holder),
    )
    // With a synchronous copy, a replica holder in the VM's own site only names the preferred standby.
    if (rpo === '0' && hosts[0]?.terms.site === vm.site) continue
    // Replication turns round when a VM arrives where its replica was, so a former home may hold that replica.
    // A VM that was deleted at its old site before it was recovered here has no former host, but a later home.
    const hasArrived = vm.formerHost !== undefined || record.epoch[1] > 1
    const mayBeTurned = hasArrived && hosts[0]?.terms.site === vm.site
    const held = (mayBeTurned ? shops.cluster.hosts : hosts).flatMap((each) =>
      each === host
        ? []
        : (each.node?.context.points.holdings.of(id) ?? []).filter(
            ({ role }) => hosts.includes(each) || role === 'replica',
          ),
    )
    if (!held.some(({ point }) => isRecent(point.atMs, rpo === '0' ? remoteRpo : rpo)))
      return `has no recent replica at ${holder}`
  }
  for (const { every, to } of backups)
    if (
      !shops.cluster.places.backupsIn(to).some(({ point }) => point.vm === id && isRecent(point.atMs, every))
    )
      return `has no recent backup in ${to}`
  return undefined
}
