/** The interface through which `vm import` reads a VM of another program, with helpers for its implementations. */
import { lstat, open, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { decodeText } from '../../base/decode-text.ts'
import { type ForeignVm, MIB, refuse } from '../../vm/imports/foreign-vm.ts'

/** Maps the file names in a ForeignVm to local paths. */
export type Paths = ReadonlyMap<string, string>

export type Source = {
  readonly vm: ForeignVm
  /** Why the VM's disks cannot be read. A dry run still shows the spec. */
  readonly lacks?: string | undefined
  /** Reads the input of the import to its end, and returns the local paths of its files. It refuses an incomplete input. */
  read(): Promise<Paths>
}

/** The size limit of a VM's description. An OVF may hold its licence in many languages. */
export const TEXT_BYTES_MAX = 8 * MIB

export function textIn(bytes: Buffer): string {
  if (bytes.length > TEXT_BYTES_MAX) refuse(`its description has more than ${TEXT_BYTES_MAX / MIB} MiB`)
  // A remark in another encoding does no harm. `specFor` refuses a value that did not decode.
  return decodeText(bytes)
}

export async function startOf(path: string, bytes: number): Promise<Buffer> {
  await using file = await open(path)
  const { buffer, bytesRead } = await file.read(Buffer.alloc(bytes), 0, bytes, 0)
  return buffer.subarray(0, bytesRead)
}

/**
 * Returns the path of a regular file in `folder`, or undefined if it does not exist. Links are refused, because the
 * folder may come from an untrusted archive.
 */
export async function plainFile(folder: string, name: string): Promise<string | undefined> {
  const path = join(await realpath(folder), name)
  const found = await lstat(path).catch(() => undefined)
  if (found === undefined) return undefined
  return found.isFile() && (await realpath(path)) === path
    ? path
    : refuse(`${name} is a link or a device, not a plain file`)
}
