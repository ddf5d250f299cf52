import test from 'ava'
import { type DownloadState, startDownload } from '../../../migration/swarm/download-state.ts'
import { type Effect, type Event, step } from '../../../migration/swarm/picker.ts'
import {
  IN_FLIGHT_BYTES_MAX,
  IN_FLIGHT_BYTES_MIN,
  NO_SOURCE_MS,
  SOURCE_SILENT_MS,
} from '../../../protocols/limits.ts'
import { encodeSection, decodeSection } from '../../../protocols/swarm/have-map.ts'
import { random } from '../../../simulator/random.ts'

const KIB = 1024
const CHUNK = 256 * KIB

/** A download of `chunks` chunks, its clock, and what it has asked of whom so far. */
function table(chunks: number, seed = 1, self = '') {
  const download: DownloadState = startDownload(
    { bytes: chunks * CHUNK, chunkBytes: CHUNK },
    Array.from({ length: chunks }, (_, index) => index),
    random(seed, 'picker'),
    0,
    self,
  )
  const asked = new Map<string, number[]>()
  const effects: Effect[] = []
  const on = {
    nowMs: 0,
    download,
    effects,
    asked: (peer: string): number[] => asked.get(peer) ?? [],
    step(event: Event): Effect[] {
      const out = step(download, event, on.nowMs)
      for (const effect of out)
        if (effect.kind === 'want') asked.set(effect.peer, [...on.asked(effect.peer), ...effect.indexes])
      effects.push(...out)
      return out
    },
    source(peer: string, held: readonly number[], isSameSite = false): void {
      on.step({ kind: 'source', peer, isSameSite, rttMs: 10 })
      const map = Array.from({ length: chunks }, (_, index) => held.includes(index))
      on.step({ kind: 'have', peer, from: 0, count: chunks, bits: decodeSection(encodeSection(0, map)) })
    },
    piece(peer: string, index: number, bytes = CHUNK): Effect[] {
      const out = on.step({ kind: 'piece', peer, index, bytes })
      return [...out, ...on.step({ kind: 'stored', index, bytes })]
    },
    tick(toMs: number): void {
      for (; on.nowMs < toMs; on.nowMs += 50) on.step({ kind: 'tick' })
      on.nowMs = toMs
    },
    kinds: (): string[] => effects.map(({ kind }) => kind),
  }
  return on
}

const all = (chunks: number): number[] => Array.from({ length: chunks }, (_, index) => index)

test('the first requests fill the minimum budget', (t) => {
  const on = table(100)
  on.source('a', all(100))
  t.is(on.asked('a').length, IN_FLIGHT_BYTES_MIN / CHUNK)
})

test('rarest first', (t) => {
  const on = table(40)
  on.step({ kind: 'source', peer: 'b', isSameSite: false, rttMs: 10 })
  const map = all(40).map((index) => index >= 4)
  on.step({ kind: 'have', peer: 'b', from: 0, count: 40, bits: decodeSection(encodeSection(0, map)) })
  on.source('a', all(40))
  t.deepEqual(
    on.asked('a').sort((x, y) => x - y),
    [0, 1, 2, 3],
  )
})

test('the random source decides which chunks are requested', (t) => {
  const first = [1, 1, 2].map((seed) => {
    const on = table(1_000, seed)
    on.source('a', all(1_000))
    return on.asked('a').join()
  })
  t.is(first[0], first[1])
  t.not(first[0], first[2])
})

test('the budget follows the bandwidth-delay product up to its limit', (t) => {
  const on = table(2_000)
  on.source('a', all(2_000))
  // 256 KiB each ms at 100 ms: the product is 25 MiB.
  const due: number[] = []
  let most = 0
  for (let step = 0; step < 1_500; step++) {
    on.nowMs++
    while (due.length < on.asked('a').length) due.push(Math.max(on.nowMs + 100, (due.at(-1) ?? 0) + 1))
    due.forEach((atMs, n) => {
      if (atMs === on.nowMs) on.piece('a', on.asked('a')[n] as number)
    })
    most = Math.max(most, on.download.requested)
  }
  t.is(most, IN_FLIGHT_BYTES_MAX / CHUNK)
})

test('does not ask another site for a chunk that a source of this site holds', (t) => {
  const on = table(50)
  on.source('near', [1, 2, 3, 4, 5, 6, 7, 8, 9, 10], true)
  on.source('far', all(50))
  for (let round = 0; round < 40; round++) {
    const next = on.asked('far')[round]
    if (next !== undefined) on.piece('far', next)
  }
  t.true(on.asked('far').every((index) => index === 0 || index > 10))
  t.is(new Set(on.asked('far')).size, 40)
})

test('asks another site at once when the last source of this site is lost', (t) => {
  const on = table(4)
  on.source('near', [0, 1, 2, 3], true)
  on.source('far', [0, 1, 2, 3])
  t.deepEqual(on.asked('far'), [])
  on.step({ kind: 'lost', peer: 'near' })
  t.is(on.asked('far').length, 4)
})

