/**
 * Checks that the host has what a container needs, apart from its disks. Each start runs this check first, as for QEMU
 * (../qemu/start-check.ts).
 */
import { foldersOf } from '../../vm/containers/container-folders.ts'
import { slotted } from '../../vm/disk-slots.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { qemuFailure } from '../common/failures.ts'
import { checkBridges } from '../network/bridges.ts'
import { whyNoContainers } from './needs.ts'

/**
 * Throws if this host cannot start the container.
 * @param folders The folders that the host's configuration offers to containers.
 */
export async function checkStart(spec: VmSpec, folders: Readonly<Record<string, string>>): Promise<void> {
  const { name } = spec
  const lack = whyNoContainers(spec.nics)
  if (lack !== undefined) throw qemuFailure(name, lack)
  const foreign = slotted(spec).find(({ mountable }) => mountable !== true)
  if (foreign !== undefined)
    throw qemuFailure(
      name,
      `its host does not mount disk ${foreign.slot}, which a VM has held or which was imported; \`godwit vm set ${name} --isolation vm\` runs it`,
    )
  await checkBridges(spec)
  const missing = foldersOf(spec).find((each) => !Object.hasOwn(folders, each))
  if (missing !== undefined)
    throw qemuFailure(name, `its host has no folder ${missing}: add it to \`folders\` in its configuration`, {
      code: 'host-lacks',
    })
}
