/**
 * Answers how many bytes chunks would take if they were sent by blocks (protocols/swarm/cost-messages.ts). The requests
 * share the queue and the bounds of block-server.ts with those of downloads.
 *
 * Bounds: COST_CHANNELS_MAX channels, each for no longer than an estimate takes; COST_BYTES_AT_ONCE compressed for one
 * peer over all its channels; one sample of bytes for each channel.
 */
import type { Dice } from '../../protocols/clock.ts'
import { failureOf } from '../../protocols/errors.ts'
import type { ChunkId } from '../../protocols/ids.ts'
import {
  BATCH_BYTES_MAX,
  COST_BYTES_AT_ONCE,
  COST_BYTES_PER_SECOND,
  COST_CHANNELS_MAX,
  COST_MS,
} from '../../protocols/limits.ts'
import {
  type CostAnswer,
  costAnswer,
  type CostAsk,
  costAsk,
  PROTOCOL,
} from '../../protocols/swarm/cost-messages.ts'
import { isUnknown } from '../../protocols/shape.ts'
import type { Channel } from '../../protocols/transport.ts'
import { type Manifest, readableChunkAt } from '../../storage/images/manifest.ts'
import { Allowance } from '../availability/allowance.ts'
import type { BlockClient, BlockServer, DeltaSize } from './block-server.ts'
import { Outbox } from './outbox.ts'
import type { SwarmPorts } from './ports.ts'

type CostPorts = Pick<SwarmPorts, 'clock' | 'dice' | 'manifests' | 'mayRead' | 'transport'>

export function serveCosts(ports: CostPorts, blocks: BlockServer): void {
  const allowance = new Allowance({ atOnce: COST_BYTES_AT_ONCE, perSecond: COST_BYTES_PER_SECOND })
  let open = 0
  ports.transport.serve(PROTOCOL, {
    channel(_, channel) {
      const session = new CostSession(channel, ports, blocks, allowance)
      open++
      const timer = ports.clock.after(2 * COST_MS, () => session.close())
      channel.onClose(() => {
        open--
        timer.cancel()
        session.closed = true
      })
      if (open > COST_CHANNELS_MAX) session.refuse()
    },
  })
}

class CostSession implements BlockClient {
  readonly outbox: Outbox
  closed = false
  manifest: Manifest | undefined
  readonly #channel: Channel
  readonly #ports: CostPorts
  readonly #blocks: BlockServer
  readonly #allowance: Allowance
  #hasSampled = false

  constructor(channel: Channel, ports: CostPorts, blocks: BlockServer, allowance: Allowance) {
    this.#channel = channel
    this.#ports = ports
    this.#blocks = blocks
    this.#allowance = allowance
    this.outbox = new Outbox(channel)
    channel.onFrame((frame) => {
      if (this.closed) return
      let why: string | undefined
      try {
        why = this.#receive(costAsk.decode(frame))
      } catch (error) {
        if (isUnknown(error)) return this.refuse()
        why = failureOf(error).code
      }
      if (why === undefined) return
      ports.transport.blame(channel.peer, `cost: ${why}`)
      this.close()
    })
  }

  idAt(index: number): ChunkId | undefined {
    return this.manifest === undefined ? undefined : readableChunkAt(this.manifest, index)
  }

  reportSize(size: DeltaSize): void {
    this.#send({ kind: 'size', ...size })
  }

  refuse(): void {
    this.#send({ kind: 'unknown' })
    this.close()
  }

  close(): void {
    this.closed = true
    this.#channel.close()
  }

  #send(answer: CostAnswer): void {
    this.outbox.send(costAnswer.encode(answer))
  }

  /** Handles a request. Returns the reason if the request breaks the protocol. */
  #receive(request: CostAsk): string | undefined {
    switch (request.kind) {
      case 'of':
        if (this.manifest !== undefined) return 'another image'
        this.#ports.manifests.get(request.image, (found) => {
          if (this.closed) return
          if (!found.ok || this.#ports.mayRead?.(this.#channel.peer, request.image) === false)
            return this.refuse()
          this.manifest = found.value
          this.#blocks.request(this, { kind: 'sketch-of' })
        })
        return undefined
      case 'sample-of':
        if (this.#hasSampled) return 'a second sample'
        this.#hasSampled = true
        this.outbox.stream(sampleFrames(request.bytes, this.#ports.dice))
        return undefined
      case 'blocks-of': {
        const bytes = Math.min(BATCH_BYTES_MAX, request.indexes.length * (this.manifest?.chunkBytes ?? 0))
        if (this.#allowance.take(this.#channel.peer, bytes, this.#ports.clock.nowMs()))
          return this.#blocks.request(this, request)
        this.#send({ kind: 'plain', indexes: request.indexes })
        return undefined
      }
      case 'prints-of':
        return this.#blocks.request(this, request)
    }
  }
}

const SAMPLE_PART_BYTES = 32 * 1024

/**
 * Yields the frames of a sample for measuring the link. Its bytes are random, because the path may compress its
 * traffic.
 */
function* sampleFrames(bytes: number, dice: Dice): Generator<Uint8Array> {
  const part = Uint8Array.from({ length: SAMPLE_PART_BYTES }, () => dice() * 256)
  for (let left = bytes; left > 0;) {
    const data = part.subarray(0, Math.min(left, part.length))
    left -= data.length
    yield costAnswer.encode({ kind: 'sample', left, data })
  }
}
