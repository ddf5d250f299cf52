/**
 * The newest sample of each peer of this site and the newest digest of each site, with the times at which they arrived. Bounded by the number
 * of known peers and sites: `retain` drops the others.
 *
 * A report is newer if its author was started later, or else by its sequence number; a digest first by the term of its site's group. Older
 * reports, and those of peers that this copy of the mesh's log does not have yet, are ignored. A report about another peer or site than the
 * sender's is rejected, which costs the sender.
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
  /** The digest before the newest, by site. */
  readonly earlierDigests: Map<string, Report>
  /** Grows with each digest of a new version. */
  changes: number
}
/** A digest as it arrived. A compact one is opened when it is first read. */
type Report = Pick<Digest, 'author' | 'life' | 'sequence' | 'site' | 'term' | 'wallMs'> & {
  readonly everyMs: number
  readonly leaderless?: boolean
  readonly quiet?: boolean
  readonly frame?: Uint8Array
  /** Undefined until it was opened; null if it cannot be read. */
  digest?: Digest | null
}
export type SeenDigest = {
  readonly digest: Digest
  readonly ageMs: number
  /** What the site would have published since is missing. */
  readonly stale: boolean
}
type Received<T> = { readonly value: T; readonly atMs: number }

type Arrival = {
  readonly from: PeerId
  readonly nowMs: number
  /** Undefined for a peer that is not admitted. */
  readonly siteOf: (peer: PeerId) => string | undefined
}

export const newReports = (): Reports => ({
  samples: new Map(),
  digests: new Map(),
  earlierDigests: new Map(),
  changes: 0,
})

/** Samples are only for the peers of their site. */
export function receiveSample(
  reports: Reports,
  sample: Sample,
  arrival: Arrival & { readonly ownSite: string },
): Verdict {
  if (sample.site !== arrival.ownSite) return 'reject'
  const order = ({ life, sequence }: Sample): number[] => [life, sequence]
  return keepNewest(reports.samples, sample.author, sample, arrival, order)
}

export function receiveDigest(reports: Reports, digest: Digest, arrival: Arrival): Verdict {
  const { author, life, sequence, site, term, wallMs } = digest
  const head = { author, life, sequence, site, term, everyMs: 0, ...(wallMs !== undefined && { wallMs }) }
  return receiveReport(reports, { ...head, digest }, arrival)
}

/** Of its author, who may have sent it a while ago: `arrival.nowMs` is when that was. */
export function receiveCompactDigest(reports: Reports, frame: Uint8Array, arrival: Arrival): Verdict {
  const { content: _, ...head } = compactDigest.decode(frame)
  // A view would keep the buffer of many messages alive.
  const own = frame.length === frame.buffer.byteLength ? frame : new Uint8Array(frame)
  return receiveReport(reports, { author: arrival.from, ...head, frame: own }, arrival)
}

function receiveReport(reports: Reports, report: Report, arrival: Arrival): Verdict {
  const last = reports.digests.get(report.site)?.value
  // A host that misses its leader may be the one that was cut off. The term then goes on, so the later of their digests counts.
  const isDisputed = (last?.leaderless ?? false) !== (report.leaderless ?? false)
  const order = ({ leaderless, life, quiet, sequence, term, wallMs = 0 }: Report, atMs: number): number[] => [
    term,
    isDisputed ? atMs : 0,
    Number(leaderless ?? false),
    life,
    sequence,
    // A fresh load comes under the number of the digest before it.
    quiet === true ? wallMs : 0,
  ]
  const verdict = keepNewest(reports.digests, report.site, report, arrival, order)
  if (verdict !== 'accept') return verdict
  if (last !== undefined) reports.earlierDigests.set(report.site, last)
  if (last === undefined || versionOf(last) !== versionOf(report)) reports.changes++
  return verdict
}

/** The same on all peers that hold this digest, or a fresher load of it. */
export const versionOf = ({ life, sequence, term }: Pick<Report, 'life' | 'sequence' | 'term'>): number =>
  weightOf(weightOf(life, sequence), term)

/** Of the digests that can be forwarded, by site. */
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
    // After a long silence lower numbers are accepted: the author's clock was set back, or its group was recovered.
    if (difference === 0 || (difference < 0 && nowMs - last.atMs < SILENCE_MS)) return 'ignore'
    // A peer that has missed such a report must not bring back the one before it.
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

/** Drops the reports of all other peers and sites. */
export function retain(reports: Reports, peers: Some, sites: Some): void {
  for (const peer of reports.samples.keys()) if (!peers.has(peer)) reports.samples.delete(peer)
  for (const all of [reports.digests, reports.earlierDigests])
    for (const site of all.keys()) if (!sites.has(site)) all.delete(site)
}

type SampledVm = Sample['vms'][number]
const indexes = new WeakMap<Sample, ReadonlyMap<VmId, SampledVm>>()

/** The VMs that a sample names, by id: lists look up thousands. */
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
  // The digest of a peer that has gone is followed at once by that of the site's next leader, if there is one.
  const isMissing = !isReachable(author) || (quiet !== true && ageMs > 3 * everyMs)
  return { digest, ageMs, stale: ageMs > STALE_MS && isMissing }
}

/** The epoch under which the site's digest before the newest names a VM, as printed. */
export function earlierEpoch({ earlierDigests }: Reports, site: string, vm: VmId): string | undefined {
  const earlier = earlierDigests.get(site)
  return earlier && open(earlier)?.vms.find(({ id }) => id === vm)?.epoch
}

/** Of these sites, those of which the next digest should have arrived, or the first. */
export const overdueSites = ({ digests }: Reports, sites: readonly string[], nowMs: number): string[] =>
  sites.filter((site) => {
    const last = digests.get(site)
    return last === undefined || nowMs - last.atMs > Math.max(STALE_MS, 1.5 * last.value.everyMs)
  })

export type Forwarded = { readonly author: PeerId; readonly ageMs: number; readonly frame: Uint8Array }

/** The digests of these sites, for a peer that has missed them. */
export const forwardable = ({ digests }: Reports, sites: readonly string[], nowMs: number): Forwarded[] =>
  sites.flatMap((site) => {
    const { atMs = 0, value: { author, frame } = {} } = digests.get(site) ?? {}
    return author === undefined || frame === undefined ? [] : [{ author, ageMs: nowMs - atMs, frame }]
  })
