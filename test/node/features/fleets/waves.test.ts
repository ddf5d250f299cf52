/** Which site gets which wave, what the judge makes of their reports, and what the mesh's log keeps of it. */
import test from 'ava'
import { type Contact, judge, type Rollout, type Verdict } from '../../../../node/state/fleets/fleet-judge.ts'
import { readRevision, writeRevision } from '../../../../node/features/fleets/rules/revision-file.ts'
import type { Revision } from '../../../../node/features/fleets/rules/revision.ts'
import {
  type Draft,
  mistakeIn,
  planRevision,
  planWaves,
} from '../../../../node/features/fleets/rules/waves.ts'
import { fleetNamed } from '../../../../node/state/fleets/mesh-fleets.ts'
import { applyMesh, meshCommand, type MeshCommand } from '../../../../node/state/mesh-machine.ts'
import { emptyMesh, meshState } from '../../../../node/state/mesh.ts'
import type { SiteFleetState } from '../../../../protocols/fleets.ts'
import { REVISIONS_KEPT } from '../../../../protocols/limits.ts'

const image = 'a'.repeat(64)
const rows = 'abcdefgh'.split('').map((name) => ({ name, values: { ring: name === 'g' ? 'Pilot' : '' } }))

test('waves by count and share take available sites, and the rest comes last', (t) => {
  for (const [rules, available, waves] of [
    ['1,25%,100%', 'abcdefgh', 'a b cdefgh'],
    ['1,50%', 'cdef', 'c d abefgh'],
    ['Ring = pilot,10%,50%', 'abcdefgh', 'g abc defh'],
    ['ring = pilot,100%', 'ab', 'g abcdefh'],
    ['3', 'h', 'h abcdefg'],
    ['1,25%', '', 'a b cdefgh'],
    ['100%', 'a', 'abcdefgh'],
  ] as const)
    t.is(
      planWaves(rules.split(','), rows, new Set(available))
        .map((names) => names.join(''))
        .join(' '),
      waves,
      rules,
    )
})

test('a rule that means nothing is a mistake', (t) => {
  for (const rule of ['0', '0%', '120%', '-1', '1.5', 'pilot', 'ring = pilto', 'constructor = x'])
    t.deepEqual(mistakeIn({ maxFailed: '2%', waves: ['1', rule] }, rows)?.path, ['update', 'waves', 1], rule)
  t.truthy(mistakeIn({ maxFailed: 'few', waves: ['1'] }, rows))
})

test('only sites that change get a wave, and pruned ones are no pilots', (t) => {
  const base = { mesh: 'm', next: 1, available: ['a', 'b', 'constructor'], ahead: [] }
  const draft = (cpus: Record<string, string>, prune: string[] = []): Draft => ({
    fleet: 'till',
    project: 'default',
    prune,
    images: { base: { image, bytes: 512, dataBytes: 512 } },
    template: { vm: { cpus: '${site.cpus}', disks: [{ image: 'base' }] } },
    sites: Object.fromEntries(Object.entries(cpus).map(([name, each]) => [name, { values: { cpus: each } }])),
  })
  const waves = ({ pruned, sites }: Revision): string =>
    Object.entries({ ...sites, ...pruned })
      .map(([name, { wave = '-' }]) => `${name}${wave}`)
      .join(' ')
  const same = draft({ a: '1', b: '1', constructor: '1' })
  const stable = planRevision({ base }, same)
  t.is(waves(stable), 'a1 b2 constructor2')
  t.deepEqual(readRevision(writeRevision(stable)), { ok: true, value: { revision: stable } })
  t.false(readRevision(writeRevision(stable).subarray(1)).ok)
  t.is(planRevision({ base, stable }, same).waves, 0)
  t.is(waves(planRevision({ base: { ...base, ahead: ['b'] }, stable }, same)), 'a- b1 constructor-')
  const next = planRevision({ base, stable }, draft({ b: '2', constructor: '1' }, ['a']))
  t.is(waves(next), 'b1 constructor- a2')
  t.is(waves(planRevision({ base, stable: next }, draft({ b: '2' }))), 'b- a-')
  t.is(waves(planRevision({ base, stable: next }, draft({ a: '1' }))), 'a1')
})

