import test from 'ava'
import {
  compactFrameOf,
  frameOfDigest,
  frameOfSample,
  newSchedule,
  step,
} from '../../../node/observation/publish-schedule.ts'
import {
  DIGEST_VMS_MAX,
  GOSSIP_BYTES_MAX,
  SAMPLE_JOBS_MAX,
  SAMPLE_VMS_MAX,
} from '../../../protocols/limits.ts'
import { compactDigest, unpack } from '../../../protocols/telemetry/compact-digest.ts'
import { type Digest, digest, type Sample, sample } from '../../../protocols/telemetry/messages.ts'
import { random } from '../../../simulator/random.ts'
import { exampleDigest, exampleSample, PEERS } from './examples.ts'

/** What is told in `ms`, with a tick each 100 ms, and when. */
function told(terms: {
  ms: number
  isLeader: (nowMs: number) => boolean
  hurried?: (nowMs: number) => boolean
  /** How long a digest uses up the share of its site. */
  spacingMs?: number
  seed?: number
}) {
  const dice = random(terms.seed ?? 1, 'publish')
  const publishing = newSchedule(0, dice)
  const all: { kind: string; sequence: number; atMs: number }[] = []
  for (let nowMs = 0; nowMs < terms.ms; nowMs += 100) {
    if (terms.hurried?.(nowMs)) step(publishing, { kind: 'changed', nowMs }, dice)
    for (const effect of step(publishing, { kind: 'tick', nowMs, isLeader: terms.isLeader(nowMs) }, dice)) {
      all.push({ ...effect, atMs: nowMs })
      if (effect.kind === 'digest')
        step(publishing, { kind: 'published', nowMs, spacingMs: terms.spacingMs ?? 0 }, dice)
    }
  }
  return {
    samples: all.filter(({ kind }) => kind === 'sample'),
    digests: all.filter(({ kind }) => kind === 'digest'),
  }
}

const gaps = (all: { atMs: number }[]): number[] =>
  all.slice(1).map(({ atMs }, index) => atMs - (all[index]?.atMs ?? 0))

test('samples every 5 s, digests every 10 s by the leader alone, neither in step with others', (t) => {
  const { samples, digests } = told({ ms: 120_000, isLeader: () => true })
  t.true(samples.length >= 22 && samples.length <= 27)
  t.true(digests.length >= 11 && digests.length <= 14)
  t.true(gaps(samples).every((gap) => gap >= 4_400 && gap <= 5_700))
  t.deepEqual(
    samples.map(({ sequence }) => sequence),
    samples.map((_, index) => index + 1),
  )
  t.deepEqual(told({ ms: 120_000, isLeader: () => false }).digests, [])
  t.notDeepEqual(
    told({ ms: 60_000, isLeader: () => true, seed: 2 }).samples,
    told({ ms: 60_000, isLeader: () => true }).samples,
  )
})

test('a new leader speaks at once', (t) => {
  const { digests } = told({ ms: 60_000, isLeader: (nowMs) => nowMs >= 30_000 })
  t.is(digests[0]?.atMs, 30_000)
})

test('a change is told at once, a storm of them within bounds', (t) => {
  const once = told({ ms: 20_000, isLeader: () => true, hurried: (nowMs) => nowMs === 7_000 })
  t.true(once.samples.some(({ atMs }) => atMs === 7_000))
  t.true(once.digests.some(({ atMs }) => atMs === 7_000))
  const storm = told({ ms: 20_000, isLeader: () => true, hurried: () => true })
  t.true(gaps(storm.samples).every((gap) => gap >= 500))
  t.true(storm.samples.length <= 41)
  t.true(gaps(storm.digests).every((gap) => gap >= 2_000))
  t.true(storm.digests.length >= 9)
})

