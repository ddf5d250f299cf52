/** The join listener answers peers with a token, and gives strangers few connections and only the join protocol. */
import type { Libp2p } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import test, { type ExecutionContext } from 'ava'
import { createLibp2p } from 'libp2p'
import type { Failure } from '../../../protocols/errors.ts'
import type { JoinHello, JoinWelcome } from '../../../protocols/join/messages.ts'
import type { Token } from '../../../protocols/join/token.ts'
import { openJoinListener, type JoinListener } from '../../../protocols/libp2p/join-listener.ts'
import { requestJoin } from '../../../protocols/libp2p/join-request.ts'
import { loadPrivateKey, newPrivateKey, peerIdOf } from '../../../protocols/libp2p/identity.ts'
import { stack } from '../../../protocols/libp2p/stack.ts'
import { failed, ok, type Done, type Outcome } from '../../../protocols/outcome.ts'
import { realUntil as until } from '../../contracts/until.ts'

const issuer = newPrivateKey()
const secret = Uint8Array.from({ length: 32 }, (_, i) => i)
const hello: JoinHello = {
  tokenId: '01JZ0000000000000000000001',
  secret,
  name: 'p2',
  site: 'harbour',
  addresses: ['/ip4/192.0.2.8/tcp/4710'],
  version: 1,
}
const welcome: JoinWelcome = {
  meshId: '01JZ0000000000000000000002',
  siteId: 'abcd1234',
  founder: false,
  peers: [{ id: peerIdOf(issuer), name: 'p1', site: 'harbour', addresses: [] }],
}

type Handler = (from: string, hello: JoinHello, remoteAddress: string, reply: Done<JoinWelcome>) => void

async function open(t: ExecutionContext, handler: Handler): Promise<JoinListener> {
  const joinListener = await openJoinListener({
    privateKey: issuer,
    listen: ['/ip4/127.0.0.1/tcp/0'],
    handler,
  })
  t.teardown(() => joinListener.close())
  return joinListener
}

const tokenFor = (addresses: string[], by = peerIdOf(issuer)): Token => ({
  mesh: welcome.meshId,
  id: hello.tokenId,
  secret,
  issuer: by,
  addresses,
  expiresMs: 0,
})

const join = (token: Token, privateKey = newPrivateKey()): Promise<Outcome<JoinWelcome>> =>
  requestJoin({ token, privateKey, hello, timeoutMs: 8_000 })

async function openRaw(t: ExecutionContext): Promise<Libp2p> {
  const raw = await createLibp2p({ ...stack, privateKey: loadPrivateKey(newPrivateKey()) })
  t.teardown(() => Promise.resolve(raw.stop()))
  return raw
}

test.serial('a new peer is identified by its key, and admitted', async (t) => {
  const asked: [from: string, hello: JoinHello, address: string][] = []
  const joinListener = await open(t, (from, said, address, reply) => {
    asked.push([from, said, address])
    reply(ok(welcome))
  })
  const joiner = newPrivateKey()
  t.deepEqual(await join(tokenFor(joinListener.addresses()), joiner), ok(welcome))
  t.deepEqual(asked, [[peerIdOf(joiner), hello, 'ip4/127.0.0.1']])
})

const refusals: Failure[] = [
  { code: 'TOKEN_REFUSED', why: 'unknown' },
  { code: 'TOKEN_REFUSED', why: 'expired' },
  { code: 'NO_LEADER', group: 'mesh', afterMs: 2_000 },
]

test.serial('a refusal is returned unchanged', async (t) => {
  const next = [...refusals]
  const joinListener = await open(t, (_from, _hello, _address, reply) =>
    reply(failed(next.shift() as Failure)),
  )
  for (const failure of refusals) t.deepEqual(await join(tokenFor(joinListener.addresses())), failed(failure))
})

test.serial('of a mesh too large for one answer, some peers are named', async (t) => {
  const peer = {
    id: peerIdOf(issuer),
    name: 'a-peer-with-a-name',
    site: 'harbour',
    addresses: ['/ip4/192.0.2.8/tcp/4710'],
  }
  const peers = Array.from({ length: 16_000 }, () => peer)
  const joinListener = await open(t, (_from, _hello, _address, reply) => reply(ok({ ...welcome, peers })))
  const outcome = await join(tokenFor(joinListener.addresses()))
  t.true(outcome.ok && outcome.value.peers.length > 1_000 && outcome.value.peers.length < 16_000)
})

test.serial('another peer at the address of the issuer is refused', async (t) => {
  const joinListener = await open(t, () => t.fail('nobody asked'))
  const outcome = await join(tokenFor(joinListener.addresses(), peerIdOf(newPrivateKey())))
  t.like(outcome, { ok: false, failure: { code: 'PEER_UNREACHABLE' } })
})

test.serial('the sixth attempt in a minute from one address has to wait', async (t) => {
  let asked = 0
  const joinListener = await open(t, (_from, _hello, _address, reply) => {
    asked++
    reply(failed({ code: 'TOKEN_REFUSED', why: 'unknown' }))
  })
  for (let n = 0; n < 5; n++) await join(tokenFor(joinListener.addresses()))
  const sixth = await join(tokenFor(joinListener.addresses()))
  t.like(sixth, { ok: false, failure: { code: 'RATE_LIMITED' } })
  t.is(asked, 5)
})

test.serial('a closed join listener does not answer', async (t) => {
  const joinListener = await open(t, () => t.fail('nobody asked'))
  const addresses = joinListener.addresses()
  await joinListener.close()
  t.like(await join(tokenFor(addresses)), { ok: false, failure: { code: 'PEER_UNREACHABLE' } })
})

test.serial('only the join protocol is served, and a malformed hello is refused', async (t) => {
  const joinListener = await open(t, () => t.fail('nobody asked'))
  const raw = await openRaw(t)
  const connection = await raw.dial(multiaddr(joinListener.addresses()[0]))
  for (const protocol of ['/ipfs/id/1.0.0', '/ipfs/ping/1.0.0', '/godwit/kad/1', '/meshsub/1.1.0'])
    await t.throwsAsync(connection.newStream(protocol), { name: 'UnsupportedProtocolError' })
  const stream = await connection.newStream('/godwit/join/1')
  const answer: number[] = []
  stream.addEventListener('message', ({ data }) => answer.push(...data.subarray()))
  stream.send(Uint8Array.of(0, 0, 0, 1, 0xc0))
  await until(() => answer.length > 4, 5_000)
  t.regex(Buffer.from(answer).toString('latin1'), /FRAME_INVALID/)
})

test.serial('one address cannot use up all connections', async (t) => {
  const joinListener = await open(t, () => t.fail('nobody asked'))
  const raws = await Promise.all(Array.from({ length: 6 }, () => openRaw(t)))
  const dialled = await Promise.allSettled(
    raws.map((raw) => raw.dial(multiaddr(joinListener.addresses()[0]))),
  )
  const open4 = (): number =>
    dialled.filter((each) => each.status === 'fulfilled' && each.value.status === 'open').length
  await until(() => open4() === 4, 5_000)
  t.is(open4(), 4)
})
