/** Metered sites leave votes and the place of the learner to others. */
import test from 'ava'
import { host, ModelGroup } from './group.ts'

/** Each peer is a site. Names with m are metered, with n configured not to vote, with d drained. */
const hostsOf = (names: string) =>
  names
    .split(' ')
    .map((name) =>
      host(name, name, { metered: name[0] === 'm', noVote: name[0] === 'n', draining: name[0] === 'd' }),
    )

for (const [what, peers, before, voters, learners] of [
  ['two unmetered peers do without a third vote', 'm1 u1 u2', 'm1 u1 u2', 'u1', 'u2'],
  ['a metered founder hands everything over', 'm1 u1 u2 u3 m2', 'm1', 'u1 u2 u3', ''],
  ['metered voters give way to a single peer', 'm1 m2 m3 u1 n1', 'm1 m2 m3', 'u1', 'n1'],
  ['where all are metered, they vote', 'm1 m2 m3', 'm1', 'm1 m2 m3', ''],
  ['they vote where no other may', 'm1 m2 m3 n1 d1', 'd1', 'm1 m2 m3', ''],
  ['a metered learner is better than none', 'm1 u1', 'm1', 'u1', 'm1'],
  ['the learner is one that may vote', 'n1 u1 u2', 'u1', 'u1', 'u2'],
] as const)
  test(what, (t) => {
    const group = new ModelGroup('mesh', hostsOf(peers), before.split(' '))
    group.run(90_000)
    t.deepEqual([group.voters.join(' '), group.learners.join(' ')], [voters, learners])
    t.true(group.voters.includes(group.leader))
    t.is(group.run(400_000), 0)
  })

test('in the group of a site nothing changes', (t) => {
  const group = new ModelGroup('site', hostsOf('m1 m2 u1'), ['m1'])
  group.run(60_000)
  t.deepEqual(group.voters, ['m1', 'm2', 'u1'])
})
