/** What the simulator found in the Raft core, each as the few steps that are left of a seed. */
import { crc32 } from 'node:zlib'
import test from 'ava'
import { encodeChange, NOBODY } from '../../../protocols/raft/configuration.ts'
import { emptyLog, genesis } from '../../../protocols/raft/genesis.ts'
import type { Message } from '../../../protocols/raft/messages.ts'
import { create, type Raft, step } from '../../../protocols/raft/raft.ts'
import type { ConfigurationChange, Entry, RaftEffect } from '../../../protocols/raft/types.ts'
import type { Candidate } from '../../../protocols/roles/candidate.ts'
import { newPlacing, placeLeader } from '../../../protocols/roles/leader-placement.ts'

const header = { cluster: 'c', group: 'g', generation: 0, to: '3#1' }

// A voter that was added with an empty log does not know yet that it votes. It had heard the leader, which was lost with its
// log; its vote was needed, and its own election timer, which began anew and anew, kept it loyal for ever (seed 76).
test('who may not campaign is loyal to a silent leader for one election timeout, not for ever', (t) => {
  const electionTicks = 10
  const terms = { cluster: 'c', group: 'g', generation: 0, self: '3#1', heartbeatTicks: 2 }
  const raft = create({ ...terms, electionTicks, dice: () => 0 }, emptyLog())
  const heartbeat: Message = {
    ...header,
    kind: 'MsgHeartbeat',
    from: '1#1',
    term: 5,
    commit: 0,
    read: 0,
    beat: 1,
  }
  step(raft, { kind: 'message', message: heartbeat })
  const asks: Message = { ...header, kind: 'MsgPreVote', from: '2#1', term: 6, index: 9, logTerm: 5 }
  for (let tick = 1; tick <= 5 * electionTicks; tick++) {
    step(raft, { kind: 'tick' })
    const answers = step(raft, { kind: 'message', message: asks }).filter(({ kind }) => kind === 'send')
    t.is(answers.length, tick < electionTicks ? 0 : 1, `after ${tick} ticks`)
  }
})

// A follower had more of a snapshot than its new leader had sent. The leader took no notice of how much it had, and went on
// from the first byte, for ever (seed 117).
test('a transfer goes on from what the follower has, also when another leader had sent it', (t) => {
  const terms = { cluster: 'c', group: 'g', generation: 0, self: '1#1', heartbeatTicks: 2 }
  const data = Uint8Array.from({ length: 100 }, (_, n) => n)
  const snapshot = { index: 5, term: 2, configuration: { ...NOBODY, voters: ['1#1', '2#1', '3#1'] }, data }
  const raft = create(
    { ...terms, electionTicks: 10, dice: () => 0, snapshotPartBytes: 16, entriesKept: 0 },
    { hardState: { term: 2, vote: '', commit: 5 }, snapshot, entries: [] },
  )
  const hear = (fields: object): RaftEffect[] => {
    const message = {
      ...header,
      to: '1#1',
      from: '2#1',
      term: 3,
      reject: false,
      ...fields,
    } as unknown as Message
    return step(raft, { kind: 'message', message })
  }
  for (let tick = 0; tick < 10; tick++) step(raft, { kind: 'tick' })
  hear({ kind: 'MsgPreVoteResp' })
  for (let token = 1; token < 9; token++) step(raft, { kind: 'stored', token })
  hear({ kind: 'MsgVoteResp' })
  for (let token = 1; token < 9; token++) step(raft, { kind: 'stored', token })
  t.is(raft.role, 'leader')
  const first = hear({ kind: 'MsgAppResp', index: 5, reject: true, rejectHint: 0, logTerm: 0 })
  t.deepEqual(offsets(first), [0, 16])
  t.deepEqual(offsets(hear({ kind: 'MsgSnapStatus', index: 5, offset: 48 })), [48, 64])
})

