/**
 * Gives the peer access to files that a command line names. These files belong to the user who types the command, on
 * that user's machine.
 *
 * A local peer that runs as the same user opens the files itself. For any other peer this command streams the bytes,
 * because a file that the peer wrote would belong to the peer's user. A peer that runs as root does read other users'
 * files itself, which saves a copy of an image.
 */
import { constants } from 'node:fs'
import { type FileHandle, open, rm, stat } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import { ByteStream, type Parts } from '../../storage/files/import/byte-stream.ts'
import { fileFailure, writeWhole } from '../../storage/files/system/durable.ts'
import { writeWithHoles } from '../../storage/files/system/holes.ts'
import { unframed } from '../../storage/files/import/pipe-frames.ts'
import { withFile } from '../../storage/pipe-path.ts'
import { errorEnvelope } from '../endpoints/control/envelope.ts'
import { Refused, usage } from './failures.ts'
import type { Session } from './session.ts'
import { locate } from './socket-path.ts'
import { sending, withSocket } from './standard-streams.ts'

/**
 * Runs the job with the path that the peer should open. `needs` is set if the job depends on this command to stream the
 * data.
 */
type Run = (path: string, needs?: 'command') => Promise<number>

const READ_BYTES = 256 * 1024
/**
 * Matches paths of the process's own descriptors, such as /dev/fd/63 for `<(xz -dc disk.xz)`. In the peer they would
 * name the peer's descriptors.
 */
const OF_THE_PROCESS = /^\/(dev\/(fd\/|std(in|out|err)$)|proc\/self\/)/

/**
 * Calls `run` with the path under which the peer reads the file.
 * @param file An absolute path.
 */
export async function readByPeer(session: Session, file: string, run: Run): Promise<number> {
  const user = await userOfPeer(session)
  const canOpen = user === 'same' || user === 'root' || (user === 'other' && session.has('detach'))
  if (canOpen && !OF_THE_PROCESS.test(file)) return run(file)
  const handle = await opened(file)
  try {
    const found = await handle.stat()
    if (found.isDirectory()) usage(`${file} is a folder, not a file`)
    const own = new OwnFault(file)
    const send = sending(own.of(contentOf(handle, file)))
    const named = { bytes: found.isFile() ? found.size : 0, name: file }
    return await own.first(withSocket(session, send, (path) => run(withFile(path, named), 'command')))
  } finally {
    await handle.close()
  }
}

/**
 * Calls `run` with the path under which the peer writes the file. The file appears complete or not at all.
 *
 * @param file An absolute path.
 * @param mode The permissions of a new file.
 */
export async function writtenByPeer(
  session: Session,
  file: string,
  run: Run,
  mode?: number,
): Promise<number> {
  if (OF_THE_PROCESS.test(file))
    usage(
      `${file} is not a file that can be written: name one. godwit image export takes - for standard output`,
    )
  const user = await userOfPeer(session)
  if (user === 'same' || (user === 'other' && session.has('detach'))) return run(file)
  if (user === 'root' && session.has('detach')) return intoOwnFile(file, run)
  const own = new OwnFault(file)
  let isWhole = false
  const receive = async (socket: Socket): Promise<void> => {
    const cut = new OwnFault(file)
    const parts = new ByteStream(cut.of(unframed(socket, new Error('the peer has stopped'))))
    try {
      await writeWhole(file, (to) => writeWithHoles(to, parts), mode)
      isWhole = true
    } catch (error) {
      if (cut.fault === undefined) own.fault = error
      throw error
    }
  }
  const exit = await own.first(
    withSocket(session, receive, (path) => run(withFile(path, { name: file }), 'command')),
  )
  if (exit === 0 && !isWhole) throw new GodwitError({ code: 'IO', path: file, why: 'it was not written' })
  return exit
}

/**
 * Finds the peer's user from the owner of the control socket. A missing socket counts as `same`, and the command then
 * fails when it connects.
 */
async function userOfPeer({ flags, io }: Session): Promise<'same' | 'root' | 'other' | 'remote'> {
  const { socket } = await locate(flags, io)
  if (typeof socket !== 'string') return 'remote'
  const uid = (await stat(socket).catch(() => undefined))?.uid
  return uid === undefined || uid === process.getuid?.() ? 'same' : uid === 0 ? 'root' : 'other'
}

/**
 * Lets a detached job of a root peer write a file that belongs to this user. It creates the file first, because the
 * peer keeps the owner of a file that it replaces.
 */
async function intoOwnFile(file: string, run: Run): Promise<number> {
  const isNew = (await stat(file).catch(() => undefined)) === undefined
  try {
    await (await open(file, constants.O_WRONLY | constants.O_CREAT | constants.O_NONBLOCK)).close()
  } catch (error) {
    throw new Refused(errorEnvelope(fileFailure(error, file), ''))
  }
  let exit = 1
  try {
    exit = await run(file)
    return exit
  } finally {
    if (exit !== 0 && isNew) await rm(file, { force: true })
  }
}

/**
 * Records a local file error, so that it is reported instead of the peer's error. The peer sees only a closed
 * connection.
 */
class OwnFault {
  readonly #file: string
  fault: unknown

  constructor(file: string) {
    this.#file = file
  }

  async *of(parts: Parts): Parts {
    try {
      yield* parts
    } catch (error) {
      this.fault = error
      throw error
    }
  }

  async first(running: Promise<number>): Promise<number> {
    const [ended] = await Promise.allSettled([running])
    if (this.fault !== undefined) throw new Refused(errorEnvelope(fileFailure(this.fault, this.#file), ''))
    if (ended.status === 'rejected') throw ended.reason
    return ended.value
  }
}

/** Opens a file for reading. Like the peer, it refuses a block device that is in use. */
async function opened(file: string): Promise<FileHandle> {
  try {
    const handle = await open(file, 'r')
    if (!(await handle.stat()).isBlockDevice()) return handle
    await handle.close()
    return await open(file, constants.O_RDONLY | constants.O_EXCL)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EBUSY')
      return usage(`${file} is in use: mounted, or part of something that is`)
    throw new GodwitError(failureOf(error), { cause: error })
  }
}

async function* contentOf(handle: FileHandle, file: string): Parts {
  const before = await handle.stat()
  yield* handle.createReadStream({ highWaterMark: READ_BYTES, autoClose: false }) as Parts
  const after = await handle.stat()
  if (!after.isFile()) return
  if (after.size === before.size && after.mtimeMs === before.mtimeMs) return
  const why = 'it changed while it was read: wait until it is complete'
  throw new GodwitError({ code: 'IMAGE_INVALID', path: file, why })
}
