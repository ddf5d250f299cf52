/** Writes an archive that Linux unpacks as its first root file system (cpio, "newc"). The bytes depend only on the files. */
import { dirname } from 'node:path'

const FOLDER = 0o040_755
const PROGRAM = 0o100_755

/**
 * Builds a cpio archive of the files and their parent folders.
 * @param files The contents by path, without a leading slash.
 */
export function cpioOf(files: ReadonlyMap<string, Uint8Array | string>): Buffer {
  const withParents = (path: string): string[] => (path === '.' ? [] : [...withParents(dirname(path)), path])
  const paths = [...new Set(files.keys().flatMap(withParents))].sort()
  const entries = paths.flatMap((path) => entry(path, files.has(path) ? PROGRAM : FOLDER, files.get(path)))
  return Buffer.concat([...entries, ...entry('TRAILER!!!', 0)])
}

function entry(path: string, mode: number, content: Uint8Array | string = ''): Uint8Array[] {
  const bytes = Buffer.from(content)
  // The header fields are inode, mode, user, group, links, time, size, two pairs of device numbers, name length and
  // checksum.
  const fields = [0, mode, 0, 0, 1, 0, bytes.length, 0, 0, 0, 0, Buffer.byteLength(path) + 1, 0]
  const header = `070701${fields.map((field) => field.toString(16).padStart(8, '0')).join('')}${path}\0`
  return [Buffer.from(header), bytes].flatMap((part) => [part, Buffer.alloc(-part.length & 3)])
}