// A leader that a change removed had one more entry than the member that was left, which did not know yet that the change is
// agreed. So it needed the vote of the removed one, whose log was longer, and which may not campaign (seed 267).
test('who refuses its vote says what is agreed, so that a candidate learns that it needs no vote', (t) => {
  const change = encodeChange({
    transition: 'implicit',
    changes: [
      { kind: 'add-node', peer: '1#1' },
      { kind: 'remove-node', peer: '0#1' },
    ],
  })
  const first = genesis(['0#1'])
  const entries: Entry[] = [
    ...first.entries,
    { index: 2, term: 2, kind: 'configuration', data: change },
    { index: 3, term: 2, kind: 'configuration', data: new Uint8Array() },
  ]
  const terms = {
    cluster: 'c',
    group: 'g',
    generation: 0,
    heartbeatTicks: 2,
    electionTicks: 10,
    dice: () => 0,
  }
  const start = (self: string, commit: number, log: Entry[]): Raft =>
    create({ ...terms, self }, { ...first, hardState: { term: 2, vote: '', commit }, entries: log })
  const longer: Entry = { index: 4, term: 2, kind: 'normal', data: new Uint8Array() }
  const candidate = start('1#1', 2, entries)
  const removed = start('0#1', 3, [...entries, longer])
  step(removed, { kind: 'tick' })
  step(candidate, { kind: 'applied', index: 2 })
  const asks = messagesOf(step(candidate, { kind: 'tick', count: 10 }))
  t.deepEqual(
    asks.map(({ kind, to }) => [kind, to]),
    [['MsgPreVote', '0#1']],
  )
  const answers = asks.flatMap((message) => messagesOf(step(removed, { kind: 'message', message })))
  t.like(answers[0], { kind: 'MsgPreVoteResp', reject: true, commit: 3, commitTerm: 2 })
  for (const message of answers) step(candidate, { kind: 'message', message })
  t.deepEqual([candidate.configuration.voters, candidate.configuration.votersOutgoing], [['1#1'], []])
  step(candidate, { kind: 'tick', count: 20 })
  for (let token = 1; token < 5; token++) step(candidate, { kind: 'stored', token })
  t.is(candidate.role, 'leader')
})

/** A voter of three that stands for election, `change` in its log and not known to be agreed; and what it asks of whom. */
function standing(
  change: ConfigurationChange,
  {
    index,
    commit,
    preVote = true,
  }: { readonly index: number; readonly commit: number; readonly preVote?: boolean },
): { candidate: Raft; hear: (fields: object) => RaftEffect[] } {
  const first = genesis(['1#1', '2#1', '3#1'])
  const entries: Entry[] = [
    ...first.entries,
    { index: 2, term: 2, kind: 'configuration', data: encodeChange(change) },
    { index: 3, term: 2, kind: 'configuration', data: new Uint8Array() },
  ]
  const terms = { cluster: 'c', group: 'g', generation: 0, self: '1#1', heartbeatTicks: 2 }
  const candidate = create(
    { ...terms, electionTicks: 10, dice: () => 0, preVote },
    { ...first, hardState: { term: 2, vote: '', commit }, entries: entries.slice(0, index) },
  )
  step(candidate, { kind: 'tick' })
  step(candidate, { kind: 'applied', index: commit })
  step(candidate, { kind: 'tick', count: 10 })
  const hear = (fields: object): RaftEffect[] => {
    const message = { ...header, to: '1#1', term: candidate.term, ...fields } as unknown as Message
    return step(candidate, { kind: 'message', message })
  }
  return { candidate, hear }
}
const replaced: ConfigurationChange = {
  transition: 'implicit',
  changes: [
    { kind: 'add-node', peer: '4#1' },
    { kind: 'remove-node', peer: '1#1' },
  ],
}
const agreed = { reject: true, commit: 3, commitTerm: 2 }

