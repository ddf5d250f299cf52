/** What `vm import` reads a VM of another program from. */
import { lstat, open, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { decodeText } from '../../base/text.ts'
import { type ForeignVm, MIB, refuse } from '../../vm/imports/foreign-vm.ts'

/** Paths by the names that a ForeignVm has for its files. */
export type Paths = ReadonlyMap<string, string>

export type Source = {
  readonly vm: ForeignVm
  /** Why its disks cannot be read. A dry run still shows the spec. */
  readonly lacks?: string | undefined
  /** Reads the source to its end, and refuses it unless it is whole. */
  read(): Promise<Paths>
}

/** Of a description. An OVF may hold its licence in many languages. */
export const TEXT_BYTES_MAX = 8 * MIB

export function textIn(bytes: Buffer): string {
  if (bytes.length > TEXT_BYTES_MAX) refuse(`its description has more than ${TEXT_BYTES_MAX / MIB} MiB`)
  const text = decodeText(bytes)
  // Only names and remarks have letters beyond ASCII.
  return typeof text === 'string' ? text : bytes.toString('latin1')
}

export async function startOf(path: string, bytes: number): Promise<Buffer> {
  await using file = await open(path)
  const { buffer, bytesRead } = await file.read(Buffer.alloc(bytes), 0, bytes, 0)
  return buffer.subarray(0, bytesRead)
}

/** Undefined if there is none. The folder may have come out of a stranger's archive, so no link in it is followed. */
export async function plainFile(folder: string, name: string): Promise<string | undefined> {
  const path = join(await realpath(folder), name)
  const found = await lstat(path).catch(() => undefined)
  if (found === undefined) return undefined
  return found.isFile() && (await realpath(path)) === path
    ? path
    : refuse(`${name} is a link or a device, not a plain file`)
}
