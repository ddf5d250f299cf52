/**
 * Reads and writes the UEFI variables and the TPM's state in the folder of a VM's disks (node/vm/firmware-state.ts).
 *
 * swtpm replaces its file by a rename, so the guest's user owns the folder `tpm`. Invariant: the peer follows no link
 * in it.
 */
import { constants, watch } from 'node:fs'
import { mkdir, open, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import { TPM_STATE_BYTES_MAX, UEFI_VARIABLES_BYTES_MAX } from '../../../../protocols/limits.ts'
import { exists, syncFolder, writeWhole } from '../../../../storage/files/system/durable.ts'
import { isWholeTpm, packState, unpackState } from '../../../vm/firmware-state.ts'
import { VARIABLES_FILE } from './firmware.ts'

export const TPM_FOLDER = 'tpm'
/** The name that swtpm gives its state file. */
const TPM_FILE = 'tpm2-00.permall'
/** An empty marker file that records that the TPM has had a state, so that a lost state is noticed. */
const TPM_MARK = 'tpm.made'
/** A synced copy of the TPM's last complete state. */
const TPM_COPY = 'tpm.synced'

const UNFOLLOWED = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK

/**
 * Creates the marker that the TPM has a state. Call it after each start, when swtpm has created that state.
 * @param own The folder of swtpm.
 */
export async function markTpm(own: string): Promise<void> {
  const mark = join(dirname(own), TPM_MARK)
  if ((await exists(join(own, TPM_FILE))) && !(await exists(mark)))
    await writeWhole(mark, () => Promise.resolve())
}

/**
 * Syncs and copies the TPM's state whenever it changes. swtpm syncs nothing, so a power cut could leave its file empty.
 * @returns The function that ends the watch.
 */
export function watchTpm(own: string): () => void {
  let last = Promise.resolve()
  let isDue = false
  const keep = (): void => {
    if (isDue) return
    isDue = true
    last = last.then(async () => {
      isDue = false
      await keepTpm(own).catch(() => {})
    })
  }
  keep()
  try {
    const watcher = watch(own, { persistent: false }, keep).on('error', () => {})
    return () => watcher.close()
  } catch {
    return () => {}
  }
}

async function keepTpm(own: string): Promise<void> {
  await using file = await open(join(own, TPM_FILE), UNFOLLOWED)
  await file.sync()
  await syncFolder(own)
  const state = await readStart(join(own, TPM_FILE), TPM_STATE_BYTES_MAX)
  if (isWholeTpm(state))
    await writeWhole(join(dirname(own), TPM_COPY), (copy) => copy.writeFile(state), 0o600)
}

/**
 * Repairs a TPM state that a power cut has torn.
 * @throws GodwitError DATA_CORRUPT if the state is gone, because a new TPM would lack the keys of the guest's disks.
 */
export async function checkTpm(folder: string): Promise<void> {
  const mark = join(folder, TPM_MARK)
  const path = join(folder, TPM_FOLDER, TPM_FILE)
  if (!(await exists(mark)) || isWholeTpm(await readStart(path, TPM_STATE_BYTES_MAX))) return
  const copy = await readStart(join(folder, TPM_COPY), TPM_STATE_BYTES_MAX)
  if (isWholeTpm(copy)) return putTpm(folder, copy)
  if (await exists(path)) return
  const why = `its state is missing. Restore the VM, or for an empty TPM delete ${mark}`
  throw new GodwitError({ code: 'DATA_CORRUPT', what: 'the TPM', why })
}

export const variablesIn = async (folder: string): Promise<Uint8Array | undefined> =>
  packState({
    uefi: await readFlash(join(folder, VARIABLES_FILE)),
    tpm: await readStart(join(folder, TPM_FOLDER, TPM_FILE), TPM_STATE_BYTES_MAX),
  })

/** Writes packed UEFI variables and TPM state into a VM's folder. Call it only while the guest is off. */
export async function putVariables(folder: string, packed: Uint8Array | undefined): Promise<void> {
  if (packed === undefined) return
  const { tpm, uefi } = unpackState(packed)
  if (uefi.length > 0) await writeWhole(join(folder, VARIABLES_FILE), (file) => file.writeFile(uefi))
  if (tpm.length > 0) await putTpm(folder, tpm)
}

async function putTpm(folder: string, tpm: Uint8Array): Promise<void> {
  const own = join(folder, TPM_FOLDER)
  await mkdir(own, { recursive: true, mode: 0o700 })
  await writeWhole(join(folder, TPM_FILE), (file) => file.writeFile(tpm), 0o600)
  await rename(join(folder, TPM_FILE), join(own, TPM_FILE))
  await keepTpm(own)
  await markTpm(own)
}

/** Reads only the part of a flash file that the firmware uses, because the flash of an arm64 guest has 64 MiB. */
export const readFlash = (path: string): Promise<Buffer> => readStart(path, UEFI_VARIABLES_BYTES_MAX)

/** Reads up to `bytesMax` from the start of a file. Returns an empty buffer if the file is missing. */
async function readStart(path: string, bytesMax: number): Promise<Buffer> {
  try {
    await using file = await open(path, UNFOLLOWED)
    const bytes = Buffer.alloc(Math.min(bytesMax, (await file.stat()).size))
    return bytes.subarray(0, (await file.read(bytes, 0, bytes.length, 0)).bytesRead)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return Buffer.alloc(0)
    throw error
  }
}