// A voter that had been replaced stood for election and learned from a refusal that the change was agreed on. It went on counting,
// won with a vote that was late, and led a group that it was not in: it refused every proposal, and nothing made it go.
for (const preVote of [true, false])
  test(`who learns in its ${preVote ? 'pre-vote' : 'election'} that it was replaced stands down, and no vote makes it lead`, (t) => {
    const { candidate, hear } = standing(replaced, { index: 3, commit: 2, preVote })
    const kind = preVote ? 'MsgPreVoteResp' : 'MsgVoteResp'
    t.is(candidate.role, preVote ? 'pre-candidate' : 'candidate')
    const { term } = candidate
    hear({ kind, from: '2#1', ...agreed })
    t.deepEqual(candidate.configuration.voters, ['2#1', '3#1', '4#1'])
    t.is(candidate.role, 'follower')
    for (const from of ['2#1', '3#1', '4#1'])
      hear({ kind, from, reject: false, term: preVote ? term + 1 : term })
    for (let token = 1; token < 9; token++) step(candidate, { kind: 'stored', token })
    t.is(candidate.role, 'follower')
    step(candidate, { kind: 'tick', count: 50 })
    t.is(candidate.role, 'follower')
  })

// Its disk is slow: the change is agreed on, and not in force here before it is written.
test('votes are not counted by voters of before, once it is known that others are agreed on', (t) => {
  const { candidate, hear } = standing(replaced, { index: 1, commit: 1 })
  const entries = [encodeChange(replaced), new Uint8Array()].map((data) => ({
    term: 2,
    kind: 'configuration',
    data,
  }))
  hear({ kind: 'MsgApp', from: '3#1', index: 1, logTerm: 1, entries, commit: 1 })
  step(candidate, { kind: 'tick', count: 20 })
  t.is(candidate.role, 'pre-candidate')
  hear({ kind: 'MsgPreVoteResp', from: '2#1', ...agreed })
  hear({ kind: 'MsgPreVoteResp', from: '3#1', reject: false, term: 3 })
  t.is(candidate.term, 2)
  for (let token = 1; token < 9; token++) step(candidate, { kind: 'stored', token })
  t.deepEqual(candidate.configuration.voters, ['2#1', '3#1', '4#1'])
  t.is(candidate.role, 'follower')
})

test('a candidate that is given a later state stands down', (t) => {
  const { candidate } = standing(replaced, { index: 1, commit: 1 })
  t.is(candidate.role, 'pre-candidate')
  const configuration = { ...NOBODY, voters: ['2#1', '3#1', '4#1'] }
  const snapshot = { index: 9, term: 2, configuration, data: new Uint8Array() }
  step(candidate, { kind: 'learn-snapshot', snapshot })
  t.is(candidate.role, 'follower')
})

// Three voters were near each other and the leader far from them. Which of the three was measured to be the nearest changed
// from look to look, and each time the wait of half a minute began anew: the lead never moved (wan/leader-follows-quorum, seed 1).
test('a leader that is far goes to one of several that are equally near, whichever is measured to be nearest now', (t) => {
  // Of the three near pairs another one is measured to be a little longer at each look.
  const rttMs = (a: number, b: number, look: number): number =>
    a === 3 || b === 3 ? 160 : (a + b + look) % 3 === 0 ? 21 : 20
  const voter = (n: number, look: number): Candidate => ({
    member: `${n}#1`,
    peer: String(n),
    site: `s${n}`,
    uplink: `s${n}`,
    uptimeMs: 1e6,
    reachable: true,
    standingMs: 1e6,
    power: 'mains',
    rttMs: Object.fromEntries([0, 1, 2, 3].map((other) => [String(other), rttMs(n, other, look)])),
    noVote: false,
    draining: false,
    leaving: false,
    caughtUp: true,
  })
  const placing = newPlacing(0)
  const moved = Array.from({ length: 340 }, (_, look) => {
    const voters = [0, 1, 2, 3].map((n) => voter(n, look))
    return placeLeader(placing, '3#1', voters, look * 1_000)
  })
  t.is(
    moved.findIndex((to) => to !== undefined),
    300,
  )
  t.true(['0#1', '1#1', '2#1'].includes(moved[300] ?? ''))
})

