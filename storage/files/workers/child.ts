/**
 * A child process that takes calls and makes calls (thread-calls.ts): `Child` is the parent's end, and `serveParent` is
 * the child's end. Unlike a thread, a child process has its own pool of threads for files, can be killed while it hangs
 * in the kernel, and returns all of its memory.
 *
 * Invariant: the child does not outlive its peer, which holds the lock of the data folder.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { extname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { giveBack } from '../../../protocols/buffers.ts'
import { closingOthers } from '../../../protocols/descriptors.ts'
import { compiledCode } from './compiled-code.ts'
import { type Handlers, type Message, ThreadCalls } from './thread-calls.ts'

type ChildOptions = {
  /** The child's source file. An installed package has the compiled file in its place. */
  readonly file: URL
  readonly args?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** The handlers for calls from the child. */
  readonly handlers?: Handlers
  /** Builds the error with which open calls fail when the process ends. */
  readonly errorOf: (why: string) => Error
  /** The child is asked to exit after this long without an open call. */
  readonly idleMs: number
}

/**
 * The parent's handle on a child process. It keeps the parent's event loop alive only while a call to the child is
 * open.
 */
export class Child {
  readonly calls: ThreadCalls
  /** Resolves when the child has exited, with whether its exit status was 0. */
  readonly exited: Promise<boolean>
  /** Whether the child is exiting, and so takes no more calls. */
  isEnding = false
  readonly #process: ChildProcess

  constructor({ args = [], env, errorOf, file, handlers = {}, idleMs }: ChildOptions) {
    const program = fileURLToPath(file.href.replace(/\.ts$/, extname(import.meta.filename)))
    const child: ChildProcess = spawn(
      ...closingOthers(process.execPath, ['--max-semi-space-size=2', program, ...args], {
        env: { ...process.env, ...compiledCode(), ...env },
        serialization: 'advanced',
        stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
        // The child is detached so that Ctrl-C reaches only the peer, which then shuts its children down cleanly.
        detached: true,
      }),
    )
    this.#process = child
    let idle: NodeJS.Timeout | undefined
    const waits = (isWaiting: boolean): void => {
      clearTimeout(idle)
      if (!isWaiting) idle = setTimeout(() => this.retire(), idleMs).unref()
      for (const handle of [child, child.channel]) handle?.[isWaiting ? 'ref' : 'unref']()
    }
    // Send errors are ignored, because a call that cannot be sent fails anyway when the process exits.
    const send = (message: Message, transfer: readonly ArrayBuffer[]): void => {
      if (child.connected) child.send(message, () => {})
      // A message is copied when it is sent, so the buffers that a thread would have taken over can be used again.
      for (const buffer of transfer) giveBack(new Uint8Array(buffer))
    }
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

  /** Returns whether the child's main thread is stopped, or in uninterruptible sleep, at this moment. */
  isHeld(): boolean {
    try {
      return /\) [DTt] [^)]*$/.test(readFileSync(`/proc/${this.#process.pid}/stat`, 'latin1'))
    } catch {
      return false
    }
  }

  /** Asks the child to exit by calling its handler `exit`, which finishes the work in progress. */
  retire(): void {
    this.isEnding = true
    this.calls.call('exit', undefined).catch(() => {})
  }

  /**
   * Kills the child, and fails open calls with `why` at once. A process that hangs in the kernel may exit much later,
   * and is not waited for.
   */
  kill(why: Error): void {
    this.isEnding = true
    this.calls.end(why)
    this.#process.kill('SIGKILL')
    for (const handle of [this.#process, this.#process.channel]) handle?.unref()
  }
}

/** Serves the parent's calls in the child process. `title` is the process name that `ps` shows. */
export function serveParent(title: string, handlers: Handlers): ThreadCalls {
  // The empty callback keeps a send to a dead peer from becoming an uncaught error.
  const send = (message: Message): void => void process.send?.(message, undefined, {}, () => {})
  const calls = new ThreadCalls({ send }, handlers)
  process.title = title
  const die = (): void => void process.kill(process.pid, 'SIGKILL')
  if (!process.connected) die()
  process.on('disconnect', die)
  process.on('message', (message: Message) => calls.receive(message))
  // SIGTERM is ignored, so that a signal to all processes of the service does not end the child before its peer asks it
  // to exit.
  process.on('SIGTERM', () => {})
  return calls
}
