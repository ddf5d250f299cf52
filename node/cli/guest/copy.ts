/** `godwit vm cp`: files travel as a tar archive, which this machine's tar packs or unpacks. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmod, lstat, mkdir, mkdtempDisposable, readdir, realpath, rename } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { PassThrough } from 'node:stream'
import { GodwitError } from '../../../protocols/errors.ts'
import { type Splice, splice } from '../../drivers/guest-access/splice.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { askForTicket, lostPeer, type Ticket, visit } from './visit.ts'

const INSIDE = /^([\w-]+(?:\/[\w-]+)?):(\/.*)$/s

export async function runCopy(session: Session): Promise<number> {
  const from = session.word('from')
  const to = session.word('to')
  const source = INSIDE.exec(from)
  const target = INSIDE.exec(to)
  const [, name, path = ''] = source ?? target ?? []
  if ((source === null) === (target === null))
    usage(
      'one of the two is a path in a container, as NAME:/PATH; for a VM, did you mean copy?',
      'godwit vm cp --help, or godwit vm copy --help',
    )
  const place = {
    name: name ?? '',
    path,
    sidecar: session.text('sidecar'),
    keepsOwners: session.has('archive'),
  }
  const bytes = await (source ? copyOut(session, place, to) : copyIn(session, place, from))
  if (source === null) await (await import('../stacks/fills.ts')).noteCopy(session, place, from)
  await session.showItem('saved-file', { path: to, bytes })
  return 0
}

/** A path in a container. */
export type GuestPath = {
  readonly name: string
  readonly path: string
  readonly sidecar: string | undefined
  readonly keepsOwners: boolean
}

export async function copyIn(session: Session, place: GuestPath, typed: string): Promise<number> {
  const named = resolve(session.io.cwd, typed)
  const path = await realpath(named).catch(() => usage(`there is no file ${typed}`))
  const isContent = /(^|\/)\.$/.test(typed)
  // Archiving `.` also copies the folder's own owner and mode, so without --archive only its entries are listed.
  const content = async (): Promise<string[]> => (place.keepsOwners ? ['.'] : readdir(path))
  const names = isContent ? await content() : [basename(path)]
  const ticket = await askForTicket(session, 'vm.cp', { ...place, entry: isContent ? '.' : basename(named) })
  const words = ['-cf', '-', '--numeric-owner', '-C', isContent ? path : dirname(path), '--null', '-T', '-']
  const isRenamed = !isContent && basename(named) !== basename(path)
  const tar = spawn('tar', isRenamed ? [...renameTo(basename(named)), ...words] : words)
  tar.stdin.on('error', () => {}).end(names.map((name) => `${name}\0`).join(''))
  return carry(session, ticket, tar, 'sends')
}

/**
 * Returns the option with which tar gives the top entry the name that was typed, which differs if that name is a link.
 * The flag S leaves the targets of symbolic links within a folder unchanged.
 */
function renameTo(name: string): string[] {
  // The tar of macOS and Windows is bsdtar, in whose replacements ~ stands for the match. Its delimiter cannot be
  // escaped, so it is a control character.
  if (process.platform !== 'linux')
    return ['-s', ['', '^[^/]*', name.replaceAll(/[\\~]/g, '\\$&'), 'S'].join('\u0001')]
  return ['--transform', `s,^[^/]*,${name.replaceAll(/[\\&,]/g, '\\$&')},S`]
}

