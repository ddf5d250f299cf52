/** A slow end of a console never has more on its way than it takes. */
import test from 'ava'
import { GUEST_DATA_BYTES_MAX, GUEST_WINDOW_BYTES } from '../../../protocols/limits.ts'
import { type GuestFrame, guestFrame } from '../../../protocols/guest/messages.ts'
import { GuestStream } from '../../../protocols/guest/stream.ts'

test('data waits for what the other end has used, and the last frame follows all of it', (t) => {
  const sent: Uint8Array[] = []
  let drained = 0
  const sender = new GuestStream(
    { send: (frame) => void sent.push(frame), close: () => {} },
    { data: () => {}, drained: () => drained++ },
  )
  const got: Uint8Array[] = []
  let hasEnded = false
  const receiver: GuestStream = new GuestStream(
    { send: (frame) => sender.receive(frame), close: () => {} },
    { data: (bytes) => void got.push(bytes), ended: () => (hasEnded = true) },
  )
  const text = Buffer.alloc(3 * GUEST_WINDOW_BYTES + 5, 'godwit')
  t.false(sender.write(text))
  t.is(sender.room, 0)
  sender.end()
  let most = 0
  let used = 0
  for (let frame = sent.shift(); frame !== undefined; frame = sent.shift()) {
    t.true(frame.length <= GUEST_DATA_BYTES_MAX + 64)
    receiver.receive(frame)
    const bytes = Buffer.concat(got).length
    most = Math.max(most, bytes - used)
    // Only when nothing more comes without it.
    if (sent.length > 0) continue
    receiver.used(bytes - used)
    used = bytes
  }
  t.true(most <= GUEST_WINDOW_BYTES + GUEST_DATA_BYTES_MAX, `${most} bytes in flight`)
  t.true(Buffer.concat(got).equals(text))
  t.true(hasEnded)
  t.true(drained > 0)
})

test('a kind of frame that only a newer version knows changes nothing', (t) => {
  const stream = new GuestStream({ send: () => {}, close: () => {} }, { data: () => t.fail() })
  const frame = Buffer.from(guestFrame.encode({ kind: 'take' }))
  frame.write('talk', frame.indexOf('take'))
  t.notThrows(() => stream.receive(frame))
})

/** Returns a stream, and the frames that it has sent. */
function recorded() {
  const frames: GuestFrame[] = []
  const send = (frame: Uint8Array): void => void frames.push(guestFrame.decode(frame))
  return { frames, stream: new GuestStream({ send, close: () => {} }, { data: () => {} }) }
}

test('a frame that would exceed the window waits', (t) => {
  const { frames, stream } = recorded()
  stream.write(Buffer.alloc(1))
  t.false(stream.write(Buffer.alloc(GUEST_WINDOW_BYTES)))
  t.is(frames.length, GUEST_WINDOW_BYTES / GUEST_DATA_BYTES_MAX)
})

test('more than a window of data is acknowledged in several frames', (t) => {
  const { frames, stream } = recorded()
  stream.used(GUEST_WINDOW_BYTES + 5)
  t.deepEqual(frames, [
    { kind: 'read', bytes: GUEST_WINDOW_BYTES },
    { kind: 'read', bytes: 5 },
  ])
})
