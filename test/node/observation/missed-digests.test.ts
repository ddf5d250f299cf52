import test from 'ava'
import { answerWith, MissedDigests } from '../../../node/observation/missed-digests.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { PEERS } from './examples.ts'

/** Fetches the digests of 300 sites from a peer whose answers hold `most` digests at most. */
function fetched(most: number): { asked: number[]; missing: number; isWhole: boolean | undefined } {
  const sites = new Set(Array.from({ length: 300 }, (_, n) => `site${n}`))
  const asked: number[] = []
  const call = (_: string, __: string, params: unknown, done: (outcome: Outcome<never>) => void): void => {
    const wanted = (params as { sites: string[] }).sites
    asked.push(wanted.length)
    if (wanted.length > most) return done(failed({ code: 'UNSUPPORTED', what: 'so many' }))
    const digests = wanted.map((site) => ({ author: PEERS.quay, ageMs: 5_000, frame: Buffer.from(site) }))
    done(ok(answerWith(digests) as never))
  }
  const missed = new MissedDigests({
    receive: ({ frame }) => void sites.delete(Buffer.from(frame).toString()),
    rpc: { call },
  })
  let isWhole: boolean | undefined
  missed.fetch(PEERS.crane, [...sites], (result) => (isWhole = result))
  return { asked, missing: sites.size, isWhole }
}

test('a peer has the digests of 300 sites after three questions', (t) => {
  t.deepEqual(fetched(Infinity), { asked: [128, 128, 44], missing: 0, isWhole: true })
})

test('a question that fails is halved, down to one site', (t) => {
  t.deepEqual(fetched(100), { asked: [128, 64, 64, 64, 64, 44], missing: 0, isWhole: true })
  t.deepEqual(fetched(0), { asked: [128, 64, 32, 16, 8, 4, 2, 1], missing: 300, isWhole: false })
})
