/** Creates the files that QEMU opens besides a guest's disks: the cloud-init seed and the UEFI firmware. */
import { copyFile, rename, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { exists, PARTIAL } from '../../../storage/files/durable.ts'
import { checkBridges } from '../../network/bridges.ts'
import { cloudInitSeed } from './cloud-init.ts'
import { installedFirmware, VARIABLES_FILE } from './firmware.ts'
import type { MachineFolder } from '../common/machine-folder.ts'
import type { MachinePaths, QemuMachine } from './machine.ts'

/** @throws GodwitError TOOL_MISSING when the spec asks for UEFI and the host has no firmware; HYPERVISOR for a bridge. */
export async function createMachineFiles(
  folder: MachineFolder,
  { vm, spec, disks }: QemuMachine,
): Promise<MachinePaths> {
  await checkBridges(spec)
  const seed = cloudInitSeed(vm, spec)
  if (seed !== undefined) await writeFile(folder.file('cidata.iso'), seed, { mode: 0o600 })
  return {
    qmp: folder.qmp,
    console: folder.socket('console'),
    screen: folder.socket('screen'),
    agent: folder.socket('agent'),
    serialLog: folder.serialLog,
    pidFile: folder.file('pid'),
    ...(seed === undefined ? {} : { cloudInit: folder.file('cidata.iso') }),
    ...(spec.firmware === 'uefi' ? { firmware: await createFirmware(folder, disks) } : {}),
  }
}

/**
 * The guest changes its firmware variables, so they are copied from the template once. They are beside its disks, and stay,
 * move and end with them (disks.ts). Older versions kept them in the machine folder.
 */
async function createFirmware(
  folder: MachineFolder,
  [disk]: QemuMachine['disks'],
): Promise<{ code: string; variables: string }> {
  const earlier = folder.file(VARIABLES_FILE)
  const variables = disk === undefined ? earlier : join(dirname(disk.path), VARIABLES_FILE)
  const installed = installedFirmware()
  if (installed === undefined)
    throw new GodwitError({ code: 'TOOL_MISSING', tool: 'OVMF, the UEFI firmware', package: 'ovmf' })
  if (!(await exists(variables))) {
    await copyFile((await exists(earlier)) ? earlier : installed.variables, `${variables}${PARTIAL}`)
    await rename(`${variables}${PARTIAL}`, variables)
  }
  return { code: installed.code, variables }
}
