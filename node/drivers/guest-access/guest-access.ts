/**
 * Gives operators at any peer of the mesh access to the guests of this host. The operator's peer requests a ticket
 * through the ordinary API (node/features/vms/access.ts), so the usual permissions and journal apply. With the ticket
 * it opens a channel to the guest's host.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import { encodeFailure } from '../../../protocols/failure.ts'
import { guestFrame, PROTOCOL } from '../../../protocols/guest/messages.ts'
import { GuestStream } from '../../../protocols/guest/stream.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import {
  EXEC_INPUT_BYTES_MAX,
  GUEST_CHANNELS_MAX,
  GUEST_TICKET_MS,
  GUEST_TICKETS_MAX,
} from '../../../protocols/limits.ts'
import { type Done, ok } from '../../../protocols/outcome.ts'
import type { Channel, Transport } from '../../../protocols/transport.ts'
import type { Events } from '../../base/events/event-log.ts'
import type { Guest } from './addresses.ts'
import { tryChecks } from './checks.ts'
import { ConsoleHub, endWith, type Watcher } from './console-hub.ts'
import type { GuestPort, GuestSocket, GuestVm, Wire } from '../guest-port.ts'
import type { Reading } from '../point-files.ts'
import { forward, joinSocket } from './forward.ts'
import { localChannels } from './local-channel.ts'
import type { MovedLogs } from './moved-logs.ts'
import { isCommand } from '../../vm/check-text.ts'
import { guardWith, type ReportBug } from '../../base/events/stream-guards.ts'

/** The access to a guest that a ticket grants. */
export type Visit = {
  readonly vm: GuestVm
  /** The operator's user name, as the CLI reports it. */
  readonly by: string
  /** Returns a peer's `site/name`, for messages. */
  readonly nameOf: (peer: PeerId) => string
} & (
  | { readonly kind: 'console'; readonly mayType: boolean; readonly takes: boolean }
  | { readonly kind: 'screen' }
  | { readonly kind: 'forward'; readonly spec: Guest['spec']; readonly port: number }
  | {
      readonly kind: 'exec'
      readonly path: string
      readonly args: readonly string[]
      readonly sidecar?: string | undefined
    }
  | { readonly kind: 'copy'; readonly does: string; readonly open: (done: Done<GuestSocket>) => void }
  | {
      readonly kind: 'files'
      readonly read: (take: (bytes: Uint8Array) => boolean, done: Done<void>) => Reading
    }
)

export type GuestAccessPorts = {
  readonly clock: Clock
  readonly transport: Transport
  readonly events: Events
  readonly guests: GuestPort
  readonly logs: MovedLogs
  /** Generates a ticket of 32 unguessable hex digits. */
  readonly newTicket: () => string
}

/** Records what the operator does in the guest. */
type Note = (does: string) => void

/**
 * The size limit of the maps that suppress repeated journal entries. It exceeds the number of guests that a host checks
 * at a time.
 */
const GUESTS_NOTED_MAX = 64
/**
 * Connections to one port are journalled only once in this time. A browser opens hundreds of connections, which would
 * push other events out of the journal.
 */
const FORWARD_NOTED_MS = 60_000

