/**
 * The members of a script, and the messages between them. Each member is the real core with a minimal host around it: a
 * disk, and a state machine that appends the data of every entry. Nothing happens until the script says so: the core's
 * effects wait for `process-ready`, messages for `deliver-msgs`.
 *
 *   event ─step─▶ effects ─processReady─▶ writes, messages, entries to apply ─▶ events `stored`, `message`, `applied`
 */
import type { MemberId } from '../../../protocols/raft/member.ts'
import type { Message } from '../../../protocols/raft/messages.ts'
import { type Raft, step } from '../../../protocols/raft/raft.ts'
import type { Entry, RaftEffect, RaftEvent } from '../../../protocols/raft/types.ts'
import { ScriptError } from './arguments.ts'
import { effectText, messageText, transitions } from './text.ts'

type Write = Extract<RaftEffect, { kind: 'store' }>

export type Member = {
  readonly id: MemberId
  readonly raft: Raft
  /** If set, writes and applies complete only when the script says so. Otherwise both complete during `process-ready`. */
  readonly isAsync: boolean
  /** The core's effects that `process-ready` has not performed yet. */
  effects: RaftEffect[]
  /** The writes in progress, oldest first, each with the messages that may be sent only after it. */
  readonly writes: { readonly write: Write; readonly messages: Message[] }[]
  readonly applies: (readonly Entry[])[]
  disk: readonly Entry[]
  /** The state machine. */
  state: string
}

export type Group = {
  readonly members: Map<MemberId, Member>
  /** The messages in flight: sent, and neither delivered nor dropped. */
  messages: Message[]
  isQuiet: boolean
  /** What the command in progress has printed. */
  readonly output: string[]
}

export const newGroup = (): Group => ({ members: new Map(), messages: [], isQuiet: false, output: [] })

export function print(group: Group, line: string): void {
  if (!group.isQuiet) group.output.push(line)
}

export function memberAt({ members }: Group, id: MemberId | undefined): Member {
  const member = members.get(id ?? '')
  if (member === undefined) throw new ScriptError(`there is no member ${id ?? ''}`.trimEnd())
  return member
}

/** Steps the core with an event, and prints what changed and what the core asks its host to do. */
export function feed(group: Group, member: Member, event: RaftEvent): void {
  const { raft } = member
  const before = { ...raft, log: { ...raft.log } }
  const effects = step(raft, event)
  for (const line of [...transitions(before, raft), ...effects.flatMap(effectText)]) {
    print(group, `${member.id} ${line}`)
  }
  member.effects.push(...effects)
}

/** Performs a member's pending effects. Effects that result from them wait for the next call. */
export function processReady(group: Group, member: Member): void {
  for (const effect of member.effects.splice(0)) perform(group, member, effect)
  if (member.isAsync) return
  for (let count = member.writes.length; count > 0; count--) endWrite(group, member)
  for (let count = member.applies.length; count > 0; count--) endApply(group, member)
}

function perform(group: Group, member: Member, effect: RaftEffect): void {
  if (effect.kind === 'store') member.writes.push({ write: effect, messages: [] })
  if (effect.kind === 'apply') member.applies.push(effect.entries)
  if (effect.kind === 'restore') member.state = new TextDecoder().decode(effect.snapshot.data)
  if (effect.kind !== 'send') return
  const awaited = member.writes.find(({ write }) => write.token === effect.after)
  const queue = awaited?.messages ?? group.messages
  queue.push(effect.message)
}

/** Completes a member's oldest write, and sends the messages that waited for it. */
export function endWrite(group: Group, member: Member): void {
  const ended = member.writes.shift()
  if (ended === undefined) return
  const { token, entries, dropFrom = Infinity, compactTo = 0 } = ended.write
  const kept = member.disk.filter(({ index }) => index > compactTo && index < dropFrom)
  member.disk = [...kept, ...entries]
  group.messages.push(...ended.messages)
  print(group, `${member.id} has written #${token}`)
  feed(group, member, { kind: 'stored', token })
}

/** Applies the oldest pending batch of entries to a member's state machine. */
export function endApply(group: Group, member: Member): void {
  const entries = member.applies.shift()
  const last = entries?.at(-1)
  if (entries === undefined || last === undefined) return
  for (const { kind, data } of entries) {
    if (kind === 'normal') member.state += new TextDecoder().decode(data)
  }
  feed(group, member, { kind: 'applied', index: last.index })
}

/**
 * Delivers the messages in flight to a member, or drops them if `isLost` is set. If `kind` is given, only messages of
 * that kind are affected.
 */
export function deliver(group: Group, to: MemberId, kind?: string, isLost = false): void {
  const isDue = (message: Message): boolean =>
    message.to === to && (kind === undefined || message.kind === kind)
  const due = group.messages.filter(isDue)
  group.messages = group.messages.filter((message) => !isDue(message))
  for (const message of due) {
    if (isLost) {
      print(group, `lost: ${message.kind} from ${message.from} to ${to}`)
      continue
    }
    print(group, `${to} receives ${messageText(message, `from ${message.from}`)}`)
    feed(group, memberAt(group, to), { kind: 'message', message })
  }
}

/**
 * The most rounds of `stabilize`. No script needs as many, so reaching the limit means that members never stop
 * answering each other.
 */
const ROUNDS_MAX = 1_000

/** Performs the effects, messages, writes and applies of these members in rounds, until no work is left. */
export function stabilize(group: Group, members: readonly Member[]): void {
  const isBusy = ({ id, effects, writes, applies }: Member): boolean =>
    effects.length + writes.length + applies.length > 0 || group.messages.some(({ to }) => to === id)
  for (let round = 0; members.some(isBusy); round++) {
    if (round === ROUNDS_MAX) throw new ScriptError(`still busy after ${ROUNDS_MAX} rounds`)
    for (const member of members) processReady(group, member)
    for (const { id } of members) deliver(group, id)
    for (const member of members) while (member.writes.length > 0) endWrite(group, member)
    for (const member of members) while (member.applies.length > 0) endApply(group, member)
  }
}
