/**
 * A child process that takes calls and makes calls (thread-calls.ts): `Child` is the end that starts it, `serveParent` the other one.
 * Unlike a thread it has its own pool of threads for files, can be killed while it hangs in the kernel, and returns all of its memory.
 *
 * Invariant: it does not outlive its peer, which holds the lock of the data folder.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { extname } from 'node:path'
import { compiledCode } from './compiled-code.ts'
import { type Handlers, type Message, ThreadCalls } from './thread-calls.ts'

type Terms = {
  /** Its source file. A package has the compiled one in its place. */
  readonly file: URL
  readonly args?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** Answer the calls of the child. */
  readonly handlers?: Handlers
  /** What open calls fail with when the process ends. */
  readonly errorOf: (why: string) => Error
  /** It is asked to exit after this long without an open call. */
  readonly idleMs: number
}

/** It keeps its parent alive only while a call to it is open. */
export class Child {
  readonly calls: ThreadCalls
  /** Whether it has ended in order. */
  readonly exited: Promise<boolean>
  /** It takes no more calls. */
  isEnding = false
  readonly #process: ChildProcess

  constructor({ args = [], env, errorOf, file, handlers = {}, idleMs }: Terms) {
    const child = fork(new URL(file.href.replace(/\.ts$/, extname(import.meta.filename))), args, {
      execArgv: ['--max-semi-space-size=2'],
      env: { ...process.env, ...compiledCode(), ...env },
      serialization: 'advanced',
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      // Ctrl-C is for the peer, which then ends its children in order.
      detached: true,
    })
    this.#process = child
    let idle: NodeJS.Timeout | undefined
    const waits = (isWaiting: boolean): void => {
      clearTimeout(idle)
      if (!isWaiting) idle = setTimeout(() => this.retire(), idleMs).unref()
      for (const handle of [child, child.channel]) handle?.[isWaiting ? 'ref' : 'unref']()
    }
    // A call that cannot be sent fails when the process has ended.
    const send = (message: Message): void => void (child.connected && child.send(message, () => {}))
    this.calls = new ThreadCalls({ send, waits }, handlers)
    child.on('message', (message: Message) => this.calls.receive(message))
    this.exited = new Promise<string>((resolve) => {
      child.on('error', (error) => resolve(error.message))
      child.on('exit', (code, signal) => resolve(signal ?? `exit status ${code}`))
    }).then((why) => {
      clearTimeout(idle)
      this.isEnding = true
      this.calls.end(errorOf(why))
      return child.exitCode === 0
    })
  }

  /** Whether its main thread is stopped, or waits in the kernel, at this moment. */
  isHeld(): boolean {
    try {
      return /\) [DTt] [^)]*$/.test(readFileSync(`/proc/${this.#process.pid}/stat`, 'latin1'))
    } catch {
      return false
    }
  }

  /** Calls its handler `exit`, which finishes what is in progress. */
  retire(): void {
    this.isEnding = true
    this.calls.call('exit', undefined).catch(() => {})
  }

  /** Open calls fail with `why` at once. A process that hangs in the kernel may exit much later, and is not waited for. */
  kill(why: Error): void {
    this.isEnding = true
    this.calls.end(why)
    this.#process.kill('SIGKILL')
    for (const handle of [this.#process, this.#process.channel]) handle?.unref()
  }
}

/** In the child: answers calls. `title` is what `ps` shows. */
export function serveParent(title: string, handlers: Handlers): ThreadCalls {
  // With a callback, a send to a peer that has died is no uncaught error.
  const send = (message: Message): void => void process.send?.(message, undefined, {}, () => {})
  const calls = new ThreadCalls({ send }, handlers)
  process.title = title
  const die = (): void => void process.kill(process.pid, 'SIGKILL')
  if (!process.connected) die()
  process.on('disconnect', die)
  process.on('message', (message: Message) => calls.receive(message))
  // A signal for all processes of a service must not end it before its peer has asked it to.
  process.on('SIGTERM', () => {})
  return calls
}
