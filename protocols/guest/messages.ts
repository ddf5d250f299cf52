/**
 * A console, a screen, a command or a TCP connection in a guest, between the peer where it was typed and the guest's host. That peer has asked the host for it
 * (`vm.console`, `vm.screen`, `vm.exec`, `vm.forward`) and got a ticket. The same frames go between the command line and its peer.
 *
 *   asker                             host
 *     ── open ──────────────────────▶
 *     ◀───────────────── connected ──     a TCP connection: the guest has accepted it
 *     ◀─ data ─ read ─ end ─────────▶     both ways
 *     ── take ──────────────────────▶     a console: type instead of the one who does
 *     ◀──── typist ─ skipped ─ exit ──
 *     ◀─────────────────────── bye ──     then the host closes the channel
 *
 * `read` acknowledges data that was used. No end has more than GUEST_WINDOW_BYTES in flight.
 */
import { codec } from '../codec.ts'
import { GUEST_DATA_BYTES_MAX, GUEST_LOG_CARRIED_BYTES_MAX, GUEST_WINDOW_BYTES } from '../limits.ts'
import { vmId } from '../ids.ts'
import { boolean, bytes, clipped, integer, matching, type Of, optional, record, tagged } from '../shape.ts'

export const PROTOCOL = '/godwit/guest/1'

const TICKET = /^[0-9a-f]{32}$/
const FAILURE_BYTES_MAX = 8 * 1024

const frame = tagged({
  /** The first frame. A ticket is valid once, for GUEST_TICKET_MS. */
  open: record({ ticket: matching(TICKET, '32 hex digits') }),
  data: record({
    bytes: bytes(GUEST_DATA_BYTES_MAX),
    /** What a command wrote to its standard error. */
    isError: optional(boolean),
  }),
  read: record({ bytes: integer(1, GUEST_WINDOW_BYTES) }),
  /** The sender has no more data. */
  end: record({}),
  take: record({}),
  /** Who types on a console; an empty name for nobody. */
  typist: record({ name: clipped(128), isYou: boolean }),
  /** Output of a console that this watcher does not get, because its link is slower than the guest. */
  skipped: record({ bytes: integer(1, Number.MAX_SAFE_INTEGER) }),
  /** A command in the guest has ended, by itself or by a signal. */
  exit: record({
    code: integer(0, 2 ** 32),
    signal: optional(integer(0, 128)),
    /** The end of its output is missing: the agent keeps the first 16 MiB. */
    isCut: optional(boolean),
  }),
  /** Why the host closes the channel: a failure, as in an answer to a request. */
  bye: record({ failure: bytes(FAILURE_BYTES_MAX) }),
  /** The asker sends no data before it. `exit` follows when both directions have ended. */
  connected: record({}),
})

export type GuestFrame = Of<typeof frame>
export const guestFrame = codec('guest', frame, GUEST_DATA_BYTES_MAX + 256)

const logAsk = record({
  /** A VM that the asking peer has now. */
  vm: vmId,
})
const logAnswer = record({
  /** The answering peer, for people. */
  host: clipped(128),
  /** The end of the VM's serial log there, compressed with zstd; empty when there is none. */
  log: bytes(GUEST_LOG_CARRIED_BYTES_MAX + 1_024),
})
export const guestLogAsk = codec('guest-log-ask', logAsk, 256)
export const guestLogAnswer = codec('guest-log-answer', logAnswer, GUEST_LOG_CARRIED_BYTES_MAX + 2_048)
