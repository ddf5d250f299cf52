import { existsSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { connectControl } from '../../../../node/endpoints/control/client.ts'
import { lines } from '../../../../node/endpoints/control/protocol.ts'
import { serveControl } from '../../../../node/endpoints/control/server.ts'
import { openGuestStream } from '../../../../node/endpoints/control/stream-client.ts'
import { localChannels } from '../../../../node/drivers/guest-access/local-channel.ts'
import { silentLog } from '../../../../node/base/log.ts'
import { GuestStream } from '../../../../protocols/guest/stream.ts'
import { must } from '../../../../protocols/outcome.ts'
import { realUntil } from '../../../contracts/until.ts'
import { fakePeer, refusing, served, VERSION, vmView } from '../../cli/support.ts'

/** The first request loads the schemas of the operations, which takes seconds on a busy machine. */
const ANSWER_MS = 30_000

test('a client gets an answer, and only the owner and group can open the socket', async (t) => {
  const { socket, peer, end } = await served()
  t.is(statSync(socket).mode & 0o777, 0o660)
  const client = must(await connectControl(socket, VERSION))
  t.like(client.hello, { peer: 'crane', version: VERSION, protocol: 1 })
  const answers = await Promise.all([
    client.ask('vm.list', {}, ANSWER_MS),
    client.ask('vm.start', { name: 'web' }, ANSWER_MS),
  ])
  t.like(answers[1], { ok: true, value: { value: vmView } })
  t.regex(must(answers[0]).asOf, /^\d{4}-\d\d-\d\dT/)
  t.deepEqual(peer.asked[1], { method: 'vm.start', params: { name: 'web', force: false } })
  client.close()
  await end()
  t.false(existsSync(socket))
})

test('parameters are checked and get their defaults before the peer gets them', async (t) => {
  const { socket, peer, end } = await served()
  const client = must(await connectControl(socket, VERSION))
  const refused: [method: string, params: unknown, failure: object][] = [
    ['vm.start', {}, { code: 'USAGE' }],
    ['vm.start', { name: 'web', paused: true }, { code: 'USAGE' }],
    ['vm.list', { all: 1 }, { code: 'USAGE' }],
    ['vm.logs', { name: 'web', lines: 0 }, { code: 'USAGE' }],
    ['vm.create', { spec: { name: 'web', disks: [] } }, { code: 'USAGE' }],
    ['vm.explode', {}, { code: 'UNSUPPORTED', what: 'vm.explode' }],
    ['constructor', {}, { code: 'UNSUPPORTED' }],
  ]
  for (const [method, params, failure] of refused) {
    const outcome = await client.ask(method, params, ANSWER_MS)
    t.false(outcome.ok)
    t.like(outcome, { failure })
  }
  t.deepEqual(peer.asked, [])
  await client.ask('vm.move', { name: 'web', to: 'hill' }, ANSWER_MS)
  t.deepEqual(peer.asked[0]?.params, { name: 'web', to: 'hill', mode: 'auto' })
  client.close()
  await end()
})

test('a failure arrives unchanged', async (t) => {
  const failure = { code: 'NAME_TAKEN' as const, what: 'vm', name: 'web' }
  const { socket, end } = await served({ 'vm.start': refusing(failure) })
  const client = must(await connectControl(socket, VERSION))
  t.deepEqual(await client.ask('vm.start', { name: 'web' }, ANSWER_MS), { ok: false, failure })
  client.close()
  await end()
})

test('an operation that throws fails only its own request', async (t) => {
  const boom = (): never => {
    throw new TypeError('boom')
  }
  const { socket, end } = await served({ 'vm.start': boom })
  const client = must(await connectControl(socket, VERSION))
  t.like(await client.ask('vm.start', { name: 'web' }, ANSWER_MS), { failure: { code: 'INTERNAL' } })
  t.true((await client.ask('status', {}, ANSWER_MS)).ok)
  client.close()
  await end()
})

test('a request ends at its timeout, or as soon as the peer is gone', async (t) => {
  const { socket, control, end } = await served({ 'vm.start': () => undefined })
  const client = must(await connectControl(socket, VERSION))
  t.like(await client.ask('vm.start', { name: 'web' }, 20), { failure: { code: 'TIMEOUT', afterMs: 20 } })
  const left = client.ask('vm.start', { name: 'web' }, 60_000)
  await client.ask('status', {}, ANSWER_MS)
  await control.close()
  t.like(await left, { failure: { code: 'DAEMON_UNREACHABLE' } })
  await end()
})

test('without a peer the failure is DAEMON_UNREACHABLE', async (t) => {
  const outcome = await connectControl(join(tmpdir(), 'godwit-no-such.sock'), VERSION)
  t.like(outcome, { ok: false, failure: { code: 'DAEMON_UNREACHABLE' } })
})

test('a stopping peer refuses new requests', async (t) => {
  const { socket, control, end } = await served()
  const client = must(await connectControl(socket, VERSION))
  control.drain()
  t.like(await client.ask('status', {}, ANSWER_MS), { failure: { code: 'STOPPING' } })
  client.close()
  await end()
})

test('the socket of a killed peer is replaced, that of a running one is not', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-control-'))
  const socket = join(folder, 'control.sock')
  const serving = { socket, peer: fakePeer(), name: 'crane', version: VERSION, log: silentLog }
  writeFileSync(socket, '')
  const first = await serveControl(serving)
  await t.throwsAsync(serveControl(serving), { message: /another godwit process uses/ })
  t.true(must(await connectControl(socket, VERSION)).hello.peer === 'crane')
  await first.close()
  rmSync(folder, { recursive: true })
})

