/**
 * Runs guestfish, the shell of libguestfs, and sends it one command at a time. guestfish exits at the first command
 * that fails, unless that command begins with `-`.
 */
import { randomUUID } from 'node:crypto'
import { type Failure, GodwitError } from '../../../protocols/errors.ts'
import { refuseIf } from '../../../protocols/outcome.ts'
import { programsOf, spawnTool } from '../common/tools.ts'
import { turns, within } from '../common/waits.ts'

const GUESTFISH = { tool: 'guestfish', package: 'guestfish' } as const

/**
 * The timeout of a command, and the longest silence of one whose output is streamed. The first start of guestfish builds
 * its appliance VM, which takes minutes on a small host without KVM.
 */
const COMMAND_MS = 600_000
/** The largest output of one command, which is enough to list a directory with a million files. */
const ANSWER_BYTES_MAX = 64 * 1024 ** 2
/** guestfish would read the rest of a longer line as another command. */
const LINE_LENGTH_MAX = 8_190

export const hasGuestfish = (): boolean => programsOf(GUESTFISH.tool).length > 0

export const whyNoGuestfish = (): Failure | undefined =>
  hasGuestfish() ? undefined : { code: 'TOOL_MISSING', ...GUESTFISH }

/**
 * Quotes one argument for guestfish. Each byte is hex-escaped, so no name can be read as a command, an option or a
 * pipe.
 */
export const quoted = (text: string | Buffer): string =>
  `"${Buffer.from(text).toString('hex').replaceAll(/../g, '\\x$&')}"`

export class Guestfish {
  readonly #process: ReturnType<typeof spawnTool>
  readonly #output: AsyncIterator<Buffer>
  readonly #exited: Promise<number | null>
  readonly #inTurn = turns()
  /** The delimiter that is echoed after each command's output. It is random, so no file can contain it. */
  readonly #end = randomUUID()

  /**
   * Starts guestfish.
   * @throws GodwitError TOOL_MISSING
   */
  constructor(signal: AbortSignal) {
    refuseIf(whyNoGuestfish())
    this.#process = spawnTool(GUESTFISH.tool, ['--no-progress-bars', '--no-sync'], { signal, cwd: '/' })
    const { child } = this.#process
    this.#output = child.stdout[Symbol.asyncIterator]()
    this.#exited = new Promise((resolve) => void child.on('exit', resolve).on('error', () => resolve(null)))
  }

  get hasEnded(): boolean {
    const { exitCode, signalCode } = this.#process.child
    return exitCode !== null || signalCode !== null
  }

  /** Runs a command and streams its output, as fast as `write` accepts it. */
  stream(command: string, write: (bytes: Uint8Array) => Promise<void> | void): Promise<void> {
    return this.#inTurn(async () => {
      this.#process.child.stdin.write(`${checked(command)}\necho ${this.#end}\n`)
      const end = Buffer.from(`${this.#end}\n`)
      // The last bytes are held back, because they may be the delimiter or its beginning.
      for (let tail = Buffer.alloc(0); !tail.equals(end);) {
        const part = (await within('libguestfs', COMMAND_MS, () => this.#next())) ?? (await this.#fail())
        const unsent = Buffer.concat([tail, part])
        tail = unsent.subarray(-end.length)
        if (unsent.length > tail.length) await write(unsent.subarray(0, -end.length))
      }
    })
  }

  /** Runs a command and returns its output. */
  async bytes(command: string): Promise<Buffer> {
    const parts: Uint8Array[] = []
    let bytes = 0
    const keep = (part: Uint8Array): void => {
      parts.push(part)
      if ((bytes += part.length) > ANSWER_BYTES_MAX) throw failure('its answer is too long')
    }
    await within('libguestfs', COMMAND_MS, () => this.stream(command, keep))
    return Buffer.concat(parts)
  }

  async run(...commands: string[]): Promise<void> {
    await this.bytes(commands.join('\n'))
  }

  /** The lines have one character for each byte, because a guest's names need not be UTF-8. */
  async lines(command: string): Promise<string[]> {
    return (await this.bytes(command)).toString('latin1').split('\n').slice(0, -1)
  }

  async holds(command: string): Promise<boolean> {
    return (await this.lines(command))[0] === 'true'
  }

  /** Runs a command and parses each output line as `key: value`. */
  async pairs(command: string): Promise<[string, string][]> {
    return (await this.lines(command)).map((line) => {
      const at = line.indexOf(': ')
      return [line.slice(0, at), line.slice(at + 2)]
    })
  }

  /** Kills guestfish. Its appliance VM is then ended by a process that watches guestfish. */
  async close(): Promise<void> {
    const { child } = this.#process
    child.kill('SIGKILL')
    child.stdout.destroy()
    await this.#exited
  }

  async #next(): Promise<Buffer | undefined> {
    const { done, value } = await this.#output.next()
    return done ? undefined : value
  }

  async #fail(): Promise<never> {
    const errors = (await this.#process.stderr).split('\n').filter((line) => line.includes('error:'))
    throw failure(errors.at(-1)?.replace('libguestfs: error: ', '').slice(0, 300) ?? 'it has ended')
  }
}

function checked(commands: string): string {
  if (commands.split('\n').some((line) => line.length > LINE_LENGTH_MAX)) throw failure('a path is too long')
  return commands
}

const failure = (why: string): GodwitError => new GodwitError({ code: 'FILES_UNREADABLE', why })
