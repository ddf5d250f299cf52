/** MigrationStreams between hypervisors of one process, without a network. */
import type {
  IncomingStream,
  StreamOrder,
  MigrationStreams,
} from '../../../../migration/live/migration-stream.ts'
import { type Failure, failureOf, GodwitError } from '../../../../protocols/errors.ts'

export type Step = 'memory' | 'memoryEnded' | 'blocks' | 'finish'

export class DirectStreams implements MigrationStreams {
  /** Called before each step reaches the destination. What it throws breaks the migration stream. */
  before: (step: Step) => void | Promise<void> = () => {}
  sentBytes = 0
  readonly #expected = new Map<string, IncomingStream>()
  readonly #closed = new Map<string, Failure>()

  readonly #ends = new Map<string, (error: GodwitError) => void>()

  expect({ m }: StreamOrder, incoming: IncomingStream): { close(why?: Failure): void } {
    this.#expected.set(m, incoming)
    return {
      close: (why) => {
        if (this.#expected.get(m) !== incoming) return
        this.#expected.delete(m)
        if (why !== undefined) this.#closed.set(m, why)
        if (why !== undefined) this.#ends.get(m)?.(new GodwitError(why))
      },
    }
  }

  /** Nothing is encoded. */
  prepare(): void {}

  estimateMemory: MigrationStreams['estimateMemory'] = () => Promise.resolve({ used: 1, onWire: 1 })

  open({ m }: StreamOrder): ReturnType<MigrationStreams['open']> {
    let failure: GodwitError | undefined
    const failed = Promise.withResolvers<never>()
    failed.promise.catch(() => {})
    let turn: Promise<void> = Promise.resolve()
    const fail = (error: unknown): void => {
      if (failure !== undefined) return
      failure = new GodwitError(failureOf(error))
      failed.reject(failure)
      this.#expected.get(m)?.failed(failure.failure)
    }
    this.#ends.set(m, fail)
    const pass = (step: Step, bytes: number, run: (incoming: IncomingStream) => Promise<void>) => {
      this.sentBytes += bytes
      const passed = turn.then(async () => {
        try {
          await this.before(step)
          const incoming = this.#expected.get(m)
          if (incoming === undefined)
            throw new GodwitError(this.#closed.get(m) ?? { code: 'NOT_FOUND', what: 'passage', name: m })
          if (failure === undefined) await run(incoming)
        } catch (error) {
          fail(error)
        }
        if (failure !== undefined) throw failure
      })
      turn = passed.catch(() => {})
      return Promise.race([passed, failed.promise])
    }
    return {
      memory: (piece) => pass('memory', piece.length, (incoming) => incoming.memory(new Uint8Array(piece))),
      landsSoon: () => Promise.resolve(true),
      expectPause: () => {},
      paused: () => {},
      memoryEnded: () => pass('memoryEnded', 0, (incoming) => incoming.memoryEnded()),
      blocks: (disk, position, content) =>
        pass('blocks', content.length, (incoming) => incoming.blocks(disk, position, content)),
      zeros: (disk, position, length) =>
        pass('blocks', 0, (incoming) => incoming.blocks(disk, position, new Uint8Array(length))),
      finish: async () => {
        await pass('finish', 0, (incoming) => incoming.finish())
        this.#expected.delete(m)
      },
      failure: () => failed.promise,
      sentBytes: () => this.sentBytes,
      close: () => fail(new GodwitError({ code: 'CANCELLED', what: `passage ${m}` })),
    }
  }
}
