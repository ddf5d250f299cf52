/** Makes the console's forms from the rows of the commands, so that a flag is described in one place. */
import { OPERATIONS } from '../rpc/operations.ts'
import { type ArgumentRow, GLOBAL_OPTIONS, longOf, type OptionRow, optionsOf } from '../cli/command.ts'
import { COMMANDS } from '../cli/commands.ts'
import { type Action, ACTIONS } from './model/actions.ts'
import type { Field, Form, Forms } from './model/orders.ts'

/** The hints of the fields for which `--help` describes more than the console takes, such as a file. */
const NARROWER_HINTS: Readonly<Record<string, string>> = {
  'ssh-key': 'the text of a public key, such as ssh-ed25519 AAAA…',
  cdrom: 'the name of an image, or the web address of an ISO file',
  path: 'a name of the catalog such as debian:13, or an address that begins with https:// or docker://',
  nic: 'one NIC; options follow with commas: bridge=br0,vlan=10,address=192.0.2.10/24,gateway=192.0.2.1',
  now: 'give the change to the running guest; otherwise it waits for the next start',
  'vm backup every': 'the time between two backups, such as 4h or 1d',
  'vm backup keep': 'how long backups stay: 7d,4w keeps all for 7 days, and one a week for 4 weeks',
  'vm backup drill': 'how often the newest backup is started as a test, such as 1w; never if this is empty',
  'vm backup at': 'the time of day, such as 02:30, by the clock of the host that writes the backups',
  'site protect backup':
    'a folder of this host, such as /mnt/nas/godwit, or a repository that it already uses',
  'site protect at': 'the time of day of the backups, such as 02:30, by the clock of this host',
  'site protect drill': "how often each VM's newest backup is started as a test, such as 1w",
  file: '-, for the text that the page sends',
  'user-data': '-, for the text that the page sends',
  env: 'NAME=value, which every peer may read',
}

export const FORMS = Object.fromEntries(
  Object.entries<Action>(ACTIONS).map(([name, action]) => [name, formOf(name, action)]),
) as Forms

function formOf(name: string, { flags, needs }: Action): Form {
  const command = COMMANDS.find((each) => each.name === name)
  if (command === undefined) throw new Error(`there is no command ${name}`)
  const { arguments: rows = [], summary } = command
  const options = [...optionsOf(command), ...GLOBAL_OPTIONS]
  return {
    summary,
    fields: [
      // An argument that takes the rest of the command line would swallow the flags.
      ...rows.filter(({ rest }) => rest !== true).map(argumentField),
      ...(flags?.split(' ') ?? []).map((flag) => flagField(flag, options)),
    ].map((field) => ({
      ...field,
      hint:
        NARROWER_HINTS[`${name} ${field.name}`] ??
        NARROWER_HINTS[field.name] ??
        withoutOtherFlags(field.hint, flags),
    })),
    hasDryRun: options.some((option) => longOf(option) === '--dry-run'),
    changes: OPERATIONS[needs].changes,
  }
}

/** Removes the further clauses of a hint that are about flags which the form does not have. */
function withoutOtherFlags(hint: string, flags = ''): string {
  return hint.replaceAll(/; [^;]*?--([a-z-]+)[^;]*/g, (clause, flag: string) =>
    flags.split(' ').includes(flag) ? clause : '',
  )
}

function argumentField(row: ArgumentRow): Field {
  return {
    name: row.name,
    hint: row.summary,
    kind: row.several === undefined ? 'text' : 'list',
    isArgument: true,
    ...(row.optional !== true && { isRequired: true }),
    ...(typeof row.complete === 'object' ? { choices: row.complete } : { suggests: suggestionsFor(row) }),
  }
}

function flagField(name: string, options: readonly OptionRow[]): Field {
  const optionFor = (state: boolean) =>
    options.find((each) => longOf(each) === `--${state ? '' : 'no-'}${name}`)
  const row = optionFor(true) ?? optionFor(false)
  if (row === undefined) throw new Error(`there is no flag --${name}`)
  const { choices, flags, otherwise, repeat, summary: hint } = row
  if (!flags.includes('<')) return { name, hint, kind: 'switch', states: [true, false].filter(optionFor) }
  return {
    name,
    hint,
    kind: repeat === true ? 'list' : 'text',
    choices,
    otherwise,
    suggests: name === 'backup' ? 'new-repository' : suggestionsFor(row),
  }
}

/** The only paths on a host that the console's commands take are those of backup repositories. */
function suggestionsFor({ complete, file }: ArgumentRow | OptionRow): string | undefined {
  if (file === 'host') return 'repository'
  return typeof complete === 'string' ? complete : undefined
}
