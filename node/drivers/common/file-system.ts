/** Tells whether two folders take their room from the same file system. */
import { readFile, realpath } from 'node:fs/promises'

/**
 * A name that is equal for folders on the same file system, until that is unmounted. `stat` cannot give it, because each subvolume of
 * Btrfs has a device number of its own. The table of mounts has that of the file system, also for a bind mount.
 */
export async function fileSystemOf(folder: string): Promise<string | undefined> {
  return deviceIn(await readFile('/proc/self/mountinfo', 'utf8'), await realpath(folder))
}

/** Follows the mounts down from the root, as the kernel does: a mount that another one has covered is not reached. */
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
