import test from 'ava'
import { Jobs } from '../../../node/toolkit/jobs/jobs.ts'
import { resumeJob } from '../../../node/toolkit/jobs/runner.ts'
import { World } from '../../../simulator/world.ts'

const MIB = 1024 ** 2
const NO_STORE = { recovered: () => [], write: () => {} }

function started(): { world: World; jobs: Jobs; at: (ms: number, doneBytes: number) => void } {
  const world = new World(1)
  const jobs = new Jobs({ clock: world.clock(), store: NO_STORE, events: { record: () => {} } }, 'quay')
  jobs.begin('J', 'move', 'web')
  const at = (ms: number, doneBytes: number): void => {
    world.run(ms)
    jobs.progress('J', { doneBytes, totalBytes: 256 * MIB })
  }
  return { world, jobs, at }
}

test('data from before the job does not count for its speed', (t) => {
  const { jobs, at } = started()
  at(1_000, 224 * MIB)
  for (let s = 2; s <= 6; s++) at(s * 1_000, (224 + 4 * (s - 1)) * MIB)
  t.is(jobs.get('J')?.bytesPerSecond, 4 * MIB)
  t.is(jobs.get('J')?.etaSeconds, 3)
})

test('a transfer that stalls has no rate and no end, whether or not it reports', (t) => {
  for (const isReported of [true, false]) {
    const { jobs, at, world } = started()
    for (let s = 1; s <= 5; s++) at(s * 1_000, (250 + s) * MIB)
    for (let s = 6; s <= 60; s++) {
      if (isReported) at(s * 1_000, 255 * MIB)
      else world.run(s * 1_000)
      t.true((jobs.get('J')?.etaSeconds ?? 0) <= 4, `after ${s} s`)
    }
    t.like(jobs.get('J'), { bytesPerSecond: 0, etaSeconds: null })
  }
})

test('each phase that counts bytes is a step with a rate of its own', (t) => {
  const { jobs, world } = started()
  const at = (s: number, phase: string, doneBytes: number, totalBytes: number): void => {
    world.run(s * 1_000)
    jobs.progress('J', { phase, doneBytes, totalBytes })
  }
  at(1, 'fetching', 0, 900)
  at(2, 'fetching', 900, 900)
  at(3, 'checking', 100, 900)
  at(5, 'checking', 300, 900)
  const step = { name: 'checking', doneBytes: 300, totalBytes: 900 }
  t.like(jobs.get('J'), { doneBytes: 900, step, bytesPerSecond: 100, etaSeconds: 6 })
  jobs.progress('J', { phase: 'naming' })
  t.like(jobs.get('J'), { step: null, bytesPerSecond: 0, etaSeconds: null })
})

test('done bytes never decrease', (t) => {
  const { jobs, at } = started()
  at(1_000, 10 * MIB)
  at(2_000, 5 * MIB)
  t.is(jobs.get('J')?.doneBytes, 10 * MIB)
})

test('a job says why it failed without the secrets of its source: everybody in the mesh reads it', (t) => {
  const { jobs } = started()
  const source = 'https://quay:hunter2@images.example/a.raw?token=t'
  jobs.end('J', { code: 'SOURCE_REFUSED', source, why: `${source} answers 403` })
  const error = jobs.get('J')?.error ?? ''
  t.true(error.includes('https://...@images.example/a.raw?token=...'))
  t.notRegex(error, /hunter2|=t\b/)
})

test('a finished job does not change, and cannot be cancelled', (t) => {
  const { jobs, at } = started()
  jobs.end('J', { code: 'DISK_FULL', path: '/data' })
  at(1_000, 10 * MIB)
  t.like(jobs.get('J'), { state: 'failed', code: 'DISK_FULL', doneBytes: 0 })
  t.false(jobs.cancel('J'))
})

test('a bug in one release of a job is reported, and the other releases run', (t) => {
  const { jobs, world } = started()
  const seen: string[] = []
  const bugs = { report: (_: string, error: unknown) => seen.push(String(error)) }
  const peer = { bugs, jobs, ports: { clock: world.clock() } }
  resumeJob(peer as never, 'K', { kind: 'backup', subject: 'web' }, (job) => {
    job.atEnd(() => {
      throw new TypeError('planted')
    })
    job.atEnd(() => seen.push('released'))
    return {}
  })
  t.deepEqual(seen, ['TypeError: planted', 'released'])
  t.is(jobs.get('K')?.state, 'done')
})
