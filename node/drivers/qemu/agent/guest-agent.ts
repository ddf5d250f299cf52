/**
 * A client of the QEMU guest agent, on the guest's agent socket. Answers carry no id and come in order, so commands take turns. The
 * agent may be in the middle of an answer for an earlier client, so each connection begins with `guest-sync-delimited`.
 *
 * Invariant: a connection stays open while the agent may still answer on it. An agent that cannot deliver an answer repeats the write
 * until a client connects: it takes a whole CPU of the guest, and ignores SIGTERM, which delays the guest's shutdown by 90 s. QEMU serves
 * one client at a time, so each guest has one GuestAgent (guest.ts).
 */
import { randomInt } from 'node:crypto'
import { connect, type Socket } from 'node:net'
import { GodwitError } from '../../../../protocols/errors.ts'
import { qemuFailure } from '../../common/failures.ts'
import { readLines } from '../../common/sockets.ts'
import { idle, turns } from '../../common/waits.ts'

/**
 * The longest answer from the agent. The agent truncates a command's stdout and stderr at 16 MiB each, and encodes both
 * in base64.
 */
const LINE_BYTES_MAX = 48 * 1024 * 1024
/**
 * The timeout for the agent's first answer. An agent normally answers within a few ms, but may need seconds in a busy
 * guest on TCG.
 */
const SYNC_MS = 5_000
/** The timeout for a command once the agent has responded. On TCG the agent takes 10 s to encode 16 MiB of output. */
const ANSWER_MS = 60_000
/** The idle time after which the connection is closed, because QEMU serves only one client at a time. */
const IDLE_MS = 2_000
/**
 * The time from the first byte of a guest agent's late answer until its connection is closed. It allows for an answer
 * to an earlier client that comes first.
 */
const LATE_MS = 10_000

type Connection = { readonly socket: Socket; next(timeoutMs: number): Promise<Record<string, unknown>> }

export class GuestAgent {
  readonly #path: string
  readonly #vm: string
  #connection: Connection | undefined
  /**
   * The connection of a command that has timed out, kept open for the late answer. The next command's connection
   * replaces it.
   */
  #late: Socket | undefined
  readonly #inTurn = turns()
  #idle: NodeJS.Timeout | undefined

  /** @param vm The name of the guest, for error messages. */
  constructor(path: string, vm: string) {
    this.#path = path
    this.#vm = vm
  }

  /**
   * Sends a command to the agent. Rejects with GUEST_UNREACHABLE if no agent answers, and with HYPERVISOR if the agent
   * returns an error.
   *
   * @param syncMs The timeout for the agent's first answer.
   */
  execute(command: string, args: object = {}, syncMs = SYNC_MS): Promise<unknown> {
    return this.#inTurn(() => this.#execute(command, args, syncMs))
  }

  /**
   * Runs `work` while all other commands wait. The socket is released after each command of `work`, because another
   * process may have to step in.
   */
  alone<T>(work: (agent: Pick<GuestAgent, 'execute'>) => Promise<T>): Promise<T> {
    const execute = (command: string): Promise<unknown> =>
      this.#execute(command, {}, SYNC_MS).finally(() => this.#hangUp())
    return this.#inTurn(() => work({ execute }))
  }

  async #execute(command: string, args: object, syncMs: number): Promise<unknown> {
    clearTimeout(this.#idle)
    try {
      this.#connection ??= await this.#connect(syncMs)
      this.#connection.socket.write(`${JSON.stringify({ execute: command, arguments: args })}\n`)
      const answer = await this.#connection.next(ANSWER_MS)
      const { desc } = (answer['error'] ?? {}) as { desc?: unknown }
      if (typeof desc !== 'string') return answer['return']
      // Some distributions, among them RHEL, ship the agent with commands disabled.
      if (/has been disabled|not allowed/.test(desc)) throw this.#unreachable('blocked')
      throw qemuFailure(this.#vm, desc)
    } finally {
      this.#idle = setTimeout(() => this.#hangUp(), IDLE_MS).unref()
    }
  }

  /** Connects in the background to drain an answer that the agent may still owe from before the peer's restart. */
  collectAnswer(): void {
    this.execute('guest-ping', {}, 0).catch(() => {})
  }

  close(): void {
    this.#late?.destroy()
    this.#hangUp()
  }

  #hangUp(): void {
    clearTimeout(this.#idle)
    this.#connection?.socket.destroy()
    this.#connection = undefined
  }

  async #connect(syncMs: number): Promise<Connection> {
    this.#late?.destroy()
    const connection = this.#open()
    // The id is random, because the agent may still owe the answer to a sync of an earlier process.
    const id = randomInt(1, 2 ** 48)
    const sync = JSON.stringify({ execute: 'guest-sync-delimited', arguments: { id } })
    // 0xff makes the agent drop what it has of an unfinished command.
    connection.socket.write(Buffer.concat([Buffer.of(0xff), Buffer.from(`${sync}\n`)]))
    const endMs = performance.now() + syncMs
    // Answers to earlier clients may come first.
    while ((await connection.next(Math.max(1, endMs - performance.now())))['return'] !== id);
    return connection
  }

  #open(): Connection {
    const socket = connect(this.#path)
    const lines: string[] = []
    let heardMs = 0
    let wait = new AbortController()
    socket.on('data', () => (heardMs = performance.now()))
    readLines(socket, LINE_BYTES_MAX, (line) => {
      lines.push(line)
      wait.abort()
    })
    socket.on('error', () => {})
    socket.on('close', () => {
      if (this.#connection?.socket === socket) this.#connection = undefined
      wait.abort()
    })
    const next = async (timeoutMs: number): Promise<Record<string, unknown>> => {
      const askedMs = performance.now()
      while (lines.length === 0) {
        // The timeout restarts whenever data arrives, so that a long answer does not time out.
        const leftMs = Math.max(askedMs, heardMs) + timeoutMs - performance.now()
        if (socket.destroyed || leftMs <= 0) {
          this.#awaitLateAnswer(socket)
          throw this.#unreachable('silent')
        }
        wait = new AbortController()
        await idle(leftMs, wait.signal)
      }
      return parse(lines.shift() ?? '')
    }
    return { socket, next }
  }

  /** Keeps a connection open after a timeout, so that the late answer is read and discarded. */
  #awaitLateAnswer(socket: Socket): void {
    this.#connection = undefined
    this.#late = socket.unref()
    socket.removeAllListeners('data')
    socket.once('data', () => setTimeout(() => socket.destroy(), LATE_MS).unref())
  }

  #unreachable(why: string): GodwitError {
    return new GodwitError({ code: 'GUEST_UNREACHABLE', vm: this.#vm, what: 'agent', why })
  }
}

/**
 * Parses an answer from its first `{`, because an answer to `guest-sync-delimited` begins with the byte 0xff, which is
 * not UTF-8.
 */
function parse(line: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(line.slice(Math.max(0, line.indexOf('{'))))
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {}
  } catch {
    return {}
  }
}
