/** Questions to a peer of the first release: what it knows is asked as it knows it, and nothing else is sent. */
import test from 'ava'
import { PeerRequests } from '../../../node/api/peer-requests.ts'
import { answer, ASK, ask, FIRST_ASK } from '../../../protocols/ask/messages.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Transport } from '../../../protocols/transport.ts'

const vm = { name: 'harbour1-01J00000000000000000000001' }
const spec = { name: 'web', memoryMiB: 64, disks: [{ image: 'base' }] }

/** A peer that serves `/godwit/ask/1` alone, until it is upgraded. */
function older() {
  const sent: [protocol: string, params: unknown][] = []
  const peer: { serves: string[]; down: Parameters<Transport['watch']>[0] } = {
    serves: [FIRST_ASK],
    down: () => {},
  }
  const transport = {
    self: 'me',
    serve: () => {},
    watch: (handler: typeof peer.down) => void (peer.down = handler),
    request: (_to, protocol, frame, _timeoutMs, done) => {
      if (!peer.serves.includes(protocol))
        return done(failed({ code: 'UNSUPPORTED', what: `${protocol}/request` }))
      sent.push([protocol, JSON.parse(ask.decode(frame).params)])
      done(ok(answer.encode({ json: '"done"' })))
    },
  } as Pick<Transport, 'self' | 'serve' | 'watch' | 'request'> as Transport
  const rpc = new PeerRequests(
    transport,
    {},
    () => {},
    (failure) => failure,
  )
  const asked = (method: string, params: unknown): Outcome<unknown> | undefined => {
    let said: Outcome<unknown> | undefined
    rpc.forward('older', { method, params: params as object, hops: 0 }, (outcome) => (said = outcome))
    return said
  }
  return { asked, peer, sent, rpc }
}

test('options with their default value are not sent', (t) => {
  const { asked, sent } = older()
  t.deepEqual(asked('vm.stop', { ...vm, kill: false }), ok('done'))
  t.deepEqual(asked('vm.stop', { ...vm, kill: true }), ok('done'))
  t.deepEqual(
    asked('vm.create', { spec: { ...spec, cpus: 1, nics: [] }, start: true, dryRun: false }),
    ok('done'),
  )
  t.deepEqual(sent, [
    [FIRST_ASK, vm],
    [FIRST_ASK, { ...vm, kill: true }],
    [FIRST_ASK, { spec }],
  ])
})

const unknown: [what: string, method: string, params: object][] = [
  ['a question', 'vm.pause', vm],
  ['an option', 'vm.stop', { ...vm, afterMs: 9 }],
  ['one more choice', 'vm.move', { ...vm, to: 'hill', mode: 'post-copy' }],
  ['a key of a spec', 'vm.create', { spec: { ...spec, tape: true } }],
]
for (const [what, method, params] of unknown)
  test(`${what} that came later is refused here, and not sent`, (t) => {
    const { asked, sent } = older()
    t.like(asked(method, params), { failure: { code: 'UNSUPPORTED' } })
    t.deepEqual(sent, [])
  })

test('after its upgrade a peer is asked like any other', (t) => {
  const { asked, peer, sent } = older()
  asked('vm.show', vm)
  peer.serves = [FIRST_ASK, ASK]
  asked('vm.show', vm)
  peer.down('older', false, false)
  asked('vm.show', vm)
  t.deepEqual(
    sent.map(([protocol]) => protocol),
    [FIRST_ASK, FIRST_ASK, ASK],
  )
})

test('an answer that its question cannot have is a failure', (t) => {
  const { rpc, peer } = older()
  peer.serves.push(ASK)
  const answers: Outcome<unknown>[] = []
  rpc.call('older', 'raft.read', { group: 'mesh' }, (outcome) => answers.push(outcome))
  t.like(answers, [{ failure: { code: 'FRAME_INVALID', at: 'raft.read' } }])
})
