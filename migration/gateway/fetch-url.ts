/**
 * Fetches an image, or a .torrent, from a web server. An image is read from its first byte to its last. After a lost
 * connection, or when the peer was killed, it continues with a Range request, as long as the ETag or date of each
 * answer show that the file is the same. Some servers ignore If-Range and send a part of a changed file: then the
 * chunks of the old one are discarded.
 *
 * If the image has a checksum, that identifies the file instead. So the download continues at any mirror whose file has
 * the same size, and an address that has redirected to a mirror without the file is asked again.
 *
 *   requesting ─200, 206─▶ receiving ──▶ complete
 *    ▲ ▲ └─ 4xx ─▶ refused     │ connection lost, or silent for READ_MS
 *    │ └──── 1, 2, 4, 8 s ─────┘ and refused after TRIES without a new chunk
 *    └── 206 or 416 of another file: from the first byte
 */
import { createHash } from 'node:crypto'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import {
  CHUNK_BYTES,
  IMAGE_BYTES_MAX,
  TORRENT_BLOCK_BYTES,
  TORRENT_BYTES_MAX,
} from '../../protocols/limits.ts'
import { backoffMs } from '../../protocols/tasks.ts'
import { withoutSecrets } from '../../protocols/url-secrets.ts'
import { SettingError } from '../../protocols/web/proxies.ts'
import { describeError } from '../../protocols/web/request.ts'
import { chunkLength } from '../../storage/images/manifest.ts'
import type { Report } from './fetch-torrent.ts'
import { RateLimiter } from '../../storage/files/import/outside-rate.ts'
import { type FetchedFile, Intake, type IntakeTerms } from './intake.ts'
import type { ThreadCalls } from '../../storage/files/workers/thread-calls.ts'
import type { FetchTerms } from '../torrent/gateway.ts'
import { type Answer, requestUrl } from './web-request.ts'

export type UrlRequest = IntakeTerms &
  Pick<FetchTerms, 'isRemoteOnly' | 'source'> & { readonly folder: string }

/** The timeout for the next byte from the server. */
const READ_MS = 30_000
const TRIES = 5
const TORRENT_TYPE = 'application/x-bittorrent'

/** Downloads the image at the URL. If the URL serves a .torrent, returns that file's bytes instead. */
export async function fetchUrl(
  request: UrlRequest,
  calls: ThreadCalls,
  report: Report,
): Promise<FetchedFile | { readonly torrent: Uint8Array }> {
  const { source } = request
  const folder = join(request.folder, `url-${createHash('sha256').update(source).digest('hex').slice(0, 40)}`)
  await mkdir(folder, { recursive: true })
  const download = new UrlFetch(request, folder, calls, report)
  let tries = 0
  try {
    for (;;) {
      const before = download.doneBytes
      try {
        const end = await download.connect()
        if (end !== undefined) return end
      } catch (error) {
        if (error instanceof GodwitError || failureOf(error).code === 'DISK_FULL') throw error
        tries = download.doneBytes > before ? 1 : tries + 1
        if (tries >= TRIES || error instanceof SettingError) throw refused(source, describeError(error))
        await new Promise((resolve) => setTimeout(resolve, backoffMs(500, Infinity, tries)))
      }
    }
  } finally {
    await download.close()
  }
}

class UrlFetch {
  readonly #request: UrlRequest
  readonly #folder: string
  readonly #calls: ThreadCalls
  readonly #report: Report
  #intake: Intake | undefined
  #validator = ''
  #wireBytes = 0

  constructor(request: UrlRequest, folder: string, calls: ThreadCalls, report: Report) {
    this.#request = request
    this.#folder = folder
    this.#calls = calls
    this.#report = report
  }

  get doneBytes(): number {
    return this.#intake?.doneBytes ?? 0
  }

  close(): Promise<void> {
    return this.#intake?.close() ?? Promise.resolve()
  }

