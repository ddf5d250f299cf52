/**
 * The destination's end of a migration stream: decodes what arrives, and hands it over in order.
 *
 * Invariant: `memoryEnded` is called only when all of QEMU's stream was handed over, and `finish` only after it.
 */
import { type Failure, failureOf, GodwitError } from '../../protocols/errors.ts'
import type { StreamFrame } from '../../protocols/migration-stream/messages.ts'
import type { StreamReceiver } from '../../protocols/migration-stream/receiver.ts'
import { answer } from '../../storage/images/answer-promise.ts'
import type { GuestDecoder, Remote } from './guest-codec.ts'
import type { KnownMemory, StreamEnds } from './known-memory.ts'
import type { IncomingStream, StreamOrder } from './migration-stream.ts'

export function receiveStream(
  receiver: StreamReceiver,
  order: StreamOrder,
  incoming: IncomingStream,
  known: () => KnownMemory | undefined,
  ends: StreamEnds<GuestDecoder>,
): { close(why?: Failure): void } {
  let decoder: Promise<Remote<GuestDecoder>> | undefined
  let isComplete = false
  /** The pending write to QEMU. QEMU reads one piece while the next piece is decoded. */
  let written: Promise<void> = Promise.resolve()

  const end = (isFinished = false): void => {
    ends.ended(migrationStream)
    decoder?.then(
      (opened) => (isFinished ? ends.finished(opened) : opened.close()),
      () => {},
    )
    decoder = undefined
  }
  const take = async (frame: StreamFrame): Promise<void> => {
    const opened = await decoder
    if (opened === undefined) return refuse('a beginning')
    if (frame.kind === 'memory') {
      const { stream, isComplete: isLast } = await opened.memory(frame.data)
      await written
      if (stream.length > 0) written = incoming.memory(stream)
      // If the write fails, the next frame awaits it and reports the failure.
      if (!isLast) return void written.catch(() => {})
      await written
      await incoming.memoryEnded()
      isComplete = true
    } else if (frame.kind === 'blocks') {
      await written
      for (const { disk, position, content } of await opened.blocks(frame))
        await incoming.blocks(disk, position, content)
    } else {
      if (!isComplete) return refuse('the end of the memory')
      await incoming.finish()
      end(true)
    }
  }
  const expected = receiver.expect(order, {
    begun(versionBytes, name) {
      const memory = name === undefined ? undefined : known()
      const isKnown = memory !== undefined && memory.m === name
      decoder = ends.open(versionBytes, isKnown ? memory.versions : undefined)
      // A failure to open the decoder is reported when the first frame awaits it.
      decoder.catch(() => {})
      return isKnown
    },
    frame: (frame, done) => answer(done, () => take(frame), failureOf),
    failed(failure: Failure) {
      end()
      incoming.failed(failure)
    },
  })
  const migrationStream = {
    close(why?: Failure) {
      expected.close(why)
      end()
    },
  }
  return migrationStream
}

const refuse = (expected: string): never => {
  throw new GodwitError({ code: 'FRAME_INVALID', at: 'passage', expected })
}
