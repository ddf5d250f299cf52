/**
 * Creates a control group for each guest, below the group of this process: in cgroup v2, or in the first writable v1
 * hierarchy. Where that is not possible, the guest runs in the peer's own group.
 */
import { constants } from 'node:fs'
import { access, mkdir, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { textOf } from '../../base/files.ts'

/**
 * The attempts to remove a busy cgroup, which a killed process leaves within milliseconds. After a second the removal
 * gives up, and the cgroup stays until the next boot.
 */
const REMOVE_ATTEMPTS = 20
const REMOVE_RETRY_MS = 50

/**
 * Returns the folders of this process's own cgroups, with the preferred one first.
 *
 * @param mountinfo Content of /proc/self/mountinfo.
 * @param cgroup Content of /proc/self/cgroup.
 */
export function ownGroups(mountinfo: string, cgroup: string): string[] {
  const groups = new Map(
    cgroup
      .trim()
      .split('\n')
      .map((line) => line.split(':'))
      .map(([, controllers, ...path]) => [controllers ?? '', path.join(':')] as const),
  )
  const mounts = mountinfo.split('\n').flatMap((line) => {
    // A line of mountinfo reads: "36 35 98:0 /root /mount/point options - type source super-options".
    const [left = '', right = ''] = line.split(' - ')
    const [type = '', , options = ''] = right.split(' ')
    const point = left.split(' ')[4]
    const isV2 = type === 'cgroup2'
    const controllers = isV2 ? '' : groups.keys().find((key) => key !== '' && hasAll(key, options))
    const path = controllers === undefined ? undefined : groups.get(controllers)
    if (point === undefined || path === undefined || !type.startsWith('cgroup')) return []
    return [{ isV2, folder: join(point, path) }]
  })
  return mounts.toSorted((a, b) => Number(b.isV2) - Number(a.isV2)).map(({ folder }) => folder)
}

/** Whether the options of a mount contain all of the controllers. */
const hasAll = (controllers: string, options: string): boolean => {
  const mounted = options.split(',')
  return controllers.split(',').every((controller) => mounted.includes(controller))
}

/** Creates a cgroup below this process's own. Returns its folder, or why it could not be created. */
export async function makeGroup(
  name: string,
): Promise<{ readonly folder: string } | { readonly why: string }> {
  let why = 'this host has no control groups'
  for (const own of ownGroups(textOf('/proc/self/mountinfo', 'utf8'), textOf('/proc/self/cgroup', 'utf8'))) {
    const folder = join(own, name)
    try {
      // mkdir is not recursive: the parent is this process's cgroup, which exists unless another mount hides its
      // hierarchy.
      await mkdir(folder)
      await access(join(folder, 'cgroup.procs'), constants.W_OK)
      return { folder }
    } catch (error) {
      why = `${folder}: ${(error as Error).message}`
    }
  }
  return { why: why.slice(0, 300) }
}

/** Removes the cgroup of a guest that has ended. The guest's keeper process does the same, unless it was killed. */
export async function removeGroup(folder: string): Promise<void> {
  if (folder === '') return
  for (let attempt = 0; attempt < REMOVE_ATTEMPTS; attempt++) {
    try {
      return await rmdir(folder)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EBUSY') return
      await sleep(REMOVE_RETRY_MS)
    }
  }
}
