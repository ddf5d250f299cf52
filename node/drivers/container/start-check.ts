/**
 * Checks that the host has what a container needs, apart from its disks. Each start runs this check first, as for QEMU
 * (../qemu/start-check.ts).
 */
import { existsSync } from 'node:fs'
import type { NamedDevices } from '../../base/config/device-address.ts'
import { membersOf } from '../../vm/containers/container-members.ts'
import { slotted } from '../../vm/disk-slots.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { qemuFailure } from '../common/failures.ts'
import { checkBridges } from '../network/bridges.ts'
import { checkFolders } from '../common/host-offers.ts'
import type { Links } from '../common/links.ts'
import { TINI, whyNoContainers } from './needs.ts'
import { findDevices } from './shared-devices.ts'

/** What the host's configuration offers to containers. */
export type Offered = {
  readonly folders: Readonly<Record<string, string>>
  readonly devices?: NamedDevices | undefined
  readonly links?: Links | undefined
}

/** Throws if this host cannot start the container. */
export async function checkStart(spec: VmSpec, { devices = {}, folders, links }: Offered): Promise<void> {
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
  links?.check(spec)
  checkFolders(spec, folders)
  findDevices(spec, devices)
  if (membersOf(spec).some(({ keys }) => keys.init) && !existsSync(TINI))
    throw qemuFailure(name, '`init` needs a program on its host: apt-get install tini', {
      code: 'host-lacks',
    })
}
