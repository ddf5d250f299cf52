/** The frames of consoles, screens and commands in guests. */
import { codec } from '../../../protocols/codec.ts'
import {
  type GuestFrame,
  guestFrame,
  guestLogAnswer,
  guestLogAsk,
} from '../../../protocols/guest/messages.ts'
import { golden, sturdy } from '../golden.ts'

const vm = 'harbour1-01ARZ3NDEKTSV4RRFFQ6000001'
const sentence = 'the console of web cannot be reached: the VM was shut down, or has moved'
const next = 'godwit vm show web'
const detail = JSON.stringify({ code: 'GUEST_UNREACHABLE', vm: 'web', what: 'console', why: 'ended' })
/** A failure as 0.3.0 encodes it. */
const failure = codec<object>('any', (value) => value as object).encode({
  code: 'USAGE',
  detail: JSON.stringify({ code: 'USAGE', why: sentence, next }),
  exact: { code: 'GUEST_UNREACHABLE', detail, sentence, next },
})
const frames: readonly GuestFrame[] = [
  { kind: 'open', ticket: '0f'.repeat(16) },
  { kind: 'data', bytes: new TextEncoder().encode('ls\r') },
  { kind: 'read', bytes: 40_000 },
  { kind: 'end' },
  { kind: 'take' },
  { kind: 'typist', name: 'anna at hill/mast', isYou: false },
  { kind: 'skipped', bytes: 1_000_000 },
  { kind: 'exit', code: 2 },
  { kind: 'bye', failure },
  { kind: 'connected' },
]
for (const frame of frames) {
  golden(`guest-${frame.kind}`, guestFrame, frame)
  sturdy(`guest-${frame.kind}`, guestFrame, frame)
}
golden('guest-data-error', guestFrame, { kind: 'data', bytes: Uint8Array.of(33), isError: true })
golden('guest-exit-signal', guestFrame, { kind: 'exit', code: 0, signal: 15 })
golden('guest-log-ask', guestLogAsk, { vm })
golden('guest-log-answer', guestLogAnswer, { host: 'hill/mast', log: Uint8Array.of(40, 181) })
