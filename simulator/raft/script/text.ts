/** Formats a core's transitions, effects, messages, entries and progress, each as one line of text. */
import { describeConfiguration } from '../../../protocols/raft/confchange.ts'
import { decodeChange, isVoter } from '../../../protocols/raft/configuration.ts'
import { message as codec, type Message } from '../../../protocols/raft/messages.ts'
import { isPaused, type Progress } from '../../../protocols/raft/progress.ts'
import type { Raft } from '../../../protocols/raft/raft.ts'
import type { Configuration, Entry, RaftEffect, Snapshot } from '../../../protocols/raft/types.ts'
import { changesText } from './arguments.ts'

export const configurationText = (configuration: Configuration): string =>
  describeConfiguration(configuration, (member) => member)

/** Describes how an event changed the role, term, leader, commit index and configuration. */
export function transitions(before: Raft, { role, term, leader, log, configuration }: Raft): string[] {
  const lines: string[] = []
  if (role !== before.role || term !== before.term || leader !== before.leader) {
    const of = role === 'follower' && leader !== '' ? ` of ${leader}` : ''
    lines.push(`becomes ${role}${of} at term ${term}`)
  }
  if (log.commit > before.log.commit) lines.push(`commits ${log.commit}`)
  const voters = configurationText(configuration)
  if (voters !== configurationText(before.configuration)) lines.push(`switches to ${voters}`)
  return lines
}

/** Describes an effect. Returns no line for an effect that the line of a transition or a write already covers. */
export function effectText(effect: RaftEffect): string[] {
  switch (effect.kind) {
    case 'role':
    case 'proposed':
      return []
    case 'send': {
      const after = effect.after === undefined ? '' : ` after #${effect.after}`
      return [`sends ${messageText(effect.message, `to ${effect.message.to}${after}`)}`]
    }
    case 'store': {
      const { kind: _, token, hardState, ...rest } = effect
      return [`writes #${token}${fieldsText({ ...hardState, ...rest })}`]
    }
    case 'apply':
      return [`applies ${entriesText(effect.entries)}`]
    case 'restore':
      return [`restores ${snapshotText(effect.snapshot)}`]
    case 'refused': {
      const { why, detail, leader } = effect
      return [`refuses: ${why}${fieldsText({ detail, leader })}`]
    }
    default: {
      const { kind, ...fields } = effect
      return [`${kind}${fieldsText(fields)}`]
    }
  }
}

/** Formats a message, for example as `MsgApp to 2: term=1 index=11 logTerm=1 entries=[1/12 "a"] commit=11`. */
export function messageText(message: Message, direction: string): string {
  // The codec puts fields into the order of the wire format, however the core's code writes them.
  const {
    kind,
    cluster: _c,
    group: _g,
    generation: _n,
    from: _f,
    to: _t,
    ...fields
  } = codec.decode(codec.encode(message))
  if (!('entries' in fields)) return `${kind} ${direction}:${fieldsText(fields)}`
  const entries = fields.entries.map((entry, at) => ({ ...entry, index: fields.index + 1 + at }))
  return `${kind} ${direction}:${fieldsText({ ...fields, entries })}`
}

/**
 * The fields of a snapshot message that are not printed. They add nothing in a script, where a snapshot has only one
 * part.
 */
const OMITTED = ['checksum', 'total', 'last']

/** Returns ` name=value` for each field that is not zero, false or empty. */
function fieldsText(fields: object): string {
  return Object.entries(fields)
    .filter(([name]) => !OMITTED.includes(name))
    .map(([name, value]) => [name, valueText(name, value)])
    .filter(([, value]) => value !== '')
    .map(([name, value]) => ` ${name}=${value}`)
    .join('')
}

function valueText(name: string, value: unknown): string {
  if (name === 'entries') return entriesText(value as Entry[])
  if (name === 'configuration') return configurationText(value as Configuration)
  if (name === 'snapshot') return snapshotText(value as Snapshot)
  if (value instanceof Uint8Array) return value.length === 0 ? '' : dataText(value)
  if (value === 0 || value === false || value === undefined) return ''
  return typeof value === 'string' ? value : JSON.stringify(value)
}

const dataText = (data: Uint8Array): string => JSON.stringify(new TextDecoder().decode(data))

const snapshotText = ({ term, index, configuration, data }: Snapshot): string =>
  `${term}/${index} ${configurationText(configuration)} ${dataText(data)}`

/** Formats entries with their terms and indexes, for example as `[1/12 "a", 1/13 change v4]`. */
export const entriesText = (entries: readonly Entry[]): string =>
  entries.length === 0 ? '' : `[${entries.map(entryText).join(', ')}]`

function entryText({ term, index, kind, data }: Entry): string {
  if (kind === 'normal') return `${term}/${index} ${dataText(data)}`
  const { transition, changes } = decodeChange(data)
  const how = transition === 'auto' ? '' : ` ${transition}`
  return `${term}/${index} ${changes.length === 0 && how === '' ? 'leave joint' : `change${how} ${changesText(changes)}`.trimEnd()}`
}

export function memberText({ config, role, term, vote, leader, log, configuration }: Raft): string {
  const seat = isVoter(configuration, config.self) ? 'voter' : 'no voter'
  return `${role}, ${seat}:${fieldsText({ term, vote, leader, commit: log.commit, applied: log.applied })}`
}

/** Formats a leader's replication progress for one member. */
export function progressText(progress: Progress): string {
  const { state, match, next, inflight, pendingSnapshot, recentActive } = progress
  const flags = [isPaused(progress) ? ' paused' : '', recentActive ? '' : ' inactive']
  const counts = { match, next, inflight: inflight.length, snapshotIndex: pendingSnapshot?.snapshot.index }
  return `${state}:${fieldsText(counts)}${flags.join('')}`
}
