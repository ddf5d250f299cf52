/** How fast data comes in from each site, and how fast the memory of guests went there. The time of a move is predicted from it. */
import type { Clock } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { SPEED_TEST_BYTES } from '../../protocols/limits.ts'
import { serveSpeedTests, testSpeed } from '../../protocols/speed/speed-test.ts'
import type { Transport } from '../../protocols/transport.ts'
import type { Report } from '../../migration/swarm/progress.ts'

type Ports = {
  readonly transport: Transport
  readonly clock: Clock
  readonly siteOf?: ((peer: PeerId) => string | undefined) | undefined
}

export type Carried = { readonly memoryBytes: number; readonly wireBytes: number; readonly ms: number }

/** The time of less memory is mostly that of the pause. */
const CARRIED_BYTES_MIN = 128 * 1024 ** 2
/** The time of a smaller download is mostly that of its round trips. */
const MEASURED_BYTES_MIN = SPEED_TEST_BYTES
/** Of a download, from one site: what came from several at once says little about each link. */
const SHARE_MIN = 0.9
/** Caps, and what others send over a link, change with the time of day. */
const KNOWN_MS = 60 * 60_000

export class LinkSpeeds {
  readonly #ports: Ports
  /** By site. */
  readonly #speeds = new Map<string, { readonly bytesPerSecond: number; readonly atMs: number }>()
  readonly #carried = new Map<string, Carried>()

  constructor(ports: Ports) {
    this.#ports = ports
    serveSpeedTests(ports.transport)
  }

  /** Bytes per second: those of a recent download from the site of this peer, else those of a test. Undefined when that fails. */
  from(peer: PeerId, done: (bytesPerSecond: number | undefined) => void): void {
    const site = this.#siteOf(peer)
    const known = this.#speeds.get(site)
    if (known !== undefined && this.#ports.clock.nowMs() - known.atMs < KNOWN_MS)
      return done(known.bytesPerSecond)
    testSpeed(this.#ports, peer, (measured) => {
      if (measured !== undefined) this.#keep(site, measured)
      done(measured)
    })
  }

  /** The last guest whose memory went to the site of this peer: it can be the hosts that need the time. */
  lastCarried(peer: PeerId): Carried | undefined {
    return this.#carried.get(this.#siteOf(peer))
  }

  /** `first` and `last`: the counters of one transfer at two times. */
  noteCarried(peer: PeerId, first: Carried, last: Carried): void {
    const carried = {
      memoryBytes: last.memoryBytes - first.memoryBytes,
      wireBytes: last.wireBytes - first.wireBytes,
      ms: last.ms - first.ms,
    }
    if (carried.memoryBytes >= CARRIED_BYTES_MIN && carried.ms > 0)
      this.#carried.set(this.#siteOf(peer), carried)
  }

  /** What a download without a limit has brought in this time. */
  note({ wireBytes, links }: Pick<Report, 'wireBytes' | 'links'>, ms: number): void {
    if (wireBytes < MEASURED_BYTES_MIN || ms <= 0) return
    const bytes = new Map<string, number>()
    for (const link of links) {
      const site = this.#siteOf(link.peer)
      bytes.set(site, (bytes.get(site) ?? 0) + link.wireBytes)
    }
    for (const [site, part] of bytes)
      if (part >= SHARE_MIN * wireBytes) this.#keep(site, (wireBytes * 1_000) / ms)
  }

  #keep(site: string, bytesPerSecond: number): void {
    this.#speeds.set(site, { bytesPerSecond, atMs: this.#ports.clock.nowMs() })
  }

  /** A peer whose site is not known yet counts as a site of its own. */
  #siteOf(peer: PeerId): string {
    return this.#ports.siteOf?.(peer) ?? peer
  }
}
