/** The manual page godwit(1), from the tables of commands and options. */
import { type Command, EXIT_CODES, GLOBAL_OPTIONS, LIST_OPTIONS, type OptionRow } from '../cli/command.ts'
import { COMMANDS } from '../cli/commands.ts'
import { MANUAL_FOLDER } from './manual.ts'
import { about } from './project.ts'

export function manualPage(): string {
  const { description, version } = about()
  return `.TH GODWIT 1 "" "Godwit ${version}"
.SH NAME
godwit \\- ${plain(description)}
.SH SYNOPSIS
.B godwit
.I COMMAND
[\\fIARGUMENTS\\fR] [\\fIOPTIONS\\fR]
.SH DESCRIPTION
A name is accepted wherever an id is, as \\fIname\\fR or \\fIsite/name\\fR. Standard output contains only data; progress and
hints go to standard error. \\fBgodwit help\\fR \\fICOMMAND\\fR shows examples.
.SH COMMANDS
${COMMANDS.map(commandEntry).join('')}.SH OPTIONS OF EVERY COMMAND
${GLOBAL_OPTIONS.map(optionEntry).join('')}.SH OPTIONS OF EVERY LIST
${LIST_OPTIONS.map(optionEntry).join('')}.SH EXIT STATUS
${EXIT_CODES.map(([code, meaning]) => entry(String(code), meaning)).join('')}.SH FILES
${entry('/etc/godwit/config.yaml', 'configuration; godwit config show lists all keys')}${entry('/var/lib/godwit', 'VMs, images and keys of this peer')}${entry(`${MANUAL_FOLDER}/docs/README.md`, 'the manual, if the Debian package is installed')}`
}

function commandEntry(command: Command): string {
  const words = (command.arguments ?? []).map(({ name, optional }) => (optional ? `[${name}]` : name))
  const options = (command.options ?? []).map(({ flags }) => flags.replace(/^-\w, /, ''))
  const more = options.length === 0 ? '' : ` Options: ${options.join('; ')}.`
  return entry(['godwit', command.name, ...words].join(' '), `${command.summary}.${more}`)
}

const optionEntry = ({ flags, summary }: OptionRow): string => entry(flags, summary)
const entry = (term: string, text: string): string => `.TP\n.B ${plain(term)}\n${plain(text)}\n`

/** Escapes the characters that roff reads as commands: a backslash, and a dot or quote at the start of a line. */
const plain = (text: string): string =>
  text
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replaceAll('\n', ' ')
    .replace(/^(?=[.'])/, '\\&')
