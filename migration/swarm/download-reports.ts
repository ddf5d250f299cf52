/**
 * Reports to the sources that super-seed this download (super-seeding.ts): the chunks that it does not need, those that
 * it gains from any peer, and those that its other sources hold, because a super-seeding source sends first what only
 * it has.
 */
import type { Clock } from '../../protocols/clock.ts'
import { HAVE_MORE_MS, INDEXES_MAX } from '../../protocols/limits.ts'
import { encodeSection, isSet } from '../../protocols/swarm/have-map.ts'
import { type DownloadState, HERE } from './download-state.ts'
import type { SourceChannel, SourceChannels } from './source-channels.ts'

/**
 * The delay between receiving a source's chunk map and telling the super-seeding sources which chunks other sources
 * hold, so that one report covers the maps of all sources. Maps from one site arrive within a round trip or two.
 */
const ELSEWHERE_MS = 250

export class DownloadReports {
  readonly #clock: Clock
  readonly #channels: SourceChannels
  /** The newly received chunks that are not yet reported to the super-seeding sources. */
  #gains: number[] = []
  #isReportDue = false
  /** The number of chunks that the last report to the super-seeding sources named as held by other sources. */
  #reportedElsewhere = 0

  constructor(clock: Clock, channels: SourceChannels) {
    this.#clock = clock
    this.#channels = channels
  }

  /** Marks a source as super-seeding, and tells it which chunks this download does not need. */
  addSuperSeeder(channel: SourceChannel, download: DownloadState): void {
    channel.superSeeds = true
    const held = Array.from(download.state, (each) => each === HERE)
    channel.conversation?.needsNot(held.length, encodeSection(0, held))
    this.#reportedElsewhere = 0
    this.sourceReported(download)
  }

  chunkGained(index: number): void {
    this.#gains.push(index)
    if (this.#gains.length === 1) this.#clock.after(HAVE_MORE_MS, () => this.flush())
  }

  /** Reports the newly received chunks to the super-seeding sources at once. */
  flush(): void {
    const gains = this.#gains
    this.#gains = []
    for (let at = 0; at < gains.length; at += INDEXES_MAX)
      for (const { conversation } of this.#superSeeders())
        conversation?.gained(gains.slice(at, at + INDEXES_MAX))
  }

  /** Schedules a report to the super-seeders, after a source has announced which chunks it holds. */
  sourceReported(download: DownloadState): void {
    if (this.#isReportDue) return
    this.#isReportDue = true
    this.#clock.after(ELSEWHERE_MS, () => {
      this.#isReportDue = false
      this.#reportElsewhere(download)
    })
  }

  #reportElsewhere({ sources, chunks }: DownloadState): void {
    const superSeeders = this.#superSeeders()
    const others = sources.filter(({ superSeeds }) => !superSeeds)
    if (superSeeders.length === 0 || others.length === 0) return
    const held = Array.from({ length: chunks }, (_, index) => others.some(({ have }) => isSet(have, index)))
    const count = held.filter(Boolean).length
    if (count <= this.#reportedElsewhere) return
    this.#reportedElsewhere = count
    const section = encodeSection(0, held)
    for (const { conversation } of superSeeders) conversation?.elsewhere(chunks, section)
  }

  #superSeeders(): SourceChannel[] {
    return this.#channels.open().filter((channel) => channel.superSeeds)
  }
}
