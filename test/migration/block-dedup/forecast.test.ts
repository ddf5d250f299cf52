/** What a download by blocks comes to, by the link's rate. */
import test from 'ava'
import type { Planned } from '../../../migration/block-dedup/batch.ts'
import { type Crossing, Forecast } from '../../../migration/block-dedup/forecast.ts'
import { range } from '../swarm/support.ts'

const MIB = 1024 ** 2
const CHUNK = MIB / 4
/** Chunks whose blocks are all missing, or all here. */
const chunks = (from: number, until: number, lacking: number): Planned[] =>
  range(from, until).map((index) => ({
    index,
    chunkBytes: CHUNK,
    plan: { lacking: new Uint8Array(8).fill(lacking), copies: [] },
  }))
const NEW = 0xff
const HELD = 0
/** 128 MiB of missing blocks in eight batches, and half as much that is here. */
const WINDOW = [...chunks(0, 512, NEW), ...chunks(512, 768, HELD)]

/**
 * Every batch gets so many times smaller at level 9, a fifth less at others.
 */
function forecast(
  windows: readonly Planned[][],
  { bytesPerS = 0, smaller = 4, standsFor = 1, batches = Infinity },
): Crossing & { readonly levels: readonly number[] } {
  const going = new Forecast(windows, standsFor, bytesPerS)
  const levels: number[] = []
  for (let next = going.next(); next !== undefined && levels.length < batches; next = going.next()) {
    const { batch, level } = next
    levels.push(level)
    const bytes = batch.literalBytes / smaller / (level === 9 ? 1 : 0.8)
    going.addMeasured(level, bytes)
  }
  return { ...going.crossing(), levels }
}

const CASES: [
  what: string,
  given: Parameters<typeof forecast>,
  expected: { chunks: number; mib: number; levels: string; guessed?: number; atMost?: number },
][] = [
  ['a slow link: all by blocks', [[WINDOW], {}], { chunks: 768, mib: 32, levels: '99999999' }],
  [
    'a faster link: less hard, once it is seen',
    [[WINDOW], { bytesPerS: 8 * MIB }],
    { chunks: 768, mib: 37, levels: '99933333' },
  ],
  [
    'a fast link: whole chunks, once it is seen',
    [[WINDOW], { bytesPerS: 40 * MIB }],
    { chunks: 256 + 64, mib: 12, levels: '999', atMost: 7 * 64 },
  ],
  [
    'a fast link that too little crosses to see',
    [[WINDOW.slice(448)], { bytesPerS: 40 * MIB }],
    { chunks: 320, mib: 4, levels: '9' },
  ],
  [
    'nothing is held: all by blocks as well',
    [[chunks(0, 512, NEW)], { smaller: 2 }],
    { chunks: 512, mib: 64, levels: '99999999' },
  ],
  [
    'some of it asked about: it stands for the rest',
    [[WINDOW], { batches: 3 }],
    { chunks: 768, mib: 32, levels: '999', guessed: 512 - 3 * 64 },
  ],
  [
    'some windows looked at: they stand for others',
    [[WINDOW], { standsFor: 3 }],
    { chunks: 2304, mib: 96, levels: '99999999', guessed: 2 * 768 },
  ],
  [
    'nothing asked about: whole chunks, for all that is known',
    [[WINDOW], { batches: 0 }],
    { chunks: 0, mib: 0, levels: '', atMost: 768 },
  ],
  ['all of it is held', [[chunks(0, 128, HELD)], {}], { chunks: 128, mib: 0, levels: '' }],
]
for (const [what, given, expected] of CASES)
  test(what, (t) => {
    const { contentBytes, deltaBytes, levels, ...told } = forecast(...given)
    const { mib, ...counts } = { guessed: 0, atMost: 0, ...expected }
    t.deepEqual({ ...told, levels: levels.join('') }, counts)
    t.is(contentBytes, expected.chunks * CHUNK)
    t.true(Math.abs(deltaBytes - mib * MIB) < 1, `${deltaBytes / MIB} MiB`)
  })
