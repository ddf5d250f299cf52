/**
 * The script commands `simple`, `enter-joint` and `leave-joint`. They apply successive changes to one configuration,
 * which tests the rules of membership changes without a group.
 */
import { NOBODY } from '../../../protocols/raft/configuration.ts'
import { enterJoint, leaveJoint, type Outcome, simple } from '../../../protocols/raft/confchange.ts'
import type { Configuration, SingleChange } from '../../../protocols/raft/types.ts'
import { parseChanges, valueOf } from './arguments.ts'
import type { Command } from './data-driven.ts'
import { configurationText } from './text.ts'

type Change = (before: Configuration, changes: SingleChange[], command: Command) => Outcome

const CHANGES: Readonly<Record<string, Change>> = {
  simple,
  'enter-joint': (before, changes, command) =>
    enterJoint(before, valueOf(command, 'autoleave') === 'true', changes),
  'leave-joint': leaveJoint,
}

export const CONFCHANGE_COMMANDS = Object.keys(CHANGES)

/** @returns A function that performs commands in turn, each on the configuration that the previous command produced. */
export function newConfchangeSuite(): (command: Command) => string {
  let configuration = NOBODY
  return (command) => {
    const outcome = CHANGES[command.name]?.(configuration, parseChanges(command.input), command)
    if (outcome === undefined || 'refused' in outcome) return `refused: ${outcome?.refused}`
    configuration = outcome.configuration
    return configurationText(configuration)
  }
}
