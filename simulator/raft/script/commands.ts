/**
 * The commands of interaction scripts: members start, messages arrive or are lost, time passes, all when the script
 * says so. The names of the commands are those of the tests of etcd's raft (its rafttest package).
 */
import { crc32 } from 'node:zlib'
import { termAt } from '../../../protocols/raft/log.ts'
import type { ConfigurationChange, RaftEvent } from '../../../protocols/raft/types.ts'
import { addNodes, ELECTION_TICKS, HEARTBEAT_TICKS } from './add-nodes.ts'
import {
  allowKeys,
  membersOf,
  parseChanges,
  parseMember,
  parseNumber,
  ScriptError,
  valueOf,
  valuesOf,
} from './arguments.ts'
import type { Command } from './data-driven.ts'
import {
  deliver,
  endApply,
  endWrite,
  feed,
  type Group,
  type Member,
  memberAt,
  print,
  processReady,
  stabilize,
} from './group.ts'
import { entriesText, memberText, progressText } from './text.ts'

type Perform = (group: Group, command: Command) => void

/** Returns a command that calls `perform` for each member named in its arguments. */
const at =
  (perform: (group: Group, member: Member, command: Command) => void): Perform =>
  (group, command) => {
    for (const id of membersOf(command)) perform(group, memberAt(group, id), command)
  }

const event = (what: (command: Command) => RaftEvent): Perform =>
  at((group, member, command) => feed(group, member, what(command)))

/**
 * The token that identifies a proposal in the core's answer. All proposals can share one token, because a refusal comes
 * at once.
 */
const TOKEN = 1

const COMMANDS: Readonly<Record<string, Perform>> = {
  'add-nodes': addNodes,
  campaign: event(() => ({ kind: 'campaign' })),
  compact: at(compact),
  'deliver-msgs': deliverMessages,
  'forget-leader': event(() => ({ kind: 'forget-leader' })),
  'log-level': (group, { arguments: [level] }) => setLevel(group, level?.key),
  'process-append-thread': at(endWrite),
  'process-apply-thread': at(endApply),
  'process-ready': at(processReady),
  propose: (group, { arguments: [id, text] }) => {
    const data = new TextEncoder().encode(text?.key)
    feed(group, memberAt(group, id?.key), { kind: 'propose', proposals: [{ token: TOKEN, data }] })
  },
  'propose-conf-change': event((command) => ({
    kind: 'propose-change',
    token: TOKEN,
    change: changeOf(command),
  })),
  'raft-log': at((group, { disk }) => print(group, entriesText(disk) || 'the log is empty')),
  'raft-state': (group) => {
    for (const { id, raft } of group.members.values()) print(group, `${id} ${memberText(raft)}`)
  },
  'report-unreachable': (group, { arguments: [on, peer] }) => {
    feed(group, memberAt(group, on?.key), { kind: 'unreachable', peer: parseMember(peer?.key) })
  },
  'send-snapshot': sendSnapshot,
  'set-randomized-election-timeout': at((_, { raft }, command) => {
    raft.electionTimeout = parseNumber(valueOf(command, 'timeout'))
  }),
  stabilize: (group, command) => {
    const isQuiet = group.isQuiet
    const level = valueOf(command, 'log-level')
    if (level !== undefined) setLevel(group, level)
    const named = membersOf(command).map((id) => memberAt(group, id))
    stabilize(group, named.length > 0 ? named : [...group.members.values()])
    group.isQuiet = isQuiet
  },
  status: at((group, { raft }) => {
    for (const [id, progress] of raft.progress) print(group, `${id} ${progressText(progress)}`)
  }),
  'tick-election': at((group, member) => tick(group, member, ELECTION_TICKS)),
  'tick-heartbeat': at((group, member) => tick(group, member, HEARTBEAT_TICKS)),
  'transfer-leadership': (group, command) => {
    const to = parseMember(valueOf(command, 'to'))
    feed(group, memberAt(group, valueOf(command, 'from')), { kind: 'transfer', token: TOKEN, to })
  },
}

/**
 * Performs one command of a script.
 * @returns The command's output, or `ok` if it printed nothing.
 */
export function performInteraction(group: Group, command: Command): string {
  group.output.length = 0
  const perform = Object.hasOwn(COMMANDS, command.name) ? COMMANDS[command.name] : undefined
  if (perform === undefined) throw new ScriptError(`there is no command "${command.name}"`)
  perform(group, command)
  return group.output.length === 0 ? 'ok' : group.output.join('\n')
}

function tick(group: Group, member: Member, count: number): void {
  for (let at = 0; at < count; at++) feed(group, member, { kind: 'tick' })
}

/** Sets the log level. `none` hides what the core does, for the parts of a script that only prepare the scenario. */
function setLevel(group: Group, level = ''): void {
  if (!['none', 'info'].includes(level)) throw new ScriptError(`log-level is none or info, not "${level}"`)
  group.isQuiet = level === 'none'
}

/**
 * Performs a command such as `deliver-msgs 1 2 drop=(3) type=MsgApp`, which delivers the appends for members 1 and 2
 * and drops those for member 3.
 */
function deliverMessages(group: Group, command: Command): void {
  const kind = valueOf(command, 'type')
  for (const id of membersOf(command)) deliver(group, id, kind)
  for (const id of valuesOf(command, 'drop')) deliver(group, parseMember(id), kind, true)
}

/**
 * Parses the change of a command such as `propose-conf-change 1 transition=explicit`, which has `v2 l3` on its next
 * line.
 */
function changeOf(command: Command): ConfigurationChange {
  allowKeys(command, ['transition'])
  const transition = valueOf(command, 'transition') ?? 'auto'
  if (transition !== 'auto' && transition !== 'implicit' && transition !== 'explicit') {
    throw new ScriptError(`transition is auto, implicit or explicit, not "${transition}"`)
  }
  return { transition, changes: parseChanges(command.input) }
}

/** The host makes a snapshot of the state machine, and the core drops the entries before it. */
function compact(group: Group, member: Member): void {
  const { log } = member.raft
  feed(group, member, { kind: 'compact', index: log.applied, data: new TextEncoder().encode(member.state) })
}

/**
 * Performs a command such as `send-snapshot 1 3`, which sends the state of member 1 to member 3 without involving the
 * core of member 1.
 */
function sendSnapshot(group: Group, command: Command): void {
  const [from, to = ''] = membersOf(command)
  const { raft, state } = memberAt(group, from)
  const { config, term, log, configuration } = raft
  const { cluster, group: name, generation, self } = config
  const data = new TextEncoder().encode(state)
  const header = { cluster, group: name, generation, from: self, to, term }
  const snapshot = { index: log.applied, logTerm: termAt(log, log.applied) ?? 0, configuration, data }
  const part = { offset: 0, total: data.length, last: true, checksum: crc32(data) }
  group.messages.push({ kind: 'MsgSnap', ...header, ...snapshot, ...part })
}
