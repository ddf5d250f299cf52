/** Runs a helper program in a network namespace, reads its output by lines, and restarts it when it exits. */
import type { ChildProcessWithoutNullStreams } from 'node:child_process'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Namespace } from './namespace.ts'
import type { Program } from './programs.ts'

const RESTART_MS = 2_000

export class Listener {
  readonly #start: () => ChildProcessWithoutNullStreams
  #child: ChildProcessWithoutNullStreams | undefined
  #isStopped = false

  constructor(inside: Namespace, program: Program, args: readonly string[], read: (words: string[]) => void) {
    this.#start = () => {
      const child = inside.spawn(program, args).on('close', () => {
        this.#child = undefined
        // The helper program is restarted, because without it no packet would open a tunnel. The restart fails silently
        // if the network namespace is gone.
        sleep(RESTART_MS, undefined, { ref: false })
          .then(() => this.ensure())
          .catch(() => {})
      })
      child.stderr.resume()
      createInterface(child.stdout).on('line', (line) => read(line.split(' ')))
      return child
    }
  }

  /** Starts the program, unless it is already running. */
  ensure(): void {
    if (!this.#isStopped) this.#child ??= this.#start()
  }

  /** Writes a line to the program. The line is dropped if the program is not reading its input. */
  write(line: string): void {
    if (this.#child?.stdin.writableNeedDrain === false) this.#child.stdin.write(`${line}\n`)
  }

  stop(): void {
    this.#isStopped = true
    this.#child?.kill('SIGKILL')
  }
}
