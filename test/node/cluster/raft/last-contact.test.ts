/** How old a peer's state of a group may be, and which voters are missing, from when it last heard of whom. */
import test from 'ava'
import { LastContact } from '../../../../node/cluster/raft/last-contact.ts'
import type { Configuration, Role } from '../../../../protocols/raft/types.ts'

const timing = { heartbeatTicks: 10, electionTicks: 100 }
const HEARTBEAT_MS = 100
const ELECTION_MS = 1_000

const configuration = (voters: string[], rest: Partial<Configuration> = {}): Configuration => ({
  voters: voters.map((peer) => `${peer}#1`),
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
  ...rest,
})
const three = configuration(['a', 'b', 'c'])

/** A member of a group, at a time that the test sets. */
class Observer {
  nowMs = 0
  role: Role
  leader: string
  readonly timing = timing
  restTicks = 0
  readonly configuration: Configuration
  readonly contact: LastContact

  constructor(
    self: string,
    { role, leader }: { role: Role; leader: string },
    members = three,
    isReachable = (_peer: string): boolean => true,
  ) {
    this.role = role
    this.leader = leader
    this.configuration = members
    const clock = { nowMs: () => this.nowMs, wallMs: () => 0, after: () => ({ cancel: () => {} }) }
    this.contact = new LastContact(self, this, clock, isReachable)
  }

  status(): { configuration: Configuration } {
    return this
  }

  at(nowMs: number): LastContact {
    this.nowMs = nowMs
    return this.contact
  }
}

const LEADS = { role: 'leader', leader: 'a' } as const
const FOLLOWS = { role: 'follower', leader: 'a' } as const
const LEADERLESS = { role: 'follower', leader: '' } as const

test('a leader is as fresh as its majority: one silent voter of three costs nothing', (t) => {
  const leader = new Observer('a', LEADS)
  leader.at(10_000).received('b')
  t.deepEqual(leader.at(10_000 + HEARTBEAT_MS / 2).freshness(), { ageMs: 0, stale: false })
  t.deepEqual(leader.at(15_000).freshness(), { ageMs: 5_000, stale: false })
  t.deepEqual(leader.at(10_000).missing(), [])
  t.false(leader.at(10_000 + 3 * HEARTBEAT_MS).isSilent('b'))
  t.true(leader.at(10_001 + 3 * HEARTBEAT_MS).isSilent('b'))
  t.deepEqual(leader.at(15_000).missing(), ['b', 'c'])
})

test('both majorities of a joint configuration count', (t) => {
  const leader = new Observer('a', LEADS, configuration(['a'], { votersOutgoing: ['a#1', 'b#1', 'c#1'] }))
  t.is(leader.at(5_000).freshness().ageMs, 5_000)
  t.deepEqual(leader.contact.missing(), ['b', 'c'])
})

test('a follower is as fresh as its last contact with the leader, and stale without one', (t) => {
  const follower = new Observer('b', FOLLOWS)
  follower.at(1_000).received('a')
  t.deepEqual(follower.at(1_050).freshness(), { ageMs: 0, stale: false })
  // A learner keeps its leader for ever: only the silence tells.
  t.true(follower.at(1_000 + 2 * ELECTION_MS + 1).freshness().stale)
  follower.leader = ''
  t.deepEqual(follower.at(1_700).freshness(), { ageMs: 700, stale: true })
})

test('a voter without a leader misses the voters that do not answer its elections', (t) => {
  const voter = new Observer('b', LEADERLESS)
  voter.at(9_000).received('c')
  t.deepEqual(voter.at(9_000 + ELECTION_MS).missing(), [], 'c answers: there is a quorum')
  t.deepEqual(voter.at(9_000 + 2 * ELECTION_MS).missing(), ['a', 'c'])
})

test('a voter that campaigns rarely waits for the answers to its last election', (t) => {
  const voter = new Observer('b', FOLLOWS)
  voter.at(1_000).received('a')
  voter.leader = ''
  for (const campaignMs of [3_000, 5_000, 9_000]) {
    // Once for each voter.
    voter.at(campaignMs).campaigned()
    voter.contact.campaigned()
    voter.at(campaignMs + 50).received('c')
  }
  t.deepEqual(voter.at(16_900).missing(), [], 'c answered the last election, however long ago')
  voter.at(17_000).campaigned()
  t.deepEqual(voter.at(17_100).missing(), [], 'c may still answer')
  t.deepEqual(voter.at(21_100).missing(), ['a', 'c'], 'c did not answer')

  voter.leader = 'a'
  voter.at(22_000).received('a')
  voter.leader = ''
  t.deepEqual(voter.at(22_500).missing(), [], 'elections before the last leader do not count')
  voter.at(30_000).campaigned()
  t.deepEqual(voter.at(30_000 + 2 * ELECTION_MS).missing(), ['a', 'c'], 'nor does the time between them')
})

test('a leader that stepped down counts from its last contact with a follower', (t) => {
  const voter = new Observer('b', { role: 'leader', leader: 'b' })
  voter.at(1_000).campaigned()
  voter.at(20_000).received('c')
  Object.assign(voter, LEADERLESS)
  voter.at(21_000).campaigned()
  t.deepEqual(voter.at(20_000 + 2 * ELECTION_MS).missing(), ['a', 'c'])
})

test('a peer that has no vote goes by membership alone', (t) => {
  t.deepEqual(new Observer('z', LEADERLESS).at(9_000).missing(), [])
  const outside = new Observer('z', LEADERLESS, three, (peer) => peer === 'a')
  t.deepEqual(outside.at(9_000).missing(), ['b', 'c'])
})
