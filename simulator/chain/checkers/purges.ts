/** Checks in a calm mesh that no host has disks, user data or snapshots of a purged VM, unless a volume may need them. */
import { volumesOf } from '../../../node/state/volumes.ts'
import type { SimHost } from '../../host.ts'
import type { Flag } from '../orders.ts'
import type { Shops } from '../shops.ts'

/** Returns the hosts that have something of a purged VM, each with what it has. */
export function purgedLeftovers(shops: Shops): Parameters<Flag>[] {
  const purged = shops.sites
    .flatMap((site) => shops.stateOf(site)?.tombstones ?? [])
    .filter(({ isPurged, vm }) => isPurged === true && !shops.vms().has(vm))
  return purged.flatMap(({ vm }) =>
    shops.up().flatMap((host): Parameters<Flag>[] => {
      const found = mayHaveVolume(host, vm) ? undefined : dataOf(host, vm)
      return found === undefined ? [] : [['not purged', host.terms.name, `it has ${found} of ${vm}`]]
    }),
  )
}

function dataOf({ disks, node, userData }: SimHost, vm: string): string | undefined {
  // A VM that another site has recovered and deleted too can still be undeleted there.
  if (node?.context.agreement.site.state.deletedVms?.some(({ id }) => id === vm)) return undefined
  if (disks.has(vm)) return 'the disks'
  if (node?.context.pairs.copies.of(vm) !== undefined) return 'a synchronous copy'
  if (userData.has(vm)) return 'the user data'
  if (disks.keptCopies().some((copy) => copy.vm === vm)) return 'kept disks'
  const held = node?.context.points.holdings.of(vm) ?? []
  return held.some(({ point, role }) => role === 'own' && point.snapshot !== undefined)
    ? 'snapshots'
    : undefined
}

/** Whether a volume was lost with the VM, or was in disks that the host has kept from before a recovery of its site's log. */
function mayHaveVolume({ disks, node }: SimHost, vm: string): boolean {
  const site = node?.context.agreement.site
  const isOlder = disks
    .keptCopies()
    .some(
      ({ point, vm: of }) =>
        of === vm && point && point.epoch[2] !== site?.generation && volumesOf(point).length > 0,
    )
  return isOlder || site?.state.volumes?.some(({ lostWith }) => lostWith?.vm === vm) === true
}
