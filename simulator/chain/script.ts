/**
 * The text format of a chain's commands and faults. A seed writes a script while it runs, and a script can be run
 * again, whole or in part:
 *
 *     20.000 office-1$ godwit vm create db --site hill -f - <<< '{"disks":[{"image":"base"}]}'
 *     31.250 hill-1! power-cut 14s
 */
export type Line = { readonly words: readonly string[]; readonly stdin?: string | undefined }

type When = { readonly atMs: number; readonly host: string }
type Typing = When & Line
type Strike = When & { readonly fault: string; readonly forMs: number }
export type Step = Typing | Strike

/**
 * Parses a command line without the leading `godwit`. Words cannot contain spaces, and a document for standard input
 * follows `<<<`.
 */
export function lineOf(text: string): Line {
  const [command = '', stdin] = text.split(' <<< ')
  return { words: command.trim().split(/ +/), stdin: stdin?.slice(1, -1) }
}

export const piped = (document: object): string => `-f - <<< '${JSON.stringify(document)}'`

export const printLine = ({ stdin, words }: Line): string =>
  `godwit ${words.join(' ')}${stdin === undefined ? '' : ` <<< '${stdin}'`}`

export function printStep(step: Step): string {
  const what = 'fault' in step ? `! ${step.fault} ${step.forMs / 1_000}s` : `$ ${printLine(step)}`
  return `${(step.atMs / 1_000).toFixed(3)} ${step.host}${what}`
}

/**
 * Parses a script, skipping empty lines and comments.
 * @throws Error for any other line that is not a step.
 */
export function readScript(text: string): Step[] {
  const lines = text.split('\n').map((line) => line.trim())
  return lines.filter((line) => line !== '' && !line.startsWith('#')).map(readStep)
}

function readStep(text: string): Step {
  const [, seconds, host, command, fault = '', lasts] =
    /^([\d.]+) +([\w-]+)(?:\$ godwit (.+)|! (\S+) ([\d.]+)s)$/.exec(text) ?? []
  if (host === undefined) throw new Error(`not a step of a script: ${text}`)
  const when = { atMs: Math.round(1_000 * Number(seconds)), host }
  return command === undefined
    ? { ...when, fault, forMs: 1_000 * Number(lasts) }
    : { ...when, ...lineOf(command) }
}
