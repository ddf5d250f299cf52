/** `add-nodes`: starts members, with the settings that the scenarios need. */
import { NOBODY } from '../../../protocols/raft/configuration.ts'
import { create } from '../../../protocols/raft/raft.ts'
import type { Configuration, RaftConfig } from '../../../protocols/raft/types.ts'
import { allowKeys, parseMember, parseNumber, ScriptError, valueOf, valuesOf } from './arguments.ts'
import type { Command } from './data-driven.ts'
import { type Group, print } from './group.ts'
import { configurationText } from './text.ts'

export const ELECTION_TICKS = 3
export const HEARTBEAT_TICKS = 1

/**
 * The default settings of a member. The product's limits, PreVote and CheckQuorum are off, so that a script turns on
 * only the features that it tests.
 */
const DEFAULTS: Omit<RaftConfig, 'self'> = {
  cluster: 'script',
  group: 'script',
  generation: 0,
  electionTicks: ELECTION_TICKS,
  heartbeatTicks: HEARTBEAT_TICKS,
  // This always draws the longest election timeout, so that members campaign only when a script tells them to.
  dice: () => 0.999,
  entriesKept: 0,
  // Writes in flight are unlimited, so that one `process-ready` writes everything that the core has to write.
  writesInFlight: Number.MAX_SAFE_INTEGER,
  preVote: false,
  checkQuorum: false,
  stepDownOnRemoval: false,
  maxInflightMsgs: Number.MAX_SAFE_INTEGER,
  maxInflightBytes: Number.MAX_SAFE_INTEGER,
  maxSizePerMsg: Number.MAX_SAFE_INTEGER,
}

const isTrue = (value: string): boolean => value === 'true'

/** What each argument changes about the defaults. */
const SETTINGS: Readonly<Record<string, (value: string) => Partial<RaftConfig>>> = {
  'entries-kept': (value) => ({ entriesKept: parseNumber(value) }),
  inflight: (value) => ({ maxInflightMsgs: parseNumber(value) }),
  'max-size-per-msg': (value) => ({ maxSizePerMsg: parseNumber(value) }),
  'max-committed-size-per-ready': (value) => ({ maxCommittedSizePerReady: parseNumber(value) }),
  prevote: (value) => ({ preVote: isTrue(value) }),
  checkquorum: (value) => ({ checkQuorum: isTrue(value) }),
  'step-down-on-removal': (value) => ({ stepDownOnRemoval: isTrue(value) }),
  'disable-conf-change-validation': (value) => ({ disableConfChangeValidation: isTrue(value) }),
  'read-only': (value) => {
    if (value === 'safe' || value === 'lease-based') return { readOnly: value }
    throw new ScriptError(`read-only is safe or lease-based, not "${value}"`)
  },
}

const OTHER_ARGUMENTS = ['voters', 'learners', 'index', 'content', 'async-storage-writes']

/**
 * Performs a command such as `add-nodes 3 voters=(1,2,3) index=10`. The new members begin with that snapshot or,
 * without such arguments, with an empty log.
 */
export function addNodes(group: Group, command: Command): void {
  allowKeys(command, [...OTHER_ARGUMENTS, ...Object.keys(SETTINGS)])
  const voters = valuesOf(command, 'voters').map(parseMember)
  const learners = valuesOf(command, 'learners').map(parseMember)
  const configuration: Configuration = { ...NOBODY, voters, learners }
  const index = parseNumber(valueOf(command, 'index') ?? '0')
  const state = valueOf(command, 'content') ?? ''
  const snapshot = { index, term: Math.min(index, 1), configuration, data: new TextEncoder().encode(state) }
  // Members start in term 0, so that a script's first campaign is for term 1.
  const hardState = { term: 0, vote: '', commit: index }
  const isAsync = valueOf(command, 'async-storage-writes') === 'true'
  const settings = command.arguments.map(({ key, values }) => SETTINGS[key]?.(values[0] ?? ''))
  for (let count = parseNumber(command.arguments[0]?.key); count > 0; count--) {
    const self = String(group.members.size + 1)
    const config: RaftConfig = Object.assign({ ...DEFAULTS, self }, ...settings)
    const raft = create(config, { hardState, snapshot, entries: [] })
    const queues = { effects: [], writes: [], applies: [] }
    group.members.set(self, { id: self, raft, isAsync, ...queues, disk: [], state })
    print(group, `${self} starts at ${snapshot.term}/${index} with ${configurationText(configuration)}`)
  }
}
