/**
 * Receives a manifest as one stream, from a source of the first version. The manifest goes into a draft as it arrives
 * and is verified at the end.
 */
import { failureOf, type Failure } from '../../protocols/errors.ts'
import type { ImageId } from '../../protocols/ids.ts'
import type { ManifestDraft, ManifestStore } from '../../storage/images/chunk-store.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { decodeHead, HEAD_BYTES, RunsDecoder } from '../../storage/images/manifest-form.ts'
import { chunkCount } from '../../storage/images/merkle.ts'

type Callbacks = {
  found(manifest: Manifest): void
  bad(why: string): void
  failed(failure: Failure): void
}

/** The most bytes of a manifest that are buffered until its draft on disk is open. */
const BUFFERED_BYTES_MAX = 64 * 1024 * 1024
const INVALID = 'a manifest that is not what its name says'

export class ManifestStream {
  readonly #image: ImageId
  readonly #manifests: ManifestStore
  readonly #callbacks: Callbacks
  #buffered: Buffer = Buffer.alloc(0)
  #state: 'head' | 'opening' | 'open' | 'ended' = 'head'
  #draft: ManifestDraft | undefined
  #decoder: RunsDecoder | undefined
  #isLast = false

  constructor(image: ImageId, manifests: ManifestStore, callbacks: Callbacks) {
    this.#image = image
    this.#manifests = manifests
    this.#callbacks = callbacks
  }

  push(data: Uint8Array, last: boolean): void {
    if (this.#state === 'ended') return
    this.#isLast = last
    try {
      if (this.#state === 'open') return this.#decode(data)
      this.#buffered = Buffer.concat([this.#buffered, data])
      if (this.#buffered.length > BUFFERED_BYTES_MAX) return this.#bad('more than was waited for')
      if (this.#state === 'head' && this.#buffered.length >= HEAD_BYTES) this.#open()
      else if (last && this.#state === 'head') this.#bad(INVALID)
    } catch (error) {
      this.#caught(error)
    }
  }

  stop(): void {
    this.#state = 'ended'
    this.#draft?.drop()
    this.#draft = undefined
  }

  #open(): void {
    const size = decodeHead(this.#buffered)
    this.#state = 'opening'
    this.#manifests.begin(size, this.#image, (outcome) => {
      if (this.#state === 'ended') return outcome.ok ? outcome.value.drop() : undefined
      if (!outcome.ok) return this.#fail(outcome.failure)
      const draft = outcome.value
      this.#draft = draft
      this.#state = 'open'
      this.#decoder = new RunsDecoder(chunkCount(size), (index, hashes) => draft.set(index, hashes))
      const early = this.#buffered.subarray(HEAD_BYTES)
      this.#buffered = Buffer.alloc(0)
      try {
        this.#decode(early)
      } catch (error) {
        this.#caught(error)
      }
    })
  }

  #decode(data: Uint8Array): void {
    this.#decoder?.push(data)
    if (!this.#isLast) return
    this.#decoder?.end()
    const draft = this.#draft
    this.#draft = undefined
    this.#state = 'ended'
    draft?.finish((outcome) => {
      if (outcome.ok) this.#callbacks.found(outcome.value)
      else if (outcome.failure.code === 'IMAGE_INVALID') this.#callbacks.bad(INVALID)
      else this.#callbacks.failed(outcome.failure)
    })
  }

  #caught(error: unknown): void {
    const failure = failureOf(error)
    if (failure.code === 'IMAGE_INVALID') this.#bad(INVALID)
    else this.#fail(failure)
  }

  #bad(why: string): void {
    this.stop()
    this.#callbacks.bad(why)
  }

  #fail(failure: Failure): void {
    this.stop()
    this.#callbacks.failed(failure)
  }
}
