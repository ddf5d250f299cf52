/** The frames of a migration stream between two hosts. */
import { type StreamMessage, streamMessage } from '../../../protocols/migration-stream/messages.ts'
import { golden, sturdy } from '../golden.ts'

const data = new Uint8Array(40).fill(7)
const messages: Record<string, StreamMessage> = {
  hello: { kind: 'hello', m: '01JZZZZZZZZZZZZZZZZZZZZZZZ', life: 77, versionBytes: 1_000_000 },
  at: { kind: 'at', arrived: 9, used: 7 },
  'hello-again': {
    kind: 'hello',
    m: '01JZZZZZZZZZZZZZZZZZZZZZZZ',
    life: 77,
    versionBytes: 1_000_000,
    known: '01JZZZZZZZZZZZZZZZZZZZZZZY.2',
  },
  'at-known': { kind: 'at', arrived: 0, used: 0, isKnown: true },
  memory: { kind: 'memory', number: 3, data },
  blocks: { kind: 'blocks', number: 4, disk: 1, position: 65_536, length: 4_096, data },
  finish: { kind: 'finish', number: 5 },
  bye: { kind: 'bye', failure: data },
}
for (const [kind, message] of Object.entries(messages)) {
  golden(`passage-${kind}`, streamMessage, message)
  sturdy(`passage-${kind}`, streamMessage, message)
}
