/**
 * `godwit vm console`: the serial console of a guest, on a terminal or between pipes. On a terminal the session
 * survives a move, a restart and a lost connection, until the person leaves or the VM is shut down.
 */
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { GuestControl, GuestStream } from '../../../protocols/guest/stream.ts'
import { clean } from '../../base/text.ts'
import type { Session } from '../session.ts'
import { openTerminal, type Terminal } from './terminal.ts'
import {
  asFailure,
  askForTicket,
  lastingName,
  lostPeer,
  mayReturn,
  PASSING,
  type Ticket,
  visit,
} from './visit.ts'
import { INTERRUPTED } from '../failures.ts'

/** The key that leaves the console: Ctrl-], as in telnet and virsh. */
const LEAVE = 0x1d
/** Between pipes, the console ends when the guest was silent for so long after the end of the input. */
const SILENCE_MS = 2_000
/** The delay between attempts to reconnect. */
const PAUSE_MS = 1_000
/** How long the console tries to reconnect. A move over a slow link may keep a guest off for minutes. */
const AWAY_MS_MAX = 600_000
/** A viewer who types without having the keyboard is reminded of that at most once in this interval. */
const REMINDER_MS = 5_000

type Exit = 'left' | 'silent' | 'signal' | 'ended' | 'off'

export async function runConsole(session: Session): Promise<number> {
  const ticket = await ticketFor(session, session.word('vm'), session.has('take'))
  const terminal = (session.io.terminal ?? openTerminal)()
  let exit: Exit
  try {
    exit = await new Visitor(session, terminal).stay(ticket)
  } finally {
    terminal.close()
    if (terminal.isTty) session.io.err('\n')
  }
  if (exit === 'off') session.note(`${ticket.vm} was shut down`)
  else if (exit === 'ended') session.note(`${ticket.vm} was shut down, restarted or moved`)
  else if (terminal.isTty) session.note(`left the console of ${ticket.vm}, which goes on`)
  return exit === 'signal' ? INTERRUPTED : 0
}

const ticketFor = (session: Session, name: string, take: boolean): Promise<Ticket> => {
  const watch = session.has('watchOnly')
  return askForTicket(session, 'vm.console', { name, ...(take && { take }), ...(watch && { watch }) })
}

class Visitor {
  readonly #session: Session
  readonly #terminal: Terminal
  readonly #name: Promise<string>
  readonly #exit = Promise.withResolvers<Exit>()
  #stream: GuestStream | undefined
  #heardMs: number
  /** The user who has the console's keyboard, or undefined until the host has reported that. */
  #typist: string | undefined
  #remindedMs = 0
  /** Whether input is paused until the guest has consumed the earlier input. */
  #isBehind = false

