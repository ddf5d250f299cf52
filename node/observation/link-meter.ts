/**
 * Measures this host's links to other sites from the transport's counters, and joins the measurements of several hosts
 * into those of their site.
 */
import { SITE_LINKS_MAX } from '../../protocols/limits.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Digest } from '../../protocols/telemetry/messages.ts'
import type { Bulk } from '../../protocols/transport.ts'

export type SiteLink = NonNullable<Digest['links']>[number]

/** A connected peer of another site. */
export type Connected = Bulk & {
  readonly peer: PeerId
  readonly site: string
  readonly rttMs: number | undefined
  readonly loss: number | undefined
}

export type LinkMeter = {
  atMs: number
  counts: ReadonlyMap<PeerId, Bulk>
  links: readonly SiteLink[]
  /** The highest rate to or from each site so far. */
  readonly most: Map<string, number>
}

/** The shortest interval over which a rate is meaningful. */
const SPAN_MS_MIN = 2_000
/** A lower packet loss slows nothing down, and is reported as 0. */
const LOSS_MIN = 0.001

export const newLinkMeter = (nowMs: number): LinkMeter => ({
  atMs: nowMs,
  counts: new Map(),
  links: [],
  most: new Map(),
})

/** Returns the links with their rates since the last measurement. */
export function measure(
  meter: LinkMeter,
  nowMs: number,
  peers: () => readonly Connected[],
): readonly SiteLink[] {
  const spanMs = nowMs - meter.atMs
  if (spanMs < SPAN_MS_MIN) return meter.links
  const connected = peers()
  const since = (now: number, before = 0): number =>
    // The counters of a peer that has reconnected start again from 0.
    Math.round(((now < before ? now : now - before) * 1_000) / spanMs)
  const links = connected.map(({ loss, peer, receivedBytes, rttMs, sentBytes, site }): SiteLink => {
    const before = meter.counts.get(peer)
    return {
      site,
      ...(rttMs !== undefined && { rttMs }),
      // The loss is rounded to one digit: the counts are no more precise, and the rounded value seldom changes.
      ...(loss !== undefined && { loss: loss < LOSS_MIN ? 0 : Number(loss.toPrecision(1)) }),
      sentBytesPerS: since(sentBytes, before?.sentBytes),
      receivedBytesPerS: since(receivedBytes, before?.receivedBytes),
      mostBytesPerS: meter.most.get(site) ?? 0,
    }
  })
  meter.atMs = nowMs
  meter.counts = new Map(connected.map((each) => [each.peer, each]))
  meter.links = joinLinks(links)
  for (const { mostBytesPerS, site } of meter.links) meter.most.set(site, mostBytesPerS)
  return meter.links
}

/**
 * Joins the links into one for each site, the busiest first. It adds up the rates, and takes the shortest round trip
 * and the highest loss.
 */
export function joinLinks(links: readonly SiteLink[]): SiteLink[] {
  const joined = new Map<string, SiteLink>()
  for (const link of links) {
    const known = joined.get(link.site)
    const rttMs = Math.min(link.rttMs ?? Infinity, known?.rttMs ?? Infinity)
    const loss = Math.max(link.loss ?? -1, known?.loss ?? -1)
    const sentBytesPerS = link.sentBytesPerS + (known?.sentBytesPerS ?? 0)
    const receivedBytesPerS = link.receivedBytesPerS + (known?.receivedBytesPerS ?? 0)
    joined.set(link.site, {
      site: link.site,
      ...(Number.isFinite(rttMs) && { rttMs }),
      ...(loss >= 0 && { loss }),
      sentBytesPerS,
      receivedBytesPerS,
      mostBytesPerS: Math.max(
        link.mostBytesPerS,
        known?.mostBytesPerS ?? 0,
        sentBytesPerS,
        receivedBytesPerS,
      ),
    })
  }
  const rate = (link: SiteLink): number => Math.max(link.sentBytesPerS, link.receivedBytesPerS)
  return [...joined.values()]
    .toSorted((a, b) => rate(b) - rate(a) || (a.rttMs ?? Infinity) - (b.rttMs ?? Infinity))
    .slice(0, SITE_LINKS_MAX)
}
