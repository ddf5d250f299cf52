/** Pulses on the simulator's network: as frames until a socket is open, and again after it closed. */
import test from 'ava'
import { Pulses } from '../../../protocols/libp2p/pulses.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { PULSE } from '../../../protocols/rate/messages.ts'
import type { Channel } from '../../../protocols/transport.ts'
import { SimNetwork, type SimPeer } from '../../../simulator/network/network.ts'
import { World } from '../../../simulator/world.ts'

const SETTLE_MS = 1_000
const FRAMES = 20

type End = { readonly pulses: Pulses; readonly received: string[]; opened: number; isBlocked: boolean }

function endOf({ transport }: SimPeer): End {
  const received: string[] = []
  const openSocket = (peer: PeerId): Promise<Channel | undefined> => {
    end.opened++
    return new Promise((resolve) => {
      if (end.isBlocked) resolve(undefined)
      else transport.open(peer, PULSE, (outcome) => resolve(outcome.ok ? outcome.value : undefined))
    })
  }
  const onPulse = (_: PeerId, frame: Uint8Array): void => void received.push(Buffer.from(frame).toString())
  const end: End = {
    pulses: new Pulses({ transport, openSocket, onPulse }),
    received,
    opened: 0,
    isBlocked: false,
  }
  return end
}

/** `low` has the lower id, and opens the socket. */
function meet(): { low: End; high: End; run: (ms: number) => Promise<void> } {
  const world = new World(1)
  const network = new SimNetwork(world)
  const peers = ['low', 'vast'].map((id) => network.join(id, `site-${id}`))
  const ids = new Map(peers.map(({ id, transport }) => [id, transport.addresses()]))
  for (const { transport } of peers) transport.allow(ids)
  const [low, high] = peers.map(endOf) as [End, End]
  return {
    low,
    high,
    // A promise settles between two steps of virtual time.
    run: async (ms) => {
      for (let at = 0; at < ms; at += SETTLE_MS / 10) {
        world.run(world.nowMs + SETTLE_MS / 10)
        await new Promise(setImmediate)
      }
    },
  }
}

for (const isBlocked of [false, true])
  test(`pulses: all arrive in both directions, ${isBlocked ? 'without a socket' : 'over one socket'}`, async (t) => {
    const { low, high, run } = meet()
    low.isBlocked = isBlocked
    await run(SETTLE_MS)
    for (let n = 0; n < FRAMES; n++) {
      low.pulses.send('vast', Buffer.from(`low ${n}`))
      high.pulses.send('low', Buffer.from(`high ${n}`))
      await run(SETTLE_MS / 10)
    }
    await run(SETTLE_MS)
    t.deepEqual(new Set(high.received), new Set(Array.from({ length: FRAMES }, (_, n) => `low ${n}`)))
    t.deepEqual(new Set(low.received), new Set(Array.from({ length: FRAMES }, (_, n) => `high ${n}`)))
    t.deepEqual([low.opened, high.opened], [1, 0])
  })

test('pulses: the end that opened the socket closes it, and the other end sends frames again', async (t) => {
  const { low, high, run } = meet()
  await run(SETTLE_MS)
  low.pulses.send('vast', Buffer.from('first'))
  await run(SETTLE_MS)
  high.pulses.closeOwn()
  high.pulses.send('low', Buffer.from('on it'))
  await run(SETTLE_MS)
  low.pulses.closeOwn()
  await run(SETTLE_MS)
  high.pulses.send('low', Buffer.from('later'))
  await run(SETTLE_MS)
  t.deepEqual(low.received, ['on it', 'later'])
  low.pulses.send('vast', Buffer.from('again'))
  await run(SETTLE_MS)
  t.deepEqual(high.received, ['first', 'again'])
  t.is(low.opened, 2)
})
