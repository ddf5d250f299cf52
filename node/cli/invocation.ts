/** What a command is called with: its arguments, its options, and the terminal. */
import type { Readable } from 'node:stream'
import type { Outcome } from '../../protocols/outcome.ts'
import type { ControlClient } from '../endpoints/control/client.ts'
import type { Terminal } from './guest/terminal.ts'

export type Words = Readonly<Record<string, string | undefined>>
export type Values = Readonly<Record<string, string | boolean | readonly string[] | undefined>>

/** Everything outside the program that a command uses. main.ts provides it; tests replace it. */
export type Io = {
  out(text: string): void
  err(text: string): void
  /** Reads all of standard input, or returns undefined if it is longer than `bytesMax`. */
  readAll(bytesMax: number): Promise<Uint8Array | undefined>
  readLine(): Promise<string>
  readonly stdinTty: boolean
  readonly stdoutTty: boolean
  readonly stderrTty: boolean
  readonly columns: number
  readonly env: Readonly<Record<string, string | undefined>>
  readonly cwd: string
  nowMs(): number
  sleep(ms: number): Promise<void>
  /** Calls `run` at each Ctrl-C, until the returned function is called. */
  onInterrupt(run: () => void): () => void
  /** Whether this program is the client for laptops. The client has no local peer, and sends commands through a login. */
  readonly isClient?: boolean
  /** Replaces this process's terminal for the console of a guest. */
  readonly terminal?: () => Terminal
  /** Replaces this process's standard input for an image. */
  readonly input?: { readonly bytes: number; readonly parts: AsyncIterable<Uint8Array> }
  /** Set for the commands of the web console. A word that could name an image or a file then never means the file. */
  readonly namesNoFiles?: true
  /** Replaces this process's streams for binary output. */
  readonly bytes?: (stream: 'out' | 'err', bytes: Uint8Array) => void
  /** Takes a file in place of standard output, for the browser of the web console. Resolves once all of it is read. */
  readonly download?: (name: string, content: Readable) => Promise<void>
  /** Connects to a simulated peer instead of the control socket. */
  readonly connect?: () => Outcome<ControlClient>
  /** Replaces the source of random 32-byte keys, so that a simulation is deterministic. */
  readonly newKey?: () => Buffer
  /** Replaces the file system for the secrets that a command writes, so that a simulation leaves no files. */
  readonly privateFiles?: PrivateFiles
  /**
   * Lets only its owner read the file to which a stream is redirected. A command calls it before it prints a secret, and
   * before it creates one, because it may throw.
   */
  readonly keepPrivate?: (stream: 'out' | 'err') => void
  /** Resolves when nobody reads standard output any more. */
  readonly outputClosed?: () => Promise<void>
  /** Resolves with the name of the signal that stops this process. */
  stopped(): Promise<string>
}

export type PrivateFiles = {
  /** The name of the machine that has the files. */
  readonly machine: string
  write(path: string, text: string): Promise<void>
  read(path: string): Promise<string | undefined>
  remove(path: string): void
  /** Whether two paths lead to one file. */
  isSame(one: string, other: string): boolean
}

/** The values that `--output` accepts. */
export const FORMATS = ['table', 'wide', 'json', 'jsonl', 'yaml', 'csv', 'name'] as const