test('in a large mesh digests are rare, and changes are told at once until they are too many', (t) => {
  const calm = told({ ms: 1_200_000, isLeader: () => true, spacingMs: 60_000 })
  t.true(gaps(calm.digests).every((gap) => gap >= 54_000 && gap <= 66_100))
  const hurried = (nowMs: number): boolean => nowMs >= 300_000
  const storm = told({ ms: 1_200_000, isLeader: () => true, hurried, spacingMs: 60_000 })
  const after = storm.digests.filter(({ atMs }) => atMs >= 300_000)
  t.is(after[0]?.atMs, 300_000)
  t.true(gaps(after.slice(0, 7)).every((gap) => gap === 2_000))
  t.true(gaps(after.slice(10)).every((gap) => gap >= 50_000))
})

test('a site of one host costs each peer less than its share at 2,048 sites', (t) => {
  const spacingMs = compactFrameOf(exampleDigest(), 2_048).spacingMs
  t.true(spacingMs > 300_000 && spacingMs <= 900_000)
  t.true(compactFrameOf(exampleDigest(), 10).spacingMs < 10_000)
  const { frame } = compactFrameOf(exampleDigest({ wallMs: 5 }), 160)
  const head = compactDigest.decode(frame)
  t.true(head.everyMs > 10_000)
  t.deepEqual(unpack(head, PEERS.quay), exampleDigest({ wallMs: 5 }))
})

const [vm] = exampleSample().vms as [Sample['vms'][number]]
const [placed] = exampleDigest().vms as [Digest['vms'][number]]
const long = 'a'.repeat(63)

test('a host with more than fits tells of its VMs before its jobs, and counts them all', (t) => {
  const vms = Array.from({ length: SAMPLE_VMS_MAX }, () => ({
    ...vm,
    name: long,
    why: 'x'.repeat(200),
    epoch: '1'.repeat(64),
  }))
  const jobs = Array.from({ length: SAMPLE_JOBS_MAX }, () => 'x'.repeat(2_000))
  const frame = frameOfSample(exampleSample({ vms, jobs, vmsTotal: 500 }))
  t.true(frame.length <= GOSSIP_BYTES_MAX)
  const said = sample.decode(frame)
  t.is(said.vmsTotal, 500)
  t.is(said.vms.length, SAMPLE_VMS_MAX)
  t.true(said.jobs.length < SAMPLE_JOBS_MAX)
})

test('a site of the longest names still has a digest', (t) => {
  const vms = Array.from({ length: DIGEST_VMS_MAX }, () => ({
    ...placed,
    name: long,
    hostName: long,
    epoch: '1'.repeat(64),
  }))
  const frame = frameOfDigest(exampleDigest({ vms, vmsTotal: 4_096 }))
  t.true(frame.length <= GOSSIP_BYTES_MAX)
  const said = digest.decode(frame)
  t.is(said.vmsTotal, 4_096)
  t.true(said.vms.length >= 100)
})

test('200 VMs of ordinary names fit whole', (t) => {
  const vms = Array.from({ length: DIGEST_VMS_MAX }, (_, index) => ({ ...placed, name: `shop-${index}` }))
  t.is(digest.decode(frameOfDigest(exampleDigest({ vms }))).vms.length, DIGEST_VMS_MAX)
})

test('what is wrong rather than large is our bug, and shows', (t) => {
  t.throws(() => frameOfSample(exampleSample({ cpuLoad: 2 })), { message: /cpuLoad/ })
})

test('a site that has used up its share publishes each new result of a rollout at once', (t) => {
  const half = (): number => 0.5
  const schedule = newSchedule(0, half)
  const publish = (nowMs: number) => step(schedule, { kind: 'published', nowMs, spacingMs: 900_000 }, half)
  for (let count = 0; count < 9; count++) publish(0)
  const states = ['fetching', 'updating', 'baking', 'current', 'updating', 'current', 'failed'] as const
  const published = states.filter((state, at) => {
    const nowMs = at * 5_000
    step(schedule, { kind: 'changed', nowMs }, half)
    step(schedule, { kind: 'fleets', nowMs, reports: [{ name: 'till', target: 2, state }] }, half)
    const isDue = step(schedule, { kind: 'tick', nowMs, isLeader: true }, half).some(
      ({ kind }) => kind === 'digest',
    )
    if (isDue) publish(nowMs)
    return isDue
  })
  t.deepEqual(published, ['updating', 'current', 'failed'])
})
