/** Reads the frames of a stream. The first malformed frame is reported, and aborts the stream. */
import type { Stream } from '@libp2p/interface'
import { FrameReader } from './frames.ts'

export type Inbound = {
  readonly onFrame: (frame: Uint8Array) => void
  /** Called when a frame is too long, or its sender has truncated it. */
  readonly onBad: (why: string) => void
}

export function readFrames(stream: Stream, { onFrame, onBad }: Inbound): FrameReader {
  const reader = new FrameReader(onFrame)
  let bad = false
  const refuse = (why: string): void => {
    if (bad) return
    bad = true
    onBad(why)
    stream.abort(new Error(why))
  }
  stream.addEventListener('message', ({ data }) => {
    const chunks = data instanceof Uint8Array ? [data] : data
    for (const chunk of chunks) {
      if (bad || stream.status !== 'open') return
      if (!reader.push(chunk)) refuse('a frame too long')
    }
  })
  // A dead link cuts frames as well: only a sender that closes the stream in the middle of a frame is to blame.
  stream.addEventListener('end', () => {
    if (stream.remoteWriteStatus === 'closed' && stream.status === 'open' && reader.partial)
      refuse('a frame cut short')
  })
  return reader
}
