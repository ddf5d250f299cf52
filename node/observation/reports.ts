/**
 * Stores the newest sample of each peer of this site and the newest digest of each site, with their arrival times. The
 * size is bounded by the number of known peers and sites, because `retain` drops all other reports.
 *
 * Reports are ordered by the start time of their author, then by sequence number. Digests are first ordered by the term
 * of their site's group. Older reports are ignored, and so are reports of peers that this copy of the mesh's log does
 * not have yet. A report about another peer or site than the sender's is rejected, which lowers the sender's gossip
 * score.
 */
import type { Verdict } from '../../protocols/broadcast.ts'
import { GodwitError } from '../../protocols/errors.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { SILENCE_MS, STALE_MS } from '../../protocols/limits.ts'
import { compactDigest, unpack } from '../../protocols/telemetry/compact-digest.ts'
import type { Digest, Sample } from '../../protocols/telemetry/messages.ts'
import { weightOf } from '../../protocols/rendezvous.ts'

export type Reports = {
  readonly samples: Map<PeerId, Received<Sample>>
  readonly digests: Map<string, Received<Report>>
  /** The second newest digest of each site. */
  readonly earlierDigests: Map<string, Report>
  /** A counter that rises whenever a new version of a site's digest is accepted. */
  changes: number
}
/** A digest as it arrived. A compact digest is unpacked when it is first read. */
type Report = Pick<Digest, 'author' | 'life' | 'sequence' | 'site' | 'term' | 'wallMs'> & {
  readonly everyMs: number
  readonly leaderless?: boolean
  readonly quiet?: boolean
  readonly frame?: Uint8Array
  /** The site's unpacked digest: undefined until it is first read, and null if it cannot be unpacked. */
  digest?: Digest | null
}
export type SeenDigest = {
  readonly digest: Digest
  readonly ageMs: number
  /** Whether the digest is outdated: a later digest should have arrived, and has not. */
  readonly stale: boolean
}
type Received<T> = { readonly value: T; readonly atMs: number }

type Arrival = {
  readonly from: PeerId
  readonly nowMs: number
  /** Returns a peer's site, or undefined for a peer that is not admitted. */
  readonly siteOf: (peer: PeerId) => string | undefined
}

export const newReports = (): Reports => ({
  samples: new Map(),
  digests: new Map(),
  earlierDigests: new Map(),
  changes: 0,
})

/** Stores a sample if it is its author's newest. Rejects a sample of another site. */
export function receiveSample(
  reports: Reports,
  sample: Sample,
  arrival: Arrival & { readonly ownSite: string },
): Verdict {
  if (sample.site !== arrival.ownSite) return 'reject'
  const order = ({ life, sequence }: Sample): number[] => [life, sequence]
  return keepNewest(reports.samples, sample.author, sample, arrival, order)
}

/**
 * Stores a compact digest if it is its site's newest. For a forwarded digest, `arrival.from` is its author and
 * `arrival.nowMs` the time at which the author sent it.
 */
export function receiveCompactDigest(reports: Reports, frame: Uint8Array, arrival: Arrival): Verdict {
  const { content: _, ...head } = compactDigest.decode(frame)
  // Copy a frame that is a view, because it would keep the buffer of many messages alive.
  const own = frame.length === frame.buffer.byteLength ? frame : new Uint8Array(frame)
  return receiveReport(reports, { author: arrival.from, ...head, frame: own }, arrival)
}

function receiveReport(reports: Reports, report: Report, arrival: Arrival): Verdict {
  const last = reports.digests.get(report.site)?.value
  // A host that reports a missing leader may itself have been cut off. The Raft term then stays the same, so between
  // its digest and the leader's, the later arrival wins.
  const isDisputed = (last?.leaderless ?? false) !== (report.leaderless ?? false)
  const order = ({ leaderless, life, quiet, sequence, term, wallMs = 0 }: Report, atMs: number): number[] => [
    term,
    isDisputed ? atMs : 0,
    Number(leaderless ?? false),
    life,
    sequence,
    // A site's summary (digest) in which only the load was refreshed repeats the previous sequence number, so its wall
    // time breaks the tie.
    quiet === true ? wallMs : 0,
  ]
  const verdict = keepNewest(reports.digests, report.site, report, arrival, order)
  if (verdict !== 'accept') return verdict
  if (last !== undefined) reports.earlierDigests.set(report.site, last)
  if (last === undefined || versionOf(last) !== versionOf(report)) reports.changes++
  return verdict
}

/**
 * Returns a number that identifies a digest, which is what a site publishes about its VMs and hosts. The number is the
 * same on all peers that hold the digest, even if its load figures were refreshed.
 */
