/** `godwit vm files`: lists a folder of a recovery point or a backup, or copies a file or a folder out of it. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, statSync } from 'node:fs'
import { chmod, type FileHandle, mkdir, mkdtempDisposable, rename } from 'node:fs/promises'
import { dirname, join, posix, resolve } from 'node:path'
import { PassThrough, type Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { promisify } from 'node:util'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { fileFailure, writeWhole } from '../../../storage/files/system/durable.ts'
import { isZeros } from '../../../storage/zeros.ts'
import type { Choice } from '../../rpc/operations/points.ts'
import { openRepository, placeOf } from '../commands/backup-access.ts'
import { causeOfError, INTERRUPTED, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { localTime } from '../input/times.ts'
import { follow } from '../waits/job.ts'
import { askForTicket, lostPeer, type Ticket, visit } from './visit.ts'

/** The largest directory listing, about a million files. A listing is held in memory to be sorted. */
const LIST_BYTES_MAX = 256 * 1024 ** 2
/** The smallest hole of most file systems. */
const BLOCK_BYTES = 4_096

/** Asks for a ticket with which the chosen recovery point or backup is read once. */
type Source = (action: string, path: string) => Promise<Ticket>

/** @param from The repository, if a backup is to be read. */
export async function runFiles(
  session: Session,
  choice: Choice | undefined,
  from: string | undefined,
): Promise<number> {
  const action = session.word('action')
  const to = session.text('to')
  const path = session.words['guest-path'] ?? '/'
  if (!['ls', 'get', 'tar'].includes(action)) usage(`${action} is none of ls, get and tar`)
  if (!path.startsWith('/'))
    usage(`a path in the guest begins with /, as in /etc/hosts; for Windows, / is C:\\`)
  if (action === 'get' && session.words['guest-path'] === undefined) usage('say which file to get')
  if (action === 'ls' && to !== undefined) usage('--to is for get and tar')
  if (action !== 'ls' && to === undefined && !session.isText)
    usage(`${action} prints the file as it is; with --to it prints a result`)
  if (action === 'tar' && to === undefined && session.io.stdoutTty)
    usage('name a file for the archive with --to')
  const name = posix.basename(posix.normalize(path)) || 'root'
  const target = to === undefined ? undefined : targetOf(session, to, action === 'tar' ? `${name}.tar` : name)
  const source = await (from === undefined ? openPoint(session, choice) : openBackup(session, choice, from))
  if (typeof source === 'number') return source
  const { download } = session.io
  try {
    await receive(session, await source(action, path), (content) => {
      if (action === 'ls') return showList(session, content)
      if (download !== undefined) return download(name, content)
      return target === undefined ? print(session, content) : save(session, content, target)
    }).catch(async (error: unknown) => {
      if (causeOfError(error).code !== 'is-folder') throw error
      if (download !== undefined)
        return receive(session, await source('tar', path), (archive) => download(`${name}.tar`, archive))
      if (target === undefined) throw error
      if (existsSync(target))
        usage(`${target} exists, and a folder replaces nothing: choose another name with --to`)
      return receive(session, await source('tar', path), (archive) => unpack(session, archive, target))
    })
    return 0
  } catch (error) {
    if (failureOf(error).code === 'CANCELLED') return INTERRUPTED
    throw error
  }
}

/** Returns the path to write. As with cp, an existing folder gets an entry with the given name. */
function targetOf({ io }: Session, to: string, name: string): string {
  const typed = resolve(io.cwd, to)
  const path = isFolder(typed) ? join(typed, name) : typed
  if (isFolder(path)) usage(`the folder ${path} exists, and is not replaced: choose another name with --to`)
  return isFolder(dirname(path)) ? path : usage(`there is no folder ${dirname(path)}`)
}

const isFolder = (path: string): boolean => existsSync(path) && statSync(path).isDirectory()

const treeOf = (session: Session) => ({
  filesystem: session.text('filesystem'),
  sidecar: session.text('sidecar'),
})

async function openPoint(session: Session, choice: Choice | undefined): Promise<Source> {
  const name = session.word('vm')
  const {
    at,
    id: point,
    snapshot,
  } = await session.get('point.show', { name, ...choice }).catch((error: unknown) => {
    if (session.isText && ['NOT_FOUND', 'NO_POINT'].includes(failureOf(error).code))
      session.note('to read a backup, add --from with a repository that godwit backup list shows')
    throw error
  })
  session.note(`reading ${snapshot || 'the point'} of ${localTime(at)}`)
  return (action, path) => askForTicket(session, 'vm.files', { point, action, path, ...treeOf(session) })
}

/** Has the peer read a backup into its store. Returns an exit status if that was interrupted. */
async function openBackup(
  session: Session,
  choice: Choice | undefined,
  from: string,
): Promise<Source | number> {
  const path = placeOf(session, from)
  await openRepository(session, path, false)
  const { job } = await session.get('backup.load', { path, name: session.word('vm'), ...choice })
  const end = await follow(session, job, { needsCommand: true })
  if ('exit' in end) return end.exit
  const { of: name, point, time = '' } = end.job.result
  session.note(`reading the backup of ${localTime(time)}`)
  return (action, file) =>
    askForTicket(session, 'backup.files', { path, name, point, action, file, ...treeOf(session) })
}

