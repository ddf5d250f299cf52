/** To which peers bulk is paced. */
import test from 'ava'
import { BulkPacer } from '../../../protocols/libp2p/bulk-pacer.ts'
import { Shaper } from '../../../protocols/libp2p/shaper.ts'
import { ok } from '../../../protocols/outcome.ts'
import { slowest } from '../../../protocols/rate/bucket.ts'
import { delayAnswer, pulse, PULSE } from '../../../protocols/rate/messages.ts'
import type { Service } from '../../../protocols/transport.ts'
import { realUntil as until } from '../../contracts/until.ts'

const BYTES = 16 * 1024
const RTT_MS = 20

type Receivers = {
  readonly count: number
  readonly minRttMs: number | undefined
  /** The round trip after bulk has begun. */
  readonly laterMs?: number
  /** How long a measurement takes meanwhile. */
  readonly answerMs?: number
  readonly areOld?: boolean
}

const rules: [what: string, receivers: Receivers, isPaced: boolean][] = [
  ['to a peer of another site: paced', { count: 1, minRttMs: RTT_MS }, true],
  ['to four of them: paced', { count: 4, minRttMs: RTT_MS }, true],
  ['to many: not paced', { count: 5, minRttMs: RTT_MS }, false],
  ['to a neighbour: not paced', { count: 1, minRttMs: 0.4 }, false],
  ['before the round trip is known: not paced', { count: 1, minRttMs: undefined }, false],
  ['once the round trip is known: paced', { count: 1, minRttMs: undefined, laterMs: RTT_MS }, true],
  [
    'to a neighbour whose first round trip was long: not paced',
    { count: 1, minRttMs: RTT_MS, laterMs: 0.4 },
    false,
  ],
  [
    'to a neighbour whose first answer was late: not paced',
    { count: 1, minRttMs: RTT_MS, answerMs: 0 },
    false,
  ],
  [
    'to a peer that sends no reports, after a while: not paced',
    { count: 1, minRttMs: RTT_MS, areOld: true },
    false,
  ],
]

for (const [what, { count, minRttMs, laterMs, answerMs = RTT_MS, areOld = false }, isPaced] of rules)
  test(`bulk ${what}`, async (t) => {
    const shaper = new Shaper()
    let receive: Service['frame']
    let reports = 0
    let hasBegun = false
    const pacer = new BulkPacer({
      shaper,
      minRttMs: () => (hasBegun ? (laterMs ?? minRttMs) : minRttMs),
      openPulseSocket: () => Promise.resolve(undefined),
      transport: {
        self: 'self',
        serve: (protocol, service) => {
          if (protocol === PULSE) receive = service.frame
        },
        blame: (_, why) => t.fail(why),
        request: (_peer, _protocol, _frame, _timeoutMs, done) =>
          void setTimeout(() => done(ok(delayAnswer.encode({ atUs: 1, readBytes: 0 }))), answerMs),
        send(peer, protocol, frame) {
          t.is(protocol, PULSE)
          pulse.decode(frame)
          reports++
          if (areOld) return
          const answer = {
            atUs: Math.round(performance.now() * 1_000),
            readBytes: 0,
            queueUs: 0,
            share: 1_000_000,
          }
          receive?.(peer, pulse.encode(answer))
        },
      },
    })
    t.teardown(() => (pacer.close(), shaper.close()))
    pacer.start()
    const peers = Array.from({ length: count }, (_, n) => `peer${n}`)
    const channels = peers.map((peer) => shaper.channelPace(peer))
    const send = (): void => channels.forEach((channel) => channel.take(BYTES))
    const arePaced = (): boolean => peers.every((peer) => slowest(shaper.flow(peer).pacing) < Infinity)
    send()
    hasBegun = true
    if (!isPaced || laterMs !== undefined) await until(() => (send(), arePaced() === isPaced), 10_000)
    else await until(() => (send(), reports > 4 * count), 10_000)
    t.is(arePaced(), isPaced)
  })

test('a channel that follows the last one at once starts the pacer again', (t) => {
  const shaper = new Shaper()
  let starts = 0
  shaper.onFlow(() => starts++)
  for (const channel of [1, 2]) {
    const pace = shaper.channelPace('far')
    pace.take(BYTES)
    pace.take(BYTES)
    pace.close()
    t.is(starts, channel)
  }
})
