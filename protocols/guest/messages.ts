/**
 * Carries a guest's console, screen, command or TCP connection between the operator's peer and the guest's host. The
 * operator's peer has asked the host for the session (`vm.console`, `vm.screen`, `vm.exec`, `vm.forward`) and got a
 * ticket. The same frames go between the command line and its peer.
 *
 *   asker                             host
 *     ── open ──────────────────────▶
 *     ◀───────────────── connected ──     a TCP connection: the guest has accepted it
 *     ◀─ data ─ read ─ end ─────────▶     both ways
 *     ── take ──────────────────────▶     a console: take the keyboard from its current user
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
    /** Whether the bytes are from a command's standard error. */
    isError: optional(boolean),
  }),
  read: record({ bytes: integer(1, GUEST_WINDOW_BYTES) }),
  /** The sender has no more data. */
  end: record({}),
  take: record({}),
  /** Names the user who has the keyboard of a console. The name is empty if nobody has it. */
  typist: record({ name: clipped(128), isYou: boolean }),
  /** Reports console output that was dropped for this viewer, because the viewer's link is slower than the guest. */
  skipped: record({ bytes: integer(1, Number.MAX_SAFE_INTEGER) }),
  /** A command in the guest has ended, by itself or by a signal. */
  exit: record({
    code: integer(0, 2 ** 32),
    signal: optional(integer(0, 128)),
    /** Whether the end of the command's output is missing, because the guest agent keeps only the first 16 MiB. */
    isCut: optional(boolean),
  }),
  /** Why the host closes the channel: a failure, as in an answer to a request. */
  bye: record({ failure: bytes(FAILURE_BYTES_MAX) }),
  /**
   * The guest has accepted a TCP connection. The requester sends no data before this frame. `exit` follows when both
   * directions have ended.
   */
  connected: record({}),
})

export type GuestFrame = Of<typeof frame>
export const guestFrame = codec('guest', frame, GUEST_DATA_BYTES_MAX + 256)

const logAsk = record({
  /** A VM that has moved to the requesting peer. */
  vm: vmId,
})
const logAnswer = record({
  /** The display name of the answering peer. */
  host: clipped(128),
  /** The end of the VM's serial log on the answering peer, compressed with zstd. It is empty if there is no log. */
  log: bytes(GUEST_LOG_CARRIED_BYTES_MAX + 1_024),
})
export const guestLogAsk = codec('guest-log-ask', logAsk, 256)
export const guestLogAnswer = codec('guest-log-answer', logAnswer, GUEST_LOG_CARRIED_BYTES_MAX + 2_048)
