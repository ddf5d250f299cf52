/**
 * Runs commands for the console's page, with WebSockets as their terminal. Text frames carry the messages of
 * model/messages.ts, and binary frames a guest's console, its screen, or an upload.
 *
 *   check the orders ─▶ run each command ⇄ wait for an answer ─▶ exit
 */
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import type { WebSocket } from 'ws'
import { envelopeOf, INTERRUPTED, printError } from '../cli/failures.ts'
import type { Terminal } from '../cli/guest/terminal.ts'
import type { Io } from '../cli/invocation.ts'
import { runCli } from '../cli/program.ts'
import type { Session } from '../cli/session.ts'
import { Download } from './download.ts'
import { FORMS } from './forms.ts'
import { checkOrder } from './guards.ts'
import { NEW_RUN, type RunRequest, type RunState } from './model/messages.ts'
import { wordsOf } from './model/orders.ts'
import { uploadFrom } from './upload.ts'

/** The suffix by which a question is recognised in a command's output (../cli/input/confirmation.ts). */
const PROMPT = ' [y/N] '
/** The escape sequence with which a command erases its progress line before redrawing it. */
const ERASE = '\r\u001b[K'
/** A question counts as declined after this time, because the name in it may come to mean another VM. */
const QUESTION_MS = 10 * 60_000
/** A run keeps this many characters from the end of its output. */
const TEXT_LENGTH_MAX = 64 * 1024
/** The options of `godwit ui` that its commands inherit, with the environment variable that passes each on. */
const INHERITED = {
  socket: 'GODWIT_SOCKET',
  dataDir: 'GODWIT_DATA_DIR',
  config: 'GODWIT_CONFIG',
  signWith: 'GODWIT_SIGN_WITH',
}
const FLAGS: Readonly<Record<RunRequest['purpose'], readonly string[]>> = {
  task: [],
  viewer: [],
  preview: ['--dry-run'],
  check: ['--dry-run', '--json'],
}

export class Run {
  readonly download = new Download((hasDownload) => this.#update({ hasDownload }))
  readonly #session: Session
  readonly #request: RunRequest
  readonly #sockets = new Set<WebSocket>()
  readonly #interrupts = new Set<() => void>()
  readonly #hungUp = Promise.withResolvers<string>()
  #answer = Promise.withResolvers<string>()
  /** How often Ctrl-C counts as pressed. The first press ends a command, and the second also cancels its job. */
  #presses = 0
  #state: RunState

  constructor(session: Session, id: number, request: RunRequest) {
    this.#session = session
    this.#request = request
    const lines = request.orders.map((order) => [...wordsOf(FORMS, order), ...FLAGS[request.purpose]])
    this.#state = { ...NEW_RUN, id, lines }
  }

  get hasEnded(): boolean {
    return this.#state.exit !== null
  }

  get isTask(): boolean {
    return this.#request.purpose === 'task'
  }

  async start(socket: WebSocket): Promise<void> {
    this.watch(socket)
    if (!this.isTask) socket.once('close', () => this.hangUp())
    const io = this.#ioOf(socket)
    let exit = 0
    try {
      for (const order of this.#request.orders) await checkOrder(this.#session, order)
      for (const [at, words] of this.#state.lines.entries()) {
        if (at > 0 && this.#presses > 0) exit ||= INTERRUPTED
        if (exit === 0) exit = await runCli(words, io)
        else io.err(`This command was not run: godwit ${words.join(' ')}\n`)
      }
    } catch (error) {
      const failure = envelopeOf(error, '')
      io.err(printError(failure, this.#request.purpose === 'check'))
      exit = failure.exit
    }
    this.#update({ exit, question: '', canCancel: false })
  }

  /** Sends the state of the run to a page, now and after each change, and takes the page's answers. */
  watch(socket: WebSocket): void {
    this.#sockets.add(socket)
    socket.once('close', () => this.#sockets.delete(socket))
    socket.on('message', (data: Buffer, isBinary) => {
      if (isBinary) return
      if (data.toString() === 'cancel') this.#interrupt(2)
      else this.#answer.resolve(data.toString())
    })
    this.#update({})
  }

  /** Ends the command as a closed terminal would. A job that the command has started goes on. */
  hangUp(): void {
    this.#hungUp.resolve('SIGHUP')
    if (this.#presses === 0) this.#interrupt(1)
  }

  #interrupt(presses: number): void {
    this.#presses = presses
    for (let press = 0; press < presses; press++) this.#interrupts.forEach((handler) => handler())
  }

  #update(change: Partial<RunState>): void {
    this.#state = { ...this.#state, ...change }
    for (const socket of this.#sockets) {
      socket.send(JSON.stringify(this.#state))
      if (this.hasEnded) socket.close()
    }
  }

  async #readAnswer(): Promise<string> {
    this.#answer = Promise.withResolvers()
    const timer = setTimeout(this.#answer.resolve, QUESTION_MS, 'no')
    const answer = await Promise.race([this.#answer.promise, this.#hungUp.promise.then(() => 'no')])
    clearTimeout(timer)
    this.#update({ question: '' })
    return answer
  }

  #print(more: string): void {
    const parts = (this.#state.text + more).split(ERASE)
    const text = parts.reduce((before, part) => before.slice(0, before.lastIndexOf('\n') + 1) + part)
    this.#update({ text: text.slice(-TEXT_LENGTH_MAX) })
  }

  #ioOf(socket: WebSocket): Io {
    const session = this.#session
    const { purpose, uploadBytes } = this.#request
    const hungUp = this.#hungUp.promise
    const isForPerson = purpose !== 'check'
    const input =
      uploadBytes === undefined
        ? undefined
        : uploadFrom(socket, uploadBytes, (receivedBytes) => this.#update({ receivedBytes }))
    const given = Object.entries(INHERITED).map(([option, name]) => [
      name,
      session.text(option) ?? session.io.env[name],
    ])
    return {
      ...session.io,
      out: (text) => (isForPerson ? this.#print(text) : this.#update({ json: this.#state.json + text })),
      err: (text) =>
        text.endsWith(PROMPT) ? this.#update({ question: text.slice(0, -PROMPT.length) }) : this.#print(text),
      bytes: (_, bytes) => this.#print(Buffer.from(bytes).toString()),
      download: (name, content) => this.download.offer(name, content),
      readAll: async (bytesMax) =>
        input && input.bytes > bytesMax ? undefined : buffer(input?.parts ?? Readable.from([])),
      readLine: () => this.#readAnswer(),
      ...(input && { input }),
      namesNoFiles: true,
      stdinTty: true,
      stdoutTty: isForPerson,
      stderrTty: isForPerson,
      columns: 200,
      env: { ...session.io.env, ...(Object.fromEntries(given) as Io['env']), NO_COLOR: '1' },
      onInterrupt: (handler) => {
        this.#interrupts.add(handler)
        this.#update({ canCancel: true })
        // A press that came before the command had started its job is delivered here.
        for (let press = 0; press < this.#presses; press++) queueMicrotask(handler)
        return () => {
          this.#interrupts.delete(handler)
          this.#update({ canCancel: this.#interrupts.size > 0 })
        }
      },
      terminal: () => terminalOf(socket, hungUp),
      stopped: () => hungUp,
    }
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
