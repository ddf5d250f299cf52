import test from 'ava'
import { MBIT } from '../../../simulator/swarm/fluid-bound.ts'
import { SETTING, type Setting, SHARED } from '../../../simulator/swarm/setting.ts'
import { simulate } from '../../../simulator/swarm/simulation.ts'
import { longUnless } from '../../tier.ts'

/** The limits: time of the last peer over the bound, and copies that the source sends. */
const CASES: readonly [name: string, last: number, egress: number, setting: Partial<Setting>][] = [
  ['1 + 8, 50/50, 40 ms', 1.25, 1.1, { peers: 8 }],
  [
    '1 + 16, 20/20, 80 ms',
    1.25,
    1.1,
    { peers: 16, upMbit: 20, downMbit: 20, delayMs: 40, source: { upMbit: 20 } },
  ],
  // All uplinks together are too slow: the bound itself needs 3.08 copies from the source.
  ['1 + 8, 10 up and 50 down', 1.1, 3.3, { peers: 8, upMbit: 10 }],
  ['1 + 8 and a small image', 1.25, 1.1, { peers: 8, chunks: 160 }],
]

/** Peers and source have 25/25 Mbit/s. */
const HALVES = { peers: 8, chunks: 256, upMbit: 25, downMbit: 25, source: { upMbit: 25 } } as const
const SMALL = { peers: 8, chunks: 256 } as const

/** Links are shared by parts of chunks, queues are half full, and peers join at different times. */
const OTHERS: typeof CASES = [
  ['5/5, 200 ms', 1.25, 1.1, { ...SMALL, upMbit: 5, downMbit: 5, delayMs: 100, source: { upMbit: 5 } }],
  [
    '100/100, 10 ms',
    1.25,
    1.1,
    { ...SMALL, upMbit: 100, downMbit: 100, delayMs: 5, source: { upMbit: 100 } },
  ],
  // The first chunks of sixteen parallel downloads take 17 s. No peer is silent meanwhile, and nothing is sent twice.
  [
    '1 + 16, 2/2, 80 ms',
    1.1,
    1.1,
    { peers: 16, chunks: 256, upMbit: 2, downMbit: 2, delayMs: 40, source: { upMbit: 2 } },
  ],
  // The source helps to the end, with chunks that its receivers have not requested from others.
  [
    '5 up and 25 down, four that hold most of it',
    1.1,
    1.5,
    {
      peers: 8,
      chunks: 512,
      upMbit: 5,
      downMbit: 25,
      source: { upMbit: 25 },
      holders: { count: 4, share: 0.7, upMbit: 25 },
    },
  ],
  ['20 up and 50 down', 1.25, 2, { ...SMALL, upMbit: 20 }],
  [
    'rates that differ',
    1.15,
    2,
    {
      ...HALVES,
      source: { upMbit: 50 },
      kinds: [
        { upMbit: 10, downMbit: 100 },
        { upMbit: 50, downMbit: 50 },
        { upMbit: 5, downMbit: 20 },
      ],
    },
  ],
  ['half of them late', 1.1, 1.1, { ...HALVES, kinds: [{}, { joinMs: 10_000 }] }],
  [
    'one much earlier',
    1.1,
    1.1,
    { ...HALVES, kinds: [{}, ...Array.from({ length: 7 }, () => ({ joinMs: 5_000 }))] },
  ],
  ['two of ten leave', 1.25, 1.1, { ...HALVES, peers: 10, kinds: [{ leaveMs: 8_000 }, {}, {}, {}, {}] }],
  ['two of ten freeze', 1.25, 1.1, { ...HALVES, peers: 10, kinds: [{ freezeMs: 8_000 }, {}, {}, {}, {}] }],
]
const OTHER_CASES = OTHERS.map(([name, last, egress, setting]): (typeof CASES)[number] => {
  const kinds = setting.kinds ?? Array.from({ length: 8 }, (_, at) => ({ joinMs: at * 50 }))
  return [name, last, egress, { ...SHARED, ...setting, kinds }]
})

for (const [name, last, egress, setting] of [...CASES, ...OTHER_CASES])
  test(name, (t) => {
    const result = simulate({ ...SETTING, ...setting }, 1)
    const said = JSON.stringify({ ...result, last: result.lastMs / result.boundMs })
    t.log(said)
    t.true(result.lastMs <= last * result.boundMs, said)
    t.true(result.egress <= egress, said)
    t.true(result.duplicates <= 0.01, said)
  })

/** Three sites of four peers, and the time that one copy takes on their links. */
for (const [mbit, chunks] of [
  [12.5, 512],
  [2, 256],
] as const)
  longUnless(mbit === 2)(`sites with ${mbit} Mbit/s: each site receives each chunk once`, (t) => {
    const lines = { upMbit: mbit, downMbit: mbit, source: { upMbit: mbit } }
    const kinds = Array.from({ length: 12 }, (_, at) => ({ joinMs: at * 30 }))
    const setting = { ...SETTING, ...SHARED, ...lines, peers: 12, sites: 3, chunks, kinds }
    const { lastMs, ingress, egress } = simulate(setting, 1)
    const copyMs = (chunks * SETTING.chunkBytes) / (mbit * MBIT)
    t.log(lastMs / copyMs, ingress, egress)
    t.true(lastMs <= 1.1 * copyMs, String(lastMs / copyMs))
    t.true(ingress <= 1.02, String(ingress))
    t.true(egress <= 1.1, String(egress))
  })

test('one seed always gives the same swarm', (t) => {
  const once = (): unknown => simulate({ ...SETTING, peers: 4, chunks: 60 }, 3)
  t.deepEqual(once(), once())
})
