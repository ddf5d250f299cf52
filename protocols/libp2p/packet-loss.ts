/**
 * Estimates the packet loss to other peers as the fraction of packets that Linux's TCP retransmits. A ping cannot show
 * loss, because it travels over TCP too, and only arrives late.
 *
 * The counts come from `ss`, which runs on demand, at most every LOOK_MS. Without `ss` the loss is unknown.
 */
import { execFile } from 'node:child_process'
import { closingOthers } from '../descriptors.ts'
import { isIP } from 'node:net'

const LOOK_MS = 30_000
const SS_MS = 5_000
/** The half-life of the packet counts, so that old losses are forgotten. */
const HALF_MS = 10 * 60_000
/**
 * The fewest sent packets for which loss is reported, since one lost packet of 50 would already be 2 %. An idle link
 * sends this many in a few minutes.
 */
const PACKETS_MIN = 200

/** The sent and retransmitted packets of one socket since it was opened, or recently of all sockets to one address. */
export type Packets = { readonly sent: number; readonly again: number }
export type SocketPackets = Packets & { readonly address: string }

/** Returns the output of `ss` for the sockets to these addresses. */
type Read = (addresses: readonly string[]) => Promise<string>

export class PacketLoss {
  readonly #read: Read
  readonly #asked = new Set<string>()
  #sockets: ReadonlyMap<string, SocketPackets> = new Map()
  #links: ReadonlyMap<string, Packets> = new Map()
  #lookedMs = -Infinity

  constructor(read: Read = readSockets) {
    this.#read = read
  }

  /** Returns the packet loss to an address from 0 to 1, or undefined while too few packets were sent there. */
  to(address: string, nowMs = performance.now()): number | undefined {
    if (isIP(address) === 0) return undefined
    this.#asked.add(address)
    if (nowMs - this.#lookedMs >= LOOK_MS) void this.#look(nowMs)
    const { sent, again } = this.#links.get(address) ?? { sent: 0, again: 0 }
    return sent < PACKETS_MIN ? undefined : Math.min(1, again / sent)
  }

  async #look(nowMs: number): Promise<void> {
    const sinceMs = nowMs - this.#lookedMs
    this.#lookedMs = nowMs
    const addresses = [...this.#asked]
    this.#asked.clear()
    const sockets = socketsIn(await this.#read(addresses).catch(() => ''))
    this.#links = addUp(this.#links, packetsSince(this.#sockets, sockets), 0.5 ** (sinceMs / HALF_MS))
    this.#sockets = sockets
  }
}

export const readSockets: Read = (addresses) =>
  new Promise((resolve, reject) => {
    const filter = addresses.flatMap((address, at) => [...(at === 0 ? [] : ['or']), 'dst', address])
    execFile(
      ...closingOthers('ss', ['-tinHO', 'state', 'established', ...filter], { timeout: SS_MS }),
      (error, text) => (error === null ? resolve(text) : reject(error)),
    )
  })

type SocketLine = {
  readonly here: string
  readonly address: string
  readonly port: string
  readonly countOf: (name: string) => number
}

export function* socketLines(text: string): Iterable<SocketLine> {
  for (const line of text.split('\n')) {
    const [, here, address, port] =
      /^\s*\d+\s+\d+\s+(\S+)\s+\[?(?:::ffff:)?([^\s\]]+?)\]?:(\d+)\s/.exec(line) ?? []
    const countOf = (name: string): number => Number(new RegExp(` ${name}(\\d+)`).exec(line)?.[1] ?? 0)
    if (here !== undefined && address !== undefined && port !== undefined)
      yield { here, address, port, countOf }
  }
}

/**
 * Parses the output of `ss` into packet counts, keyed by both ends of each socket. Sockets that have sent no data are
 * left out.
 */
export function socketsIn(text: string): Map<string, SocketPackets> {
  const sockets = new Map<string, SocketPackets>()
  for (const { address, countOf, here, port } of socketLines(text)) {
    const sent = countOf('data_segs_out:')
    if (sent === 0) continue
    // Duplicates that the other end reports (DSACK) are subtracted, because those packets were late, not lost.
    const again = Math.max(0, countOf(String.raw`retrans:\d+/`) - countOf('dsack_dups:'))
    sockets.set(`${here} ${address} ${port}`, { address, sent, again })
  }
  return sockets
}

function packetsSince(
  before: ReadonlyMap<string, SocketPackets>,
  now: ReadonlyMap<string, SocketPackets>,
): SocketPackets[] {
  return [...now].map(([ends, { address, again, sent }]) => {
    const then = before.get(ends)
    // If the count has fallen, the earlier count belongs to another socket with the same ends.
    if (then === undefined || then.sent > sent) return { address, again, sent }
    // The count of retransmitted packets in `again` may be negative, because a duplicate is reported later than its
    // retransmission is counted.
    return { address, again: again - then.again, sent: sent - then.sent }
  })
}

function addUp(
  links: ReadonlyMap<string, Packets>,
  fresh: readonly SocketPackets[],
  weight: number,
): Map<string, Packets> {
  const sums = new Map<string, Packets>()
  const add = (address: string, sent: number, again: number): void => {
    const sum = sums.get(address) ?? { sent: 0, again: 0 }
    sums.set(address, { sent: sum.sent + sent, again: Math.max(0, sum.again + again) })
  }
  // An address is dropped once its count decays below one packet, which takes a few hours without traffic.
  for (const [address, { again, sent }] of links)
    if (sent * weight >= 1) add(address, sent * weight, again * weight)
  for (const { address, again, sent } of fresh) add(address, sent, again)
  return sums
}