  /**
   * Downloads as much as possible over one connection. Returns undefined if the file has changed on the server, so that
   * the download must start again.
   */
  async connect(): Promise<FetchedFile | { readonly torrent: Uint8Array } | undefined> {
    const { checksum, isRemoteOnly, source } = this.#request
    await this.#resume()
    if (this.#intake?.isWhole === true) return this.#finish(this.#intake)
    const from = this.#nextOffset()
    const abort = new AbortController()
    const silence = setTimeout(() => abort.abort(new Error('it says nothing')), READ_MS)
    try {
      const answer = await requestUrl(source, {
        signal: abort.signal,
        refused: (why) => refused(source, why),
        isVerified: checksum !== '',
        isRemoteOnly,
        headers: {
          'user-agent': 'godwit',
          'accept-encoding': 'identity',
          ...(from > 0 && { range: `bytes=${from}-` }),
          ...(from > 0 && this.#validator !== checksum && { 'if-range': this.#validator }),
        },
      })
      if (from > 0 && this.#isOtherFile(answer)) {
        await this.#discard()
        return undefined
      }
      this.#check(answer)
      if (isTorrent(answer)) return { torrent: await readAll(answer.body, source, () => silence.refresh()) }
      const start = await this.#startOf(answer, from)
      await this.#receive(answer.body, start, () => silence.refresh())
    } finally {
      clearTimeout(silence)
      abort.abort()
    }
    const intake = this.#intake as Intake
    if (!intake.isWhole) throw new Error('the connection ended early')
    return this.#finish(intake)
  }

  #finish(intake: Intake): Promise<FetchedFile> {
    return intake.finish((doneBytes) => this.#reportProgress('checking', doneBytes))
  }

  /** Returns the offset of the first missing chunk, where the download resumes. */
  #nextOffset(): number {
    const intake = this.#intake
    if (intake === undefined || this.#validator === '') return 0
    let index = 0
    while (intake.isHere(index)) index++
    return index * CHUNK_BYTES
  }

  /** Returns whether the answer to a Range request belongs to a different file than the chunks stored so far. */
  #isOtherFile(answer: Answer): boolean {
    if (answer.status === 416) return true
    if (answer.status !== 206) return false
    const validator = this.#validator === this.#request.checksum ? this.#validator : validatorOf(answer)
    return validator !== this.#validator || partOf(answer).total !== this.#intake?.bytes
  }

  #check(answer: Answer): void {
    const { status, headers, url } = answer
    const { checksum, source } = this.#request
    const isBadMirror = status === 404 && checksum !== '' && url.href !== new URL(source).href
    if (isBadMirror || status >= 500 || status === 429 || status === 408)
      throw new Error(`it answers ${status}`)
    if (status !== 200 && status !== 206) throw refused(source, `it answers ${status}`)
    // The checksum covers only the image. The trackers and web seeds of a .torrent are contacted before it is compared.
    if (answer.hasLostTls && isTorrent(answer))
      throw refused(source, 'it redirects to a server without TLS, which answers with a .torrent')
    const encoding = headers['content-encoding'] ?? 'identity'
    if (encoding !== 'identity')
      throw refused(source, `it sends the file packed with ${encoding.slice(0, 20)}`)
  }

