/** Reads the mount table, for example to determine whether two folders are on the same file system, and so share their free space. */
import { readFile, realpath } from 'node:fs/promises'

/** A line of /proc/self/mountinfo. `device` is a number such as `253:0`, and `source` mostly the path of a block device. */
type MountRow = Readonly<Record<'id' | 'parent' | 'device' | 'point' | 'options' | 'type' | 'source', string>>

/**
 * Returns an id that is equal for folders on the same file system, as long as it stays mounted. `stat` cannot give
 * that, because each Btrfs subvolume has its own device number. The mount table has the file system's number, even for
 * a bind mount.
 */
export const fileSystemOf = async (folder: string): Promise<string | undefined> =>
  (await mountOf(folder))?.device

export const mountOf = async (folder: string): Promise<MountRow | undefined> =>
  mountIn(await readFile('/proc/self/mountinfo', 'utf8'), await realpath(folder))

/**
 * Returns the mount that holds `path`. It follows mounts down from the root as the kernel does, so a covered mount is
 * never reached.
 */
export function mountIn(mountinfo: string, path: string): MountRow | undefined {
  const mounts = mountsIn(mountinfo).filter(({ point }) => isAtOrAbove(point, path))
  const byDepth = mounts.toSorted((a, b) => a.point.length - b.point.length)
  let found = byDepth.find(({ id, parent }) => id === parent || !mounts.some((each) => each.id === parent))
  for (const _ of mounts)
    found = byDepth.find(({ id, parent }) => parent === found?.id && id !== parent) ?? found
  return found
}

export const mountsIn = (mountinfo: string): MountRow[] =>
  mountinfo.split('\n').flatMap((line) => {
    const [id = '', parent = '', device = '', , point, options = ''] = line.split(' ')
    const [type = '', source = ''] = line.split(' - ')[1]?.split(' ') ?? []
    if (point === undefined) return []
    return { id, parent, device, point: unescaped(point), options, type, source: unescaped(source) }
  })

/** Returns whether the host would honour the setuid bit of a program in the folder at the real path `path`, or below it. */
export function honoursSetuid(mountinfo: string, path: string): boolean {
  const below = mountsIn(mountinfo).flatMap(({ point }) => (isAtOrAbove(path, point) ? [point] : []))
  return [path, ...below].some((each) => !/\b(nosuid|noexec)\b/.test(mountIn(mountinfo, each)?.options ?? ''))
}

export const isAtOrAbove = (point: string, path: string): boolean =>
  point === '/' || `${path}/`.startsWith(`${point}/`)

/** The kernel's tables and /etc/fstab write a space in a path as `\040`. */
export const unescaped = (path: string): string =>
  path.replaceAll(/\\(\d{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)))
