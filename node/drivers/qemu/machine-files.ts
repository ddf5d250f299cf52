/** Creates the files that QEMU opens besides a guest's disks: the cloud-init seed, the UEFI firmware and the folder of the TPM. */
import { mkdir, realpath, stat, truncate, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { exists, writeWhole } from '../../../storage/files/system/durable.ts'
import { cloudInitSeed } from './cloud-init.ts'
import { requireFirmware, VARIABLES_FILE } from './firmware/firmware.ts'
import type { MachineFolder } from '../common/machine-folder.ts'
import type { MachinePaths, QemuMachine } from './machine.ts'
import { qemuFailure } from '../common/failures.ts'
import { checkTpm, readFlash, TPM_FOLDER } from './firmware/firmware-files.ts'
import { isSmallVm } from '../../vm/runtimes.ts'

/**
 * Creates a machine's files and returns their paths. Call it only after the host has passed the check in
 * start-check.ts.
 */
export async function createMachineFiles(folder: MachineFolder, machine: QemuMachine): Promise<MachinePaths> {
  const { vm, spec, disks } = machine
  const home = disks[0] === undefined ? folder.path : dirname(disks[0].path)
  const linux =
    isSmallVm(spec) && (await (await import('./small-vm/boot-files.ts')).createBootFiles(folder, machine))
  const seed = linux ? undefined : cloudInitSeed(vm, spec)
  if (seed !== undefined) await writeFile(folder.file('cidata.iso'), seed, { mode: 0o600 })
  return {
    qmp: folder.qmp,
    console: folder.socket('console'),
    screen: folder.socket('screen'),
    agent: folder.socket('agent'),
    serialLog: folder.serialLog,
    pidFile: folder.file('pid'),
    ...(linux && { linux }),
    ...(seed === undefined ? {} : { cloudInit: folder.file('cidata.iso') }),
    ...(spec.firmware === 'uefi' ? { firmware: await createFirmware(folder, home, spec) } : {}),
    ...(spec.tpm === true && { tpm: await createTpm(home) }),
  }
}

/**
 * Prepares a guest's UEFI variables. The guest changes them, so the template is copied only once. The file lies beside
 * the VM's disks, and is moved and deleted with them (disks/disks.ts). A file that an older release has left in the
 * machine folder is taken over.
 */
async function createFirmware(
  folder: MachineFolder,
  home: string,
  spec: QemuMachine['spec'],
): Promise<{ code: string; variables: string }> {
  const earlier = folder.file(VARIABLES_FILE)
  const variables = join(home, VARIABLES_FILE)
  const installed = requireFirmware(spec)
  const template = await realpath(installed.variables)
  const source = (await exists(variables)) ? variables : (await exists(earlier)) ? earlier : template
  const before = await readFlash(source)
  const { withoutSecureBoot, withSecureBoot } = await import('./firmware/secure-boot.ts')
  const flash =
    spec.secureBoot === true ? withSecureBoot(before, await readFlash(template)) : withoutSecureBoot(before)
  if (flash === undefined)
    throw qemuFailure(
      spec.name,
      `its UEFI variables cannot take the keys of Secure Boot; without ${source} it gets new ones`,
    )
  if (source !== variables || flash !== before) await writeWhole(variables, (file) => file.writeFile(flash))
  if (spec.arch === 'arm64') await truncate(variables, (await stat(template)).size)
  return { code: installed.code, variables }
}

/** Checks the TPM's state and ensures that its folder exists. swtpm creates a new TPM if the folder is empty. */
async function createTpm(home: string): Promise<string> {
  await checkTpm(home)
  const folder = join(home, TPM_FOLDER)
  await mkdir(folder, { recursive: true, mode: 0o700 })
  return folder
}
