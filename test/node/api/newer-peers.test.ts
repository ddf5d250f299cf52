/** What a newer peer asks, says and proposes is answered as far as it is known, and never costs it its connection. */
import test from 'ava'
import { ASK, ask, PROPOSE, proposal } from '../../../protocols/ask/messages.ts'
import { codec } from '../../../protocols/codec.ts'
import { BAD_FRAMES_PER_MINUTE_MAX } from '../../../protocols/limits.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { envelopeCommand } from '../../../protocols/raft/envelope.ts'
import { PROTOCOL as ROLES } from '../../../protocols/roles/messages.ts'
import { Mesh } from '../mesh.ts'

const any = codec<unknown>('newer', (value) => value)
const asked = (method: string, params: unknown): Uint8Array =>
  ask.encode({ method, params: JSON.stringify(params), hops: 1 })
const proposed = (command: object): Uint8Array =>
  proposal.encode({
    group: 'mesh',
    hops: 1,
    command: envelopeCommand.encode({
      kind: 'do',
      session: 1,
      serial: 0,
      acknowledged: 0,
      command: any.encode(command),
      nowMs: 0,
    }),
  })

/** Peers pass on the id of what was named. */
const name = 'abcdefgh-01JQ0000000000000000000000'

const newer: [what: string, protocol: string, frame: Uint8Array][] = [
  ['an operation that came later', ASK, asked('vm.teleport', { name: 'web' })],
  ['an option that came later', ASK, asked('vm.stop', { name, kill: false, afterMs: 9 })],
  ['one more choice', ASK, asked('vm.move', { name, to: 'auto', mode: 'post-copy' })],
  ['a command that came later', PROPOSE, proposed({ kind: 'peer-rename', peer: 'x', name: 'y' })],
  ['another question about votes', ROLES, any.encode({ kind: 'weight', group: 'mesh' })],
]

for (const [what, protocol, frame] of newer)
  test(`${what} is answered UNSUPPORTED, however often it is asked`, (t) => {
    const mesh = new Mesh()
    const { transport } = mesh.context('bb-1').ports
    const to = mesh.host('aa-1').terms.id
    const answers: Outcome<unknown>[] = []
    for (let n = 0; n < 2 * BAD_FRAMES_PER_MINUTE_MAX; n++)
      transport.request(to, protocol, frame, 2_000, (outcome) => answers.push(outcome))
    mesh.until('all are answered', () => answers.length === 2 * BAD_FRAMES_PER_MINUTE_MAX)
    for (const answer of answers) t.like(answer, { failure: { code: 'UNSUPPORTED' } })
    t.true(transport.connected().includes(to))
  })

test('an option that is misspelt in an old sense is still a bad frame', (t) => {
  const mesh = new Mesh()
  const { transport } = mesh.context('bb-1').ports
  const answers: Outcome<unknown>[] = []
  transport.request(mesh.host('aa-1').terms.id, ASK, asked('vm.stop', { name: 7 }), 2_000, (outcome) =>
    answers.push(outcome),
  )
  mesh.until('it is answered', () => answers.length === 1)
  t.like(answers[0], { failure: { code: 'FRAME_INVALID', at: 'vm.stop.name' } })
})