export class GuestAccess {
  readonly guests: GuestPort
  readonly logs: MovedLogs
  readonly #ports: GuestAccessPorts
  readonly #tickets = new Map<string, { readonly visit: Visit; readonly untilMs: number }>()
  readonly #hubs = new Map<VmId, ConsoleHub>()
  /** The check commands that are already journalled for each VM. They run every few seconds, and are recorded only once. */
  readonly #noted = new Map<VmId, string>()
  /** The time until which forwarded connections are not journalled again, by VM, port and operator. */
  readonly #quietUntilMs = new Map<string, number>()
  #channels = 0
  #report: ReportBug = (error) => {
    throw error
  }

  constructor(ports: GuestAccessPorts) {
    this.#ports = ports
    this.guests = ports.guests
    this.logs = ports.logs
    ports.transport.serve(PROTOCOL, {
      channel: (from, channel) => this.#accept(from, channel),
      request: (from, frame, reply) => ports.logs.answer(from, frame, reply),
    })
  }

  /** Sets the handler for bugs. Afterwards a bug closes only the affected stream, and does not crash the peer. */
  reportBugsTo(report: ReportBug): void {
    this.#report = report
  }

  /** Issues a single-use ticket for opening a channel. It runs on the guest's host. */
  admit(visit: Visit): string {
    const nowMs = this.#ports.clock.nowMs()
    for (const [ticket, { untilMs }] of this.#tickets)
      if (untilMs < nowMs || this.#tickets.size >= GUEST_TICKETS_MAX) this.#tickets.delete(ticket)
    const ticket = this.#ports.newTicket()
    this.#tickets.set(ticket, { visit, untilMs: nowMs + GUEST_TICKET_MS })
    return ticket
  }

  /** Runs each check of a move once. For each check, `done` gets the reason for its failure, or an empty string. */
  check(guest: Guest, checks: readonly string[], done: (results: string[]) => void): void {
    const { id, name } = guest
    const commands = checks.filter(isCommand)
    if (commands.length > 0 && this.#noted.get(id) !== commands.join('\n')) {
      if (this.#noted.size >= GUESTS_NOTED_MAX) this.#noted.clear()
      this.#noted.set(id, commands.join('\n'))
      const text = `the checks of a move or a drill run ${commands.length === 1 ? 'a command' : `${commands.length} commands`} in ${name}`
      this.#ports.events.record('guest-entered', { vm: id, name, text })
    }
    tryChecks(this.#ports, guest, checks, done)
  }

  /** Opens a channel from the operator's peer to the host that issued the ticket, which may be this peer. */
  connect(host: PeerId, ticket: string, done: Done<Channel>): void {
    const { clock, transport } = this.#ports
    const begin = (channel: Channel): void => {
      channel.send(guestFrame.encode({ kind: 'open', ticket }))
      done(ok(channel))
    }
    if (host !== transport.self)
      return transport.open(host, PROTOCOL, (outcome) => (outcome.ok ? begin(outcome.value) : done(outcome)))
    const [near, far] = localChannels(host, clock)
    this.#accept(host, far)
    clock.after(0, () => begin(near))
  }

  #accept(from: PeerId, channel: Channel): void {
    if (this.#channels >= GUEST_CHANNELS_MAX) return channel.close()
    this.#channels++
    let receive: ((frame: Uint8Array) => void) | undefined
    const timer = this.#ports.clock.after(GUEST_TICKET_MS, () => channel.close())
    channel.onClose(() => {
      timer.cancel()
      this.#channels--
    })
    channel.onFrame((frame) => {
      try {
        if (receive !== undefined) return receive(frame)
        const first = guestFrame.decode(frame)
        timer.cancel()
        receive = this.#open(from, channel, first.kind === 'open' ? first.ticket : '')
      } catch (error) {
        if (error instanceof GodwitError) this.#ports.transport.blame(from, failureOf(error).code)
        else this.#report(error)
        channel.close()
      }
    })
  }

  /** Redeems the ticket in a channel's first frame, and returns the handler for the following frames. */
  #open(from: PeerId, channel: Channel, ticket: string): (frame: Uint8Array) => void {
    const found = this.#tickets.get(ticket)
    this.#tickets.delete(ticket)
    if (found === undefined || found.untilMs < this.#ports.clock.nowMs()) {
      const failure: Failure = {
        code: 'TIMEOUT',
        what: 'opening a way into the guest',
        afterMs: GUEST_TICKET_MS,
      }
      channel.send(guestFrame.encode({ kind: 'bye', failure: encodeFailure(failure) }))
      channel.close()
      return () => {}
    }
    const { visit } = found
    const who = [visit.by, visit.nameOf(from)].filter((each) => each !== '').join(' at ')
    const { id, name } = visit.vm
    const note: Note = (does) =>
      this.#ports.events.record('guest-entered', { vm: id, name, text: `${who} ${does} ${name}` })
    const stream = this.#streamOf(visit, who, channel, note)
    return (frame) => stream.receive(frame)
  }

  #streamOf(visit: Visit, who: string, channel: Channel, note: Note): GuestStream {
    switch (visit.kind) {
      case 'console':
        return this.#console(visit, who, channel, note)
      case 'screen':
        return this.#screen(visit, channel, note)
      case 'files':
        return this.#files(visit, channel, note)
      case 'exec':
        return this.#exec(visit, channel, note)
      case 'copy':
        note(visit.does)
        return joinSocket(visit.open, channel, ({ errored }) =>
          errored === null ? { code: 'CANCELLED', what: 'the copy' } : failureOf(errored),
        )
      case 'forward':
        return this.#forward(visit, who, channel, note)
    }
  }

  #forward(
    { vm, spec, port }: Visit & { kind: 'forward' },
    who: string,
    channel: Channel,
    note: Note,
  ): GuestStream {
    const key = `${vm.id} ${port} ${who}`
    const nowMs = this.#ports.clock.nowMs()
    if (nowMs >= (this.#quietUntilMs.get(key) ?? nowMs)) {
      if (this.#quietUntilMs.size >= GUESTS_NOTED_MAX) this.#quietUntilMs.clear()
      this.#quietUntilMs.set(key, nowMs + FORWARD_NOTED_MS)
      note(`connects to port ${port} of`)
    }
    return forward(this.guests, { ...vm, spec }, port, channel)
  }

  #console(visit: Visit & { kind: 'console' }, name: string, channel: Channel, note: Note): GuestStream {
    const { vm, mayType, takes } = visit
    const stream: GuestStream = new GuestStream(channel, {
      data: (bytes) => hub.typed(watcher, bytes),
      drained: () => hub.pump(watcher),
      control: ({ kind }) => {
        if (kind === 'take') hub.take(watcher)
      },
    })
    const watcher: Watcher = { stream, name, mayType, takes, onTyped: () => note('types on the console of') }
    const hub = this.#hubs.get(vm.id) ?? this.#newHub(vm)
    channel.onClose(() => hub.leave(watcher))
    hub.join(watcher)
    return stream
  }

  #newHub(vm: GuestVm): ConsoleHub {
    const hub: ConsoleHub = new ConsoleHub(
      this.guests,
      vm,
      () => {
        if (this.#hubs.get(vm.id) === hub) this.#hubs.delete(vm.id)
      },
      this.#report,
    )
    this.#hubs.set(vm.id, hub)
    return hub
  }

  #screen({ vm }: Visit, channel: Channel, note: Note): GuestStream {
    const guard = guardWith(this.#report, () => channel.close())
    let wire: Wire | undefined
    let unused = 0
    const stream: GuestStream = new GuestStream(channel, {
      data: (bytes) => {
        if (wire?.write(bytes) === true) stream.used(bytes.length)
        else unused += bytes.length
      },
      drained: () => wire?.resume(),
    })
    let isClosed = false
    channel.onClose(() => {
      isClosed = true
      wire?.close()
    })
    this.guests.screen(vm, (outcome) => {
      if (!outcome.ok) return endWith(stream, outcome.failure)
      if (isClosed) return outcome.value.close()
      wire = outcome.value
      note('opens the screen of')
      wire.onData(
        guard((bytes) => {
          if (!stream.write(bytes)) wire?.pause()
        }),
      )
      wire.onDrain(
        guard(() => {
          if (unused > 0) stream.used(unused)
          unused = 0
        }),
      )
      wire.onClose(() => stream.close())
    })
    return stream
  }

  /**
   * Streams files of a recovery point, and sends `exit` once they are complete. The operator's end closes the channel,
   * because closing it here with data in flight could lose `bye`.
   */
  #files({ read }: Visit & { kind: 'files' }, channel: Channel, note: Note): GuestStream {
    const stream = new GuestStream(channel, { data: () => {}, drained: () => reading.resume() })
    note('reads files of a recovery point of')
    const reading: Reading = read(
      (bytes) => stream.write(bytes),
      (outcome) =>
        stream.end(
          outcome.ok ? { kind: 'exit', code: 0 } : { kind: 'bye', failure: encodeFailure(outcome.failure) },
        ),
    )
    channel.onClose(() => reading.cancel())
    return stream
  }

  /**
   * Runs a command in the guest. The agent takes standard input in one piece, so the command starts only when the input
   * has ended.
   */
  #exec({ vm, path, args, sidecar }: Visit & { kind: 'exec' }, channel: Channel, note: Note): GuestStream {
    const input: Uint8Array[] = []
    let inputBytes = 0
    let stop = (): void => {}
    const stream: GuestStream = new GuestStream(channel, {
      data: (bytes) => {
        inputBytes += bytes.length
        // The stream is closed without a message, because the CLI has already checked this limit.
        if (inputBytes > EXEC_INPUT_BYTES_MAX) return stream.close()
        input.push(Uint8Array.from(bytes))
        stream.used(bytes.length)
      },
      ended: () => {
        note(`runs ${path.slice(0, 100)} in`)
        const command = { path, args, sidecar, input: Buffer.concat(input) }
        stop = this.guests.run(vm, command, (outcome) => {
          if (!outcome.ok) return endWith(stream, outcome.failure)
          const { code, errors, isCut, output, signal } = outcome.value
          stream.write(output)
          stream.write(errors, true)
          stream.end({ kind: 'exit', code, ...(signal !== undefined && { signal }), ...(isCut && { isCut }) })
        })
      },
    })
    channel.onClose(() => stop())
    return stream
  }
}
