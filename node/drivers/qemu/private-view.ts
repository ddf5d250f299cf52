/**
 * What an unprivileged QEMU sees of folders that only root may enter, such as the data folder. In its mount namespace (confine.sh) each
 * of them is covered by an empty folder, in which the files that it needs have their usual paths. It sees all else as any user does.
 */
import { lstat, readdir, readlink, realpath, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'

/** A folder of PATH that is closed has a few wrappers. Each takes a mount. */
const PROGRAMS_MAX = 32

export type Shown = { readonly kind: 'file' | 'folder' | 'link'; readonly from: string; readonly to: string }

export const shown = (kind: Shown['kind'], from: string, to = from): Shown => ({ kind, from, to })

/** @returns The steps of confine.sh. */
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

/** The topmost folder on the way to `folder` that other users may not enter. */
async function firstClosed(folder: string): Promise<string | undefined> {
  if (folder === '/') return undefined
  const above = await firstClosed(dirname(folder))
  return above ?? ((await isOpen(folder)) ? undefined : folder)
}

const isOpen = async (folder: string): Promise<boolean> => ((await stat(folder)).mode & 1) !== 0

/**
 * What these programs may need to run: a wrapper calls the next one, and a QEMU in PREFIX/bin has its libraries and firmware in PREFIX.
 *
 * @param own What the view has besides. No folder is shown that would hide it.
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
  // confine.sh would make mount points in the host's folder.
  const folders = views.filter(({ kind }) => kind === 'folder')
  return views.filter(({ to }) => !folders.some((folder) => to.startsWith(`${folder.to}/`)))
}

/** Its symbolic links, and the files that every user may read. */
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
