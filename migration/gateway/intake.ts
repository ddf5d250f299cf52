/**
 * Receives an image from outside: bytes of its file go in, chunks go to a sink. The first chunk shows the image's
 * format, which decides the sink, so no other chunk is requested before it is here.
 */
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../protocols/errors.ts'
import { CHUNK_BYTES } from '../../protocols/limits.ts'
import { withoutSecrets } from '../../protocols/url-secrets.ts'
import { HEAD_BYTES, inspect, SECTOR_BYTES, withFile } from '../../storage/images/file-kinds.ts'
import type { ContainerTerms } from '../../storage/images/container-source.ts'
import type { ImageFormat } from '../../storage/images/image-reader.ts'
import { chunkCount, chunkLength } from '../../storage/images/manifest.ts'
import { CHUNKS } from './ledger.ts'
import type { ThreadCalls } from '../../storage/files/workers/thread-calls.ts'
import { CONTENT, openFileSink, openStoreSink, type Sink } from './sink.ts'
import { isoFault, needsIsoHead } from '../../storage/images/iso-size.ts'

/** The file in an import's folder that records its source, to be shown to the operator. */
export const SOURCE = 'source'

export type IntakeTerms = {
  readonly format: ImageFormat | 'auto'
  /** The expected checksum of the whole file, as `sha256:HEX` or `sha512:HEX`. It is empty if unknown. */
  readonly checksum: string
  readonly container?: ContainerTerms | undefined
}

export type FetchedFile = {
  readonly kind: Sink['kind']
  readonly bytes: number
  readonly hashes: Uint8Array<ArrayBuffer>
  readonly newBytes: number
  /** The path of the downloaded file that is still to be imported, if `kind` is `file`. */
  readonly path: string
}

export class Intake {
  readonly bytes: number
  readonly chunks: number
  readonly #source: string
  readonly #folder: string
  readonly #terms: IntakeTerms
  readonly #calls: ThreadCalls
  #sink: Sink | undefined
  #doneBytes = 0
  #missing: number

  private constructor(
    source: string,
    folder: string,
    bytes: number,
    wanted: IntakeTerms,
    calls: ThreadCalls,
  ) {
    this.#source = source
    this.#folder = folder
    this.bytes = bytes
    this.chunks = chunkCount({ bytes, chunkBytes: CHUNK_BYTES })
    this.#missing = this.chunks
    this.#terms = wanted
    this.#calls = calls
  }

  /** Opens an import in `folder`, which holds only this image. An interrupted import resumes from the folder's contents. */
  static async open(
    source: string,
    folder: string,
    bytes: number,
    wanted: IntakeTerms,
    calls: ThreadCalls,
  ): Promise<Intake> {
    // Claims the folder, because two imports of the same image would otherwise write to the same ledger of received
    // chunks.
    await calls.call('claim', folder)
    await mkdir(folder, { recursive: true })
    const printable = withoutSecrets(source)
    await writeFile(join(folder, SOURCE), printable)
    const intake = new Intake(printable, folder, bytes, wanted, calls)
    if (wanted.container !== undefined) await rm(join(folder, CHUNKS), { force: true })
    if (existsSync(join(folder, CONTENT))) await intake.#openSink('file')
    else if (existsSync(join(folder, CHUNKS))) await intake.#openSink('store')
    return intake
  }

  get doneBytes(): number {
    return this.#doneBytes
  }

  get isWhole(): boolean {
    return this.#missing === 0
  }

  /** Whether the first chunk has shown the image's format, so that all chunks may be requested. */
  get isFormatKnown(): boolean {
    return this.#sink !== undefined
  }

  isHere(index: number): boolean {
    return this.#sink?.isHere(index) === true
  }

  /**
   * Stores a chunk. Chunk 0 must come first.
   * @throws GodwitError IMAGE_INVALID when the first chunk shows that the image cannot be imported.
   */
  async put(index: number, content: Uint8Array): Promise<void> {
    if (index === 0) await this.#checkFormat(content)
    if (this.#sink === undefined) throw new Error('the first chunk comes first')
    if (this.#sink.isHere(index)) return
    await this.#sink.put(index, content)
    this.#addDone(index)
  }

  get(index: number): Promise<Uint8Array | undefined> {
    return this.#sink?.get(index) ?? Promise.resolve(undefined)
  }

  /**
   * Verifies the checksum, if one was given, and closes the sink.
   * @throws GodwitError IMAGE_INVALID when the image does not match its checksum.
   */
  async finish(onProgress: (doneBytes: number) => void): Promise<FetchedFile> {
    const sink = this.#sink as Sink
    if (this.#terms.checksum !== '') {
      const why = await this.#checksumFault(onProgress)
      if (why !== undefined) {
        await this.close()
        await rm(this.#folder, { recursive: true, force: true })
        throw this.#invalid(why)
      }
    }
    const { kind, bytes, newBytes } = sink
    const arrived = { kind, bytes, newBytes, hashes: sink.hashes(), path: join(this.#folder, CONTENT) }
    await sink.close()
    this.#sink = undefined
    return arrived
  }

  async close(): Promise<void> {
    await this.#sink?.close()
    this.#sink = undefined
  }

  async #checkFormat(content: Uint8Array): Promise<void> {
    const head = Buffer.from(content.subarray(0, HEAD_BYTES))
    const found = inspect(this.#terms.format, head, this.bytes)
    if (found.kind === 'refused') throw this.#invalid(withFile(found.why, this.#source))
    const isRaw = found.kind === 'disk' && found.format === 'raw' && this.#terms.container === undefined
    const cut = isRaw && this.#terms.format === 'auto' ? isoFault(head, this.bytes) : undefined
    if (cut !== undefined) throw this.#invalid(cut)
    // The first chunk does not suffice to check VHD, DMG and some UDF files. They go through the import of local files,
    // which also pads sizes that are not whole sectors.
    const needsFile = /\.(vhd|dmg)(\?.*)?$/i.test(this.#source) || needsIsoHead(head, this.bytes)
    const isPlain = this.#terms.format === 'raw' || !needsFile
    const kind = isRaw && isPlain && this.bytes % SECTOR_BYTES === 0 ? 'store' : 'file'
    if (this.#sink === undefined) await this.#openSink(kind)
  }

  async #openSink(kind: Sink['kind']): Promise<void> {
    this.#sink =
      kind === 'file'
        ? await openFileSink(this.#folder, this.bytes)
        : await openStoreSink(this.#folder, this.bytes, this.#calls)
    for (let index = 0; index < this.chunks; index++) if (this.#sink.isHere(index)) this.#addDone(index)
  }

  #addDone(index: number): void {
    this.#missing--
    this.#doneBytes += chunkLength({ bytes: this.bytes, chunkBytes: CHUNK_BYTES }, index)
  }

  async #checksumFault(onProgress: (doneBytes: number) => void): Promise<string | undefined> {
    const [algorithm = '', expected = ''] = this.#terms.checksum.split(':')
    const sum = createHash(algorithm)
    for (let index = 0; index < this.chunks; index++) {
      const content = await this.get(index)
      if (content === undefined) return 'a chunk of it was lost again'
      sum.update(content)
      onProgress(index * CHUNK_BYTES)
    }
    const found = sum.digest('hex')
    const isEqual = found === expected.toLowerCase()
    return isEqual ? undefined : `its ${algorithm} is ${found}, not ${expected.toLowerCase()}`
  }

  #invalid(why: string): GodwitError {
    return new GodwitError({ code: 'IMAGE_INVALID', path: this.#source, why })
  }
}
