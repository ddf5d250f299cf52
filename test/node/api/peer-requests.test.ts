/** Requests to another peer leave out what a peer of the last release may not know, and its answers are validated. */
import test from 'ava'
import { PeerRequests } from '../../../node/api/peer-requests.ts'
import { answer, ask } from '../../../protocols/ask/messages.ts'
import { ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Transport } from '../../../protocols/transport.ts'

const vm = { name: 'harbour1-01J00000000000000000000001' }
const spec = { name: 'web', memoryMiB: 64, disks: [{ image: 'base' }] }

/** Requests to a peer that answers each with `done`. */
function requests(): { rpc: PeerRequests; sent: unknown[] } {
  const sent: unknown[] = []
  const transport = {
    self: 'me',
    serve: () => {},
    request: (_to, _protocol, frame, _timeoutMs, done) => {
      sent.push(JSON.parse(ask.decode(frame).params))
      done(ok(answer.encode({ json: '"done"' })))
    },
  } as Pick<Transport, 'self' | 'serve' | 'request'> as Transport
  const rpc = new PeerRequests(
    transport,
    {},
    () => {},
    (failure) => failure,
  )
  return { rpc, sent }
}

function sentFor(method: string, params: object): unknown {
  const { rpc, sent } = requests()
  rpc.forward('other', { method, params, hops: 0 }, () => {})
  return sent[0]
}

test('options with their default value are not sent', (t) => {
  t.deepEqual(sentFor('vm.stop', { ...vm, kill: false }), vm)
  t.deepEqual(sentFor('vm.stop', { ...vm, kill: true }), { ...vm, kill: true })
  t.deepEqual(sentFor('vm.create', { spec: { ...spec, cpus: 1, nics: [] }, start: true, dryRun: false }), {
    spec,
  })
})

test('a change with an empty map is sent with `intact`, without which 0.3.0 refuses it', (t) => {
  const change = { ...vm, changes: { nics: [{}] } }
  t.deepEqual(sentFor('vm.set', change), { ...change, intact: true })
})

test('an answer that its question cannot have is a failure', (t) => {
  const answers: Outcome<unknown>[] = []
  requests().rpc.call('other', 'raft.read', { group: 'mesh' }, (outcome) => answers.push(outcome))
  t.like(answers, [{ failure: { code: 'FRAME_INVALID', at: 'raft.read' } }])
})
