/**
 * Assembles chunks from blocks of similar local images (bases) and from downloaded blocks (literals), and verifies each
 * against its id.
 *
 *   add(chunk, its literals) ──▶ queued ──▶ reading its copies ──▶ sealing ──▶ assembled | failed
 *
 * At most PARALLEL_MAX chunks are assembled at once. A caller stops adding while `isFull`, until `hasRoom` is called.
 */
import type { ChunkId } from '../../protocols/ids.ts'
import { inOrder } from '../../protocols/tasks.ts'
import type { BlockWork } from '../../storage/images/block-work.ts'
import type { Bases } from './bases.ts'
import type { Planned } from './batch.ts'
import { assemble } from './delta.ts'
import type { Copy } from './wanted-blocks.ts'

/**
 * The most chunks that are assembled at once. Each chunk is in memory twice, which makes 2 MiB in all at the usual
 * chunk size.
 */
const PARALLEL_MAX = 4

type Callbacks = {
  readonly bases: Bases
  readonly work: BlockWork
  idAt(index: number): ChunkId | undefined
  assembled(chunk: Planned, frame: Uint8Array): void
  /**
   * Called when a chunk could not be assembled. `isWrong` means that every block could be read, but the result does not
   * match the chunk's id.
   */
  failed(chunk: Planned, isWrong: boolean): void
  hasRoom(): void
}

export class ChunkAssembly {
  readonly #callbacks: Callbacks
  readonly #queue: { readonly chunk: Planned; readonly literals: Uint8Array }[] = []
  #busy = 0

  constructor(callbacks: Callbacks) {
    this.#callbacks = callbacks
  }

  get isFull(): boolean {
    return this.#queue.length > PARALLEL_MAX
  }

  add(chunk: Planned, literals: Uint8Array): void {
    this.#queue.push({ chunk, literals })
    this.#startNext()
  }

  #startNext(): void {
    while (this.#busy < PARALLEL_MAX) {
      const next = this.#queue.shift()
      if (next === undefined) return
      this.#busy++
      this.#assemble(next.chunk, next.literals)
    }
  }

  #assemble(chunk: Planned, literals: Uint8Array): void {
    const { bases, work } = this.#callbacks
    const { copies } = chunk.plan
    const finish = (frame: Uint8Array | 'wrong' | 'failed'): void => {
      this.#busy--
      if (typeof frame === 'string') this.#callbacks.failed(chunk, frame === 'wrong')
      else this.#callbacks.assembled(chunk, frame)
      this.#startNext()
      if (!this.isFull) this.#callbacks.hasRoom()
    }
    inOrder<Copy, Uint8Array>(
      copies,
      (copy, next) => bases.readCopy(copy, next),
      (read) => {
        if (!read.ok) return finish('failed')
        const blocks = new Map(copies.map((copy, at) => [copy, read.value[at]]))
        const id = this.#callbacks.idAt(chunk.index)
        const content = assemble(
          chunk.chunkBytes,
          chunk.plan,
          (each) => blocks.get(each) ?? new Uint8Array(),
          literals,
        )
        if (id === undefined || content === undefined) return finish('wrong')
        work.seal(id, content, (sealed) => finish(sealed.ok ? (sealed.value ?? 'wrong') : 'failed'))
      },
    )
  }
}
