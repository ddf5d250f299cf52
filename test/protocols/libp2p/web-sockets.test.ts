/** Peers that reach each other only over HTTPS, on loopback. test/drills/networks/port-443.test.ts has real proxies and a WAN. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { GodwitError } from '../../../protocols/errors.ts'
import type { JoinHello, JoinWelcome } from '../../../protocols/join/messages.ts'
import { newPrivateKey, peerIdOf } from '../../../protocols/libp2p/identity.ts'
import { openJoinListener } from '../../../protocols/libp2p/join-listener.ts'
import { requestJoin } from '../../../protocols/libp2p/join-request.ts'
import { callStranger, listenForCallers } from '../../../protocols/libp2p/strangers.ts'
import { openWebListener, type WebListener } from '../../../protocols/libp2p/web-listener.ts'
import { must, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Channel } from '../../../protocols/transport.ts'
import { isWebAddress, originOf, withWebAddress } from '../../../protocols/web-addresses.ts'
import { openWebSocket } from '../../../protocols/web/web-socket.ts'
import { realUntil } from '../../contracts/until.ts'
import { freePorts } from '../../e2e/support.ts'
import { httpProxy, listening, socksProxy } from '../web/servers.ts'
import { openOne } from './mesh.ts'

const ID = '01JZ0000000000000000000001'
const PROTOCOL = '/godwit/test/1'

async function listen(t: ExecutionContext): Promise<WebListener & { port: number }> {
  const [port = 0] = await freePorts(1)
  const web = await openWebListener(`/ip4/127.0.0.1/tcp/${port}/tls/ws`, `127.0.0.1:${port}`)
  t.teardown(() => web.close())
  return { ...web, port }
}

function useProxy(t: ExecutionContext, proxy: string): void {
  const before = process.env
  process.env = { ...before, https_proxy: proxy, no_proxy: '', NO_PROXY: '' }
  t.teardown(() => void (process.env = before))
}

test.serial.before(() => {
  for (const name of Object.keys(process.env)) if (/_proxy$/i.test(name)) delete process.env[name]
})

test.serial('a channel carries data both ways over a WebSocket, and is metered', async (t) => {
  const office = await openOne(undefined, { web: await listen(t) })
  const shop = await openOne(
    new Map([[office.transport.self, office.transport.addresses().filter(isWebAddress)]]),
  )
  t.teardown(() => Promise.all([office.close(), shop.close()]).then(() => {}))
  office.transport.allow(new Map([[shop.transport.self, []]]))
  office.transport.serve(PROTOCOL, {
    channel: (_, channel) => channel.onFrame((frame) => channel.send(Uint8Array.from(frame))),
  })
  const channel = must(
    await new Promise<Outcome<Channel>>((resolve) =>
      shop.transport.open(office.transport.self, PROTOCOL, resolve),
    ),
  )
  const sent = Array.from({ length: 16 }, () => randomBytes(200_000))
  const received: Buffer[] = []
  channel.onFrame((frame) => received.push(Buffer.from(frame)))
  for (const frame of sent) channel.send(frame)
  await realUntil(() => received.length === sent.length, 20_000)
  t.true(Buffer.concat(received).equals(Buffer.concat(sent)))
  t.is(shop.transport.hostOf?.(office.transport.self), undefined)
  t.is(office.transport.hostOf?.(shop.transport.self), undefined)
  const metered = Object.values(shop.meter.take(() => false)).reduce((sum, bytes) => sum + bytes)
  t.true(metered > 6_400_000 && metered < 8_000_000, String(metered))
})

test.serial('a transfer leaves only a short queue in a proxy that would buffer all of it', async (t) => {
  const web = await listen(t)
  let queuedMax = 0
  // The proxy takes whatever the shop sends, and passes 1 MB a second on to the office.
  const proxy = createServer((shop) => {
    const office = connect(web.port, '127.0.0.1').setNoDelay()
    let queued = Buffer.alloc(0)
    const timer = setInterval(() => {
      office.write(queued.subarray(0, 10_000))
      queued = queued.subarray(10_000)
    }, 10)
    shop.on('data', (data: Buffer) => {
      queued = Buffer.concat([queued, data])
      queuedMax = Math.max(queuedMax, queued.length)
    })
    office.on('error', () => {}).pipe(shop.setNoDelay())
    shop.on('error', () => {}).once('close', () => (clearInterval(timer), office.destroy()))
  })
  const office = await openOne(undefined, { web })
  const address = `/ip4/127.0.0.1/tcp/${await listening(t, proxy)}/tls/ws`
  const shop = await openOne(new Map([[office.transport.self, [address]]]))
  t.teardown(() => Promise.all([office.close(), shop.close()]).then(() => {}))
  office.transport.allow(new Map([[shop.transport.self, []]]))
  let frames = 0
  office.transport.serve(PROTOCOL, { channel: (_, channel) => channel.onFrame(() => frames++) })
  const channel = must(
    await new Promise<Outcome<Channel>>((resolve) =>
      shop.transport.open(office.transport.self, PROTOCOL, resolve),
    ),
  )
  for (let sent = 0; sent < 12; sent++) channel.send(randomBytes(200_000))
  await realUntil(() => frames === 12, 30_000)
  t.true(queuedMax < 1_000_000, String(queuedMax))
})

test.serial('a host joins through an HTTP or SOCKS proxy, and each failure names its cause', async (t) => {
  const web = await listen(t)
  const privateKey = newPrivateKey()
  const secret = new Uint8Array(32)
  const hello: JoinHello = { tokenId: ID, secret, name: 'till', site: 'hill', addresses: [], version: 1 }
  const welcome: JoinWelcome = { meshId: ID, siteId: 'abcd1234', founder: false, peers: [] }
  const addresses = ['/dns/office.invalid/tcp/443/tls/ws']
  const token = { mesh: ID, id: ID, secret, issuer: peerIdOf(privateKey), addresses, expiresMs: 0 }
  const join = async (proxy: string): Promise<string> => {
    useProxy(t, proxy)
    const outcome = await requestJoin({ token, privateKey: newPrivateKey(), hello, timeoutMs: 20_000 })
    return outcome.ok ? 'joined' : new GodwitError(outcome.failure).message
  }
  const http = await httpProxy(t, web.port, 'me:hunter2')
  const right = `me:hunter2@127.0.0.1:${http.port}`
  t.regex(await join(right), /https:\/\/office.invalid: answers with HTTP status 503: .* no valid join token/)

  const listener = await openJoinListener({
    privateKey,
    listen: ['/ip4/127.0.0.1/tcp/0'],
    web,
    handler: (_, __, ___, reply) => reply(ok(welcome)),
  })
  t.teardown(() => listener.close())
  t.true(listener.addresses().some(isWebAddress))
  const refused = await join(`me:swordfish@127.0.0.1:${http.port}`)
  t.regex(refused, /the proxy 127.0.0.1:\d+ \(https_proxy\) refuses the login/)
  t.notRegex(refused, /swordfish/)
  t.is(await join(right), 'joined')
  t.is(http.asked.at(-1), 'office.invalid:443')
  t.is(await join(`socks5h://127.0.0.1:${(await socksProxy(t, web.port)).port}`), 'joined')
})

test.serial('a successor is called at its web address', async (t) => {
  const web = await listen(t)
  const privateKey = newPrivateKey()
  t.teardown(await listenForCallers(privateKey, { listen: ['/ip4/127.0.0.1/tcp/0'], web }, () => {}))
  const { channel } = await callStranger(newPrivateKey(), [web.address], () => false)
  t.is(channel.peer, peerIdOf(privateKey))
  channel.close()
})

test.serial(
  'the listener serves nothing else, and names a missing Upgrade header by its status',
  async (t) => {
    const web = await listen(t)
    const statusOf = async (path: string): Promise<number> =>
      (await fetch(`http://127.0.0.1:${web.port}${path}`)).status
    t.deepEqual([await statusOf('/'), await statusOf('/godwit/peer')], [404, 426])
    const signal = AbortSignal.timeout(10_000)
    await t.throwsAsync(openWebSocket(new URL('/other', originOf(web.address)), { signal }), {
      message: /404/,
    })
    const noise = connect(web.port, '127.0.0.1').end('\x16 is no handshake\r\n\r\n')
    await once(noise.resume(), 'close')
    await t.throwsAsync(openWebListener(web.address, `127.0.0.1:${web.port}`), { message: /in use|another/ })
  },
)

test('a web address stays among those that a token holds', (t) => {
  const direct = Array.from({ length: 12 }, (_, at) => `/ip4/10.0.0.${at}/tcp/4710`)
  const web = '/ip6/2001:db8::1/tcp/8443/tls/ws'
  t.is(withWebAddress(direct, web, 'peer').findIndex(isWebAddress), 7)
  t.is(withWebAddress(direct.slice(0, 2), web, 'peer').findIndex(isWebAddress), 2)
  t.is(originOf(web), 'https://[2001:db8::1]:8443')
})
