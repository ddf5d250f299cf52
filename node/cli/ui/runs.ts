/**
 * Runs one command for the web page of `godwit ui`, with a WebSocket as its terminal. Text frames carry the messages of
 * page/actions.ts, and binary frames a console or a screen. The page names a row of the table of actions, and cannot
 * type other commands or flags.
 */
import type { WebSocket } from 'ws'
import type { Terminal } from '../guest/terminal.ts'
import type { Io } from '../invocation.ts'
import { runCli } from '../program.ts'
import type { Session } from '../session.ts'
import { type Order, type Report, wordsOf } from './page/actions.ts'

/** The suffix by which a question is recognised in a command's output (../input/confirmation.ts). */
const PROMPT = ' [y/N] '
/** The options of `godwit ui` that its commands inherit, with the environment variable that passes each on. */
const INHERITED = {
  socket: 'GODWIT_SOCKET',
  dataDir: 'GODWIT_DATA_DIR',
  config: 'GODWIT_CONFIG',
  signWith: 'GODWIT_SIGN_WITH',
}

export async function runOrder(session: Session, socket: WebSocket, order: Order): Promise<void> {
  socket.on('error', () => {})
  const report = (message: Report): void => socket.send(JSON.stringify(message))
  const words = wordsOf(order)
  if (typeof words === 'string') report({ kind: 'err', text: `${words}\n` })
  const code = typeof words === 'string' ? 2 : await runCli(words, ioOf(session, socket, report))
  report({ kind: 'exit', code })
  socket.close()
}

function ioOf(session: Session, socket: WebSocket, report: (message: Report) => void): Io {
  const closed = new Promise<string>((resolve) => socket.once('close', () => resolve('SIGHUP')))
  const interrupts = new Set<() => void>()
  const interrupt = (): void => interrupts.forEach((run) => run())
  // Cancel simulates Ctrl-C twice, because only the second Ctrl-C cancels a job.
  const cancel = (): void => [1, 2].forEach(interrupt)
  let isCancelled = false
  let answer = Promise.withResolvers<string>()
  socket.on('message', (data: Buffer, isBinary) => {
    if (isBinary) return
    if (data.toString() !== 'cancel') return answer.resolve(data.toString())
    isCancelled = interrupts.size === 0
    cancel()
  })
  // A closed socket counts as a single Ctrl-C, which ends the command and lets its job continue.
  void closed.then(interrupt)
  const given = Object.entries(INHERITED).map(([option, name]) => [
    name,
    session.text(option) ?? session.io.env[name],
  ])
  return {
    ...session.io,
    out: (text) => report({ kind: 'out', text }),
    err: (text) =>
      report(
        text.endsWith(PROMPT)
          ? { kind: 'question', text: text.slice(0, -PROMPT.length) }
          : { kind: 'err', text },
      ),
    readAll: () => Promise.resolve(new Uint8Array()),
    readLine() {
      answer = Promise.withResolvers()
      return Promise.race([answer.promise, closed.then(() => 'no')])
    },
    stdinTty: true,
    stdoutTty: true,
    stderrTty: true,
    columns: 200,
    env: { ...session.io.env, ...(Object.fromEntries(given) as Io['env']), NO_COLOR: '1' },
    onInterrupt(run) {
      interrupts.add(run)
      if (socket.readyState === socket.CLOSED) queueMicrotask(run)
      // Cancel was pressed before the command had started its job, so it is delivered here.
      else if (isCancelled) queueMicrotask(cancel)
      isCancelled = false
      return () => interrupts.delete(run)
    },
    terminal: () => terminalOf(socket, closed),
    stopped: () => closed,
  }
}

const terminalOf = (socket: WebSocket, closed: Promise<string>): Terminal => ({
  isTty: true,
  onInput: (handler) => void socket.on('message', (data: Buffer, isBinary) => isBinary && handler(data)),
  onEnd: () => {},
  pause: () => socket.pause(),
  resume: () => socket.resume(),
  write: (bytes, written) => socket.send(Uint8Array.from(bytes), () => written()),
  onSignal: (handler) => void closed.then(handler),
  close: () => socket.resume(),
})