  constructor(session: Session, terminal: Terminal) {
    this.#session = session
    this.#terminal = terminal
    this.#name = lastingName(session)
    this.#heardMs = session.io.nowMs()
    // Piped input is paused until the guest is connected. A terminal is always read, so that Ctrl-] works.
    if (!terminal.isTty) terminal.pause()
    terminal.onInput((bytes) => this.#type(bytes))
    terminal.onSignal(() => this.#exit.resolve('signal'))
    terminal.onEnd(() => void this.#untilSilent())
  }

  /**
   * Runs the console until it ends, and reconnects on a terminal.
   * @throws GodwitError if the console cannot be reached.
   */
  async stay(first: Ticket): Promise<Exit> {
    const { io } = this.#session
    let ticket: Ticket | undefined = first
    let failure: GodwitError | undefined
    let lostMs: number | undefined
    for (;;) {
      if (ticket !== undefined) {
        if (this.#terminal.isTty) this.#note(`console of ${ticket.vm} on ${ticket.host}; Ctrl-] leaves`)
        const end = await this.#talk(ticket)
        if (typeof end === 'string') return end
        failure = end
        // The host reports who has the console's keyboard only after a successful connection, so the reconnect timeout
        // starts over.
        if (this.#typist !== undefined) lostMs = undefined
        else if (lostMs === undefined) throw failure
        this.#typist = undefined
      }
      if (failure !== undefined && (!this.#terminal.isTty || !passes(failure))) {
        if (hasEnded(failure) && !this.#isBehind) return 'ended'
        throw failure
      }
      if (await this.#isShutDown()) return 'off'
      if (lostMs === undefined)
        this.#note('[the guest restarts or moves, or the connection is lost: waiting]')
      lostMs ??= io.nowMs()
      if (failure !== undefined && io.nowMs() > lostMs + AWAY_MS_MAX) throw failure
      const exit = await Promise.race([this.#exit.promise, io.sleep(PAUSE_MS)])
      if (exit !== undefined) return exit
      ticket = await this.#askAgain(lostMs)
    }
  }

  /** Runs one connection to the guest. Resolves with the reason to exit, or with the failure that ended the connection. */
  async #talk(ticket: Ticket): Promise<Exit | GodwitError> {
    const closed = Promise.withResolvers<GodwitError | undefined>()
    let stream: GuestStream | undefined
    const opened = visit(this.#session, ticket, {
      data: (bytes) => {
        this.#heardMs = this.#session.io.nowMs()
        this.#terminal.write(bytes, () => stream?.used(bytes.length))
      },
      drained: () => {
        this.#isBehind = false
        this.#heardMs = this.#session.io.nowMs()
        this.#terminal.resume()
      },
      control: (message) => this.#hear(message),
      closed: closed.resolve,
    })
    const begun = await Promise.race([opened.catch(asFailure), this.#exit.promise])
    if (typeof begun === 'string' || begun instanceof GodwitError) return begun
    stream = begun
    this.#stream = stream
    this.#takeInput()
    const end = await Promise.race([this.#exit.promise.catch(asFailure), closed.promise])
    this.#stream = undefined
    stream.close()
    if (this.#terminal.isTty) this.#isBehind = false
    // Input may have been paused by a full flow-control window.
    this.#terminal.resume()
    return end ?? lostPeer(this.#session, ticket)
  }

  /**
   * Resumes reading input once the host is ready. A host of an older release drops input that arrives before it has
   * reported who has the console's keyboard.
   */
  #takeInput(): void {
    const isReady = this.#stream !== undefined && (this.#terminal.isTty || this.#typist !== undefined)
    if (isReady && !this.#isBehind) this.#terminal.resume()
  }

  async #askAgain(lostMs: number): Promise<Ticket | undefined> {
    try {
      return await ticketFor(this.#session, await this.#name, false)
    } catch (error) {
      if (!mayReturn(failureOf(error).code, lostMs, this.#session.io.nowMs())) throw error
      this.#session.close()
      return undefined
    }
  }

  async #isShutDown(): Promise<boolean> {
    const name = await this.#name
    const shown = await this.#session.get('vm.show', { name }, PAUSE_MS).catch(() => undefined)
    return shown?.vm.wanted === 'stopped'
  }

  #type(bytes: Uint8Array): void {
    const leave = this.#terminal.isTty ? bytes.indexOf(LEAVE) : -1
    const typed = Uint8Array.from(leave < 0 ? bytes : bytes.subarray(0, leave))
    const refusal = this.#terminal.isTty ? undefined : this.#whyUnheard()
    if (refusal !== undefined) return this.#exit.reject(new GodwitError(refusal))
    if (this.#stream?.write(typed) === false) {
      this.#isBehind = true
      this.#terminal.pause()
    }
    if (leave >= 0) return this.#exit.resolve('left')
    const nowMs = this.#session.io.nowMs()
    if (this.#typist === undefined || this.#typist === 'you' || nowMs < this.#remindedMs + REMINDER_MS) return
    this.#sayTypist()
  }

  /**
   * Returns why input would not reach the guest, which makes a script fail. A user at a terminal only gets a note, and
   * may take over.
   */
  #whyUnheard(): Failure | undefined {
    if (this.#typist === undefined || this.#typist === 'you' || this.#session.has('watchOnly'))
      return undefined
    const vm = this.#session.word('vm')
    if (this.#typist === '')
      return { code: 'UNSUPPORTED', what: `input for ${vm}, which was started by an older version,` }
    return { code: 'BUSY', vm, by: `${this.#typist}, who types on its console; --take takes it over` }
  }

  /** After the end of the input, waits until the guest is silent, and then ends the console. */
  async #untilSilent(): Promise<void> {
    const { io, timeoutMs } = this.#session
    const endMs = io.nowMs() + timeoutMs
    this.#heardMs = io.nowMs()
    while (io.nowMs() < endMs && (this.#isBehind || io.nowMs() < this.#heardMs + SILENCE_MS))
      await io.sleep(100)
    if (!this.#isBehind) return this.#exit.resolve('silent')
    this.#exit.reject(
      new GodwitError({ code: 'TIMEOUT', what: 'the reading of the input by the guest', afterMs: timeoutMs }),
    )
  }

  #hear(message: GuestControl): void {
    if (message.kind === 'skipped')
      this.#note(`[${humanBytes(message.bytes)} of output left out: the guest writes faster than this link]`)
    if (message.kind !== 'typist') return
    const before = this.#typist
    const now = message.isYou ? 'you' : message.name
    this.#typist = now
    this.#takeInput()
    if (now !== before && (now !== 'you' || before !== undefined)) this.#sayTypist()
  }

  #sayTypist(): void {
    this.#remindedMs = this.#session.io.nowMs()
    const vm = this.#session.word('vm')
    if (this.#typist === 'you') this.#note('[you type now]')
    else if (this.#typist !== '')
      this.#note(`[${this.#typist} types, you watch; to take over: godwit vm console ${vm} --take]`)
    else if (!this.#session.has('watchOnly'))
      this.#note('[this guest was started by an older version: it can be watched only, until its next start]')
  }

  /** Prints a note on a line of its own. A terminal in raw mode needs the carriage return. */
  #note(text: string): void {
    const end = this.#terminal.isTty ? '\r\n' : '\n'
    if (!this.#session.has('quiet')) this.#session.io.err(`${end}${clean(text)}${end}`)
  }
}

const hasEnded = ({ failure }: GodwitError): boolean =>
  failure.code === 'GUEST_UNREACHABLE' && failure.why === 'ended'

/** Whether the guest may become reachable again. */
const passes = ({ failure }: GodwitError): boolean =>
  PASSING.has(failure.code) || (failure.code === 'GUEST_UNREACHABLE' && failure.why !== 'layout')