test('a source that is silent for too long is late, and others are asked for its chunks', (t) => {
  const on = table(8)
  on.source('dead', all(8))
  const owed = on.asked('dead')
  on.source('live', all(8))
  on.tick(250)
  on.asked('live').forEach((index) => on.piece('live', index))
  on.tick(300)
  on.tick(350)
  for (const index of owed) t.true(on.asked('live').includes(index))
})

test('a source is not late while more of a chunk arrives', (t) => {
  const on = table(8)
  on.source('slow', all(8))
  on.source('other', all(8))
  const owed = on.asked('slow')
  const receivingFrom = new Set(['slow'])
  for (; on.nowMs < 2 * NO_SOURCE_MS; on.nowMs += 50) on.step({ kind: 'tick', receivingFrom })
  t.false(on.kinds().includes('starved'))
  t.true(owed.every((index) => !on.asked('other').includes(index)))
  on.tick(on.nowMs + NO_SOURCE_MS + 100)
  t.true(on.kinds().includes('starved'))
})

test('accepts a late chunk and cancels its second request', (t) => {
  const on = table(1)
  on.source('slow', [0])
  on.source('quick', [0])
  on.tick(400)
  t.deepEqual(on.asked('quick'), [0])
  const out = on.piece('slow', 0)
  t.deepEqual(
    out.map(({ kind }) => kind),
    ['write', 'cancel', 'complete'],
  )
  t.is(on.download.meter.duplicateBytes, 0)
})

test('writes a duplicate chunk once, and counts it', (t) => {
  const on = table(4)
  on.source('a', all(4))
  on.piece('a', 0)
  t.deepEqual(on.step({ kind: 'piece', peer: 'a', index: 0, bytes: 9 }), [])
  t.is(on.download.meter.duplicateBytes, 9)
})

test('bans a source at its first corrupt chunk, and requests the chunk from another', (t) => {
  const on = table(4)
  on.source('bad', all(4))
  on.source('good', all(4))
  on.step({ kind: 'piece', peer: 'bad', index: 2, bytes: CHUNK })
  const out = on.step({ kind: 'corrupt', peer: 'bad', index: 2, bytes: CHUNK })
  t.deepEqual(out[0], { kind: 'ban', peer: 'bad', index: 2 })
  t.deepEqual(
    on.asked('good').toSorted((x, y) => x - y),
    [0, 1, 2, 3],
  )
  t.is(on.download.writingBytes, 0)
})

test('does not ask a source again for a chunk that it lacks', (t) => {
  const on = table(1)
  on.source('a', [0])
  t.deepEqual(on.step({ kind: 'lack', peer: 'a', index: 0 }), [])
  on.source('b', [0])
  t.deepEqual(on.asked('b'), [0])
})

test('endgame asks a fast source for the chunks of a slow one', (t) => {
  const on = table(12)
  on.source('slow', [8, 9, 10, 11])
  on.source('quick', all(12))
  on.nowMs = 200
  on.piece('slow', on.asked('slow')[0] as number)
  for (let n = 0; n < 8; n++) on.piece('quick', on.asked('quick')[n] as number)
  t.true(on.asked('quick').length > 8)
  t.true(on.asked('quick').length <= 12)
})

test('requests no more than the disk can write', (t) => {
  const on = table(1_000)
  for (let n = 0; n < 20; n++) on.source(`s${n}`, all(1_000))
  // Everything arrives, nothing gets stored.
  for (let n = 0; n < 1_000; n++)
    for (let s = 0; s < 20; s++) {
      const index = on.asked(`s${s}`)[n]
      if (index !== undefined && on.download.state[index] === 1)
        on.step({ kind: 'piece', peer: `s${s}`, index, bytes: CHUNK })
    }
  t.is(on.download.writingBytes, 64 * KIB * KIB)
  t.is(on.download.requested, 0)
})

test('disconnects a silent source, and reports in time that no source is left', (t) => {
  const on = table(4)
  on.source('a', all(4))
  on.tick(SOURCE_SILENT_MS + 500)
  t.is(on.kinds().filter((kind) => kind === 'drop').length, 1)
  // It comes back and promises again: no reason to wait longer.
  on.source('a', all(4))
  on.tick(NO_SOURCE_MS - 100)
  t.false(on.kinds().includes('starved'))
  on.tick(NO_SOURCE_MS + 100)
  t.true(on.kinds().includes('starved'))
})

test('downloaders of one site divide the chunks among them', (t) => {
  const asked = ['x', 'y', 'z'].map((self) => {
    const on = table(12, 1, self)
    for (const other of ['x', 'y', 'z'].filter((each) => each !== self)) {
      on.step({ kind: 'local-downloader', peer: other, isActive: true })
      on.source(other, [], true)
    }
    on.source('far', all(12))
    for (let n = 0; n < on.asked('far').length; n++) on.piece('far', on.asked('far')[n] as number)
    return on.asked('far')
  })
  t.deepEqual(
    asked.flat().sort((a, b) => a - b),
    all(12),
  )
})

