/** Types one command at a terminal of a host. script(1) makes the terminal, and xterm.js works out what it shows. */
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Host } from './host.ts'

type Row = { readonly isWrapped: boolean; translateToString(trimsRight: boolean): string }
type Xterm = {
  readonly buffer: { readonly active: { readonly length: number; getLine(index: number): Row } }
  write(data: Uint8Array | string, done?: () => void): void
}

// The package's own types would declare the globals of a browser in the whole project.
const { Terminal } = createRequire(import.meta.url)('@xterm/xterm') as {
  Terminal: new (options: object) => Xterm
}

const SIZE = { cols: 120, rows: 50, scrollback: 5_000 }
const LOOK_MS = 250
/** An endless command runs at least this long, and any command gets this long to obey Ctrl-C. */
const PATIENCE_MS = 4_000
const QUESTION = /[?:\]>$#)] $/
const CTRL_C = '\u0003'
const CTRL_BRACKET = '\u001d'

/** The working folder and the variables last from one command to the next, as in one shell. */
const SHELL = `stty cols ${SIZE.cols} rows ${SIZE.rows}
[ ! -e /.shell ] || . /.shell
trap '{ unset TYPED SHLVL; export -p; echo "cd \${PWD@Q}"; } >/.shell' EXIT
set -a -o pipefail
eval "$TYPED"`

export type Typing = {
  readonly limitMs: number
  readonly input?: string | undefined
  /** An endless command is interrupted as soon as this accepts the screen. */
  readonly isEnough?: ((screen: string[]) => boolean) | undefined
}

export type Typed = {
  /** The exit status, or a sentence that says why the command was given up. */
  readonly exit: number | string
  readonly screen: string[]
}

export const typeAt = (host: Host, text: string, typing: Typing): Promise<Typed> =>
  watch(
    host,
    ['env', `TYPED=${text}`, 'script', '--quiet', '--return', '--command', SHELL, '/dev/null'],
    typing,
  )

/**
 * Runs a script up to its first failure. The script has no terminal, and what it starts in the background runs on.
 * Its own UTS namespace lets it survive a power cut of its host (test/lab/machine.ts).
 */
export const runScript = (host: Host, script: string, limitMs: number): Promise<Typed> =>
  watch(
    host,
    ['unshare', '--uts', 'timeout', `${limitMs / 1_000}`, 'bash', '-ec', `exec </dev/null\n${script}`],
    { limitMs },
  )

async function watch(host: Host, command: string[], { input, isEnough, limitMs }: Typing): Promise<Typed> {
  const terminal = new Terminal({ ...SIZE, convertEol: true, logLevel: 'off' })
  const child = host.spawn(...command)
  const exited = once(child, 'exit').then(() => true)
  const closed = once(child, 'close')
  const endsWithin = (ms: number): Promise<boolean> => Promise.race([exited, sleep(ms, false)])
  const interrupt = async (): Promise<void> => {
    child.stdin.write(CTRL_BRACKET + CTRL_C)
    if (!(await endsWithin(PATIENCE_MS))) child.kill('SIGKILL')
  }
  child.stdin.on('error', () => {}) // The command has just ended.
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data: Buffer) => terminal.write(data))

  const answers = input?.trimEnd().split('\n') ?? []
  let answered = ''
  for (let waitedMs = 0; !(await endsWithin(LOOK_MS)); waitedMs += LOOK_MS) {
    const rows = await rowsOf(terminal)
    const screen = rows.map((row) => row.trimEnd())
    const last = rows.join('\n') === answered ? '' : (rows.at(-1) ?? '')
    if (answers.length > 0 && QUESTION.test(last)) {
      answered = rows.join('\n')
      child.stdin.write(`${answers.shift()}\r`)
    } else if (waitedMs >= PATIENCE_MS && isEnough?.(screen) === true) {
      await interrupt()
      return { exit: child.exitCode === 130 ? 0 : (child.exitCode ?? 'it ignored Ctrl-C'), screen }
    } else if (/\[y\/n\] $/i.test(last)) {
      await interrupt()
      return { exit: 'it asks a question, and its situation has no input', screen }
    } else if (waitedMs > limitMs) {
      await interrupt()
      return { exit: `it did not end within ${limitMs / 1_000} s`, screen }
    }
  }
  // A process in the background may keep the output open.
  await Promise.race([closed, sleep(LOOK_MS)])
  const screen = (await rowsOf(terminal)).map((row) => row.trimEnd())
  return { exit: child.exitCode ?? `it got ${child.signalCode}`, screen }
}

/** Returns the lines of the terminal without the empty ones at the end. A line that the terminal has wrapped is one line. */
async function rowsOf(terminal: Xterm): Promise<string[]> {
  await new Promise<void>((resolve) => terminal.write('\0', resolve))
  const { active } = terminal.buffer
  const rows: string[] = []
  for (let index = 0; index < active.length; index++) {
    const row = active.getLine(index)
    const start = row.isWrapped ? (rows.pop() ?? '') : ''
    rows.push(start + row.translateToString(true))
  }
  return rows.slice(0, rows.findLastIndex((row) => row.trim() !== '') + 1)
}
