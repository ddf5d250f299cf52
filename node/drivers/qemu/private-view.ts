/**
 * Decides what an unprivileged QEMU sees of folders that only root may enter, such as the data folder. In QEMU's mount
 * namespace (confine.sh), an empty folder covers each such folder, and the files that QEMU needs are mounted at their
 * usual paths. QEMU sees everything else as any user does.
 */
import { lstat, readdir, readlink, realpath, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'

/**
 * The most files that a confined QEMU is shown from a folder on PATH that its user may not enter. Such a folder usually
 * has only a few wrapper scripts, and each file costs a mount.
 */
const PROGRAMS_MAX = 32

export type Shown = { readonly kind: 'file' | 'folder' | 'link'; readonly from: string; readonly to: string }

export const shown = (kind: Shown['kind'], from: string, to = from): Shown => ({ kind, from, to })

/** Returns the arguments that make confine.sh expose the given files and folders. */
export async function viewSteps(all: readonly Shown[]): Promise<string[]> {
  const steps = new Map<string, string[]>()
  const covers = new Set<string>()
  for (const { kind, from, to } of all) {
    const cover = await firstClosed(kind === 'folder' ? to : dirname(to))
    if (cover === undefined) continue
    covers.add(cover)
    steps.set(to, [kind, from, to])
  }
  return [...steps.values(), ...[...covers].map((cover) => ['cover', cover, cover])].flat()
}

/** Returns the topmost folder in the path `folder` that other users may not enter. */
async function firstClosed(folder: string): Promise<string | undefined> {
  if (folder === '/') return undefined
  const above = await firstClosed(dirname(folder))
  return above ?? ((await isOpen(folder)) ? undefined : folder)
}

const isOpen = async (folder: string): Promise<boolean> => ((await stat(folder)).mode & 1) !== 0

/**
 * Returns the files and folders that must be visible for `programs` to run. A wrapper calls the next program, and a
 * QEMU in PREFIX/bin has its libraries and firmware in PREFIX.
 *
 * @param own The other exposed paths. No folder is exposed that would hide one of them.
 */
export async function programViews(programs: readonly string[], own: readonly Shown[]): Promise<Shown[]> {
  const real = await Promise.all(programs.map((path) => realpath(path)))
  const canShow = async (folder: string): Promise<boolean> =>
    (await isOpen(folder)) && !own.some(({ to }) => to.startsWith(`${folder}/`))
  const views: Shown[] = []
  for (const folder of new Set([...programs, ...real].map((path) => dirname(path)))) {
    if ((await firstClosed(folder)) === undefined) continue
    const prefix = dirname(folder)
    if (!(await canShow(folder))) views.push(...(await filesOf(folder)))
    else views.push(shown('folder', basename(folder) === 'bin' && (await canShow(prefix)) ? prefix : folder))
  }
  // Paths inside an exposed folder are dropped, because confine.sh would create their mount points in the host's own
  // folder.
  const folders = views.filter(({ kind }) => kind === 'folder')
  return views.filter(({ to }) => !folders.some((folder) => to.startsWith(`${folder.to}/`)))
}

/** Returns a folder's symbolic links and world-readable files. */
async function filesOf(folder: string): Promise<Shown[]> {
  const views: Shown[] = []
  for (const name of await readdir(folder)) {
    const path = join(folder, name)
    const found = await lstat(path).catch(() => undefined)
    if (found?.isSymbolicLink() === true) views.push(shown('link', await readlink(path), path))
    else if (found?.isFile() === true && (found.mode & 0o004) !== 0) views.push(shown('file', path))
    if (views.length === PROGRAMS_MAX) break
  }
  return views
}
