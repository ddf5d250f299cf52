/** The figures of a move's job count each byte of the VM once, and never go back. */
import test, { type ExecutionContext } from 'ava'
import { type Costs, noteCost } from '../../../../migration/move/cost.ts'
import type { JobView } from '../../../../node/rpc/views.ts'
import { MoveFigures } from '../../../../node/features/moves/host/move-figures.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { type Cost, NO_COST } from '../../../../protocols/move/messages.ts'
import { noise } from '../../../noise.ts'
import { Mesh } from '../../mesh.ts'

const CHUNK_BYTES = 4096
const SITES = ['aa', 'bb'].map((name) => ({ name, peers: 1 }))

function assertSorted(t: ExecutionContext, values: readonly number[]): void {
  t.deepEqual(
    values,
    values.toSorted((a, b) => a - b),
  )
}

for (const mode of ['live', 'cold'])
  test(`a ${mode} move of several rounds has one total from its start to its end`, (t) => {
    const mesh = new Mesh(SITES)
    const id = mesh.running('web', 'aa-1')
    const { disks } = mesh.host('aa-1')
    for (let index = 20; index < 60; index++) disks.writeChunk(id, index, noise(CHUNK_BYTES, index))
    const memoryBytes = mode === 'live' ? specOf(mesh.vm('aa-1', id)!).memoryMiB * 1024 ** 2 : 0
    const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', { name: 'web', to: 'bb-1', mode })
    const seen: JobView[] = []
    mesh.until('it has moved', () => {
      seen.push({ ...mesh.job('aa-1', job)! })
      return seen.at(-1)?.state === 'done'
    })
    const last = seen.at(-1)!
    t.deepEqual([...new Set(seen.map(({ totalBytes }) => totalBytes))], [last.logicalBytes + memoryBytes])
    t.like(last, { doneBytes: last.totalBytes, step: null, etaSeconds: null })
    assertSorted(
      t,
      seen.map(({ doneBytes }) => doneBytes),
    )
  })

/** A VM with a disk of 4,000 bytes and 500 of memory. */
function moving(sizes = [4_000]) {
  const figures = new MoveFigures()
  const move: Parameters<MoveFigures['of']>[0] & Costs = {
    base: sizes.map((bytes) => ({ image: '', bytes })),
    images: [],
    cost: NO_COST,
    memory: { wireBytes: 0, memoryBytes: 0, totalBytes: 0 },
    earlierWireBytes: 0,
    phase: 'seeding',
    round: 0,
  }
  const shown = () => {
    const { doneBytes, step } = figures.of(move, 500)
    return [
      doneBytes,
      step && `${step.name} ${step.round ?? step.disk ?? '-'}: ${step.doneBytes}/${step.totalBytes}`,
    ]
  }
  return {
    move,
    /** What the destination reports of all its downloads together. */
    reports: (
      round: number,
      totalBytes: number,
      leftBytes: number,
      dedupBytes: number,
      more: Partial<Cost> = {},
    ) => {
      move.round = round
      const cost = { ...NO_COST, totalBytes, doneBytes: totalBytes - leftBytes, dedupBytes, since: 1 }
      noteCost(move, { ...cost, ...more })
      return shown()
    },
    copies: (memoryBytes: number, leftBytes: number) => {
      move.phase = 'copying'
      move.memory = { wireBytes: 0, memoryBytes, totalBytes: memoryBytes + leftBytes }
      return shown()
    },
  }
}

test('rounds and passes over the memory are steps, and do not add up', (t) => {
  const { copies, reports } = moving()
  t.deepEqual(reports(0, 4_000, 400, 600), [200, 'base -: 200/600'])
  t.deepEqual(reports(0, 4_000, 0, 600), [600, null])
  t.deepEqual(reports(1, 8_000, 900, 1_600), [3_100, 'disks -: 100/1000'])
  t.deepEqual(reports(1, 8_000, 0, 1_600), [4_000, null])
  t.deepEqual(reports(2, 12_000, 70, 1_680), [4_000, 'changes 2: 10/80'])
  t.deepEqual(copies(0, 0), [4_000, null], 'changed blocks cross before the memory')
  t.deepEqual(copies(50, 400), [4_100, 'memory 1: 100/500'])
  t.deepEqual(copies(300, 10), [4_490, 'memory 1: 490/500'])
  t.deepEqual(copies(350, 120), [4_490, 'memory 2: 0/120'])
  t.deepEqual(copies(900, 30), [4_490, 'memory 2: 90/120'])
})

test('each of several disks is a step', (t) => {
  const { reports } = moving([1_000, 3_000])
  reports(0, 4_000, 0, 0)
  t.deepEqual(reports(1, 8_000, 3_060, 100, { fetchedBytes: 40 }), [940, 'disks 0: 40/100'])
  t.deepEqual(reports(1, 8_000, 3_000, 100, { fetchedBytes: 100 }), [1_000, null])
  t.deepEqual(reports(1, 8_000, 250, 400, { fetchedBytes: 150 }), [3_750, 'disks 1: 50/300'])
})

test('progress and bytes on the wire go on after a restart of the destination', (t) => {
  const { move, reports } = moving()
  reports(0, 4_000, 0, 600)
  t.deepEqual(reports(1, 8_000, 900, 1_600, { wireBytes: 300 }), [3_100, 'disks -: 100/1000'])
  t.deepEqual(reports(1, 4_000, 700, 900, { wireBytes: 80, since: 2 }), [3_300, 'disks -: 200/900'])
  t.is(move.cost.wireBytes, 380)
  t.deepEqual(reports(1, 8_000, 950, 1_600), [3_300, 'disks -: 200/900'], 'a message from before it')
})

test('the bytes on the wire include those of attempts that have failed', (t) => {
  const { move } = moving()
  const memory = { wireBytes: 30, memoryBytes: 100, totalBytes: 500 }
  t.is(new MoveFigures().of({ ...move, memory, earlierWireBytes: 400 }, 500).wireBytes, 430)
})