test('takes over the share of a neighbour that leaves or fetches nothing', (t) => {
  const gone = table(12, 1, 'x')
  gone.step({ kind: 'local-downloader', peer: 'y', isActive: true })
  gone.source('y', [], true)
  gone.source('far', all(3))
  const before = gone.asked('far').length
  gone.step({ kind: 'lost', peer: 'y' })
  t.true(before < 3)
  t.is(gone.asked('far').length, 3)

  const idle = table(3, 1, 'x')
  idle.step({ kind: 'local-downloader', peer: 'y', isActive: true })
  idle.source('y', [], true)
  idle.source('far', all(3))
  for (let n = 0; n < idle.asked('far').length; n++) idle.piece('far', idle.asked('far')[n] as number)
  idle.tick(1_200)
  t.is(new Set(idle.asked('far')).size, 3)
})

test('near the end a slow source is asked only for chunks that no fast source holds', (t) => {
  for (const [held, more] of [
    [60, 0],
    [0, 1],
  ] as const) {
    const on = table(60)
    on.source('slow', all(60))
    on.nowMs = 4_000
    on.piece('slow', on.asked('slow')[0] as number)
    on.source('quick', all(60))
    for (let n = 0; on.download.needed > 16; n++) {
      on.nowMs += 10
      on.piece('quick', on.asked('quick')[n] as number)
    }
    t.true(on.download.free > 0)
    // Chunks that only it holds, or none.
    if (held === 0) for (let index = 0; index < 60; index++) on.step({ kind: 'lack', peer: 'quick', index })
    const asked = on.asked('slow').slice()
    on.piece('slow', asked.findLast((index) => on.download.state[index] === 1) as number)
    t.is(Math.min(1, on.asked('slow').length - asked.length), more)
  }
})

test('a chunk of this site is not left to a faster source of another site, which may not be asked for it', (t) => {
  const on = table(1)
  on.step({ kind: 'source', peer: 'far', isSameSite: false, rttMs: 10 })
  on.step({ kind: 'block-capacity', peer: 'far', chunks: 1 })
  on.step({ kind: 'have-more', peer: 'far', indexes: [0] })
  t.deepEqual(on.kinds(), ['fetch-blocks'])
  on.source('near', [0], true)
  for (const source of on.download.sources) source.bytesPerMs = source.peer === 'far' ? 40_000 : 8_000
  on.step({ kind: 'block-capacity', peer: 'far', chunks: 0 })
  on.step({ kind: 'returned', peer: 'far', indexes: [0], wholeOnly: false })
  t.deepEqual(on.asked('near'), [0])
})

test('a new source may take as long for its first chunk as others did', (t) => {
  const on = table(40)
  on.source('slow', all(40))
  on.nowMs = 3_000
  on.asked('slow').forEach((index) => on.piece('slow', index))
  on.source('new', all(40))
  const isLate = (): boolean =>
    on.download.sources.find(({ peer }) => peer === 'new')?.lateSinceMs !== undefined
  on.tick(5_900)
  t.false(isLate())
  on.tick(6_200)
  t.true(isLate())
})

test('waits for neighbours as long as the slowest own request took', (t) => {
  const on = table(40, 1, 'x')
  on.step({ kind: 'local-downloader', peer: 'y', isActive: true })
  on.source('y', [], true)
  on.source('far', all(3))
  const before = on.asked('far').length
  on.nowMs = 2_000
  for (let n = 0; n < on.asked('far').length; n++) on.piece('far', on.asked('far')[n] as number)
  on.tick(3_900)
  t.is(on.asked('far').length, before)
  on.tick(4_100)
  t.is(on.asked('far').length, 3)
})

test('waits longer for the share of a neighbour before the first chunk has arrived', (t) => {
  const on = table(3, 1, 'x')
  on.step({ kind: 'local-downloader', peer: 'y', isActive: true })
  on.source('y', [], true)
  on.tick(3_000)
  on.source('early', all(3))
  t.true(on.asked('early').length < 3)
  on.tick(4_200)
  on.source('late', all(3))
  t.is(new Set([...on.asked('early'), ...on.asked('late')]).size, 3)
})

test('a metered source is asked only for what no other source holds', (t) => {
  const on = table(64)
  const all = Array.from({ length: 64 }, (_, index) => index)
  on.source('free', all.slice(1))
  on.step({ kind: 'source', peer: 'paid', isSameSite: false, rttMs: 1, isMetered: true })
  on.step({ kind: 'have-more', peer: 'paid', indexes: all })
  t.deepEqual(on.asked('paid'), [0])
  on.step({ kind: 'lost', peer: 'free' })
  t.true(on.asked('paid').length > 1)
})
