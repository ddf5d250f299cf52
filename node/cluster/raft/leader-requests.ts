/**
 * Sends a request to the leader of a group, wherever it is. A peer that only follows the log may not know the newest
 * leader, so a voter passes the request on, at most HOPS_MAX times.
 */
import { decodeAnswer } from '../../../protocols/ask/answers.ts'
import { HOPS_MAX, PROPOSE, proposal } from '../../../protocols/ask/messages.ts'
import { outcomeFromJson } from '../../../protocols/failure.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { type Asked, envelopeCommand } from '../../../protocols/raft/envelope.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import type { Transport } from '../../../protocols/transport.ts'
import type { Group } from './group.ts'

type Requested = Pick<Group<unknown, never>, 'name' | 'role' | 'leader' | 'status' | 'featureOff' | 'submit'>

type Ports = {
  readonly transport: Pick<Transport, 'self' | 'connected'>
  readonly patience: Pick<Transport, 'request'>
  /** For people. */
  readonly nameOf: (peer: PeerId) => string
}

/** `hops`: how often the request was passed on before. */
export type Route = { readonly timeoutMs: number; readonly hops: number }

/** A value is the group's answer; a failure, that there is none. */
export function requestLeader(
  group: Requested,
  asked: Asked,
  { timeoutMs, hops }: Route,
  { nameOf, patience, transport }: Ports,
  done: Done<Outcome<unknown>>,
): void {
  if (group.role === 'leader') return group.submit(asked, done)
  const to = nextHop(group, transport)
  if (to === '' || to === transport.self || hops >= HOPS_MAX)
    return done(failed({ code: 'NO_LEADER', group: group.name, afterMs: 0 }))
  // A leader that runs an older version would take the newer fields for a damaged frame.
  const off = group.featureOff(asked)
  if (off !== undefined) return done(failed(off))
  const command = envelopeCommand.encode({ ...asked, nowMs: 0 })
  const frame = proposal.encode({ group: group.name, command, hops: hops + 1 })
  patience.request(to, PROPOSE, frame, timeoutMs, (outcome) =>
    done(outcome.ok ? answerFrom(nameOf(to), group.name, outcome.value) : outcome),
  )
}

/**
 * The leader if it is connected, else any connected voter: voters hear of the next one first. A voter then waits for the election. A dial
 * to a leader that has died would hold the request until long after its successor is known.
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

/** Without the peer's name, the operator would look for a full disk on the host where the command was typed. */
function withPeerInPath(peer: string, outcome: Outcome<unknown>): Outcome<unknown> {
  if (outcome.ok || (outcome.failure.code !== 'DISK_FULL' && outcome.failure.code !== 'IO')) return outcome
  const { path } = outcome.failure
  return path.includes(':') ? outcome : failed({ ...outcome.failure, path: `${peer}:${path}` })
}