/** Copies files out of a container. No local file is replaced until all files have arrived. */
async function copyOut(session: Session, place: GuestPath, typed: string): Promise<number> {
  const { path } = place
  if (typed === '-') usage('vm cp does not write to standard output: name a file or a folder')
  const named = resolve(session.io.cwd, typed)
  const target = await realpath(named).catch(() => named)
  const found = await lstat(target).catch(() => undefined)
  const isFolder = found?.isDirectory() === true
  if (!isFolder && typed.endsWith('/')) usage(`there is no folder ${typed}`)
  if (found !== undefined && !isFolder && !found.isFile()) usage(`${typed} is neither a file nor a folder`)
  const ticket = await askForTicket(session, 'vm.cp', place)
  const owners = session.has('archive')
    ? ['-p', '--numeric-owner']
    : ['--no-same-owner', '--no-same-permissions']
  await using work = await mkdtempDisposable(join(isFolder ? target : dirname(target), '.godwit-cp-'))
  const into = join(work.path, 'files')
  await mkdir(into)
  const bytes = await carry(session, ticket, spawn('tar', ['-xf', '-', ...owners, '-C', into]), 'receives')
  const isContent = isFolder || /\/\.$|^\/$/.test(path)
  const renames = await renamesFor(isContent ? into : join(into, (await readdir(into))[0] ?? ''), target)
  for (const [from, to] of renames) await rename(from, to)
  return bytes
}

/**
 * Returns the renames that move `from` to `to`, merging folders. It refuses to replace a folder or a special file, and
 * to replace anything with a folder.
 */
async function renamesFor(from: string, to: string): Promise<[string, string][]> {
  const source = await lstat(from)
  const found = await lstat(to).catch(() => undefined)
  if (found === undefined) return [[from, to]]
  if (!source.isDirectory())
    return found.isFile() || found.isSymbolicLink()
      ? [[from, to]]
      : usage(`${to} is no file, and a file cannot replace it`)
  if (!found.isDirectory()) usage(`${to} is no folder, and a folder cannot replace it`)
  // The folder must be writable to move its entries out, even if it was read-only in the container.
  await chmod(from, 0o700)
  const all = await Promise.all(
    (await readdir(from)).map((name) => renamesFor(join(from, name), join(to, name))),
  )
  return all.flat()
}

/**
 * Streams an archive between the local tar and the remote tar, and succeeds only if both do.
 * @returns The size of the archive.
 */
async function carry(
  session: Session,
  ticket: Ticket,
  tar: ChildProcessWithoutNullStreams,
  role: 'receives' | 'sends',
): Promise<number> {
  const there = Promise.withResolvers<void>()
  let bytes = 0
  let said = ''
  let joined: Splice | undefined
  tar.stderr.on('data', (part: Buffer) => (said = (said + String(part)).slice(0, 500)))
  tar.stdin.on('error', () => {})
  // Reading begins at once: when tar exits, Node discards any output that has no reader yet.
  const output = tar.stdout.pipe(new PassThrough())
  const here = once(tar, 'close').then(
    ([status]) => status === 0 || usage(said.split('\n')[0] || 'tar has failed'),
  )
  // If the local tar fails, the remote tar gets no end of stream, so it cannot mistake a partial archive for a complete
  // one.
  here.catch(there.reject)
  const stream = await visit(session, ticket, {
    data(part) {
      bytes += part.length
      joined?.data(part)
    },
    drained: () => joined?.drained(),
    ended: () => joined?.ended(),
    control({ kind }) {
      if (kind === 'exit') there.resolve()
      if (kind !== 'connected') return
      if (role === 'sends') output.on('data', (part: Buffer) => (bytes += part.length))
      joined = splice(stream, output, tar.stdin)
    },
    failed: there.reject,
    closed: () => void lostPeer(session, ticket).then(there.reject, there.reject),
  })
  const ignore = session.io.onInterrupt(() =>
    there.reject(new GodwitError({ code: 'CANCELLED', what: 'vm cp' })),
  )
  const late = new GodwitError({ code: 'TIMEOUT', what: 'vm cp', afterMs: session.timeoutMs })
  const timer = setTimeout(() => there.reject(late), session.timeoutMs)
  try {
    await Promise.all([there.promise, here])
    return bytes
  } finally {
    clearTimeout(timer)
    ignore()
    tar.kill()
    stream.close()
  }
}
