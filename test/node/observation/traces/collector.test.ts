import { once } from 'node:events'
import { createServer } from 'node:net'
import test from 'ava'
import { openTraces } from '../../../../node/observation/traces/collector.ts'
import type { MeshFleet } from '../../../../node/state/fleets/mesh-fleets.ts'
import type { JournalEntry } from '../../../../storage/journal.ts'
import { openCollector, urlOf } from '../../../lab/collector.ts'

const T = 1_800_000_000_000
const peer = (peerName: string, endpoint: string, notes: string[] = []) =>
  openTraces(
    { endpoint, headers: ['Authorization=Basic YQ=='] },
    { mesh: 'm', peer: peerName, peerName, siteName: 'hill' },
    (text) => notes.push(text),
  )
const event = (ms: number, code: string, params: object): [JournalEntry, () => undefined] => [
  { atMs: T + ms, code, params } as JournalEntry,
  () => undefined,
]
const FAILED = event(3_000, 'job-failed', {
  job: 'j',
  kind: 'move',
  name: 'web',
  state: 'failed',
  why: 'no room',
  seconds: 3,
})

test('a job arrives with its phases and its failure', async (t) => {
  const collector = await openCollector()
  t.teardown(collector.close)
  const { close, spans } = peer('mast', collector.url)
  spans.sawEvent(...event(500, 'move-phase', { job: 'j', phase: 'copying' }))
  spans.sawEvent(...FAILED)
  await close()
  const [phase, job] = collector.spans
  t.like(job, { name: 'job move', parentId: '', startMs: T, endMs: T + 3_000, error: 'no room' })
  t.like(phase, { name: 'copying', traceId: job?.traceId, parentId: job?.spanId, startMs: T + 500 })
  t.like(collector.headers, [{ authorization: 'Basic YQ==' }])
})

test('a rollout is one trace, through a change of leader and with the spans of a site', async (t) => {
  const collector = await openCollector()
  t.teardown(collector.close)
  const peers = ['first', 'second', 'shop'].map((name) => peer(name, `${collector.url}/v1/traces`))
  const agree = (ms: number, leader: number, wave: number, end?: string): void => {
    const revisions = [{ number: 7, atMs: T, file: { image: 'f' }, end }]
    for (const [at, { spans }] of peers.entries())
      spans.sawFleets([{ name: 'till', wave, revisions } as MeshFleet], at === leader, T + ms)
  }
  agree(0, 0, 1)
  agree(10, 0, 2)
  for (const [at, state] of ['updating', 'current'].entries())
    peers[2]?.spans.sawEvent(...event(11 + at, 'fleet-site', { fleet: 'till', revision: 7, state, why: '' }))
  agree(20, 1, 2, 'stable')
  agree(30, 0, 2, 'stable')
  for (const { close } of peers) await close()
  t.deepEqual(
    collector.spans.map(({ endMs, name, startMs }) => `${name}: ${startMs - T}-${endMs - T}`),
    ['wave 1: 0-10', 'wave 2: 10-20', 'rollout till: 0-20', 'site updating: 11-12', 'site current: 12-12'],
  )
  t.is(
    new Set(collector.spans.map(({ parentId, spanId, traceId }) => traceId + (parentId || spanId))).size,
    1,
  )
})

test('a collector that refuses is reported once, and one that is silent does not hold up a stop', async (t) => {
  const refusing = await openCollector()
  const silent = createServer((socket) => socket.resume()).listen(0, '127.0.0.1')
  t.teardown(refusing.close)
  t.teardown(() => void silent.close())
  await once(silent, 'listening')
  const notes: string[] = []
  for (const url of [`${refusing.url}/elsewhere`, urlOf(silent)]) {
    const { close, spans } = peer('mast', url, notes)
    // Two batches.
    for (let n = 0; n < 600; n++) spans.sawEvent(...FAILED)
    await close()
  }
  t.deepEqual(notes, ['traces are dropped until their collector takes them: it answered with status 404'])
})
