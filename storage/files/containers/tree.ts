/**
 * Reads the unpacked files of a container. Symbolic links are resolved as they would be inside the container, so no
 * link leads to a file of this host.
 */
import { lstat, open, readFile, readlink } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { LINKS_FOLLOWED_MAX, stepsOf } from '../../images/container-archives.ts'
import { type ContainerArch, type ContainerSettings, idOf } from '../../images/container-settings.ts'
import { DOCUMENT_BYTES_MAX, refusal, type RunSettings } from '../../images/oci.ts'

/** What a path leads to. `kind` is undefined if nothing is there. `other` is a device, a socket, or a loop of links. */
type Resolved = { readonly path: string; readonly kind: 'file' | 'folder' | 'other' | undefined }

/** Resolves a path below `root`, and follows symbolic links as the container would. */
export async function resolveInside(root: string, path: string): Promise<Resolved> {
  const rest = stepsOf(path)
  let place = '/'
  let followed = 0
  for (let step = rest.shift(); step !== undefined; step = rest.shift()) {
    const next = join(place, step)
    const found = await lstat(join(root, next)).catch(() => undefined)
    if (found === undefined) return { path: join(next, ...rest), kind: undefined }
    if (found.isDirectory()) place = next
    else if (found.isSymbolicLink() && followed++ < LINKS_FOLLOWED_MAX) {
      const target = await readlink(join(root, next))
      if (target.startsWith('/')) place = '/'
      rest.unshift(...stepsOf(target))
    } else if (rest.length > 0) return { path: join(next, ...rest), kind: undefined }
    else return { path: next, kind: found.isFile() ? 'file' : 'other' }
  }
  return { path: place, kind: 'folder' }
}

/** Resolves a path inside the container to a path on this host. Returns `undefined` unless it leads to a regular file. */
export async function fileInside(root: string, path: string): Promise<string | undefined> {
  const found = await resolveInside(root, path)
  return found.kind === 'file' ? join(root, found.path) : undefined
}

export async function readInside(root: string, path: string): Promise<Buffer | undefined> {
  const file = await fileInside(root, path)
  if (file === undefined) return undefined
  if ((await lstat(file)).size > DOCUMENT_BYTES_MAX)
    throw refusal(`its ${path} has more than ${DOCUMENT_BYTES_MAX} bytes`)
  return readFile(file)
}

export async function accountsIn(root: string): Promise<Pick<ContainerSettings, 'groups' | 'users'>> {
  const rows = async (path: string): Promise<string[][]> =>
    String((await readInside(root, path)) ?? '')
      .split('\n')
      .filter((line) => !line.includes('\0'))
      .map((line) => line.trim().split(':'))
  return {
    users: (await rows('etc/passwd')).flatMap(([name = '', , user = '', group = '', , home = '']) => {
      const uid = idOf(user)
      const gid = idOf(group)
      return uid === undefined || gid === undefined ? [] : { name, uid, gid, home }
    }),
    groups: (await rows('etc/group')).flatMap(([name = '', , group = '', members = '']) => {
      const gid = idOf(group)
      return gid === undefined ? [] : { name, gid, members: members.split(',').filter(Boolean) }
    }),
  }
}

const INIT = '/sbin/init'
/** The signal that shuts down each init system. Other init systems get SIGPWR, as in LXC. */
const STOP_SIGNALS = new Map([
  ['systemd', 'SIGRTMIN+3'],
  ['busybox', 'SIGUSR2'],
])
/** The architecture for each value of ELF's `e_machine`. i386 maps to x86-64, whose hosts also run it. */
const MACHINES = new Map<number, ContainerArch>([
  [3, 'x86-64'],
  [62, 'x86-64'],
  [183, 'arm64'],
])

/**
 * Returns the settings for running a root file system.
 * @param otherwise The architecture to assume if the file system's programs do not reveal it.
 */
export async function systemIn(root: string, otherwise: ContainerArch): Promise<RunSettings> {
  const init = await fileInside(root, INIT)
  return {
    arch: (await archOf(init)) ?? (await archOf(await fileInside(root, 'bin/sh'))) ?? otherwise,
    system: init !== undefined,
    entrypoint: [],
    command: init === undefined ? [] : [INIT],
    env: [],
    user: '',
    workdir: '',
    stopSignal: init === undefined ? '' : (STOP_SIGNALS.get(basename(init)) ?? 'SIGPWR'),
    volumes: [],
  }
}

async function archOf(program: string | undefined): Promise<ContainerArch | undefined> {
  if (program === undefined) return undefined
  await using file = await open(program)
  const { buffer } = await file.read(Buffer.alloc(20))
  if (buffer.toString('latin1', 0, 4) !== '\x7fELF') return undefined
  const arch = MACHINES.get(buffer.readUInt16LE(18))
  if (arch === undefined) throw refusal('its programs are neither for x86-64 nor for arm64')
  return arch
}
