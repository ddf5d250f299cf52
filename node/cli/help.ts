/** The commands and flags in help, grouped by task. A test checks that each command of a grouped list has one group. */
import type { Command as Parser } from 'commander'
import { type Command, EXIT_CODES, HELP_GROUPS, longOf, type OptionRow, optionsOf } from './command.ts'
import { CONFIG_OPTIONS } from './config-options.ts'
import { COMMANDS, NOUNS } from './commands.ts'

/** The commands that a new host begins with. */
const FIRST_STEPS: Rows = [
  ['init', 'Create a mesh: godwit init --site harbour'],
  ['join', 'Add this host to a mesh'],
]

const MORE_HELP: Rows = [
  ['godwit COMMAND --help', 'Show the examples and options of a command'],
  ['godwit help --all', 'List all commands, shared options and exit statuses'],
]

/** The everyday commands, which the help lists first. */
export const DAILY: readonly (readonly [command: string, does: string])[] = [
  ['status', 'Show what is wrong, and what to type'],
  ['ui', 'Open the mesh in a browser'],
  ['vm list', 'List the VMs of all sites'],
  ['vm create', 'Create a VM: godwit vm create web --image debian:13'],
  ['vm console', "Type on a VM's console"],
  ['vm start', 'Start a VM'],
  ['vm stop', 'Shut down a VM'],
  ['vm snapshot', 'Save the state of a VM, and go back to it'],
  ['vm move', 'Move a VM to another host or site'],
  ['vm restore', 'Restore a snapshot or backup; vm failover is for a lost host'],
  ['events', 'Show what happened, and why'],
]

/** The first command of each common task. The help of that command tells the rest. */
export const TASKS: Command['examples'] = [
  ['vm create web --image debian:13 --nic bridge=br0', 'put a VM on the LAN; vm show web has its address'],
  [
    'vm create shop --disk 20GiB --memory 2GiB --nic user --cdrom ./os.iso',
    'install from an ISO file; afterwards: vm set shop --eject',
  ],
  ['vm ssh web', 'log in by SSH'],
  ['vm set web --add-disk 20GiB --now', 'add a disk'],
  ['vm backup web --to /var/backups/godwit --every 1d --at 02:30 --keep 7d', 'back up every night'],
  [
    'vm files web --from /var/backups/godwit get /etc/hosts --to hosts',
    'get a file or a folder back from a backup',
  ],
  ['run proxy --image nginx -p 8080:80', 'run a container with a port'],
  ['peer drain heron --move-vms', 'empty a host for maintenance'],
  ['alert test --help', 'set up alerts by mail'],
  ['leave', 'take this host out of the mesh; to uninstall, then: apt purge godwit'],
]

/** A command with more options than this lists its rarer ones in groups. */
const UNGROUPED_MAX = 20
const COMMON = 'Options'
export const CONFIGURATION = 'Keys of the configuration'
/** The groups of the rarer options. An option that no group names is a common one. */
const OPTION_GROUPS: Readonly<Record<string, RegExp>> = {
  Hardware:
    /^(arch|boot|bus|cpu-model|device|firmware|freeze|machine|os|pool|secure-boot|tpm|uuid|watchdog)$/,
  'Containers and other runtimes':
    /^(entrypoint|folder|isolation|runtime|setting|sidecar|unset-env|user|workdir)$/,
  'Placement and failover': /^(apart|failover|label|other-sites|policy|prefer|require|rpo|together)$/,
  'Health checks': /^health/,
  'More options':
    /^(autostart|barred|deletion-lock|expendable|expires|param|project|queue|raw-user-data|service|tag|template)$/,
}

/** Returns the options of a command under their titles, with the common options first. */
export function optionGroups(command: Command): [title: string, rows: readonly OptionRow[]][] {
  const rows = optionsOf(command)
  if (rows.length <= UNGROUPED_MAX) return [[COMMON, rows]]
  const titles = [COMMON, ...Object.keys(OPTION_GROUPS), CONFIGURATION]
  const groups = Object.groupBy(rows, (row) => {
    const flag = longOf(row).replace(/^--(no-)?/, '')
    if (CONFIG_OPTIONS.includes(row)) return flag === 'name' ? COMMON : CONFIGURATION
    return titles.find((title) => OPTION_GROUPS[title]?.test(flag)) ?? COMMON
  })
  return titles.map((title) => [title, groups[title] ?? []])
}

