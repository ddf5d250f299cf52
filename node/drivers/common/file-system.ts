/** Determines whether two folders are on the same file system, and so share their free space. */
import { readFile, realpath } from 'node:fs/promises'

/**
 * Returns an id that is equal for folders on the same file system, as long as it stays mounted. `stat` cannot give
 * that, because each Btrfs subvolume has its own device number. The mount table has the file system's number, even for
 * a bind mount.
 */
export async function fileSystemOf(folder: string): Promise<string | undefined> {
  return deviceIn(await readFile('/proc/self/mountinfo', 'utf8'), await realpath(folder))
}

/**
 * Returns the device of the mount that holds `path`. It follows mounts down from the root as the kernel does, so a
 * covered mount is never reached.
 */
function deviceIn(mountinfo: string, path: string): string | undefined {
  const mounts = mountinfo.split('\n').flatMap((line) => {
    const [id, parent, device, , escaped] = line.split(' ')
    const point = escaped?.replaceAll(/\\(\d{3})/g, (_, octal: string) =>
      String.fromCharCode(Number.parseInt(octal, 8)),
    )
    const isAbove = point !== undefined && (point === '/' || `${path}/`.startsWith(`${point}/`))
    return isAbove ? { id, parent, device, point } : []
  })
  const byDepth = mounts.toSorted((a, b) => a.point.length - b.point.length)
  let found = byDepth.find(({ id, parent }) => id === parent || !mounts.some((each) => each.id === parent))
  for (const _ of mounts)
    found = byDepth.find(({ id, parent }) => parent === found?.id && id !== parent) ?? found
  return found?.device
}
