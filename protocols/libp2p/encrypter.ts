/**
 * Joins small writes so that TLS sends few records. Each write of the muxer becomes a record, a system call and a turn
 * of the event loop at both ends, and a small message takes three of them: header, payload and the window update in
 * return. So:
 *
 *   header and payload   are sent in one record, if they fit
 *   window updates       are added up for each stream, and wait until they grant OWED_BYTES_MIN together. Then they
 *                        wait up to HELD_MS for other data to join. Meanwhile the other side's send window is smaller by
 *                        at most HELD_BYTES_MAX
 */
import type { ConnectionEncrypter, MessageStream, SecuredConnection } from '@libp2p/interface'
import type { CloneGuard } from './clone-guard.ts'
import { type Components, tls } from './tls.ts'

type Data = Parameters<MessageStream['send']>[0]

/**
 * The largest write that is copied into one buffer, which is the size of a TLS record. For larger writes the copy costs
 * more than another record.
 */
const JOINED_BYTES_MAX = 16 * 1024
/** The most window credit that is held back, a quarter of a stream's smallest window. */
const HELD_BYTES_MAX = 64 * 1024
/**
 * Window credit below this size is held back without a time limit: the sender has enough window left, and each update
 * would cost a packet.
 */
const OWED_BYTES_MIN = 16 * 1024
/**
 * How long window updates wait for other data. It is less than a round trip between sites, so a sender with a nearly
 * exhausted window is barely delayed.
 */
const HELD_MS = 5

export const tlsWithFewRecords =
  (guard?: CloneGuard) =>
  (components: Components): ConnectionEncrypter => {
    const inner = tls(guard)(components)
    return {
      protocol: inner.protocol,
      secureInbound: async (...args) => joinWrites(await inner.secureInbound(...args)),
      secureOutbound: async (...args) => joinWrites(await inner.secureOutbound(...args)),
    }
  }

function joinWrites<T>(secured: SecuredConnection<T>): SecuredConnection<T> {
  const { connection } = secured
  const send = connection.send.bind(connection)
  /** The window credit that is held back, in bytes by stream id. */
  const held = new Map<number, number>()
  let heldBytes = 0
  const release = (): Uint8Array[] => {
    if (heldBytes < OWED_BYTES_MIN) return []
    const released = Array.from(held, ([stream, bytes]) => windowUpdate(stream, bytes))
    held.clear()
    heldBytes = 0
    return released
  }
  const flush = (): void => {
    const updates = release()
    if (updates.length > 0 && connection.status === 'open') send(Buffer.concat(updates))
  }
  connection.send = (data) => {
    const grant = grantOf(data)
    if (grant !== undefined && heldBytes + grant.bytes <= HELD_BYTES_MAX) {
      if (heldBytes < OWED_BYTES_MIN && heldBytes + grant.bytes >= OWED_BYTES_MIN)
        setTimeout(flush, HELD_MS).unref()
      held.set(grant.stream, (held.get(grant.stream) ?? 0) + grant.bytes)
      heldBytes += grant.bytes
      return true
    }
    if (data.byteLength > JOINED_BYTES_MAX) {
      flush()
      return send(data)
    }
    const updates = release()
    return send(updates.length === 0 ? data.subarray() : Buffer.concat([...updates, data.subarray()]))
  }
  return secured
}

const YAMUX_HEADER_BYTES = 12
/** The first bytes of a yamux window update that neither opens nor closes a stream: version 0, type 1, no flags. */
const WINDOW_UPDATE = [0, 1, 0, 0]

/** Parses a yamux window update. Returns undefined for any other data. */
function grantOf(data: Data): { readonly stream: number; readonly bytes: number } | undefined {
  if (data.byteLength !== YAMUX_HEADER_BYTES || !(data instanceof Uint8Array)) return undefined
  if (WINDOW_UPDATE.some((byte, at) => data[at] !== byte)) return undefined
  const view = new DataView(data.buffer, data.byteOffset)
  return { stream: view.getUint32(4), bytes: view.getUint32(8) }
}

function windowUpdate(stream: number, bytes: number): Uint8Array {
  const update = Buffer.alloc(YAMUX_HEADER_BYTES)
  update.set(WINDOW_UPDATE)
  update.writeUInt32BE(stream, 4)
  update.writeUInt32BE(bytes, 8)
  return update
}
