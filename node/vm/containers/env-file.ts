/**
 * The user data of a container: lines of `NAME=value`, as `docker run --env-file` reads them. A value is all that follows the `=`.
 * A value with line breaks is written as `NAME:base64=…`.
 */

/** The prefix of variables that hold a word of a command or a check, or a file, which must stay out of the spec. */
export const PRIVATE_WORD = 'GODWIT_WORD_'
export const ENCODED = ':base64'

const ASSIGNMENT = /^\s*(?:export\s+)?([^=\s#\p{Cc}]+)=([^\0]*)$/u
const SKIPPED = /^\s*(#|$)/

const linesOf = (text: string): string[] => text.split(/\r\n?|\n/)

export const variablesIn = (text: string): [name: string, value: string][] =>
  linesOf(text).flatMap((line) => {
    const [, name, value = ''] = ASSIGNMENT.exec(line) ?? []
    if (name?.endsWith(ENCODED))
      return [[name.slice(0, -ENCODED.length), Buffer.from(value, 'base64').toString()]]
    return name === undefined ? [] : [[name, value]]
  })

/**
 * Returns why the text is no valid env file, or undefined. The message quotes no line, because a line may hold a
 * password.
 */
export function envFileFault(text: string): string | undefined {
  if (/^\s*#(!|cloud-)/.test(text)) return 'a container has no cloud-init: write lines of NAME=value'
  const at = linesOf(text).findIndex((line) => !SKIPPED.test(line) && !ASSIGNMENT.test(line))
  return at < 0 ? undefined : `line ${at + 1} is not NAME=value`
}

/** Whether user data is an env file. No format of user data for VMs looks like an env file. */
export const isEnvFile = (text: string): boolean =>
  envFileFault(text) === undefined && variablesIn(text).length > 0

/** Fills the placeholders of each line. A value with a line break is refused, because it would set other variables. */
export function filledLines(
  text: string,
  fill: (line: string) => string,
): { text: string } | { why: string } {
  // A trailing line break is dropped, because a secret from a file usually ends with one.
  const lines = linesOf(text).map((line) => fill(line).replace(/\r?\n$/, ''))
  const at = lines.findIndex((line) => /[\r\n\0]/.test(line))
  return at < 0
    ? { text: lines.join('\n') }
    : { why: `the value for line ${at + 1} has a line break, which a list of variables cannot hold` }
}
