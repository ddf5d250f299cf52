/**
 * Asks a source what a transfer by blocks (decision 13) would cost, before a download (decision 7).
 * The requests are those of a download (block-messages.ts), but the source answers with the size of the blocks instead
 * of sending them.
 *
 *   of {image}                 ────────▶
 *                              ◀────────   sketch {data}, or unknown {}
 *   prints-of {indexes}        ────────▶
 *                              ◀────────   prints {indexes, data}; before it plain {indexes} for missing chunks
 *   blocks-of {batch, …}       ────────▶
 *                              ◀────────   size {total, …}, or plain {indexes}
 *   sample-of {bytes}          ────────▶
 *                              ◀────────   sample {left, data} …      measures the speed of the link
 *
 * There is one request at a time. Answers that are also part of a download have the same bytes. The channel is of the
 * same kind as that of a download, so the sample is subject to the same caps. It is a separate protocol, so that older
 * peers refuse it as a whole, and downloads from the same source are not affected.
 */
import { codec } from '../codec.ts'
import { imageId } from '../ids.ts'
import { COST_SAMPLE_BYTES_MAX, FRAME_BYTES_MAX, SWARM_PART_BYTES } from '../limits.ts'
import { boolean, bytes, integer, type Of, record, tagged } from '../shape.ts'
import { BLOCK_SHAPES } from './block-messages.ts'

export const PROTOCOL = '/godwit/cost/1'

const { plain, prints, sketch } = BLOCK_SHAPES

const ask = tagged({
  of: record({ image: imageId }),
  'prints-of': BLOCK_SHAPES['prints-of'],
  'blocks-of': BLOCK_SHAPES['blocks-of'],
  'sample-of': record({ bytes: integer(1, COST_SAMPLE_BYTES_MAX) }),
})

const answer = tagged({
  /** The source does not have the manifest, or has too many channels of this protocol open. */
  unknown: record({}),
  sketch,
  prints,
  plain,
  /** The size that the requested blocks would have. It has the fields of the `delta` message, without the data. */
  size: record({
    batch: integer(0, 2 ** 32 - 1),
    withDictionary: boolean,
    frameBytes: integer(0, 2 ** 32),
    total: integer(1, 2 ** 32),
  }),
  /** Filler for measuring the link's speed. `left` more bytes follow. */
  sample: record({ left: integer(0, COST_SAMPLE_BYTES_MAX), data: bytes(SWARM_PART_BYTES, 1) }),
})

export type CostAsk = Of<typeof ask>
export type CostAnswer = Of<typeof answer>
export const costAsk = codec('cost-ask', ask, FRAME_BYTES_MAX)
export const costAnswer = codec('cost-answer', answer, FRAME_BYTES_MAX)