/** Inserts the examples into a command's help, after the paragraphs of its usage and its summary. */
export const withExamples = (help: string, examples: Command['examples'], columns: number): string =>
  help
    .split('\n\n')
    .toSpliced(2, 0, `Examples:\n${exampleText(examples, columns).trimEnd()}`)
    .join('\n\n')

/** Formats examples, in two columns if they fit. */
function exampleText(examples: Command['examples'], columns: number): string {
  const width = Math.max(...examples.map(([line]) => line.length)) + 2
  const lines = examples.map(([line, does]) => `  godwit ${line.padEnd(width)}${does}\n`)
  if (lines.every((line) => line.length <= columns)) return lines.join('')
  return examples.map(([line, does]) => `  # ${does}\n  godwit ${line}\n`).join('')
}

type Rows = readonly (readonly [name: string, text: string])[]

export const pathOf = (parser: Parser): string =>
  parser.parent === null ? parser.name() : `${pathOf(parser.parent)} ${parser.name()}`

/** Returns a parser's words without `godwit`, as they stand in its row. */
export const nameOf = (parser: Parser): string => pathOf(parser).replace(/^godwit ?/, '')

/** Returns the commands below a parser under their titles, or undefined if its list has no titles. */
export function groupsOf(parser: Parser): [title: string, commands: Parser[]][] | undefined {
  const titles: Readonly<Record<string, readonly string[]>> = HELP_GROUPS
  const groupOf = (name: string) => (NOUNS[name] ?? COMMANDS.find((each) => each.name === name))?.group
  return titles[pathOf(parser)]?.map((title) => [
    title,
    parser.commands.filter((each) => groupOf(nameOf(each)) === title),
  ])
}

/** Returns `godwit --help`, which fits on one screen. `godwit help --all` has the rest. */
export const shortHelp = (program: Parser, columns: number): string =>
  [
    'Usage: godwit [options] [command]\n',
    `${program.description()}\n`,
    list('First steps', FIRST_STEPS, columns),
    list('Every day', DAILY, columns),
    list('More', MORE_HELP, columns),
  ].join('\n')

/** Returns the end of `godwit help --all`. */
export const remoteUseAndExits = (): string =>
  `
From another machine, after godwit login:
  godwit --peer HOST COMMAND
  godwit --mesh NAME COMMAND

Exit status:
${EXIT_CODES.map(([code, meaning]) => `  ${String(code).padStart(3)}  ${meaning}\n`).join('')}`

/** Returns the text that stands for the keys of the configuration in the help of a command. */
export const configurationLink = (name: string): string =>
  `
${CONFIGURATION}:
  Every key is also an option. docs/reference/config.md explains them, and
  godwit help ${name} --all lists them.`

/** Returns the lists of the commands below a parser, each with its summary. */
export function commandLists(parser: Parser, columns: number): string {
  const rowOf = (each: Parser) => [each.name(), each.summary() || each.description()] as const
  const groups = groupsOf(parser) ?? [['Commands', parser.commands] as const]
  const lists = groups.map(([title, commands]) => list(title, commands.map(rowOf), columns))
  if (parser.parent !== null) return lists.join('\n')
  return [list('Every day', DAILY, columns), `Common tasks:\n${exampleText(TASKS, columns)}`, ...lists].join(
    '\n',
  )
}

/** Returns the help for an incomplete command line, such as `godwit` alone. It fits on one screen. */
export function overview(parser: Parser, columns: number): string {
  const path = pathOf(parser)
  const groups = groupsOf(parser)?.map(
    ([title, commands]) => [title, commands.map((each) => each.name()).join(' ')] as const,
  )
  const lists =
    groups === undefined
      ? [commandLists(parser, columns)]
      : [
          ...(parser.parent === null ? [list('Every day', DAILY, columns)] : []),
          list('All commands', groups, columns),
        ]
  const title = parser.parent === null ? [] : [`${parser.description()}\n`]
  const more = parser.parent === null ? 'godwit help --all' : '--help'
  return [...title, ...lists, `Usage: ${path} COMMAND; ${more} explains each\n`].join('\n')
}

function list(title: string, rows: Rows, columns: number): string {
  const width = Math.max(11, ...rows.map(([name]) => name.length)) + 2
  const room = Math.max(30, columns - width - 3)
  const lines = rows.map(([name, text]) => {
    const parts = text.match(new RegExp(`\\S.{0,${room - 1}}(?=\\s|$)|\\S+`, 'g')) ?? []
    return `  ${name.padEnd(width)}${parts.join(`\n  ${' '.repeat(width)}`)}\n`
  })
  return `${title}:\n${lines.join('')}`
}
