/** Builds the spec of a clone, which is made from a recovery point of another VM and may run beside that VM. */
import type { VmSpec } from './spec.ts'
import { whyUnreachable } from '../health.ts'
import { readSharedDevice } from '../host-offers.ts'
import { isContainer } from '../runtimes.ts'
import { isolatedMount, isolatedSpec } from './isolated-spec.ts'
import { withOwnVolumes } from '../volume-disks.ts'

/**
 * Returns the spec of a clone. A clone loses what only one VM can have: the devices, folders, UUID, MAC and IP addresses,
 * forwarded ports, and the meta data with the instance id. So cloud-init sets it up as a new machine. A clone provides
 * no service, because clients would get its old data. It is not taken over by another site, because that has a price
 * which nobody has accepted for it.
 *
 * The clone's name is appended to the names of its volumes. An isolated clone keeps much less (isolated-spec.ts).
 */
export function copiedSpec(original: VmSpec, name: string, isIsolated: boolean): VmSpec {
  if (isIsolated) return isolatedSpec(original, name)
  const { cloudInit, health, protect, ...spec } = original
  delete spec.barred
  delete spec.deletionLock
  delete spec.expendable
  delete spec.services
  delete spec.devices
  delete spec.mounts
  delete spec.pinnedBy
  delete spec.stack
  const own = (keys: Container): Container => withoutHostParts(keys, original.pinnedBy)
  if (spec.container) spec.container = own(spec.container)
  if (spec.sidecars)
    spec.sidecars = Object.fromEntries(Object.entries(spec.sidecars).map(([key, keys]) => [key, own(keys)]))
  spec.disks = withOwnVolumes(spec.disks, name)
  if (spec.removedDisks) spec.removedDisks = withOwnVolumes(spec.removedDisks, undefined)
  delete spec.uuid
  const nics = spec.nics.map((nic) =>
    Object.fromEntries(Object.entries(nic).filter(([key]) => !ADDRESSES.has(key))),
  ) as VmSpec['nics']
  // Drops the health checks whose port cannot be reached without the removed port forwards.
  const checks = health?.checks.filter((check) => whyUnreachable(check, nics) === undefined) ?? []
  return {
    ...spec,
    name,
    nics,
    ...(checks.length > 0 && { health: { ...health, checks } }),
    dependsOn: [],
    ...(spec.failover === 'site' && { failover: 'manual' }),
    ...(protect && { protect }),
    ...(cloudInit && { cloudInit: seedOf(original, cloudInit) }),
  }
}

type Container = NonNullable<VmSpec['container']>
type Seed = NonNullable<VmSpec['cloudInit']>

const seedOf = (original: VmSpec, { revokedKeys, userData }: Seed): Seed => ({
  userData,
  ...(revokedKeys && { revokedKeys }),
  ...(!isContainer(original) && { isClone: true }),
})

/** Removes a container's folders and serial sticks, which two copies of a program must not use at once. */
function withoutHostParts(
  { devices, mounts, ...keys }: Container,
  pinnedBy: readonly string[] = [],
): Container {
  const shared = devices?.filter((each) => !pinnedBy.includes(readSharedDevice(each).name)) ?? []
  return {
    ...keys,
    ...(mounts && { mounts: mounts.flatMap(isolatedMount) }),
    ...(shared.length > 0 && { devices: shared }),
  }
}

const ADDRESSES: ReadonlySet<string> = new Set([
  'mac',
  'forwards',
  'fixedAddress',
  'address',
  'address6',
  'gateway',
  'gateway6',
  'nameServers',
])
