/**
 * Applies caps to what a stream receives, through yamux's receive window, which limits its sender. Pausing the stream
 * does not work: yamux answers every frame with as much window, so that a sender that waits for window sends ever
 * smaller frames, at a hundredth of the cap.
 *
 *   without a cap ─▶ yamux updates the window as usual
 *   with a cap    ─▶ the window is granted in pieces, each once the cap allows its bytes
 *
 * So bytes arrive as evenly as the window is granted, whatever the frames are. Window that was granted before the cap
 * is counted when it is used. @libp2p/yamux has no setting for this; test/protocols/libp2p/rates.test.ts checks the
 * internals that this file relies on.
 */
import type { Stream } from '@libp2p/interface'
import type { Pace } from './shaper.ts'

/** The internals of @libp2p/yamux 8's stream. */
type YamuxStream = Stream & {
  readonly streamId: number
  /** The full window, and how much of it the sender may still use. */
  readonly recvWindow: number
  recvWindowCapacity: number
  /** Called after each read, and when the stream resumes. */
  sendWindowUpdate(): void
  sendFrame(header: { type: number; flag: number; streamID: number; length: number }): boolean
}
const WINDOW_UPDATE = 1

/**
 * The largest yamux receive window, in ms of data at the bandwidth limit. It is enough for a round trip. A sender that
 * uses all of it after a pause adds 6 % to the 5 s over which a limit has to hold.
 */
const WINDOW_MS = 300
/**
 * The receive window that one yamux window update grants, in ms of data at the bandwidth limit. Each update costs a
 * frame each way, and timers are a millisecond late.
 */
const PIECE_MS = 20
const PIECE_BYTES_MIN = 4 * 1024

/** The yamux receive window of a stream with a bandwidth cap. */
type Granted = {
  /** The bytes of receive window that were granted to the sender before the bandwidth limit began, and are not used yet. */
  uncounted: number
  /** The window that the sender had left at the last update. */
  capacity: number
}

/**
 * Applies the bandwidth limits to a stream's receive window. Returns a function that lifts them, for a stream whose
 * data is discarded from then on.
 */
export function limitWindow(stream: Stream, pace: Pace): () => void {
  const yamux = stream as YamuxStream
  const updateAll = yamux.sendWindowUpdate.bind(yamux)
  let granted: Granted | undefined
  let waiting = false

  const update = (): void => {
    waiting = false
    // No window is granted before there is a frame handler, or after the stream has closed.
    if (yamux.readStatus === 'paused' || yamux.status !== 'open') return
    const bytesPerMs = yamux.readStatus === 'readable' ? pace.readingBytesPerMs : Infinity
    if (bytesPerMs === Infinity) {
      granted = undefined
      return updateAll()
    }
    granted ??= { uncounted: yamux.recvWindow, capacity: yamux.recvWindow }
    const used = Math.min(granted.uncounted, granted.capacity - yamux.recvWindowCapacity)
    granted.uncounted -= used
    waiting = used > 0 && !pace.admit(used, update)
    const piece = Math.max(PIECE_BYTES_MIN, Math.floor(bytesPerMs * PIECE_MS))
    const most = Math.max(2 * piece, Math.floor(bytesPerMs * WINDOW_MS))
    while (!waiting && yamux.recvWindowCapacity + piece <= most) {
      yamux.recvWindowCapacity += piece
      yamux.sendFrame({ type: WINDOW_UPDATE, flag: 0, streamID: yamux.streamId, length: piece })
      waiting = !pace.admit(piece, update)
    }
    granted.capacity = yamux.recvWindowCapacity
  }
  yamux.sendWindowUpdate = () => {
    if (!waiting) update()
  }
  return update
}