/**
 * Passes the remote data to `use` as a stream, which ends normally only if all data has arrived. The peer that holds
 * the recovery point sends more as the stream is read.
 * @throws GodwitError FILES_PARTIAL after `use` has taken all of an answer that lacks a file system.
 */
async function receive(
  session: Session,
  ticket: Ticket,
  use: (content: Readable) => Promise<void>,
): Promise<void> {
  const { io, timeoutMs } = session
  // The error event is ignored here, because `use` gets the error when it reads.
  const content = new PassThrough().on('error', () => {})
  const fail = (error: unknown): void => void (content.writableEnded || content.destroy(error as Error))
  let partial: GodwitError | undefined
  const stream = await visit(session, ticket, {
    data: (bytes) => void content.write(Uint8Array.from(bytes), () => stream.used(bytes.length)),
    control: ({ kind }) => void (kind === 'exit' && content.end()),
    failed(error) {
      if (failureOf(error).code !== 'FILES_PARTIAL') return fail(error)
      partial = error
      content.end()
    },
    closed() {
      if (!content.writableEnded && !content.destroyed) lostPeer(session, ticket).then(fail, fail)
    },
  })
  const ignore = io.onInterrupt(() => fail(new GodwitError({ code: 'CANCELLED', what: 'vm files' })))
  const timer = setTimeout(
    () => fail(new GodwitError({ code: 'TIMEOUT', what: 'vm files', afterMs: timeoutMs })),
    timeoutMs,
  )
  try {
    await use(content)
    if (partial !== undefined) throw partial
  } finally {
    clearTimeout(timer)
    ignore()
    content.destroy()
    stream.close()
  }
}

async function showList(session: Session, content: Readable): Promise<void> {
  const parts: Buffer[] = []
  let bytes = 0
  for await (const part of content as AsyncIterable<Buffer>) {
    if ((bytes += part.length) > LIST_BYTES_MAX) usage('the directory has too many files to list')
    parts.push(part)
  }
  const lines = Buffer.concat(parts).toString().split('\n').slice(0, -1)
  await session.showItem(
    'file',
    lines.map((line): unknown => JSON.parse(line)),
  )
}

async function print({ io }: Session, content: Readable): Promise<void> {
  io.keepPrivate?.('out')
  if (io.bytes === undefined) return pipeline(content, process.stdout, { end: false })
  for await (const part of content as AsyncIterable<Buffer>) io.bytes('out', part)
}

/**
 * Writes the file atomically, with holes for its zeros. Only its owner may read it, because it may have been a secret in
 * the guest.
 */
async function save(session: Session, content: Readable, path: string): Promise<void> {
  let bytes = 0
  await writeWhole(
    path,
    async (file) => {
      for await (const part of content as AsyncIterable<Buffer>) {
        await writeSparse(file, part, bytes)
        bytes += part.length
      }
      await file.truncate(bytes)
    },
    0o600,
  ).catch((error: unknown) => {
    throw error instanceof GodwitError ? error : new GodwitError(fileFailure(error, path))
  })
  await session.showItem('saved-file', { path, bytes })
}

/** Writes each run of blocks that are not all zeros. */
async function writeSparse(file: FileHandle, part: Buffer, position: number): Promise<void> {
  const endOfBlock = (at: number): number =>
    Math.min(part.length, at + BLOCK_BYTES - ((position + at) % BLOCK_BYTES))
  for (let start = 0; start < part.length;) {
    let end = start
    while (end < part.length && !isZeros(part, end, endOfBlock(end))) end = endOfBlock(end)
    if (end === start) start = endOfBlock(start)
    else start += (await file.write(part, start, end - start, position + start)).bytesWritten
  }
}

/**
 * Unpacks an archive as a new folder, which appears whole or not at all. The guest's owners, setuid bits and
 * capabilities are dropped, and only this user may enter the folder, because a guest may have left secrets or device files
 * in it. ACLs stay, because without its ACL a file's group would get the rights of the ACL's mask.
 */
async function unpack(session: Session, archive: Readable, path: string): Promise<void> {
  await using work = await mkdtempDisposable(join(dirname(path), '.godwit-files-'))
  const into = join(work.path, 'files')
  await mkdir(into)
  const words = [
    '-xf',
    '-',
    '--ignore-zeros',
    '--no-same-owner',
    '--no-same-permissions',
    '--acls',
    '--warning=none',
    '--warning=xattr-write',
    '-C',
    into,
  ]
  const tar = spawn('tar', words, { stdio: ['pipe', 'ignore', 'pipe'] })
  let said = ''
  tar.stderr.on('data', (part: Buffer) => (said = (said + String(part)).slice(0, 500)))
  const [sent] = await Promise.allSettled([pipeline(archive, tar.stdin), once(tar, 'close')])
  if (sent.status === 'rejected' && sent.reason instanceof GodwitError) throw sent.reason
  if (sent.status === 'rejected' || tar.exitCode !== 0)
    throw new GodwitError({ code: 'IO', path, why: said.split('\n')[0] || 'tar has failed' })
  // tar only warns if this file system takes no ACLs.
  if (said !== '') await promisify(execFile)('chmod', ['-R', 'go=', into])
  await chmod(into, 0o700)
  await rename(into, path)
  await session.showItem('saved-file', { path, bytes: null })
}
