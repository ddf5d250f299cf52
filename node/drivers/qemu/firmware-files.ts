/**
 * The UEFI variables and the TPM's state in the folder of a VM's disks (node/vm/firmware-state.ts).
 *
 * swtpm replaces its file by a rename, so the guest's user owns the folder `tpm`. Invariant: the peer follows no link in it.
 */
import { constants } from 'node:fs'
import { mkdir, open, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { TPM_STATE_BYTES_MAX, UEFI_VARIABLES_BYTES_MAX } from '../../../protocols/limits.ts'
import { exists, syncFolder, writeWhole } from '../../../storage/files/durable.ts'
import { packState, unpackState } from '../../vm/firmware-state.ts'
import { VARIABLES_FILE } from './firmware.ts'

export const TPM_FOLDER = 'tpm'
/** Named by swtpm. */
const TPM_FILE = 'tpm2-00.permall'
/** An empty file that says that the TPM has had a state. */
const TPM_MARK = 'tpm.made'

/** Called after each start: swtpm has made its state by then. @param own The folder of swtpm. */
export async function markTpm(own: string): Promise<void> {
  const mark = join(dirname(own), TPM_MARK)
  if ((await exists(join(own, TPM_FILE))) && !(await exists(mark)))
    await writeWhole(mark, () => Promise.resolve())
}

/** @throws GodwitError DATA_CORRUPT if the state is gone. A new TPM would lack the keys of the guest's disks. */
export async function checkTpm(folder: string): Promise<void> {
  const mark = join(folder, TPM_MARK)
  if (!(await exists(mark)) || (await exists(join(folder, TPM_FOLDER, TPM_FILE)))) return
  const why = `its state is missing. Restore the VM, or for an empty TPM delete ${mark}`
  throw new GodwitError({ code: 'DATA_CORRUPT', what: 'the TPM', why })
}

export const variablesIn = async (folder: string): Promise<Uint8Array | undefined> =>
  packState({
    uefi: await readFlash(join(folder, VARIABLES_FILE)),
    tpm: await readStart(join(folder, TPM_FOLDER, TPM_FILE), TPM_STATE_BYTES_MAX),
  })

/** While no guest runs. */
export async function putVariables(folder: string, packed: Uint8Array | undefined): Promise<void> {
  if (packed === undefined) return
  const { tpm, uefi } = unpackState(packed)
  if (uefi.length > 0) await writeWhole(join(folder, VARIABLES_FILE), (file) => file.writeFile(uefi))
  if (tpm.length === 0) return
  const own = join(folder, TPM_FOLDER)
  await mkdir(own, { recursive: true, mode: 0o700 })
  await writeWhole(join(folder, TPM_FILE), (file) => file.writeFile(tpm), 0o600)
  await rename(join(folder, TPM_FILE), join(own, TPM_FILE))
  await syncFolder(own)
  await markTpm(own)
}

/** The part that firmware uses: the flash of an arm64 guest has 64 MiB. */
export const readFlash = (path: string): Promise<Buffer> => readStart(path, UEFI_VARIABLES_BYTES_MAX)

/** Empty when there is no such file. */
async function readStart(path: string, bytesMax: number): Promise<Buffer> {
  try {
    await using file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
    const bytes = Buffer.alloc(Math.min(bytesMax, (await file.stat()).size))
    return bytes.subarray(0, (await file.read(bytes, 0, bytes.length, 0)).bytesRead)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return Buffer.alloc(0)
    throw error
  }
}