  /**
   * Returns the file offset at which the answer starts. If the server sends the complete file, the import starts again
   * from zero.
   */
  async #startOf(answer: Answer, from: number): Promise<number> {
    const { source } = this.#request
    if (answer.status === 206) {
      if (from > 0 && partOf(answer).start === from) return from
      throw refused(source, 'it sends another part than was asked for')
    }
    const bytes = Number(answer.headers['content-length'] ?? Number.NaN)
    if (bytes === 0)
      throw new GodwitError({ code: 'IMAGE_INVALID', path: withoutSecrets(source), why: 'it is empty' })
    if (!Number.isSafeInteger(bytes) || bytes > IMAGE_BYTES_MAX)
      throw refused(
        source,
        'it does not say how long the image is; this works: curl -fL URL | godwit image import NAME -',
      )
    await this.#restart(bytes, this.#request.checksum || validatorOf(answer))
    return 0
  }

  /** Resumes an interrupted import, if it recorded the checksum, ETag or date of the file that it was fetching. */
  async #resume(): Promise<void> {
    if (this.#intake !== undefined) return
    const noted = await readFile(join(this.#folder, VERSION_FILE), 'utf8').catch(() => '')
    const [, bytes = '', validator = ''] = /^(\d{1,15}) (.{1,1000})$/.exec(noted) ?? []
    if (validator === '') return
    this.#validator = validator
    this.#intake = await this.#open(Number(bytes))
  }

  async #discard(): Promise<void> {
    await this.#intake?.close()
    this.#intake = undefined
    this.#validator = ''
    await rm(this.#folder, { recursive: true, force: true })
    await mkdir(this.#folder, { recursive: true })
  }

  async #restart(bytes: number, validator: string): Promise<void> {
    await this.#discard()
    this.#validator = validator
    if (validator !== '') await writeFile(join(this.#folder, VERSION_FILE), `${bytes} ${validator}`)
    this.#intake = await this.#open(bytes)
  }

  #open(bytes: number): Promise<Intake> {
    return Intake.open(this.#request.source, this.#folder, bytes, this.#request, this.#calls)
  }

  async #receive(body: Answer['body'], start: number, received: () => void): Promise<void> {
    const intake = this.#intake as Intake
    let index = start / CHUNK_BYTES
    let chunk = this.#bufferFor(intake, index)
    let filled = 0
    this.#reportProgress('fetching', intake.doneBytes)
    const down = new RateLimiter(this.#calls, 'down')
    for await (const part of body) {
      // Each block resets the timeout, so that a low rate limit is not mistaken for a silent server.
      for (let at = 0; at < part.length; at += TORRENT_BLOCK_BYTES) {
        await down.pass(Math.min(TORRENT_BLOCK_BYTES, part.length - at))
        received()
      }
      this.#wireBytes += part.length
      for (let at = 0; at < part.length;) {
        if (chunk.length === 0) throw refused(this.#request.source, 'it sends more than it said')
        const data = part.subarray(at, at + chunk.length - filled)
        chunk.set(data, filled)
        filled += data.length
        at += data.length
        if (filled < chunk.length) continue
        await intake.put(index, chunk)
        this.#reportProgress('fetching', intake.doneBytes)
        chunk = this.#bufferFor(intake, ++index)
        filled = 0
      }
    }
  }

  #bufferFor({ bytes, chunks }: Intake, index: number): Uint8Array {
    return new Uint8Array(index < chunks ? chunkLength({ bytes, chunkBytes: CHUNK_BYTES }, index) : 0)
  }

  #reportProgress(phase: string, doneBytes: number): void {
    const totalBytes = this.#intake?.bytes ?? 0
    this.#report({ phase, doneBytes, totalBytes, wireBytes: this.#wireBytes, sources: 1 })
  }
}

const VERSION_FILE = 'file'

const isTorrent = ({ headers, url }: Answer): boolean =>
  (headers['content-type'] ?? '').startsWith(TORRENT_TYPE) || url.pathname.endsWith('.torrent')

/**
 * Identifies a version of the file: a strong ETag, else a date, else nothing. A date counts only if it is older than a
 * second by the server's clock, because a file may change again within that second (RFC 9110, 8.8.2.2).
 */
function validatorOf({ headers }: Answer): string {
  const { etag = '', date = '', 'last-modified': modified = '' } = headers
  if (/^"[^\r\n]{1,900}"$/.test(etag)) return etag
  return Date.parse(date) - Date.parse(modified) >= 1_000 ? modified.slice(0, 100) : ''
}

/** Parses the Content-Range header into the offset of the part and the size of the whole file. */
function partOf({ headers }: Answer): { start: number; total: number } {
  const [, start, total] = /^bytes (\d+)-\d+\/(\d+)$/.exec(headers['content-range'] ?? '') ?? []
  return { start: Number(start ?? Number.NaN), total: Number(total ?? Number.NaN) }
}

async function readAll(
  body: AsyncIterable<Uint8Array>,
  source: string,
  received: () => void,
): Promise<Uint8Array> {
  const parts: Uint8Array[] = []
  let bytes = 0
  for await (const part of body) {
    received()
    bytes += part.length
    if (bytes > TORRENT_BYTES_MAX) throw refused(source, `its .torrent is over ${TORRENT_BYTES_MAX} bytes`)
    parts.push(part)
  }
  return Buffer.concat(parts)
}

const refused = (source: string, why: string): GodwitError =>
  new GodwitError({ code: 'SOURCE_REFUSED', source, why })
