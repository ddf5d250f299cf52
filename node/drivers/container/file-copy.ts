/**
 * The host's end of `vm cp`: its own tar works on the container's files, so the image needs none.
 *
 * Invariant: tar has the rights of the container's root, and sees of the host only /usr. So no link that the container makes meanwhile leads
 * anywhere else.
 */
import { once } from 'node:events'
import { lstat, readlink } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { Duplex } from 'node:stream'
import { GodwitError } from '../../../protocols/errors.ts'
import { lastLine } from '../../../storage/files/subprocess.ts'
import { LINKS_FOLLOWED_MAX, printable, stepsOf } from '../../../storage/images/container-archives.ts'
import type { FileCopy } from '../guest-port.ts'
import { enter } from './access.ts'
import type { Container } from './container.ts'

/** Without a byte in either direction. A container that is off cannot start meanwhile. */
const SILENT_MS = 120_000
const OVERRIDES = '+dac_override,+fowner'

/** @param finish Runs after tar, also after a failure. The stream ends only when all is on disk. */
export async function copyFiles(
  container: Container,
  order: FileCopy,
  finish: () => Promise<void>,
): Promise<Duplex> {
  const failure = (why: string): GodwitError =>
    new GodwitError({ code: 'USAGE', why: `${order.vm.name}:${order.path}: ${why}` })
  const { root, user } = container.memberNamed(order.sidecar)
  const spaces = [`--user=${container.home}/user`, `--pid=/proc/${container.pid}/ns/pid_for_children`]
  const owner = [`--reuid=${user.uid}`, `--regid=${user.gid}`, '--clear-groups', `--inh-caps=${OVERRIDES}`]
  const asUser = order.entry !== undefined && !order.keepsOwners
  const words = [
    ...spaces,
    '--root=/usr',
    `--wd=${root}`,
    ...(asUser ? ['/bin/setpriv', ...owner, `--ambient-caps=${OVERRIDES}`] : []),
    '/bin/tar',
    '--numeric-owner',
    ...(await tarWords(root, order, failure)),
  ]
  const tar = enter(words, 'pipe')
  let said = ''
  tar.stderr?.on('data', (part: Buffer) => (said = (said + String(part)).slice(0, 2_000)))
  const kill = (): void =>
    void (tar.exitCode === null && tar.pid !== undefined && process.kill(-tar.pid, 'SIGKILL'))
  const silence = setTimeout(() => stream.destroy(failure('nothing has moved for two minutes')), SILENT_MS)
  const stream: Duplex = new Duplex({
    read: () => void tar.stdout?.resume(),
    write(part: Buffer, _, written) {
      silence.refresh()
      // The status of tar has the reason.
      tar.stdin?.write(part, () => written())
    },
    final(ended) {
      tar.stdin?.end()
      ended()
    },
    destroy(error, destroyed) {
      if (tar.signalCode === null) kill()
      destroyed(error)
    },
  })
  tar.stdin?.on('error', () => {})
  tar.stdout?.on('data', (part: Buffer) => {
    silence.refresh()
    if (!stream.push(part)) tar.stdout?.pause()
  })
  const end = async (): Promise<void> => {
    const [status] = (await once(tar, 'close').catch(() => [])) as unknown[]
    clearTimeout(silence)
    try {
      // Status 1: a file has changed while it was read.
      if (status !== 0 && (status !== 1 || order.entry !== undefined || !said.startsWith('/bin/tar')))
        throw failure(whyIn(said, order))
      if (order.entry !== undefined) await container.sync()
    } finally {
      await finish()
    }
  }
  end().then(
    () => stream.push(null),
    (error: Error) => stream.destroy(error),
  )
  return stream
}

/** As `docker cp`: into a folder that exists, and else under the name of the path. */
async function tarWords(
  root: string,
  { entry, keepsOwners, path }: FileCopy,
  failure: (why: string) => Error,
): Promise<string[]> {
  const found = await resolveInside(root, path)
  if (entry === undefined) {
    if (found.kind === undefined) throw failure('there is no such file or folder')
    const isContent = found.path === '/' || path.endsWith('/.')
    const skipped = found.path === '/' ? ['proc', 'sys', 'dev'].map((name) => `--exclude=./${name}`) : []
    const [from, name] = isContent ? [found.path, '.'] : [dirname(found.path), basename(found.path)]
    return ['-c', '--anchored', ...skipped, '-C', `.${from}`, `--add-file=${name}`]
  }
  // A mounted file cannot be replaced, only written.
  const terms = ['-xp', keepsOwners ? '--same-owner' : '--no-same-owner', '--keep-directory-symlink']
  if (found.kind === 'folder') return [...terms, '-C', `.${found.path}`]
  if (
    path.endsWith('/') ||
    entry === '.' ||
    (await resolveInside(root, dirname(found.path))).kind !== 'folder'
  )
    throw failure('there is no such folder')
  const name = basename(found.path).replaceAll(/[\\&/]/g, '\\$&')
  return [...terms, '--overwrite', `--transform=s/^[^\\/]*/${name}/S`, '-C', `.${dirname(found.path)}`]
}

/** Follows links as the container would. */
async function resolveInside(
  root: string,
  path: string,
): Promise<{ path: string; kind: 'file' | 'folder' | undefined }> {
  const rest = stepsOf(path)
  let [place, followed] = ['/', 0]
  for (let step = rest.shift(); step !== undefined; step = rest.shift()) {
    const next = join(place, step)
    const found = await lstat(root + next).catch(() => undefined)
    if (found?.isDirectory()) place = next
    else if (found?.isSymbolicLink() && followed++ < LINKS_FOLLOWED_MAX) {
      const target = await readlink(root + next)
      if (target.startsWith('/')) place = '/'
      rest.unshift(...stepsOf(target))
    } else return { path: join(next, ...rest), kind: found && rest.length === 0 ? 'file' : undefined }
  }
  return { path: place, kind: 'folder' }
}

function whyIn(said: string, { vm }: FileCopy): string {
  const line = printable(lastLine(said.split('\n')[0] ?? '').replace(/^\/bin\/tar: /, ''), 300)
  if (line.includes('Read-only')) return `${line}; it takes files while it is off: godwit vm stop ${vm.name}`
  return line || 'the container has ended meanwhile'
}
