import test from 'ava'
import { QUIET } from '../../../protocols/features.ts'
import { memberOf } from '../../../protocols/raft/member.ts'
import { type Message, message } from '../../../protocols/raft/messages.ts'
import { accepted, decode, encode, type Headers } from '../../../protocols/raft/short-heartbeats.ts'
import { peerIdOf } from '../../../simulator/cluster.ts'

const A = peerIdOf(0)
const B = peerIdOf(1)
const leader = memberOf(A, '')
const follower = memberOf(B, '')
const SHORT = 20

function pair(level = QUIET) {
  const atLeader: Headers = new Map()
  const atFollower: Headers = new Map()
  let beat = 0
  /** A heartbeat, and its answer if it was understood. */
  const round = (term = 3) => {
    const shared = { cluster: 'mesh-1', group: 'mesh', generation: 0, term, read: 7, beat: ++beat }
    const sent: Message = {
      kind: 'MsgHeartbeat',
      ...shared,
      from: leader,
      to: follower,
      commit: 900,
      restTicks: 125,
    }
    const there = encode(atLeader, B, sent)
    const heard = decode(atFollower, A, there)
    if (heard === undefined) return undefined
    const answer: Message = { kind: 'MsgHeartbeatResp', ...shared, from: follower, to: leader, level }
    const back = encode(atFollower, A, answer)
    const answered = decode(atLeader, B, back) as Message
    accepted(atLeader, B, answered)
    return {
      sent: [sent, answer],
      got: [heard, answered],
      there,
      isShort: there.length < SHORT && back.length < SHORT,
    }
  }
  return { atFollower, round }
}

test('after one whole heartbeat both ends leave out the header, until the term changes', (t) => {
  const { round } = pair()
  const rounds = [3, 3, 3, 4, 4].map((term) => round(term))
  t.deepEqual(
    rounds.map((each) => each?.isShort),
    [false, true, true, false, true],
  )
  for (const each of rounds) t.deepEqual(each?.got, each?.sent)
})

test('a follower of an earlier version gets whole heartbeats', (t) => {
  const { round } = pair(QUIET - 1)
  for (let n = 0; n < 3; n++) t.like(message.decode(round()?.there ?? new Uint8Array()), { commit: 900 })
})

test('a follower that has forgotten the header gets it again', (t) => {
  const { atFollower, round } = pair()
  round()
  atFollower.clear()
  const forms = Array.from({ length: 10 }, () => round()?.isShort)
  t.deepEqual(forms.slice(7), [undefined, false, true])
})
