/**
 * Parses and runs scripts in the format of github.com/cockroachdb/datadriven: a command line, lines of input, `----`,
 * the recorded output, a blank line.
 *
 *   # a comment
 *   propose-conf-change 1 transition=explicit voters=(1, 2)
 *   v2 l3
 *   ----
 *   ok
 *
 * Output with blank lines in it stands between doubled separators, `----` `----`. A run returns the script byte by
 * byte, with the new output in place of the recorded one.
 */
type Argument = { readonly key: string; readonly values: readonly string[] }

export type Command = {
  readonly name: string
  readonly arguments: readonly Argument[]
  /** The lines between the command line and the separator, trimmed. */
  readonly input: string
  /** The command's line number in the script, counted from 1. */
  readonly line: number
}

export type Step = {
  readonly command: Command
  readonly expected: string
  readonly actual: string
}

export type Run = {
  readonly steps: readonly Step[]
  /** The test script, with the output of this run in place of the recorded output. */
  readonly text: string
}

/**
 * Runs the commands of a script in turn.
 * @throws Error when the script cannot be read; its message names the line.
 */
export function runScript(text: string, perform: (command: Command) => string): Run {
  const lines = new Lines(text)
  const steps: Step[] = []
  for (let command = nextCommand(lines); command !== undefined; command = nextCommand(lines)) {
    const expected = nextExpected(lines)
    const actual = ended(perform(command))
    for (const line of framed(actual)) lines.out.push(line)
    steps.push({ command, expected, actual })
  }
  const whole = lines.out.map((line) => `${line}\n`).join('')
  // The end of the script ends the last output, without a blank line.
  return { steps, text: whole.endsWith('\n\n') ? whole.slice(0, -1) : whole }
}

const SEPARATOR = '----'

/** The lines of a script, and the lines of its new version so far. */
class Lines {
  readonly out: string[] = []
  readonly lines: readonly string[]
  at = 0

  constructor(text: string) {
    const lines = text.split('\n')
    // After the final line end there is no line.
    this.lines = lines.at(-1) === '' ? lines.slice(0, -1) : lines
  }

  next(): string | undefined {
    return this.lines[this.at++]
  }

  /** Copies the script's next line unchanged into the rewritten script. */
  keep(): string | undefined {
    const line = this.next()
    if (line !== undefined) this.out.push(line)
    return line
  }
}

function nextCommand(lines: Lines): Command | undefined {
  for (let line = lines.keep(); line !== undefined; line = lines.keep()) {
    const at = lines.at
    let whole = line.trim()
    if (whole.startsWith('#') || whole === '') continue
    for (let more = whole.endsWith('\\'); more; more = whole.endsWith('\\')) {
      const next = lines.keep()
      if (next === undefined) break
      whole = `${whole.slice(0, -1)} ${next.trim()}`
    }
    const [name, ...rest] = tokens(whole, at)
    // `subtest NAME` and `subtest end` only name the commands between them.
    if (name?.key === 'subtest') continue
    return { name: name?.key ?? '', arguments: rest, input: inputOf(lines), line: at }
  }
  return undefined
}

function inputOf(lines: Lines): string {
  const input: string[] = []
  for (let line = lines.next(); line !== undefined; line = lines.next()) {
    if (line.trim() === SEPARATOR) break
    lines.out.push(line)
    input.push(line)
  }
  return input.join('\n').trim()
}

/**
 * Splits a command line into arguments of the forms `word`, `word=value`, `word=` and `word=(value, value)`. A word or
 * a value may contain parentheses.
 */
function tokens(line: string, at: number): Argument[] {
  const found: Argument[] = []
  for (let rest = line.trim(); rest !== '';) {
    const key = /^[^\s=]+/.exec(rest)?.[0] ?? ''
    const value = rest.slice(key.length + 1)
    const hasValue = rest[key.length] === '='
    const length = !hasValue ? 0 : value.startsWith('(') ? lengthOfList(value) : value.search(/\s|$/)
    if (key === '' || length === -1) throw new Error(`line ${at}: cannot read ${JSON.stringify(rest)}`)
    const given = value.slice(0, length)
    const values = given.startsWith('(') ? valuesOf(given.slice(1, -1)) : [given]
    found.push({ key, values: values.filter((each) => each !== '') })
    rest = value.slice(length).trim()
  }
  return found
}

/** Returns the length of the parenthesised list with which the text begins, or -1 if the list is not closed. */
function lengthOfList(text: string): number {
  let depth = 0
  return text.split('').findIndex((letter) => (depth += depthOf(letter)) === 0) + 1 || -1
}

const depthOf = (letter: string): number => (letter === '(' ? 1 : letter === ')' ? -1 : 0)

/** Splits a list at its commas, except at commas inside parentheses. */
function valuesOf(list: string): string[] {
  const values = ['']
  let depth = 0
  for (const letter of list) {
    depth += depthOf(letter)
    if (letter === ',' && depth === 0) values.push('')
    else values.push(`${values.pop()}${letter}`)
  }
  return values.map((each) => each.trim())
}

/** The recorded output: up to a blank line, or up to the doubled separator that ends it. */
function nextExpected(lines: Lines): string {
  const expected: string[] = []
  let line = lines.next()
  if (line?.trim() !== SEPARATOR) {
    for (; line !== undefined && line.trim() !== ''; line = lines.next()) expected.push(line)
    return ended(expected.join('\n'))
  }
  for (line = lines.next(); line !== undefined; line = lines.next()) {
    if (line.trim() === SEPARATOR && lines.lines[lines.at]?.trim() === SEPARATOR) {
      lines.at++
      if (lines.lines[lines.at]?.trim() === '') lines.at++
      break
    }
    expected.push(line)
  }
  return ended(expected.join('\n'))
}

const ended = (text: string): string => (text === '' || text.endsWith('\n') ? text : `${text}\n`)

/** Returns an output with its separators. The output's final line end produces the blank line after it. */
function framed(output: string): string[] {
  const hasBlankLine = /^[\t ]*\n/m.test(output)
  return hasBlankLine
    ? [SEPARATOR, SEPARATOR, output.slice(0, -1), SEPARATOR, SEPARATOR, '']
    : [SEPARATOR, output]
}
