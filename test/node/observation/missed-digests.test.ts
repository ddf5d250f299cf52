import test from 'ava'
import { answerWith, MissedDigests } from '../../../node/observation/missed-digests.ts'
import type { Forwarded } from '../../../node/observation/reports.ts'
import { ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { World } from '../../../simulator/world.ts'
import { PEERS } from './examples.ts'

/** What a peer asks that misses the digests of `missing` sites; its neighbours have those of `known`. */
function asked(missing: number, known: (site: string) => boolean, ms: number) {
  const world = new World(1)
  const sites = new Set(Array.from({ length: missing }, (_, n) => `site${n}`))
  const questions: { atMs: number; sites: readonly string[] }[] = []
  const rpc = {
    call: (_: string, __: string, params: unknown, done: (outcome: Outcome<never>) => void): void => {
      const wanted = (params as { sites: string[] }).sites
      questions.push({ atMs: world.nowMs, sites: wanted })
      const digests = wanted
        .filter(known)
        .map((site): Forwarded => ({ author: PEERS.quay, ageMs: 5_000, frame: Buffer.from(site) }))
      world.after(50, () => done(ok(JSON.parse(JSON.stringify(answerWith(digests))) as never)))
    },
  }
  const clock = { after: (delayMs: number, run: () => void) => world.after(delayMs, run) }
  const ports = {
    clock,
    dice: () => 0.5,
    transport: { connected: () => [PEERS.crane] } as unknown as Transport,
  }
  const missed = new MissedDigests(ports as ConstructorParameters<typeof MissedDigests>[0], {
    overdue: () => [...sites],
    receive: ({ frame }) => sites.delete(Buffer.from(frame).toString()),
    rpc,
  })
  missed.start()
  world.run(ms)
  missed.stop()
  return { questions, missing: sites.size }
}

test('a peer that has started has the digests of 300 sites after three questions', (t) => {
  const { missing, questions } = asked(300, () => true, 10_000)
  t.is(missing, 0)
  t.deepEqual(
    questions.map(({ sites }) => sites.length),
    [128, 128, 44],
  )
})

test('what nobody has is asked for less and less often', (t) => {
  const { missing, questions } = asked(2, () => false, 3_600_000)
  t.is(missing, 2)
  t.true(questions.length >= 8 && questions.length <= 10)
})
