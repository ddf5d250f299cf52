/** docs/reference/cli.md from the tables of commands and options. What several commands share is explained once. */
import {
  type Command,
  EXIT_CODES,
  GLOBAL_OPTIONS,
  LIST_OPTIONS,
  type OptionRow,
} from '../../node/cli/command.ts'
import { COMMANDS } from '../../node/cli/commands.ts'
import { CONFIG_OPTIONS } from '../../node/cli/config-options.ts'

/** An option that this many commands have is explained under "Common options". */
const COMMON_FROM = 10

/** These arguments need no explanation beyond the page's first paragraph. */
const PLAIN_NAME = /^name(, site\/name)?( or id)?( of the \w+)?$/

/** An argument or an option. Two entries are the same if their lines are. */
type Entry = { readonly name: string; readonly line: string }

/** The commands that have each entry, by the entry's line. */
const OWNERS = new Map<string, Command[]>()
for (const command of COMMANDS)
  for (const { line } of entriesOf(command)) OWNERS.set(line, [...(OWNERS.get(line) ?? []), command])

export function cliPage(): string {
  const common = [...OWNERS].filter(([, commands]) => commands.length >= COMMON_FROM).map(([line]) => line)
  return `<!-- Printed from node/cli/commands.ts by \`npm run docs\`. Change it there. -->

# The command line

    godwit COMMAND [ARGUMENTS] [OPTIONS]

A name is accepted wherever an id is, as \`name\` or \`site/name\`. Standard output contains only data; progress and hints go to
standard error. Each section shows one example, and \`godwit COMMAND --help\` may have more. A command that
[destroys something](rules/vms.md#commands-that-destroy-something) asks first, or needs \`--yes\`.

## Commands

${index()}

${COMMANDS.map(section).join('\n')}
## Options of every command

${listOf(GLOBAL_OPTIONS.map(optionEntry))}

## Common options

A command has these options only if its section names them.

${common.join('\n')}

## Options of every list

${listOf(LIST_OPTIONS.map(optionEntry))}

## Exit status

| exit status | meaning |
|---|---|
${EXIT_CODES.map(([code, meaning]) => `| ${code} | ${meaning} |`).join('\n')}
`
}

/** Returns one line for the commands of one word, and one for each noun with its verbs. */
function index(): string {
  const nouns = Map.groupBy(COMMANDS, ({ name }) => (name.includes(' ') ? name.split(' ')[0] : undefined))
  const lines = [...nouns].map(([noun, commands]) => {
    const prefix = noun === undefined ? '' : `${noun} `
    const links = commands.map((command) => linkTo(command, command.name.slice(prefix.length)))
    return noun === undefined ? `- ${links.join(', ')}` : `- **${noun}** ${links.join(', ')}`
  })
  return lines.join('\n')
}

function section(command: Command): string {
  const words = (command.arguments ?? []).map(({ name, optional }) => (optional ? `[${name}]` : `<${name}>`))
  const configured = CONFIG_OPTIONS.some((row) => command.options?.includes(row))
  const about = [
    `${command.summary}.`,
    command.about,
    command.destroys === undefined ? '' : `**Destroys:** ${command.destroys.what}.`,
    configured ? 'Every [configuration key](config.md) is also an option.' : '',
    command.timeout === undefined ? '' : `Default timeout: ${command.timeout}.`,
    command.aliases?.length ? `Alias: ${command.aliases.map((alias) => `\`${alias}\``).join(', ')}.` : '',
  ]
  const parts = [
    `### godwit ${command.name}`,
    words.length === 0 ? '' : `    ${['godwit', command.name, ...words].join(' ')}`,
    about.filter(Boolean).join(' '),
    // The example precedes the list, because Markdown takes an indented line after a list for a part of its last item.
    ...command.examples.slice(0, 1).map(([line, does]) => `    godwit ${line}    # ${does}`),
    listOf(entriesOf(command).filter((entry) => homeOf(entry) === command)),
    sharedEntries(command),
  ]
  return `${parts.filter((part) => part !== '').join('\n\n')}\n`
}

/** Names the arguments and options of a command that are explained elsewhere, with a link to each such section. */
function sharedEntries(command: Command): string {
  const shared = entriesOf(command).filter((entry) => homeOf(entry) !== command)
  const sentences = [...Map.groupBy(shared, homeOf)].map(([home, entries]) => {
    const names = entries.map(({ name }) => `\`${name}\``).join(', ')
    return home === undefined
      ? `[Common options](#common-options): ${names}.`
      : `As for ${linkTo(home, `\`${home.name}\``)}: ${names}.`
  })
  if (command.lists) sentences.push('Takes [list options](#options-of-every-list).')
  return sentences.join(' ')
}

/** Returns the command under which an entry is explained: the one with the most entries. A common option has none. */
function homeOf({ line }: Entry): Command | undefined {
  const commands = OWNERS.get(line) ?? []
  if (commands.length >= COMMON_FROM) return undefined
  return commands.toSorted((a, b) => entriesOf(b).length - entriesOf(a).length)[0]
}

function entriesOf(command: Command): Entry[] {
  const explained = (command.arguments ?? []).filter(({ summary }) => !PLAIN_NAME.test(summary))
  const own = (command.options ?? []).filter((row) => !CONFIG_OPTIONS.includes(row))
  return [
    ...explained.map(({ name, summary }) => ({ name, line: `- \`${name}\`: ${summary}` })),
    ...own.map(optionEntry),
  ]
}

function optionEntry({ flags, summary, choices, otherwise, repeat }: OptionRow): Entry {
  const parts = [
    summary,
    choices === undefined ? '' : choices.join(', '),
    otherwise === undefined ? '' : `default: ${otherwise}`,
    repeat ? 'repeatable' : '',
  ]
  const longFlag = /--[\w-]+/.exec(flags)?.[0] ?? flags
  return { name: longFlag, line: `- \`${flags}\`: ${parts.filter(Boolean).join('; ')}` }
}

function listOf(entries: readonly Entry[]): string {
  return entries.map(({ line }) => line).join('\n')
}

function linkTo({ name }: Command, text: string): string {
  return `[${text}](#godwit-${name.replaceAll(' ', '-')})`
}
