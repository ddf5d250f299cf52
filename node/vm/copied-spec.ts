/** The spec of a VM that is made from a point of another one, and may run beside it. */
import type { VmSpec } from './spec.ts'
import { whyUnreachable } from './health.ts'
import { isolatedSpec } from './isolated-spec.ts'
import { withOwnVolumes } from './volume-disks.ts'

/**
 * A copy loses what only one VM can have: its devices, UUID, MAC and IP addresses, forwarded ports, and the meta data with its instance id. So cloud-init sets
 * it up as a new machine. It carries no service, whose clients would get its old data.
 * The volumes of a copy have its name appended. An isolated one gets much less (isolated-spec.ts).
 */
export function copiedSpec(original: VmSpec, name: string, isIsolated: boolean): VmSpec {
  if (isIsolated) return isolatedSpec(original, name)
  const { cloudInit, health, protect, ...spec } = original
  delete spec.barred
  delete spec.services
  delete spec.devices
  spec.disks = withOwnVolumes(spec.disks, name)
  if (spec.removedDisks) spec.removedDisks = withOwnVolumes(spec.removedDisks, undefined)
  delete spec.uuid
  const nics = spec.nics.map((nic) =>
    Object.fromEntries(Object.entries(nic).filter(([key]) => !ADDRESSES.has(key))),
  ) as VmSpec['nics']
  // Nothing leads to a port whose forward is gone.
  const checks = health?.checks.filter((check) => whyUnreachable(check, nics) === undefined) ?? []
  return {
    ...spec,
    name,
    nics,
    ...(checks.length > 0 && { health: { ...health, checks } }),
    dependsOn: [],
    ...(protect && { protect }),
    ...(cloudInit && { cloudInit: { userData: cloudInit.userData } }),
  }
}

const ADDRESSES: ReadonlySet<string> = new Set([
  'mac',
  'forwards',
  'address',
  'address6',
  'gateway',
  'gateway6',
  'nameServers',
])
