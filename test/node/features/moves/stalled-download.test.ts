/** A source that sends none of its chunks for a while: its disk hangs, or the machine has no time for it. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

const SITES = ['aa', 'bb'].map((name) => ({ name, peers: 1 }))

/** Reads of aa-1's chunks are answered only after `resume`. */
function hang(mesh: Mesh): { resume(): void } {
  const { chunks } = mesh.host('aa-1')
  const read = chunks.read.bind(chunks)
  const waiting: (() => void)[] = []
  chunks.read = (...asked) => void waiting.push(() => read(...asked))
  return {
    resume() {
      chunks.read = read
      for (const answer of waiting.splice(0)) answer()
    },
  }
}

test('a move waits for a source that sends nothing, then names the disk and the command that repeats it', (t) => {
  const mesh = new Mesh(SITES)
  const id = mesh.running('web', 'aa-1')
  const first = hang(mesh)
  const failing = mesh.move('aa-1', 'web', 'bb-1')
  mesh.run(45_000)
  t.is(mesh.job('aa-1', failing)?.phase, 'seeding')
  mesh.until('it has failed', () => mesh.job('aa-1', failing)?.state === 'failed', 60_000)
  const { error, next } = mesh.job('aa-1', failing) ?? {}
  t.regex(error ?? '', /^web cannot move: \d+ chunks of disk 0 did not arrive/)
  t.is(next, 'godwit vm move web --to bb/bb-1')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  first.resume()
  mesh.run(1_000)

  const second = hang(mesh)
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.run(45_000)
  second.resume()
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done', 60_000)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

test('a link that fails for three minutes while the disks cross only delays the move', (t) => {
  const mesh = new Mesh(SITES)
  const id = mesh.running('web', 'aa-1')
  const disk = hang(mesh)
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.phaseIs('aa-1', job, 'seeding')
  mesh.run(2_000)
  mesh.cluster.network.cutSite('bb')
  disk.resume()
  mesh.run(180_000)
  t.deepEqual([mesh.job('aa-1', job)?.phase, mesh.whereRuns(id)], ['seeding', ['aa-1']])
  mesh.cluster.network.heal()
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done', 90_000)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})
