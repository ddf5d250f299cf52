/** `vm forward` through the real control socket and the host's end of it, to a server on loopback that stands for the guest. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { PassThrough } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setImmediate as turn } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { runCli } from '../../../node/cli/program.ts'
import type { GuestPort } from '../../../node/drivers/guest-port.ts'
import type { Guest } from '../../../node/drivers/guest-access/addresses.ts'
import { forward, unreachable } from '../../../node/drivers/guest-access/forward.ts'
import { localChannels } from '../../../node/drivers/guest-access/local-channel.ts'
import { splice } from '../../../node/drivers/guest-access/splice.ts'
import { GuestStream } from '../../../protocols/guest/stream.ts'
import { GUEST_WINDOW_BYTES } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { until } from '../../e2e/support.ts'
import { fakeIo, served } from './support.ts'

const TICKET = { peer: 'p', host: 'crane', vm: 'web', id: 'its-id', ticket: 'a'.repeat(32) }
const GUEST = { id: 'its-id', name: 'web', spec: { nics: [{ kind: 'user' }] } } as Guest
const DATA = Buffer.alloc(8 * GUEST_WINDOW_BYTES + 1, 'seventeen letters')
const clock = {
  after(_: number, run: () => void) {
    const timer = setImmediate(run)
    return { cancel: () => clearImmediate(timer) }
  },
}

/** @param refusals Why the first attempts fail. @returns A connection to the local port, and what the command has printed. */
async function forwarded(t: ExecutionContext, serve: (socket: Socket) => void, refusals: string[] = []) {
  const server = createServer({ allowHalfOpen: true }, serve)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const open = (port: number): Socket => connect({ host: '127.0.0.1', port, allowHalfOpen: true })
  const dial: GuestPort['dial'] = (vm, _path, port, done) => {
    const why = refusals.shift()
    done(
      why === undefined
        ? ok(open((server.address() as AddressInfo).port))
        : failed(unreachable(vm, port, why)),
    )
  }
  const peer = await served({
    'vm.forward': TICKET,
    'guest.connect'() {
      const [near, far] = localChannels('crane', clock)
      const stream = forward({ dial } as GuestPort, GUEST, 80, far)
      far.onFrame((frame) => stream.receive(frame))
      return ok(near)
    },
  })
  const stop = Promise.withResolvers<string>()
  const io = fakeIo({ stopped: () => stop.promise })
  const ran = runCli(['--socket', peer.socket, 'vm', 'forward', 'web', '0:80'], io)
  await until('the port', () => io.stdout !== '')
  const client = open(Number(/^127\.0\.0\.1:(\d+)\n$/.exec(io.stdout)?.[1]))
  t.teardown(async () => {
    client.destroy()
    stop.resolve('SIGTERM')
    await ran
    server.close()
    await peer.end()
  })
  return { client, io }
}

/** `buffer` alone would destroy the socket at the end of its input. */
const all = (socket: Socket): Promise<Buffer> => buffer(socket.iterator({ destroyOnReturn: false }))

test('a guest that has just moved answers after the client has closed its half', async (t) => {
  const { client } = await forwarded(t, (socket) => void all(socket).then((got) => socket.end(got)), [
    'ended',
  ])
  t.true(DATA.equals(await all(client.end(DATA))))
})

test('a client sends after the guest has closed its half', async (t) => {
  const got = Promise.withResolvers<Buffer>()
  const { client } = await forwarded(t, (socket) => got.resolve(all(socket.end('hello'))))
  t.is(String(await all(client)), 'hello')
  client.end(DATA)
  t.true(DATA.equals(await got.promise))
})

test('a refusal resets the client, and is printed', async (t) => {
  const { client, io } = await forwarded(t, () => {}, ['connection refused'])
  await t.throwsAsync(all(client), { code: 'ECONNRESET' })
  t.regex(io.stderr, /port 80 of web cannot be reached: connection refused/)
})

test('a reset by the guest does not pass for the end of the data', async (t) => {
  const { client } = await forwarded(t, (socket) => socket.once('data', () => socket.resetAndDestroy()))
  client.write('hello')
  await t.throwsAsync(all(client), { code: 'ECONNRESET' })
})

test('a sender waits for the reader, and one that does not is cut off', async (t) => {
  const link = { isClosed: false, send() {}, close: () => void (link.isClosed = true) }
  const input = new PassThrough()
  const joined = splice(new GuestStream(link, { data() {} }), input, new PassThrough())
  input.write(DATA)
  await turn()
  t.true(input.isPaused())
  for (let count = 0; count < 5; count++) joined.data(DATA.subarray(0, GUEST_WINDOW_BYTES))
  t.true(link.isClosed)
})

test('wrong ports and addresses are refused before the peer is asked', async (t) => {
  for (const words of ['0', '65536', '70000:80', 'http', '1:2:3', '80 --address lan', '1:80 --stdio'])
    t.is(await runCli(['--socket', '/none', 'vm', 'forward', 'web', ...words.split(' ')], fakeIo()), 2, words)
})