/** Sends bytes and gathers lines until the other side closes, or `enough` of them are there. */
function talk(socket: string, bytes: string, enough: number): Promise<Record<string, unknown>[]> {
  return new Promise((resolve, reject) => {
    const heard: Record<string, unknown>[] = []
    const stream = connect(socket)
    stream.on(
      'data',
      lines(
        1 << 20,
        (line) => {
          heard.push(JSON.parse(line) as Record<string, unknown>)
          if (heard.length >= enough) stream.end()
        },
        reject as () => void,
      ),
    )
    stream.on('error', () => {})
    stream.on('close', () => resolve(heard))
    stream.write(bytes)
  })
}

test('an invalid request is refused, and the server continues', async (t) => {
  const { socket, end } = await served()
  const rows: [what: string, bytes: string, enough: number, failure: object][] = [
    ['no JSON', 'hello\n', 2, { code: 'USAGE' }],
    ['a list', '[]\n', 2, { code: 'USAGE' }],
    ['another major', '{"hello":{"protocol":2}}\n', 99, { code: 'UNSUPPORTED' }],
    ['a line without an end', 'x'.repeat(1024 * 1024 + 1), 99, { code: 'FRAME_TOO_LARGE' }],
    ['no method', '{"id":1}\n', 2, { code: 'UNSUPPORTED' }],
  ]
  for (const [what, bytes, enough, failure] of rows) {
    const heard = await talk(socket, bytes, enough)
    t.like(heard[1], { ok: false, failure }, what)
  }
  const client = must(await connectControl(socket, VERSION))
  t.true((await client.ask('status', {}, ANSWER_MS)).ok)
  client.close()
  await end()
})

test('a request that is nested deeply or has countless keys is refused, and the peer never gets it', async (t) => {
  const { socket, peer, end } = await served()
  const deep = `${'['.repeat(50_000)}${']'.repeat(50_000)}`
  const wide = JSON.stringify(Object.fromEntries(Array.from({ length: 2_000 }, (_, n) => [n, 0])))
  const set = (id: number, changes: string): string =>
    `{"id":${id},"method":"vm.set","params":{"name":"web","changes":${changes}}}\n`
  const said = await talk(
    socket,
    `{"hello":{"protocol":${deep}}}\n${set(1, `{"nics":${deep}}`)}${set(2, wide)}`,
    4,
  )
  t.like(said.slice(1), [
    { id: 0, failure: { why: 'the request is nested more than 32 deep' } },
    { id: 1, failure: { why: 'the request is nested more than 32 deep' } },
    { id: 2, failure: { why: 'the request has more than 1024 keys' } },
  ])
  t.deepEqual(peer.asked, [])
  await end()
})

test('requests of one client and clients are bounded', async (t) => {
  const { socket, end } = await served({ 'vm.start': () => undefined })
  const many = Array.from(
    { length: 65 },
    (_, id) => `{"id":${id + 1},"method":"vm.start","params":{"name":"a"}}\n`,
  )
  const [, refused] = await talk(socket, many.join(''), 2)
  t.like(refused, { id: 65, ok: false, failure: { code: 'PEER_BUSY' } })

  const clients = await Promise.all(Array.from({ length: 64 }, () => connectControl(socket, VERSION)))
  const waiting = clients.map((client) => must(client).ask('vm.start', { name: 'web' }, 60_000))
  // The last one answers only after its request was read.
  await Promise.all(clients.map((client) => must(client).ask('status', {}, 5_000)))
  t.like(await connectControl(socket, VERSION), { ok: false, failure: { code: 'PEER_BUSY' } })
  for (const client of clients) must(client).close()
  t.true((await Promise.all(waiting)).every(({ ok }) => !ok))
  await end()
})

