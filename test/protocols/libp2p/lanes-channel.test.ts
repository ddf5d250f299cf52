/** Channels over several real sockets: how they get more lanes, and what happens when a lane closes. */
import test, { type ExecutionContext } from 'ava'
import { packAck, packPiece } from '../../../protocols/bulk/pieces.ts'
import { BulkSockets } from '../../../protocols/libp2p/bulk-sockets.ts'
import { LENGTH_BYTES } from '../../../protocols/libp2p/frames.ts'
import { LanesChannel } from '../../../protocols/libp2p/lanes-channel.ts'
import { Shaper } from '../../../protocols/libp2p/shaper.ts'
import type { BulkAnswer, BulkInvitation } from '../../../protocols/bulk/messages.ts'
import type { Channel } from '../../../protocols/transport.ts'
import { realUntil as until } from '../../contracts/until.ts'

const PROTOCOL = '/godwit/test/1'
const HOST = '127.0.0.1'
const TIMEOUT_MS = 10_000
const FRAME_BYTES = 256 * 1024

type End = {
  readonly shaper: Shaper
  readonly sockets: BulkSockets
  readonly accepted: Channel[]
  readonly invited: BulkInvitation[]
}

/** Its pings report so short a round trip that even the fastest loopback seems slow: the link should carry 100 GB/s. */
async function openEnd(t: ExecutionContext): Promise<End> {
  const sockets = await BulkSockets.open([`/ip4/${HOST}/tcp/0`], () => {})
  const shaper = new Shaper()
  let isOpen = true
  t.teardown(async () => {
    // Lanes may still be opening.
    isOpen = false
    shaper.close()
    await sockets.close()
  })
  const end: End = { shaper, sockets, accepted: [], invited: [] }
  sockets.start({
    shaper,
    admits: () => isOpen,
    blame: (_, why) => t.fail(why),
    roundTrip: () => Promise.resolve({ rttMs: 0.001, minRttMs: 0.001 }),
    link: () => ({ minRttMs: 0.1, isShared: false }),
    invite: (_, invitation) => end.invited.push(invitation),
    opened: (_, __, channel) => end.accepted.push(channel),
  })
  return end
}

async function open(t: ExecutionContext, near: End, far: End, lanes: boolean): Promise<[Channel, Channel]> {
  const before = far.accepted.length
  const answer = far.sockets.issue('near', PROTOCOL, lanes ? 'lanes' : 'bulk') as BulkAnswer
  const channel = await near.sockets.dial('far', HOST, answer)
  await until(() => far.accepted.length > before, TIMEOUT_MS)
  t.not(channel, undefined)
  return [channel as Channel, far.accepted[before] as Channel]
}

/** Sends so many frames; the returned function counts those that arrived, each in its turn. */
function stream(from: Channel, to: Channel, frames: number): () => number {
  let sent = 0
  let arrived = 0
  const send = (): void => {
    while (sent < frames && from.send(Uint8Array.of(sent), new Uint8Array(FRAME_BYTES).fill(sent++)));
  }
  to.onFrame((frame) => {
    if (frame.length === 1 + FRAME_BYTES && frame[0] === arrived && frame.at(-1) === arrived) arrived++
  })
  from.onDrain(send)
  send()
  return () => arrived
}

test('a channel that is slow on an empty link gets more lanes', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const [sink, source] = await open(t, near, far, true)
  const more = { lanes: 0 }
  source.onFrame(() => {})
  // A busy host may send all frames before enough measurements are made.
  for (const untilMs = performance.now() + TIMEOUT_MS; more.lanes <= 1 && performance.now() < untilMs;) {
    const arrived = stream(source, sink, 100)
    await until(() => {
      for (const invitation of far.invited.splice(0))
        void near.sockets.openLane('far', invitation).then(() => more.lanes++)
      return arrived() === 100
    }, TIMEOUT_MS)
    t.is(arrived(), 100)
  }
  t.true(more.lanes > 1)
})

test('the end that has dialled sends whole frames, each acknowledged once', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const [source, sink] = await open(t, near, far, true)
  const arrived = stream(source, sink, 20)
  await until(() => arrived() === 20, TIMEOUT_MS)
  t.is(sink.sentBytes(), 20 * (LENGTH_BYTES + packAck(0, 0).length))
})

test('an invitation adds a lane to its channel only', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const answer = far.sockets.issue('near', PROTOCOL, 'lanes') as BulkAnswer
  await near.sockets.dial('far', HOST, answer)
  await until(() => far.accepted.length === 1, TIMEOUT_MS)
  const ticket = far.sockets.issue('near', PROTOCOL) as BulkAnswer
  // From another peer, or for another channel, it is ignored.
  await near.sockets.openLane('other', { channel: answer.identity, ticket })
  await near.sockets.openLane('far', { channel: ticket.identity, ticket })
  t.is(far.accepted.length, 1)
  await near.sockets.openLane('far', { channel: answer.identity, ticket })
  await until(() => far.accepted.length === 2, TIMEOUT_MS)
  t.is(far.accepted.length, 2)
})

test('a channel survives the loss of a lane', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const pairs = [
    await open(t, near, far, false),
    await open(t, near, far, false),
    await open(t, near, far, false),
  ]
  const join = (side: 0 | 1): Channel => {
    const options = { peer: 'other', blame: (why: string) => t.fail(why) }
    const channel = new LanesChannel((pairs[0] as [Channel, Channel])[side], options)
    for (const pair of pairs.slice(1)) channel.add(pair[side])
    return channel
  }
  const sink = join(0)
  const source = join(1)
  let closed = 0
  for (const end of [sink, source]) end.onClose(() => closed++)
  const arrived = stream(source, sink, 100)
  await until(() => arrived() > 10, TIMEOUT_MS)
  pairs[0]?.[0].close()
  await until(() => arrived() === 100, TIMEOUT_MS)
  t.is(closed, 0)
  source.close()
  await until(() => closed === 2, TIMEOUT_MS)
  t.is(closed, 2)
})

test('a peer that sends malformed pieces is blamed, and its channel closes', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const wrong = [
    Uint8Array.of(9),
    packPiece('ack', 7),
    packAck(7, 1),
    packPiece('more', 0, new Uint8Array(3)),
  ]
  for (const frame of wrong) {
    const [raw, other] = await open(t, near, far, false)
    const blamed: string[] = []
    const channel = new LanesChannel(other, { peer: 'near', blame: (why) => blamed.push(why) })
    let closed = false
    channel.onClose(() => (closed = true))
    channel.onFrame(() => t.fail())
    raw.send(frame)
    await until(() => closed, TIMEOUT_MS)
    t.deepEqual(blamed, ['a piece that breaks the protocol of lanes'])
  }
})

test('a channel that has stopped the pacing of its peer restores it when it closes', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const [, accepted] = await open(t, near, far, true)
  accepted.stopPacing?.()
  t.is(far.shaper.flow('near').unpacedChannels, 1)
  accepted.close()
  accepted.stopPacing?.()
  t.is(far.shaper.flow('near').unpacedChannels, 0)
})
