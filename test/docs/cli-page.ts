/** docs/reference/cli.md from the tables of commands and options. */
import {
  aboutOf,
  type Command,
  EXIT_CODES,
  GLOBAL_OPTIONS,
  LIST_OPTIONS,
  type OptionRow,
} from '../../node/cli/command.ts'
import { COMMANDS } from '../../node/cli/commands.ts'
import { CONFIG_OPTIONS } from '../../node/cli/config-options.ts'
import { inline } from './source.ts'

export function cliPage(): string {
  return `<!-- Printed from node/cli/commands.ts by \`npm run docs\`. Change it there. -->

# The command line

    godwit COMMAND [ARGUMENTS] [OPTIONS]

A name is accepted wherever an id is, as \`name\` or \`site/name\`. Standard output contains only data; progress and hints go to
standard error.

## Commands

${COMMANDS.map((command) => `- [\`godwit ${command.name}\`](#godwit-${command.name.replaceAll(' ', '-')}): ${command.summary}`).join('\n')}

${COMMANDS.map(section).join('\n')}
## Options of every command

${options(GLOBAL_OPTIONS)}
## Options of every list

${options(LIST_OPTIONS)}
## Exit status

| exit status | meaning |
|---|---|
${EXIT_CODES.map(([code, meaning]) => `| ${code} | ${meaning} |`).join('\n')}
`
}

function section(command: Command): string {
  const words = (command.arguments ?? []).map(({ name, optional }) => (optional ? `[${name}]` : `<${name}>`))
  const configured = CONFIG_OPTIONS.some((row) => command.options?.includes(row))
  const own = command.options?.filter((row) => !CONFIG_OPTIONS.includes(row)) ?? []
  const more = [
    aboutOf(command),
    command.lists ? 'It has the [options of every list](#options-of-every-list).' : '',
    configured ? 'Every [configuration key](config.md) is also an option.' : '',
    command.timeout === undefined ? '' : `Default timeout: ${command.timeout}.`,
    command.aliases?.length ? `Alias: ${command.aliases.map((alias) => `\`${alias}\``).join(', ')}.` : '',
  ]
  const parts = [
    `### godwit ${command.name}`,
    `    ${['godwit', command.name, ...words].join(' ')}`,
    `${command.summary}.`,
    more.filter(Boolean).join(' '),
    (command.arguments ?? []).map(({ name, summary }) => `- \`${name}\`: ${summary}`).join('\n'),
    own.length === 0 ? '' : options(own).trimEnd(),
    command.examples
      .map(([line, does]) => `    godwit ${line}${' '.repeat(Math.max(1, 60 - line.length))}# ${does}`)
      .join('\n'),
  ]
  return `${parts.filter((part) => part !== '').join('\n\n')}\n`
}

function options(rows: readonly OptionRow[]): string {
  const lines = rows.map(({ flags, summary, choices, otherwise, repeat }) => {
    const more = [
      choices === undefined ? '' : choices.join(', '),
      otherwise === undefined ? '' : `default: ${otherwise}`,
      repeat ? 'repeatable' : '',
    ].filter(Boolean)
    return `| \`${flags.replaceAll('|', '\\|')}\` | ${inline([summary, ...more].join('; '))} |\n`
  })
  return `| option | meaning |\n|---|---|\n${lines.join('')}`
}
