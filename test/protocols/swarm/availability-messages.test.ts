/** The frames that ask which chunks a peer holds. */
import { availabilityAnswer, availabilityAsk } from '../../../protocols/swarm/availability-messages.ts'
import { golden, sturdy } from '../golden.ts'

const image = 'ab'.repeat(32)
const all = { kind: 'image', image, from: 0, count: 4096 } as const
const some = {
  ...all,
  from: 65_536,
  need: { form: 'runs', data: Uint8Array.of(3, 0x80, 0x20) },
} as const
const sample = { kind: 'chunks', ids: new Uint8Array(64).fill(7) } as const
const told = {
  kind: 'image',
  total: 4000,
  bytes: 1_048_576_000,
  content: 3000,
  held: 16,
  heldBytes: 16 * 262_144,
  frameBytes: 1_500_000,
  count: 4000,
  form: 'runs',
  data: Uint8Array.of(0, 16),
} as const

golden('holdings-ask-image', availabilityAsk, all)
golden('holdings-ask-image-need', availabilityAsk, some)
golden('holdings-ask-chunks', availabilityAsk, sample)
golden('holdings-answer-unknown', availabilityAnswer, { kind: 'unknown' })
golden('holdings-answer-image', availabilityAnswer, told)
golden('holdings-answer-chunks', availabilityAnswer, {
  kind: 'chunks',
  data: Uint8Array.of(0x80),
  frameBytes: 70_000,
})
sturdy('a question about an image', availabilityAsk, some)
sturdy('what is held of an image', availabilityAnswer, told)
