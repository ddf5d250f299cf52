/** Answers linearizable reads of a group's log, also on a peer that has no path to the group's leader. */
import type { PeerId } from '../../../protocols/ids.ts'
import { REQUEST_MS } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, firstOf, type Routine, waitFor } from '../../base/routine.ts'
import { isSilence } from '../../cluster/raft/detours.ts'
import type { Call } from '../../rpc/call.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { GroupName } from '../../state/genesis.ts'
import { isRemoved } from '../../state/mesh.ts'
import { answerOf, passTo, withParams } from '../../toolkit/forwarding.ts'
import type { Context } from './context.ts'

type Read = Call<Params<'raft.read'>>
/** A read index, and the peer from which this peer has it. */
type Told = { readonly peer: PeerId; readonly position: Answer<'raft.read'> }

/** The timeout of a read at a leader that no voter could be asked for. It allows for a slow dial and a transfer. */
const READ_MS = 8_000

/** Returns a position of the group's log that covers every write acknowledged before the request. */
export function* readIndex(context: Context, which: GroupName, call: Read): Routine<Answer<'raft.read'>> {
  const { agreement, following, succession } = context
  const group = agreement[which]
  if (group.role !== 'leader') {
    const { peer, position } = yield* askLeader(context, which, withParams(call, { group: group.name }))
    following.expect(group.name, position.index, peer)
    return position
  }
  // Other peers get no answer from a recovered log while a competing recovery of the same log may still win.
  if (call.hops > 0 && !succession.isSettled(group.name))
    refuse({ code: 'NO_LEADER', group: group.name, afterMs: 0 })
  yield* waitFor((done) => group.read(done))
  return { index: group.appliedIndex, generation: group.generation }
}

function* askLeader(context: Context, which: GroupName, call: Read): Routine<Told> {
  const { detours, leader, name } = context.agreement[which]
  const noLeader = { code: 'NO_LEADER', group: name, afterMs: 0 } as const
  function* askOne(peer: PeerId, timeoutMs = REQUEST_MS): Routine<Told> {
    return { peer, position: yield* answerOf<Told['position']>(passTo(context, peer, call, timeoutMs)) }
  }
  const voters = detours.instead(call.hops)
  if (voters.length > 0) return (yield* firstOf(voters, askOne)) ?? refuse(noLeader)
  // A follower may still regard a removed peer as the leader, because it has not heard from a successor.
  if (leader === '' || isRemoved(context.agreement.mesh.state, leader)) refuse(noLeader)
  const others = detours.after(leader, call.hops)
  const told = yield* attempt(askOne(leader, others.length > 0 ? REQUEST_MS : READ_MS))
  if (told.ok || !isSilence(told.failure)) return must(told)
  return (yield* firstOf(others, askOne)) ?? refuse(told.failure)
}
