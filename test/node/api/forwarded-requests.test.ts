/** A request means the same at whichever peer it is typed: its parameters and its answer arrive whole. */
import test from 'ava'
import { OPERATIONS } from '../../../node/rpc/operations.ts'
import { PEER_QUESTIONS } from '../../../node/rpc/peer-questions.ts'
import { PeerRequests, type Handler } from '../../../node/api/peer-requests.ts'
import { omitDefaults } from '../../../node/vm/defaults.ts'
import { specOf } from '../../../node/vm/spec/stored-spec.ts'
import { ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Service, Transport } from '../../../protocols/transport.ts'
import { Mesh } from '../mesh.ts'
import { requestOf } from './samples.ts'

/** Two peers on one wire. The second passes each request on to itself once more, and then answers with what it got. */
function echoed(method: string, params: unknown): Outcome<unknown> | undefined {
  let service: Service | undefined
  const transport = {
    self: 'near',
    serve: (_protocol, served) => void (service = served),
    request: (_to, _protocol, frame, _timeoutMs, done) => service?.request?.('near', frame, done),
  } as Pick<Transport, 'self' | 'serve' | 'request'> as Transport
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
    const meant = params.parse(sample) as object
    // A command does this for an older peer on its own host.
    t.deepEqual(params.parse(omitDefaults(params, meant)), meant, method)
    const arrived = method === 'vm.set' ? { ...meant, intact: true } : meant
    if (askers !== undefined) t.deepEqual(echoed(method, meant), ok(arrived), method)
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
})
