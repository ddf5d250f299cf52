/** Commands with fields from few values, so that they meet each other: they reach the kinds and refusals that simulated operators do not. */
import type { Random } from '../../simulator/random.ts'

const ULIDS = [1, 2, 3].map((n) => `01J0000000000000000000000${n}`)
export const PEERS = ['anna11111111111111', 'bert11111111111111', 'cara11111111111111']
export const GENERATION = 5
const NAMES = ['a', 'b', 'c', 'd']
const SPECS = [
  {},
  {},
  { cpus: 3 },
  { memoryMiB: 700 },
  { disks: [{ sizeMiB: 900 }] },
  { disks: [{}, { sizeMiB: 1, volume: 'a' }] },
  { removedDisks: [{ slot: 1, sizeMiB: 1, volume: 'a' }] },
  { labels: { r: '1' } },
  { dependsOn: ['a'] },
  { cloudInit: { userData: 'x' } },
]
const EPOCHS = [
  [0, 1, 0, 1],
  [0, 1, 0, 1],
  [0, 1, 0, 2],
  [0, 2, 0, 1],
  [GENERATION, 2, 0, 1],
]

/** By the names of the fields that take them. */
const VALUES: Readonly<Record<string, readonly unknown[]>> = {
  vm: ULIDS.map((id) => `harbour1-${id}`),
  'm id mesh tokenId': ULIDS,
  'repeats cancelling': [...ULIDS, undefined, undefined],
  'name peerName becomes why': NAMES,
  siteName: ['x', 'y'],
  'peer host source issuer by operator member standby': PEERS,
  'site to from newSite': ['harbour1', 'hill1111'],
  'epoch home': EPOCHS,
  spec: SPECS.map((more) => JSON.stringify({ cpus: 1, memoryMiB: 100, disks: [{}], labels: {}, ...more })),
  disks: [1, 2 ** 29].map((bytes) => [{ image: 'a'.repeat(64), bytes }]),
  wanted: ['running', 'running', 'stopped'],
  'kill deleting draining force named only dependents renames keepsName replaces revokes idle makesRoom': [
    true,
    false,
  ],
  carried: [undefined, ...ULIDS.map((m, at) => ({ m, atMs: at * 200 }))],
  'generation offered begun': [0, 0, GENERATION],
  'cpus bytes dataBytes atMs': [1, 4],
  memoryMiB: [1_000, 4_000],
  diskBytes: [2 ** 30, 2 ** 34],
  driver: ['tcg', 'tcg', 'kvm', 'none'],
  labels: [{}, { r: '1' }, { r: '2' }],
  'image secretHash': ['a', 'a', 'a', 'b'].map((digit) => digit.repeat(64)),
  'peers addresses': PEERS.map((peer) => [peer]),
  expiresMs: [0, 2_000, 2_000],
  nowMs: [1_000, 1_000, 3_000, 1e9],
  origin: [undefined, ...ULIDS.map((id) => ({ id, lineage: [] }))],
  n: [1, 2],
  state: ['behind', 'armed'],
  reserves: [true, false],
  orphans: [0, 1],
  before: [[0], [GENERATION]],
}

/** It has the fields of all kinds; the codec drops those of the others. */
export function randomCommand(kind: string, dice: Random): { kind: string } {
  const fields = Object.entries(VALUES).flatMap(([names, values]) =>
    names.split(' ').map((name) => [name, values[dice.below(values.length)]] as const),
  )
  return {
    ...Object.fromEntries(fields),
    ...(kind === 'host-commit' && { id: dice.pick(PEERS) }),
    ...(kind === 'token-create' && { operator: dice.chance(0.3), siteName: '' }),
    // The addresses of a VM are not those of a peer.
    ...(!['admit', 'found', 'peer-update'].includes(kind) && { addresses: undefined }),
    kind,
  }
}
