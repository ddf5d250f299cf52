/**
 * Stores the objects of a repository as files in a folder.
 *
 * Invariant: only `create` writes where there is no marker file. So the mount point of a disk that was pulled out stays
 * empty.
 */
import { link, mkdir, open, readdir, readFile, realpath, rename, rm, stat, unlink } from 'node:fs/promises'
import { randomBytes } from 'node:crypto'
import { dirname, join } from 'node:path'
import { mapAtOnce } from '../files/system/at-once.ts'
import { GodwitError } from '../../protocols/errors.ts'
import { exists, fileFailure, PARTIAL, syncFolder, writeWhole } from '../files/system/durable.ts'
import {
  damaged,
  DISK_IS_FULL,
  type Listed,
  MARKER,
  OBJECT_BYTES_MAX,
  type Objects,
  unusable,
} from './objects.ts'

/** Only the owner has access, because an unencrypted repository exposes the contents of guests' disks. */
const FILE_MODE = 0o600
const FOLDER_MODE = 0o700

export function folderObjects(root: string): Objects {
  const described = <T>(work: Promise<T>): Promise<T> =>
    work.catch((error: unknown) => {
      if (error instanceof GodwitError) throw error
      if ((error as NodeJS.ErrnoException).code === 'ENOTDIR')
        throw unusable(root, 'it is a file, or lies below one', 'name a folder')
      const failure = fileFailure(error, root)
      throw unusable(root, failure.code === 'DISK_FULL' ? DISK_IS_FULL : (error as Error).message)
    })

  async function checkMounted(): Promise<void> {
    if (!(await exists(join(root, MARKER))))
      throw unusable(root, 'its backups are gone; was its disk pulled out?')
  }

  async function makeFolder(folder: string): Promise<void> {
    if (folder === root || (await exists(folder))) return
    await makeFolder(dirname(folder))
    await mkdir(folder, FOLDER_MODE).catch(unless('EEXIST'))
    await syncFolder(dirname(folder))
  }

  async function put(name: string, content: Uint8Array): Promise<void> {
    await checkMounted()
    await makeFolder(dirname(join(root, name)))
    await writeWhole(join(root, name), (file) => file.writeFile(content), FILE_MODE)
  }

  async function create(name: string, content: Uint8Array): Promise<void> {
    await mkdir(root, FOLDER_MODE).catch(unless('EEXIST'))
    await makeFolder(join(root, 'points'))
    const path = join(root, name)
    const draft = `${path}.${randomBytes(8).toString('hex')}${PARTIAL}`
    await writeWhole(draft, (file) => file.writeFile(content), FILE_MODE)
    // FAT has no hard links, so a rename is the fallback.
    await link(draft, path).catch(async () => (await exists(path)) || rename(draft, path))
    await rm(draft, { force: true })
    await syncFolder(root)
  }

  const get: Objects['get'] = async (name, range) => {
    const file = await open(join(root, name), 'r').catch(unless('ENOENT'))
    if (file === undefined) return name === MARKER ? undefined : checkMounted().then(() => undefined)
    try {
      const { length, start } = range ?? { start: 0, length: (await file.stat()).size }
      if (length > OBJECT_BYTES_MAX) throw damaged(root, `${name} is too large`)
      const content = Buffer.allocUnsafe(length)
      let at = 0
      for (let read = 1; read > 0 && at < length; at += read)
        read = (await file.read(content, at, length - at, start + at)).bytesRead
      return content.subarray(0, at)
    } finally {
      await file.close()
    }
  }

  async function list(folder: string, mustExist = false): Promise<Listed[]> {
    const names = await readdir(join(root, folder), { recursive: true }).catch(unless('ENOENT'))
    if (names === undefined && mustExist) {
      await checkMounted()
      const next = `put it back; if it is lost for good: mkdir ${join(root, folder)}`
      throw unusable(root, `its folder ${folder} is missing`, next)
    }
    const found = await mapAtOnce(names ?? [], async (name) => {
      const file = await stat(join(root, folder, name)).catch(unless('ENOENT'))
      return file?.isFile() ? [{ name: folder + name, bytes: file.size, changedMs: file.mtimeMs }] : []
    })
    return found.flat()
  }

  return {
    place: root,
    put: (name, content) => described(put(name, content)),
    create: (name, content) => described(create(name, content)),
    get: (name, range) => described(get(name, range)),
    list: (folder, mustExist) => described(list(folder, mustExist)),
    // The page cache may answer a read although the file system is frozen or its server is gone. Deleting a file that does not exist
    // has to ask the file system, and changes nothing.
    probe: () => unlink(join(root, `probe-${randomBytes(8).toString('hex')}`)),
    // The deletion is synced, because a pack may be deleted only once no backup's record that needs it can reappear
    // after a power cut.
    remove: (name) =>
      described(
        rm(join(root, name), { force: true })
          .then(() => syncFolder(dirname(join(root, name))))
          .catch(unless('ENOENT')),
      ),
  }
}

const MOUNT_FOLDERS = /^\/(mnt|media|run\/media)(?=\/|$)/

/** Returns why a folder looks like the mount point of a disk that is not mounted, or `undefined` if it does not. */
export async function whyUnmounted(folder: string, fstab = '/etc/fstab'): Promise<string | undefined> {
  const nearest = (await exists(folder)) ? folder : dirname(folder)
  const path = await realpath(nearest).catch(() => undefined)
  if (path === undefined) return `${nearest} does not exist`
  const deviceOf = async (each: string): Promise<number> => (await stat(each)).dev
  const lines = (await readFile(fstab, 'utf8').catch(() => '')).split('\n')
  const mountPoints = lines
    .flatMap((line) => /^\s*[^#\s]\S*\s+(\/\S*[^/\s])/.exec(line)?.[1]?.replaceAll('\\040', ' ') ?? [])
    .filter((point) => `${path}/`.startsWith(`${point}/`))
  for (const point of mountPoints)
    if ((await deviceOf(point)) === (await deviceOf(dirname(point))))
      return `${point} of ${fstab} is not mounted`
  const [usual] = MOUNT_FOLDERS.exec(path) ?? []
  const isBare = usual !== undefined && (await deviceOf(path)) === (await deviceOf(dirname(usual)))
  return isBare ? 'no disk is mounted there' : undefined
}

const unless =
  (code: string) =>
  (error: NodeJS.ErrnoException): undefined => {
    if (error.code !== code) throw error
  }
