/** Starts the process that writes a base file (storage/files/bases/base-process.ts), and tells it where the image's chunks are. */
import { spawn } from 'node:child_process'
import { mkdir } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { dirname, extname, join } from 'node:path'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { closingOthers } from '../../../../../protocols/descriptors.ts'
import { type Failure, failureOf, GodwitError } from '../../../../../protocols/errors.ts'
import type { Order } from '../../../../../storage/files/bases/base-process.ts'
import type { FileChunkStore } from '../../../../../storage/files/chunks/chunk-store.ts'
import { contentMapOf, placesOf } from '../../../../../storage/files/chunks/frame-places.ts'
import { exists } from '../../../../../storage/files/system/durable.ts'
import { compiledCode } from '../../../../../storage/files/workers/compiled-code.ts'
import type { Manifest } from '../../../../../storage/images/manifest.ts'
import { idle, poll } from '../../../common/waits.ts'
import type { Incomplete } from '../../../disks.ts'
import { feedBase } from './base-feed.ts'

/** The timeout for the writer process to start, which may take seconds on a small, busy host. */
const START_MS = 15_000
/**
 * The time that a guest's start waits for the lookup of the chunks' locations. Except in very large images, a missing
 * chunk is found within this time and fails the start.
 */
const PLACES_MS = 500

const PROGRAM = join(
  import.meta.dirname,
  `../../../../../storage/files/bases/base-process${extname(import.meta.filename)}`,
)

export type Launch = Pick<Order, 'partial' | 'path' | 'socket' | 'isAhead'> & {
  /** Returns whether the process that writes the base file answers at its NBD socket. */
  readonly isServed: () => Promise<boolean>
  /** Given if the image is still being downloaded. The process then learns each chunk's location when it arrives. */
  readonly incomplete?: Incomplete | undefined
}

type Pipes = [input: Socket, misses: Socket | null, errors: Socket, ahead: Socket | null]

export type BaseProcess = {
  /**
   * Resolves when the process that writes the base file answers at its socket. A failure kills the process.
   * @throws GodwitError
   */
  started(): Promise<void>
  /**
   * Sends the process that writes the base file the locations of all chunks, and resolves when a guest can read. A
   * failure kills the process.
   * @throws GodwitError
   */
  serve(): Promise<void>
  kill(): void
  hasEnded(): boolean
}

export async function launchBase(
  manifest: Manifest,
  chunks: FileChunkStore,
  { incomplete, isServed, ...files }: Launch,
): Promise<BaseProcess> {
  const { image, bytes, chunkBytes, hashes } = manifest
  const { folder: segments, keys } = chunks.segmentFiles
  const order: Order = {
    ...files,
    bytes,
    chunkBytes,
    content: hashes.runs.content,
    ...(incomplete && { contentMap: (await contentMapOf(manifest)).toString('base64') }),
    segments,
    keys: [...keys.byId.values()].map(({ id, key }) => ({ id, key: Buffer.from(key).toString('hex') })),
    held: chunks.files.folders(),
  }
  await mkdir(dirname(order.socket), { recursive: true, mode: 0o700 })
  const child = spawn(
    ...closingOthers(process.execPath, ['--max-semi-space-size=2', PROGRAM], {
      detached: true,
      stdio: ['pipe', incomplete ? 'pipe' : 'ignore', 'pipe', order.isAhead === true ? 'pipe' : 'ignore'],
      cwd: '/',
      env: { ...process.env, ...compiledCode() },
    }),
  )
  const [input, misses, errors, ahead] = child.stdio as unknown as Pipes
  child.unref()
  // A process that ends with unread input resets its pipes, also after all was written. It reports its own failure.
  for (const pipe of [input, misses, errors, ahead]) pipe?.on('error', () => {}).unref()
  let failure: Failure | undefined
  let message = ''
  child.on('error', (error) => (failure = failureOf(error)))
  errors.on('data', (data: Buffer) => (message = `${message}${data.toString()}`.slice(-2_000)))
  child.on('close', (code) => {
    if (code === 0) return
    failure ??= failureIn(message)
    // Reading the corrupt chunk makes the store notice the damage too, so that the chunk is fetched again when it is
    // needed.
    if (failure.code === 'CHUNK_CORRUPT') chunks.read(failure.chunk, () => {})
  })
  const tell = (records: AsyncIterable<Buffer>, pipe: Socket): Promise<void> =>
    pipeline(Readable.from(records), pipe).catch((error: unknown) => {
      // Pipe errors are ignored, because a process that has ended reports its own failure.
      if (error instanceof GodwitError) failure ??= error.failure
    })
  input.write(`${JSON.stringify(order)}\n`)
  if (ahead !== null) void tell(placesOf(manifest, chunks, 'present'), ahead)
  const kill = (): void => void child.kill('SIGKILL')
  const check = (): void => {
    if (failure === undefined) return
    kill()
    throw new GodwitError(failure)
  }
  const started = async (): Promise<void> => {
    const isOver = async (): Promise<boolean> =>
      failure !== undefined || (await isServed()) || exists(order.path)
    if (!(await poll(START_MS, isOver)))
      failure = { code: 'TIMEOUT', what: `the process that serves image ${image}`, afterMs: START_MS }
    check()
  }
  return {
    started,
    kill,
    hasEnded: () => child.exitCode !== null || child.signalCode !== null,
    async serve() {
      // The lookup begins only when the process runs, so that it opens the segments right after they were looked up.
      await started()
      // If the feed fails, the process is killed, so that another process takes its place.
      if (incomplete && misses)
        return void feedBase(manifest, chunks, incomplete, { input, misses }).catch(kill)
      await Promise.race([tell(placesOf(manifest, chunks), input), idle(PLACES_MS)])
      check()
    },
  }
}

/**
 * Returns whether a writer process has failed to open a segment. That happens if garbage collection moves the segment's
 * chunks and deletes it just after they were looked up, and then another process gets their new locations.
 */
export function missedSegment(error: unknown, chunks: FileChunkStore): boolean {
  const failure = failureOf(error)
  return failure.code === 'IO' && dirname(failure.path) === chunks.segmentFiles.folder
}

/** Parses the failure that a writer process prints as the last line of its stderr. */
function failureIn(message: string): Failure {
  try {
    return JSON.parse(message.trim().split('\n').at(-1) ?? '') as Failure
  } catch {
    return { code: 'INTERNAL', why: `a process ended: ${message.slice(0, 300)}` }
  }
}
