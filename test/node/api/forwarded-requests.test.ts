/** A request means the same at whichever peer it is typed: its parameters and its answer arrive whole, also past older peers. */
import test from 'ava'
import { type Send, toAnyVersion } from '../../../node/features/older-peers/forwarded-requests.ts'
import { OPERATIONS } from '../../../node/rpc/operations.ts'
import { PEER_QUESTIONS } from '../../../node/rpc/peer-questions.ts'
import { PeerRequests, type Handler } from '../../../node/api/peer-requests.ts'
import { omitDefaults } from '../../../node/vm/defaults.ts'
import { specOf } from '../../../node/vm/stored-spec.ts'
import { ask, ASK, HOPS_MAX } from '../../../protocols/ask/messages.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Service, Transport } from '../../../protocols/transport.ts'
import { Mesh } from '../mesh.ts'
import { CARD, requestOf, VM } from './samples.ts'

/** Two peers on one wire. The second passes each request on to itself once more, and then answers with what it got. */
function echoed(method: string, params: unknown): Outcome<unknown> | undefined {
  let service: Service | undefined
  const transport = {
    self: 'near',
    watch: () => {},
    serve: (_protocol, served) => void (service = served),
    request: (_to, _protocol, frame, _timeoutMs, done) => service?.request?.('near', frame, done),
  } as Pick<Transport, 'self' | 'serve' | 'watch' | 'request'> as Transport
  const handler: Handler = (got, done, hops) =>
    hops > 1 ? done(ok(got)) : rpc.forward('far', { method, params: got, hops }, done)
  const rpc: PeerRequests = new PeerRequests(
    transport,
    { [method]: handler },
    (request, send, done) => send(request.params, done),
    (failure) => failure,
  )
  let answer: Outcome<unknown> | undefined
  rpc.forward('far', { method, params: params as object, hops: 0 }, (outcome) => (answer = outcome))
  return answer
}

test('every request with every option arrives whole after two hops, and so does an answer', (t) => {
  for (const [method, { askers, params }] of Object.entries({ ...OPERATIONS, ...PEER_QUESTIONS })) {
    const sample = requestOf(method, params)
    const meant = params.parse(sample)
    // A command does this for an older peer on its own host.
    t.deepEqual(params.parse(omitDefaults(params, meant)), meant, method)
    if (askers !== undefined) t.deepEqual(echoed(method, meant), ok(meant), method)
  }
})

test('vm set does the same at the leader, at a follower and at another site', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.run(15_000)
  for (const [index, at] of ['aa-1', 'aa-2', 'bb-1'].entries()) {
    const nics = [{ kind: 'user', mac: `52:54:00:11:22:0${index}` }, {}]
    mesh.value(at, 'vm.set', {
      name: 'aa/web',
      changes: { nics, labels: {} },
      dryRun: false,
    })
    mesh.run(1_000)
    const spec = specOf(mesh.vm('aa-1', id)!)
    t.deepEqual(spec.nics, [nics[0], { kind: 'user' }], at)
  }

  // As a peer of the second release passes it on.
  const before = mesh.vm('aa-1', id)?.spec
  for (const changes of [{ nics: [{}] }, { labels: {} }]) {
    const frame = ask.encode({ method: 'vm.set', params: JSON.stringify({ name: id, changes }), hops: 1 })
    const answers: Outcome<unknown>[] = []
    mesh
      .context('bb-1')
      .ports.transport.request(mesh.host('aa-1').terms.id, ASK, frame, 5_000, (each) => answers.push(each))
    mesh.until('it is answered', () => answers.length > 0)
    t.regex(JSON.stringify(answers), /"ok":false.*nothing was changed: a peer with an older godwit/)
  }
  t.is(mesh.vm('aa-1', id)?.spec, before)
})

/** A site of the second release. `applied`: what its leader has done. */
function olderSite(): { send: Send; applied: unknown[] } {
  const applied: unknown[] = []
  const send: Send = (peer, method, params, done, hops) => {
    if (method === 'raft.health') return done(ok([{ peerId: 'leader', role: 'leader' }]))
    if (method === 'vm.rehearse') return done(failed({ code: 'UNSUPPORTED', what: method }))
    if ('intact' in (params as object))
      return done(failed({ code: 'UNSUPPORTED', what: 'vm.set with intact' }))
    if (peer !== 'leader' && hops + 1 >= HOPS_MAX)
      return done(failed({ code: 'STALE', what: 'the leader', expected: '', found: '' }))
    applied.push([method, peer === 'leader' ? params : 'emptied'])
    done(ok(undefined))
  }
  return { send: toAnyVersion(send), applied }
}

test('no older peer gets to pass on a change with a card or a label', (t) => {
  const params = { name: VM, changes: { nics: [CARD] } }
  for (const peer of ['leader', 'follower']) {
    const { applied, send } = olderSite()
    send(peer, 'vm.set', params, (outcome) => t.true(outcome.ok), 0)
    t.deepEqual(applied, [['vm.set', params]])
  }
})

test('an older host tries the checks of a dry run under the name that it knows', (t) => {
  const { applied, send } = olderSite()
  const params = { name: VM, to: 'hill', checks: ['true'] }
  send('leader', 'vm.rehearse', params, (outcome) => t.true(outcome.ok), 0)
  t.deepEqual(applied, [['vm.forecast', params]])
})
