/** Measures how fast data arrives from each site. These speeds are used to predict the duration of a move. */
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

/**
 * The smallest download that counts as a measurement of a link's speed. The time of a smaller download is mostly round
 * trips.
 */
const MEASURED_BYTES_MIN = SPEED_TEST_BYTES
/**
 * The share of a download that must come from one site for it to count as a measurement. A download from several sites
 * at once says little about each link.
 */
const SHARE_MIN = 0.9
/**
 * The time for which a measurement of a link's speed stays valid. Bandwidth limits and other traffic on a link change
 * with the time of day.
 */
const KNOWN_MS = 60 * 60_000

export class LinkSpeeds {
  readonly #ports: Ports
  /** The latest measured speed from each site. */
  readonly #speeds = new Map<
    string,
    { readonly bytesPerSecond: number; readonly atMs: number; readonly isTested: boolean }
  >()
  /**
   * The callers that wait for the running speed test to each peer. They share one test, because two tests at once would
   * each measure half of the link.
   */
  readonly #tests = new Map<PeerId, ((bytesPerSecond: number | undefined) => void)[]>()

  constructor(ports: Ports) {
    this.#ports = ports
    serveSpeedTests(ports.transport)
  }

  /**
   * Calls `done` with the speed from the site of `peer`, in bytes per second. It uses a recent measurement, or else
   * runs a speed test. The speed is `undefined` if the test fails.
   *
   * @param doubtedBelow A download below this speed may have waited for a CPU or a disk, so the link is tested instead.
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

  /** Records the speed of a download that took `ms` and had no bandwidth limit. */
  note(
    { wireBytes, matchedBytes, links }: Pick<Report, 'wireBytes' | 'matchedBytes' | 'links'>,
    ms: number,
  ): void {
    // A download that reused local blocks does not count as a speed measurement, because much of its time is
    // computation at the two peers.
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
