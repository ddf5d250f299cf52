/** A program in a namespace whose lines this peer reads. */
import type { ChildProcessWithoutNullStreams } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { Namespace } from './namespace.ts'
import type { Program } from './programs.ts'

export class Listener {
  readonly #start: () => ChildProcessWithoutNullStreams
  #child: ChildProcessWithoutNullStreams | undefined

  constructor(inside: Namespace, program: Program, args: readonly string[], read: (words: string[]) => void) {
    this.#start = () => {
      const child = inside.spawn(program, args).on('close', () => (this.#child = undefined))
      child.stderr.resume()
      createInterface(child.stdout).on('line', (line) => read(line.split(' ')))
      return child
    }
  }

  /** Starts it, unless it runs. */
  ensure(): void {
    this.#child ??= this.#start()
  }

  /** Dropped while the program does not read. */
  write(line: string): void {
    if (this.#child?.stdin.writableNeedDrain === false) this.#child.stdin.write(`${line}\n`)
  }

  stop(): void {
    this.#child?.kill('SIGKILL')
  }
}
