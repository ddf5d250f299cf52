/** `godwit vm files`: lists a directory of a recovery point, or streams one of its files. */
import { resolve } from 'node:path'
import { PassThrough, type Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { fileFailure, writeWhole } from '../../../storage/files/system/durable.ts'
import type { Choice } from '../../rpc/operations/points.ts'
import { INTERRUPTED, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { localTime } from '../input/times.ts'
import { askForTicket, lostPeer, type Ticket, visit } from './visit.ts'

/** The largest directory listing, about a million files. A listing is held in memory to be sorted. */
const LIST_BYTES_MAX = 256 * 1024 ** 2

export async function runFiles(session: Session, choice: Choice | undefined): Promise<number> {
  const action = session.word('action')
  const to = session.text('to')
  const path = session.words['guest-path'] ?? '/'
  if (action !== 'ls' && action !== 'get') usage(`${action} is neither ls nor get`)
  if (!path.startsWith('/'))
    usage(`a path in the guest begins with /, as in /etc/hosts; for Windows, / is C:\\`)
  if (action === 'get' && session.words['guest-path'] === undefined) usage('say which file to get')
  if (action === 'ls' && to !== undefined) usage('--to is for get')
  if (action === 'get' && to === undefined && !session.isText)
    usage('get prints the file as it is; with --to it prints a result')
  const { at, id: point, snapshot } = await session.get('point.show', { name: session.word('vm'), ...choice })
  session.note(`reading ${snapshot || 'the point'} of ${localTime(at)}`)
  const ticket = await askForTicket(session, 'vm.files', {
    point,
    action,
    path,
    filesystem: session.text('filesystem'),
  })
  try {
    await receive(session, ticket, (content) => {
      if (action === 'ls') return showList(session, content)
      return to === undefined ? print(session, content) : save(session, content, resolve(session.io.cwd, to))
    })
    return 0
  } catch (error) {
    if (failureOf(error).code === 'CANCELLED') return INTERRUPTED
    throw error
  }
}

/**
 * Passes the remote data to `use` as a stream, which ends normally only if all data has arrived. The peer that holds
 * the recovery point sends more as the stream is read.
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
  const stream = await visit(session, ticket, {
    data: (bytes) => void content.write(Uint8Array.from(bytes), () => stream.used(bytes.length)),
    control: ({ kind }) => void (kind === 'exit' && content.end()),
    failed: fail,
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
  if (io.bytes === undefined) return pipeline(content, process.stdout, { end: false })
  for await (const part of content as AsyncIterable<Buffer>) io.bytes('out', part)
}

/** Writes the file atomically. Only its owner may read it, because it may have been a secret in the guest. */
async function save(session: Session, content: Readable, path: string): Promise<void> {
  let bytes = 0
  await writeWhole(
    path,
    async (file) => {
      for await (const part of content as AsyncIterable<Buffer>) {
        await file.appendFile(part)
        bytes += part.length
      }
    },
    0o600,
  ).catch((error: unknown) => {
    throw error instanceof GodwitError ? error : new GodwitError(fileFailure(error, path))
  })
  await session.showItem('saved-file', { path, bytes })
}