/** A letter for each site. `o` has passed another revision. */
const SITES: Readonly<Record<string, readonly [Contact | 'unknown', SiteFleetState?, number?]>> = {
  '+': ['reachable', 'current'],
  '.': ['reachable'],
  o: ['reachable', 'current', 1],
  b: ['reachable', 'baking'],
  F: ['reachable', 'failed'],
  h: ['reachable', 'held', 1],
  c: ['cut-off', 'waiting'],
  S: ['cut-off', 'updating'],
  '?': ['unknown'],
  a: ['absent'],
  v: ['outdated'],
  m: ['over-budget', 'fetching'],
}

test('the judge', (t) => {
  const cases: readonly (readonly [waves: string, open: number, step: Verdict['step'], Partial<Rollout>?])[] =
    [
      ['+ ..', 1, 'promote'],
      ['o ..', 1, 'wait'],
      ['c ..', 1, 'stall'],
      ['+c ..', 1, 'promote'],
      ['+ch ..', 1, 'stall'],
      ['+aa ..', 1, 'promote'],
      ['+++++++++b .', 1, 'wait'],
      ['+ +++++++++b .', 2, 'promote'],
      ['+ ++++++++b .', 2, 'wait'],
      ['+++F ..', 1, 'withdraw', { maxFailed: '50%' }],
      ['F ++', 2, 'withdraw', { maxFailed: '5' }],
      ['+ ++F', 2, 'promote', { maxFailed: '25%' }],
      ['+ ++F', 2, 'withdraw', { maxFailed: '24%' }],
      ['+ ++c', 2, 'promote'],
      ['+ cmva', 2, 'promote'],
      ['+ c .', 2, 'promote'],
      ['+ cc .', 2, 'stall'],
      ['c', 1, 'promote'],
      ['c?', 1, 'stall'],
      ['ch', 1, 'stall'],
      ['a a', 1, 'promote'],
      ['a .', 1, 'stall'],
      ['+ +S .', 2, 'pause'],
      ['+S .', 1, 'pause', { maxFailed: '5' }],
      ['+ +S .', 2, 'promote', { acceptedSilent: 1 }],
      ['+ +S', 2, 'wait', { pausedBy: 'silence' }],
      ['+ +b', 2, 'resume', { pausedBy: 'silence' }],
      ['+ .', 1, 'wait', { pausedBy: 'operator' }],
      ['F .', 1, 'withdraw', { pausedBy: 'operator' }],
    ]
  for (const [text, wave, step, more] of cases) {
    const waves = text.split(' ')
    const sites = waves.flatMap((letters, at) =>
      letters.split('').map((name) => {
        const [contact = 'absent', state, target = 2] = SITES[name] ?? []
        return { name, contact, wave: at + 1, report: state && { state, target } }
      }),
    )
    const rollout = {
      number: 2,
      wave,
      waves: waves.length,
      maxFailed: '0',
      pausedBy: undefined,
      acceptedSilent: 0,
      ...more,
    }
    t.is(judge(rollout, sites).step, step, text)
  }
})

test('the log takes each step once, stays small, and never drops the stable revision', (t) => {
  const state = { ...emptyMesh(), mesh: 'm' }
  const name = 'constructor'
  const publish = (number: number, stable: number): MeshCommand => ({
    kind: 'fleet-publish',
    name,
    project: 'default',
    newest: number - 1,
    stable,
    revision: {
      number,
      file: { image, bytes: 600_000 },
      waves: 4,
      images: [image],
      atMs: 2 ** 41,
      keepers: Array<string>(3).fill('k'.repeat(52)),
    },
  })
  const rollout = [
    publish(1, 0),
    ...[0, 1, 2, 3].map(
      (steps) => ({ kind: 'fleet-step', name, number: 1, steps, step: 'promote' }) as const,
    ),
  ]
  for (const command of rollout)
    t.deepEqual([applyMesh(state, command).ok, applyMesh(state, command).ok], [true, false])
  t.true(Buffer.concat(rollout.map((each) => meshCommand.encode(each))).length < 800)
  t.false(applyMesh(state, publish(2, 0)).ok)
  for (let number = 2; number < 30; number++) t.true(applyMesh(state, publish(number, 1)).ok)
  const ends = fleetNamed(meshState.decode(meshState.encode(state)), name)?.revisions.map(({ end }) => end)
  t.deepEqual(ends, ['stable', ...Array<string>(REVISIONS_KEPT - 2).fill('superseded'), undefined])
})
