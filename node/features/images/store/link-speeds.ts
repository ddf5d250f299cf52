/** How fast data comes in from each site. The time of a move is predicted from it. */
import type { Clock } from '../../../../protocols/clock.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { SPEED_TEST_BYTES } from '../../../../protocols/limits.ts'
import { serveSpeedTests, testSpeed } from '../../../../protocols/speed/speed-test.ts'
import type { Transport } from '../../../../protocols/transport.ts'
import type { Report } from '../../../../migration/swarm/progress.ts'

type Ports = {
  readonly transport: Transport
  readonly clock: Clock
  readonly siteOf?: ((peer: PeerId) => string | undefined) | undefined
}

/** The time of a smaller download is mostly that of its round trips. */
const MEASURED_BYTES_MIN = SPEED_TEST_BYTES
/** Of a download, from one site: what came from several at once says little about each link. */
const SHARE_MIN = 0.9
/** Caps, and what others send over a link, change with the time of day. */
const KNOWN_MS = 60 * 60_000

export class LinkSpeeds {
  readonly #ports: Ports
  /** By site. */
  readonly #speeds = new Map<
    string,
    { readonly bytesPerSecond: number; readonly atMs: number; readonly isTested: boolean }
  >()
  /** These callers wait for a test in progress. Two tests at once would each find half of the link. */
  readonly #tests = new Map<PeerId, ((bytesPerSecond: number | undefined) => void)[]>()

  constructor(ports: Ports) {
    this.#ports = ports
    serveSpeedTests(ports.transport)
  }

  /**
   * Bytes per second: those of a recent download from the site of this peer, else those of a test. Undefined when that fails.
   *
   * @param doubtedBelow A download that was slower may have waited for a CPU or a disk, so the link is tested.
   */
  from(peer: PeerId, done: (bytesPerSecond: number | undefined) => void, doubtedBelow = 0): void {
    const site = this.#siteOf(peer)
    const known = this.#speeds.get(site)
    const isSure = known !== undefined && (known.isTested || known.bytesPerSecond >= doubtedBelow)
    if (isSure && this.#ports.clock.nowMs() - known.atMs < KNOWN_MS) return done(known.bytesPerSecond)
    const waiting = this.#tests.get(peer)
    if (waiting !== undefined) return void waiting.push(done)
    const callers = [done]
    this.#tests.set(peer, callers)
    testSpeed(this.#ports, peer, (measured) => {
      this.#tests.delete(peer)
      if (measured !== undefined) this.#keep(site, measured, true)
      for (const caller of callers) caller(measured)
    })
  }

  /** What a download without a limit has brought in this time. */
  note(
    { wireBytes, matchedBytes, links }: Pick<Report, 'wireBytes' | 'matchedBytes' | 'links'>,
    ms: number,
  ): void {
    // Much of the time of a download by blocks is work at its ends.
    if (matchedBytes > 0 || wireBytes < MEASURED_BYTES_MIN || ms <= 0) return
    for (const [site, own] of Map.groupBy(links, ({ peer }) => this.#siteOf(peer)))
      if (own.reduce((sum, link) => sum + link.wireBytes, 0) >= SHARE_MIN * wireBytes)
        this.#keep(site, (wireBytes * 1_000) / ms)
  }

  #keep(site: string, bytesPerSecond: number, isTested = false): void {
    this.#speeds.set(site, { bytesPerSecond, isTested, atMs: this.#ports.clock.nowMs() })
  }

  /** A peer whose site is not known yet counts as a site of its own. */
  #siteOf(peer: PeerId): string {
    return this.#ports.siteOf?.(peer) ?? peer
  }
}
