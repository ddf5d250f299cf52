/** The lists of commands in help, grouped by task. A test checks that each command of a grouped list has one group. */
import type { Command as Parser } from 'commander'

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
  ['events', 'Show what happened, and why'],
]

/** The groups of each command list, keyed by the parent command. Other lists are short, and have no groups. */
export const HELP_GROUPS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  godwit: {
    'Run workloads': 'vm run image volume network backup device',
    Watch: 'status ui events top history job wait alert doctor',
    'Roll out from files': 'apply diff fleet import schema',
    'Hosts and sites': 'init join up leave peer site config raft',
    'Room and placement': 'df capacity usage plan rebalance policy',
    Access: 'token login logout mesh operator project signer audit',
    Tools: 'sim driver completion version help',
  },
  'godwit vm': {
    Look: 'list show logs explain plan',
    'Create and change': 'create set edit rename copy seal delete',
    Power: 'start stop restart reset pause resume',
    'Get in': 'console ssh exec cp forward',
    'Go back in time': 'snapshot points restore files',
    Protect: 'protect backup replica failover',
    Move: 'move transfer export import',
  },
}

type Rows = readonly (readonly [name: string, text: string])[]

export const pathOf = (parser: Parser): string =>
  parser.parent === null ? parser.name() : `${pathOf(parser.parent)} ${parser.name()}`

/** Returns the lists for `--help`, with every command and its summary. */
export function commandLists(parser: Parser, columns: number): string {
  const rowOf = (name: string): Rows =>
    parser.commands
      .filter((each) => each.name() === name)
      .map((each) => [name, each.summary() || each.description()])
  const all = parser.commands.map((each) => each.name()).join(' ')
  const groups = Object.entries(HELP_GROUPS[pathOf(parser)] ?? { Commands: all })
  const lists = groups.map(([title, names]) => list(title, names.split(' ').flatMap(rowOf), columns))
  return [...(parser.parent === null ? [list('Every day', DAILY, columns)] : []), ...lists].join('\n')
}

/** Returns the help for an incomplete command line, such as `godwit` alone. It fits on one screen. */
export function overview(parser: Parser, columns: number): string {
  const path = pathOf(parser)
  const groups = HELP_GROUPS[path]
  const lists =
    groups === undefined
      ? [commandLists(parser, columns)]
      : [
          ...(parser.parent === null ? [list('Every day', DAILY, columns)] : []),
          list('All commands', Object.entries(groups), columns),
        ]
  const title = parser.parent === null ? [] : [`${parser.description()}\n`]
  return [...title, ...lists, `Usage: ${path} COMMAND; --help explains each\n`].join('\n')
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
