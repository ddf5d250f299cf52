/**
 * The script commands `committed` and `vote`, which compute the commit index or the election result of a simple or
 * joint configuration.
 *
 *   committed cfg=(1,2,3) cfgj=(3,4) idx=(_,5,6,7)      one value for each voter, in the order named; `_`: unknown
 *   vote cfg=(1,2,3) votes=(y,n,_)
 */
import { committedIndex, voteResult } from '../../../protocols/raft/quorum.ts'
import { allowKeys, parseMember, parseNumber, ScriptError, valuesOf } from './arguments.ts'
import type { Command } from './data-driven.ts'

export const QUORUM_COMMANDS = ['committed', 'vote']

export function performQuorum(command: Command): string {
  allowKeys(command, ['cfg', 'cfgj', 'idx', 'votes'])
  const voters = valuesOf(command, 'cfg').map(parseMember)
  const votersOutgoing = valuesOf(command, 'cfgj').map(parseMember)
  const all = [...new Set([...voters, ...votersOutgoing])]
  const values = valuesOf(command, command.name === 'vote' ? 'votes' : 'idx')
  if (values.length !== all.length) throw new ScriptError(`${all.length} voters, but ${values.length} values`)
  const known = new Map(all.map((member, at) => [member, values[at] ?? '_'] as const))
  for (const [member, value] of known) if (value === '_') known.delete(member)
  if (command.name === 'committed') {
    return String(
      committedIndex({ voters, votersOutgoing }, (member) => parseNumber(known.get(member) ?? '0')),
    )
  }
  return voteResult(
    { voters, votersOutgoing },
    new Map([...known].map(([member, value]) => [member, value === 'y'])),
  )
}
