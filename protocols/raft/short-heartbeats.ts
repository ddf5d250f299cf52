/**
 * Header compression for heartbeats. Nine tenths of a heartbeat's bytes name the mesh, the group and both members, and
 * are the same each time. Once a follower has answered a whole heartbeat, both ends know that header, and name it by
 * its hash:
 *
 *   0xc1, which MessagePack never uses | hash of the header (6) | MessagePack of [read, beat] or [read, beat, commit, restTicks]
 *
 * The receiver restores the message exactly, so Raft sees no difference. A frame with an unknown hash is dropped, like
 * a lost one, and a leader sends whole heartbeats again when a follower has reconnected or stopped answering.
 */
import { hash } from 'node:crypto'
import { codec } from '../codec.ts'
import { QUIET } from '../features.ts'
import type { PeerId } from '../ids.ts'
import { REST_TICKS_MAX } from '../limits.ts'
import { integer, list } from '../shape.ts'
import { type Message, message, type MessageOf } from './messages.ts'

type Beat = MessageOf<'MsgHeartbeat' | 'MsgHeartbeatResp'>
/**
 * A header that both peers know. It is kept as the last uncompressed heartbeat response that was sent or received,
 * which has all constant fields.
 */
type Known = {
  readonly answer: MessageOf<'MsgHeartbeatResp'>
  readonly key: Buffer
  readonly isLeader: boolean
  /**
   * The number of short frames (heartbeats or responses with a compressed header) that may still be sent. A leader's
   * credit is renewed by each response. A follower may send one short response for each short heartbeat.
   */
  credit: number
}
/** The heartbeat headers that both ends know, keyed by the other peer and then by group. */
export type Headers = Map<PeerId, Map<string, Known>>

const MARK = 0xc1
const KEY_BYTES = 6
/** The most short heartbeats that a leader sends without a response. Fewer than this are in flight even on a slow link. */
const UNANSWERED_MAX = 8

const counters = codec('short heartbeat', list(integer(0, 2 ** 52), 4), 40)

export function encode(headers: Headers, to: PeerId, sent: Message): Uint8Array {
  if (sent.kind !== 'MsgHeartbeat' && sent.kind !== 'MsgHeartbeatResp') return message.encode(sent)
  const known = headers.get(to)?.get(sent.group)
  if (known === undefined || known.credit === 0 || !hasHeader(sent, known.answer)) {
    if (sent.kind === 'MsgHeartbeatResp') remember(headers, to, sent, false)
    return message.encode(sent)
  }
  known.credit--
  const more = sent.kind === 'MsgHeartbeat' ? [sent.commit, sent.restTicks ?? 0] : []
  return Uint8Array.of(MARK, ...known.key, ...counters.encode([sent.read, sent.beat, ...more]))
}

/**
 * Decodes a short or uncompressed frame. Returns undefined for a short frame with an unknown header.
 * @throws GodwitError as every decoder does.
 */
export function decode(headers: Headers, from: PeerId, frame: Uint8Array): Message | undefined {
  if (frame[0] !== MARK) return message.decode(frame)
  const [read = 0, beat = 0, commit = 0, rest = 0] = counters.decode(frame.subarray(1 + KEY_BYTES))
  const named = frame.subarray(1, 1 + KEY_BYTES)
  const known = headers
    .get(from)
    ?.values()
    .find(({ key }) => key.equals(named))
  if (known === undefined) return undefined
  if (known.isLeader) return { ...known.answer, read, beat }
  known.credit = 1
  const { cluster, group, generation, term, from: follower, to: leader } = known.answer
  const header = { cluster, group, generation, term, from: leader, to: follower }
  const restTicks = Math.min(rest, REST_TICKS_MAX)
  return { kind: 'MsgHeartbeat', ...header, commit, read, beat, ...(rest > 0 && { restTicks }) }
}

/**
 * Remembers the header of a heartbeat response that a group of this peer has accepted. Rejected messages are not
 * remembered, which bounds the memory.
 */
export function accepted(headers: Headers, from: PeerId, received: Message): void {
  if (received.kind === 'MsgHeartbeatResp') remember(headers, from, received, true)
}

function remember(headers: Headers, peer: PeerId, answer: Known['answer'], isLeader: boolean): void {
  const { cluster, group, generation, term, from, to, level = 0 } = answer
  const groups = headers.get(peer) ?? new Map<string, Known>()
  const before = groups.get(group)
  const key =
    before !== undefined && hasHeader(answer, before.answer) && before.answer.level === answer.level
      ? before.key
      : hash('sha256', [cluster, group, generation, term, from, to, level].join(' '), 'buffer').subarray(
          0,
          KEY_BYTES,
        )
  const credit = isLeader && level >= QUIET ? UNANSWERED_MAX : 0
  headers.set(peer, groups.set(group, { answer, key, isLeader, credit }))
}

function hasHeader(beat: Beat, { cluster, generation, term, from, to }: Known['answer']): boolean {
  const [leader, follower] = beat.kind === 'MsgHeartbeat' ? [beat.from, beat.to] : [beat.to, beat.from]
  return (
    beat.term === term &&
    beat.generation === generation &&
    beat.cluster === cluster &&
    leader === to &&
    follower === from
  )
}