export const versionOf = ({ life, sequence, term }: Pick<Report, 'life' | 'sequence' | 'term'>): number =>
  weightOf(weightOf(life, sequence), term)

/** Returns the versions of the digests that can be forwarded, by site. */
export const versionsOf = ({ digests }: Reports): Map<string, number> =>
  new Map(
    digests
      .entries()
      .flatMap(([site, { value }]) => (value.frame === undefined ? [] : [[site, versionOf(value)] as const])),
  )

function open(report: Report): Digest | undefined {
  if (report.digest === undefined && report.frame !== undefined) {
    try {
      report.digest = unpack(compactDigest.decode(report.frame), report.author)
    } catch (error) {
      if (!(error instanceof GodwitError)) throw error
      report.digest = null
    }
  }
  return report.digest ?? undefined
}

function keepNewest<T extends Sample | Report>(
  kept: Map<string, Received<T>>,
  key: string,
  report: T,
  { from, nowMs, siteOf }: Arrival,
  orderOf: (report: T, atMs: number) => readonly number[],
): Verdict {
  if (report.author !== from) return 'reject'
  const site = siteOf(from)
  if (site === undefined) return 'ignore'
  if (site !== report.site) return 'reject'
  const last = kept.get(key)
  if (last !== undefined) {
    const difference = compare(orderOf(report, nowMs), orderOf(last.value, last.atMs))
    // After a long silence a report with a lower term, start time or sequence number is accepted: the author's clock
    // was set back, or its group was recovered.
    if (difference === 0 || (difference < 0 && nowMs - last.atMs < SILENCE_MS)) return 'ignore'
    // Ignore a report that is much older than the stored report. A peer that missed a reset of the author's term or
    // start time could otherwise bring back the report from before the reset.
    if (last.atMs - nowMs >= SILENCE_MS) return 'ignore'
  }
  kept.set(key, { value: report, atMs: nowMs })
  return 'accept'
}

function compare(a: readonly number[], b: readonly number[]): number {
  for (const [index, each] of a.entries()) {
    const difference = each - (b[index] ?? 0)
    if (difference !== 0) return difference
  }
  return 0
}

type Some = { has(id: string): boolean }

/** Drops all reports except those of the given peers and sites. */
export function retain(reports: Reports, peers: Some, sites: Some): void {
  for (const peer of reports.samples.keys()) if (!peers.has(peer)) reports.samples.delete(peer)
  for (const all of [reports.digests, reports.earlierDigests])
    for (const site of all.keys()) if (!sites.has(site)) all.delete(site)
}

type SampledVm = Sample['vms'][number]
const indexes = new WeakMap<Sample, ReadonlyMap<VmId, SampledVm>>()

/** Returns the VMs of a sample by id. The index is cached, because lists look up thousands of VMs. */
export function vmsIn(sample: Sample): ReadonlyMap<VmId, SampledVm> {
  const index = indexes.get(sample) ?? new Map(sample.vms.map((vm) => [vm.id, vm]))
  indexes.set(sample, index)
  return index
}

export function sampleOf(
  { samples }: Reports,
  peer: PeerId,
  nowMs: number,
): { sample: Sample; ageMs: number } | undefined {
  const last = samples.get(peer)
  return last && { sample: last.value, ageMs: nowMs - last.atMs }
}

export function digestOf(
  { digests }: Reports,
  site: string,
  nowMs: number,
  isReachable: (peer: PeerId) => boolean,
): SeenDigest | undefined {
  const last = digests.get(site)
  const digest = last && open(last.value)
  if (last === undefined || digest === undefined) return undefined
  const ageMs = nowMs - last.atMs
  const { author, everyMs, quiet } = last.value
  // If the author of a site's digest is gone, the site's next leader publishes at once. So an unreachable author means
  // that a digest is missing.
  const isMissing = !isReachable(author) || (quiet !== true && ageMs > 3 * everyMs)
  return { digest, ageMs, stale: ageMs > STALE_MS && isMissing }
}

/** Returns a VM's epoch, as text, from the site's second newest digest. */
export function earlierEpoch({ earlierDigests }: Reports, site: string, vm: VmId): string | undefined {
  const earlier = earlierDigests.get(site)
  return earlier && open(earlier)?.vms.find(({ id }) => id === vm)?.epoch
}

export type Forwarded = { readonly author: PeerId; readonly ageMs: number; readonly frame: Uint8Array }

/** Returns the stored digests of these sites, for a peer that has missed them. */
export const forwardable = ({ digests }: Reports, sites: readonly string[], nowMs: number): Forwarded[] =>
  sites.flatMap((site) => {
    const { atMs = 0, value: { author, frame } = {} } = digests.get(site) ?? {}
    return author === undefined || frame === undefined ? [] : [{ author, ageMs: nowMs - atMs, frame }]
  })