// A voter whose log was lost was replaced, and everybody had left the joint configuration. Then another voter lost its log and
// all restarted: none of them had on its disk that the change is agreed, so they needed the first one's vote (seed 501176).
test('that a change of members is agreed goes to the disk once it is applied, though nothing else does', (t) => {
  const change = encodeChange({ transition: 'auto', changes: [{ kind: 'add-learner-node', peer: '4#1' }] })
  const voters = ['1#1', '2#1', '3#1']
  const first = genesis(voters)
  const entries: Entry[] = [
    ...first.entries,
    { index: 2, term: 2, kind: 'normal', data: new Uint8Array() },
    { index: 3, term: 2, kind: 'configuration', data: change },
  ]
  const hardState = { term: 2, vote: '1#1', commit: 1 }
  const config = { cluster: 'c', group: 'g', generation: 0, self: '3#1', heartbeatTicks: 2 }
  const raft = create({ ...config, electionTicks: 10, dice: () => 0 }, { ...first, hardState, entries })
  step(raft, { kind: 'tick' })
  const beat: Message = { ...header, kind: 'MsgHeartbeat', from: '1#1', term: 2, commit: 2, read: 0, beat: 1 }
  const writes = (effects: readonly RaftEffect[]): unknown[] =>
    effects.flatMap((effect) => (effect.kind === 'store' ? [effect.hardState] : []))
  t.deepEqual(writes(step(raft, { kind: 'message', message: beat })), [])
  t.deepEqual(writes(step(raft, { kind: 'message', message: { ...beat, commit: 3, beat: 2 } })), [
    { ...hardState, commit: 3 },
  ])
})

// A follower of an older version waited with a read for the state machine. What got it there was a snapshot that it could not read:
// it was halted, and answered all the same, from the state of before (seed 507301).
test('who is halted by a snapshot refuses the reads that it would have made ready', (t) => {
  const config = {
    cluster: 'c',
    group: 'g',
    generation: 0,
    self: '3#1',
    heartbeatTicks: 2,
    electionTicks: 10,
  }
  const waiting = (): Raft => {
    const raft = create({ ...config, dice: () => 0 }, genesis(['1#1', '2#1', '3#1']))
    const hear = (fields: object): RaftEffect[] => {
      const message = { ...header, from: '1#1', term: 5, ...fields } as unknown as Message
      return step(raft, { kind: 'message', message })
    }
    step(raft, { kind: 'tick' })
    step(raft, { kind: 'applied', index: 1 })
    hear({ kind: 'MsgHeartbeat', commit: 1, read: 0, beat: 1 })
    const [asked] = messagesOf(step(raft, { kind: 'read', token: 7 }))
    t.is(asked?.kind, 'MsgReadIndex')
    const { life, serial } = asked as Extract<Message, { kind: 'MsgReadIndex' }>
    hear({ kind: 'MsgReadIndexResp', life, serial, index: 9, reject: false })
    const { configuration } = raft
    const data = Uint8Array.from([1, 2, 3])
    const whole = { offset: 0, total: 3, data, checksum: crc32(data), last: true }
    hear({ kind: 'MsgSnap', index: 9, logTerm: 5, configuration, ...whole })
    return raft
  }
  const kinds = (effects: readonly RaftEffect[]): string[] =>
    effects.flatMap(({ kind }) => (['restore', 'read-ready', 'refused'].includes(kind) ? [kind] : []))
  /** What comes with the write of the snapshot. */
  const installed = (raft: Raft): string[] => {
    for (let token = 1; token < 5; token++) {
      const found = kinds(step(raft, { kind: 'stored', token }))
      if (found.includes('restore')) return found
    }
    return []
  }
  const halted = waiting()
  const whole = waiting()
  t.deepEqual([installed(halted), kinds(step(halted, { kind: 'halt' }))], [['restore'], ['refused']])
  installed(whole)
  t.deepEqual(kinds(step(whole, { kind: 'tick' })), ['read-ready'])
})

const messagesOf = (effects: readonly RaftEffect[]): Message[] =>
  effects.flatMap((effect) => (effect.kind === 'send' ? [effect.message] : []))

const offsets = (effects: readonly RaftEffect[]): number[] =>
  effects.flatMap((effect) =>
    effect.kind === 'send' && effect.message.kind === 'MsgSnap' ? [effect.message.offset] : [],
  )
