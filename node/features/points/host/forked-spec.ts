/** Builds the spec of a fork, which is a VM that replaces another VM under a new id. */
import type { VmId } from '../../../../protocols/ids.ts'
import { macOf } from '../../../vm/mac.ts'
import { networkConfig } from '../../../drivers/network/network-config.ts'
import { metaDataOf } from '../../../vm/user-data/meta-data.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { keptUuid } from '../../../vm/uuid.ts'

/**
 * Returns the spec of a fork, a VM that replaces another VM under a new id. Values that were derived from the old id
 * are written out, so that the guest finds the same NICs and cloud-init sees the same instance.
 * @param names The names of the VMs at the fork's site. Dependencies on other VMs are dropped.
 */
export function forkedSpec(
  vm: VmId,
  { devices: _devices, ...spec }: VmSpec,
  name: string,
  names: readonly string[],
): VmSpec {
  const hasSeed = spec.cloudInit !== undefined || networkConfig(vm, spec) !== undefined
  const cloudInit = { userData: '#cloud-config\n{}\n', ...spec.cloudInit, metaData: metaDataOf(vm, spec) }
  return {
    ...spec,
    ...keptUuid(vm, spec),
    name,
    nics: spec.nics.map((nic, index) => ({ ...nic, mac: nic.mac ?? macOf(vm, index) })),
    dependsOn: spec.dependsOn.filter((each) => names.includes(each)),
    ...(hasSeed && { cloudInit }),
  }
}
