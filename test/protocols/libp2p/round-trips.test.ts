import { mock } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import type { Connection } from '@libp2p/interface'
import test from 'ava'
import type { Failure } from '../../../protocols/errors.ts'
import type { Connections } from '../../../protocols/libp2p/connections.ts'
import { RoundTrips } from '../../../protocols/libp2p/round-trips.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { UNUSED_MS } from '../../../protocols/limits.ts'

const PEER = 'one'
const PING_MS = 5_000

/** Sends pings with these outcomes, one every 5 s. */
async function pinged(
  t: { teardown(run: () => void): void },
  outcomes: readonly Outcome<unknown>[],
): Promise<{ sent: number; dropped: number; rttMs: number | undefined }> {
  mock.timers.reset()
  mock.timers.enable({ apis: ['setInterval'] })
  t.teardown(() => mock.timers.reset())
  const connection = { status: 'open' } as Connection
  let dropped = 0
  let sent = 0
  const connections = { control: () => connection, drop: () => dropped++ } as unknown as Connections
  const roundTrips = new RoundTrips(connections, (_, __, done) => done(outcomes[sent++] ?? ok({})), {
    needOf: () => 'brisk',
    closeUnused: () => {},
  })
  t.teardown(() => roundTrips.close())
  roundTrips.start(PEER)
  while (sent < outcomes.length) {
    await turn()
    mock.timers.tick(PING_MS)
  }
  await turn()
  return { sent, dropped, rttMs: roundTrips.rttMs(PEER) }
}

const lost = failed<unknown>({ code: 'TIMEOUT', what: 'the request', afterMs: 5_000 })
const unsent = failed<unknown>({ code: 'PEER_UNREACHABLE', peer: PEER, afterMs: 5_000 })
const busy = failed<unknown>({ code: 'PEER_BUSY', peer: PEER, what: 'requests' } satisfies Failure)

test.serial('the first ping also opens the stream, so only the second counts', async (t) => {
  const { sent, rttMs } = await pinged(t, [])
  t.is(sent, 2)
  t.true(typeof rttMs === 'number')
})

test.serial('two lost pings in a row drop the connections with a peer', async (t) => {
  t.is((await pinged(t, [lost, unsent])).dropped, 1)
  t.is((await pinged(t, [lost])).dropped, 0)
  t.is((await pinged(t, [lost, ok({}), ok({}), lost])).dropped, 0)
})

test.serial('a busy peer stays connected', async (t) => {
  t.is((await pinged(t, [busy, busy, busy, busy])).dropped, 0)
})

test.serial('an unused connection that is in doubt is closed without a ping, which would dial again', (t) => {
  mock.timers.reset()
  mock.timers.enable({ apis: ['setInterval'] })
  const now = mock.method(performance, 'now', () => 0)
  t.teardown(() => mock.reset())
  const calls: string[] = []
  const connections = { control: () => ({ status: 'open' }) } as unknown as Connections
  const roundTrips = new RoundTrips(connections, () => calls.push('ping'), {
    needOf: () => 'spare',
    closeUnused: () => calls.push('close'),
  })
  roundTrips.start(PEER)
  roundTrips.check(PEER)
  mock.timers.tick(PING_MS)
  t.deepEqual(calls.splice(0), ['ping', 'ping'])

  now.mock.mockImplementation(() => UNUSED_MS)
  mock.timers.tick(PING_MS)
  t.deepEqual(calls, ['close'])
})