test('idle clients keep nobody out: the one that is idle longest gives way', async (t) => {
  const { socket, end } = await served({ 'vm.start': () => undefined })
  const open = async () => must(await connectControl(socket, VERSION))
  const waits = await open()
  const waiting = waits.ask('vm.start', { name: 'web' }, 60_000)
  await waits.ask('status', {}, 5_000)
  const idle = []
  for (let n = 0; n < 63; n++) idle.push(await open())
  t.true((await idle[0]?.ask('status', {}, 5_000))?.ok)
  const late = await open()
  t.true((await late.ask('status', {}, 5_000)).ok)
  t.like(await idle[1]?.ask('status', {}, 5_000), { failure: { code: 'PEER_BUSY' } })
  t.true((await idle[0]?.ask('status', {}, 5_000))?.ok)
  t.true((await idle[2]?.ask('status', {}, 5_000))?.ok)
  t.is(await Promise.race([waiting, Promise.resolve('waits')]), 'waits')
  for (const each of [waits, late, ...idle]) each.close()
  await end()
})

test('a deleted socket file is made again, and earlier connections go on', async (t) => {
  const { socket, end } = await served()
  const client = must(await connectControl(socket, VERSION))
  rmSync(socket)
  t.like(await connectControl(socket, VERSION), { failure: { code: 'DAEMON_UNREACHABLE' } })
  await realUntil(() => existsSync(socket), 10_000)
  t.is(statSync(socket).mode & 0o777, 0o660)
  const other = must(await connectControl(socket, VERSION))
  t.true((await other.ask('status', {}, 5_000)).ok)
  t.true((await client.ask('status', {}, 5_000)).ok)
  for (const each of [client, other]) each.close()
  await end()
  t.false(existsSync(socket))
})

test('a connection becomes one of frames, both ways', async (t) => {
  const after = (_: number, run: () => void) => {
    const timer = setImmediate(run)
    return { cancel: () => clearImmediate(timer) }
  }
  const [near, far] = localChannels('crane', { after })
  const got: string[] = []
  const host: GuestStream = new GuestStream(
    { send: (frame) => void far.send(frame), close: () => far.close() },
    { data: (bytes) => void host.write(Buffer.from(bytes.toReversed())), ended: () => host.close() },
  )
  far.onFrame((frame) => host.receive(frame))
  const { socket, peer, end } = await served({ 'guest.connect': near })
  const params = { peer: 'crane', ticket: 'a'.repeat(32) }
  const closed = Promise.withResolvers<void>()
  const stream = await openGuestStream(
    { socket, version: VERSION, params, timeoutMs: 5_000 },
    { data: (bytes) => void got.push(Buffer.from(bytes).toString()), closed: () => closed.resolve() },
  )
  t.deepEqual(peer.asked, [{ method: 'guest.connect', params }])
  stream.write(Buffer.from('abc'))
  await realUntil(() => got.length === 1, 5_000)
  t.deepEqual(got, ['cba'])
  stream.end()
  await closed.promise
  await end()
})

test('a client refuses a peer with another protocol version', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-control-'))
  const socket = join(folder, 's')
  const server = createServer((stream) => {
    stream.on('error', () => {})
    stream.write('{"hello":{"version":"9.0.0","protocol":9,"peer":"new"}}\n')
  })
  await new Promise<void>((resolve) => server.listen(socket, resolve))
  t.like(await connectControl(socket, VERSION), { failure: { code: 'UNSUPPORTED' } })
  server.close()
  rmSync(folder, { recursive: true })
})

test('lines are found wherever the data is split', (t) => {
  const heard: string[] = []
  const take = lines(
    8,
    (line) => heard.push(line),
    () => heard.push('too long'),
  )
  for (const part of ['a', 'b\nc', '\n\n', 'dé'.slice(0, 2), '\n12345678\n', '123456789', '\nx\n'])
    take(Buffer.from(part))
  t.deepEqual(heard, ['ab', 'c', 'dé', '12345678', 'too long'])
})
