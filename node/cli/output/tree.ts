/** `godwit help --json`: the table of commands as data. */
import { SCHEMA } from '../../endpoints/control/envelope.ts'
import {
  type Command,
  EXIT_CODES,
  GLOBAL_OPTIONS,
  type OptionRow,
  optionsOf,
  placeholder,
} from '../command.ts'
import { COMMANDS } from '../commands.ts'

/** Returns all commands and options as data. The fields keep their meaning within a schema version. */
export function commandTree(): object {
  return {
    schema: SCHEMA,
    kind: 'command-tree',
    options: GLOBAL_OPTIONS.map(described),
    exitCodes: EXIT_CODES.map(([code, meaning]) => ({ code, meaning })),
    commands: COMMANDS.map((command) => ({
      name: command.name,
      aliases: command.aliases ?? [],
      summary: command.summary,
      about: command.about ?? '',
      destroys: command.destroys?.what ?? null,
      synopsis: synopsis(command),
      arguments: (command.arguments ?? []).map(({ isList, name, optional, rest, several, summary }) => ({
        name,
        summary,
        optional: optional ?? false,
        several: several !== undefined || rest === true || isList === true,
      })),
      options: optionsOf(command).map(described),
      examples: command.examples.map(([line, does]) => ({ line: `godwit ${line}`, does })),
      timeout: command.timeout ?? null,
    })),
  }
}

function synopsis(command: Command): string {
  const words = (command.arguments ?? []).map(placeholder)
  const options = optionsOf(command).length > 0 ? ['[options]'] : []
  return ['godwit', command.name, ...options, ...words].join(' ')
}

const described = ({ choices, flags, otherwise, repeat, summary }: OptionRow): object => ({
  flags,
  summary,
  choices: choices ?? null,
  default: otherwise ?? null,
  repeat: repeat ?? false,
})
