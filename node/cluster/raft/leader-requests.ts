/**
 * Sends a request to the leader of a group, wherever it is. A peer that only follows the log may not know the newest
 * leader, and any peer may have no path to it (detours.ts). So a voter passes the request on, at most HOPS_MAX times.
 */
import { decodeAnswer } from '../../../protocols/ask/answers.ts'
import { HOPS_MAX, PROPOSE, proposal } from '../../../protocols/ask/messages.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { outcomeFromJson } from '../../../protocols/failure.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { type Asked, envelopeCommand } from '../../../protocols/raft/envelope.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { isNotDone } from './client-session.ts'
import { type Detours, isSilence } from './detours.ts'
import type { Group } from './group.ts'

type Requested = Pick<
  Group<unknown, never>,
  'name' | 'role' | 'leader' | 'status' | 'featureOff' | 'submit'
> & { readonly detours: Detours }
type Send = (peer: PeerId, done: Done<Outcome<unknown>>) => void

type Ports = {
  readonly transport: Pick<Transport, 'self' | 'connected'>
  readonly patience: Pick<Transport, 'request'>
  /** Returns a peer's name for messages. */
  readonly nameOf: (peer: PeerId) => string
}

/** The timeout of a request, and in `hops` how often it has already been forwarded. */
export type Route = { readonly timeoutMs: number; readonly hops: number }

/**
 * Submits a request here if this peer leads, or else forwards it. The inner outcome is the group's answer. An outer
 * failure means that no answer came.
 */
export function requestLeader(
  group: Requested,
  asked: Asked,
  { timeoutMs, hops }: Route,
  { nameOf, patience, transport }: Ports,
  done: Done<Outcome<unknown>>,
): void {
  if (group.role === 'leader') return group.submit(asked, done)
  const voters = group.detours.instead(hops)
  const to = nextHop(group, transport)
  if ((voters.length === 0 && (to === '' || to === transport.self)) || hops >= HOPS_MAX)
    return done(failed({ code: 'NO_LEADER', group: group.name, afterMs: 0 }))
  // The feature level is checked before sending, because a leader of an older release would take newer fields for a
  // damaged frame.
  const off = group.featureOff(asked)
  if (off !== undefined) return done(failed(off))
  const command = envelopeCommand.encode({ ...asked, nowMs: 0 })
  const frame = proposal.encode({ group: group.name, command, hops: hops + 1 })
  const send: Send = (peer, told) =>
    patience.request(peer, PROPOSE, frame, timeoutMs, (outcome) =>
      told(outcome.ok ? answerFrom(nameOf(peer), group.name, outcome.value) : outcome),
    )
  if (voters.length > 0) return sendToAll(voters, send, [], done)
  send(to, (outcome) => {
    const others = !outcome.ok && isSilence(outcome.failure) ? group.detours.after(to, hops) : []
    if (outcome.ok || others.length === 0) done(outcome)
    else sendToAll(others, send, [outcome.failure], done)
  })
}

/**
 * Sends a request to several peers, and passes on the first answer of the group. Without any, it reports a failure that
 * leaves the outcome open if there is one, because that copy of the request may still be carried out.
 * @param earlier The failures of earlier copies of the request.
 */
function sendToAll(
  peers: readonly PeerId[],
  send: Send,
  earlier: readonly Failure[],
  done: Done<Outcome<unknown>>,
): void {
  const failures = [...earlier]
  let isAnswered = false
  for (const peer of peers)
    send(peer, (outcome) => {
      if (isAnswered) return
      isAnswered = outcome.ok
      if (outcome.ok) return done(outcome)
      if (failures.push(outcome.failure) < earlier.length + peers.length) return
      const open = failures.find((each) => !isNotDone(each))
      done(failed(open ?? failures.find(({ code }) => code !== 'NO_LEADER') ?? outcome.failure))
    })
}

/**
 * Returns the leader if it is connected. Otherwise a non-voter picks a connected voter, because voters learn of the
 * next leader first, and a voter waits for the election. Dialling a dead leader would delay the request until long
 * after its successor is known.
 */
function nextHop(group: Requested, { self, connected }: Ports['transport']): PeerId {
  const reachable = connected()
  if (reachable.includes(group.leader)) return group.leader
  const voters = votersOf(group.status().configuration).map(peerOf)
  if (voters.includes(self)) return ''
  return voters.find((voter) => reachable.includes(voter)) ?? group.leader
}

function answerFrom(peer: string, group: string, frame: Uint8Array): Outcome<Outcome<unknown>> {
  const read = decodeAnswer(frame)
  const outcome = read.ok ? outcomeFromJson(read.value) : undefined
  if (outcome !== undefined) return ok(withPeerInPath(peer, outcome))
  return failed({ code: 'OUTCOME_UNKNOWN', group, why: 'its answer cannot be read' })
}

/**
 * Adds the peer's name to the path of a disk error. Otherwise the operator would look for a full disk on the host where
 * the command was typed.
 */
function withPeerInPath(peer: string, outcome: Outcome<unknown>): Outcome<unknown> {
  if (outcome.ok || (outcome.failure.code !== 'DISK_FULL' && outcome.failure.code !== 'IO')) return outcome
  const { path } = outcome.failure
  return path.includes(':') ? outcome : failed({ ...outcome.failure, path: `${peer}:${path}` })
}
