/**
 * Asks the peer for what the page shows. Values are rounded to what can be seen, so that few of them change: a page on a slow link is sent
 * only changes.
 */
import type { Outcome } from '../../protocols/outcome.ts'
import type { EventView, JobView, LinkView, PeerView, SiteView, StatusView, VmView } from '../rpc/views.ts'
import { sizeOf } from '../vm/vm-marks.ts'
import type { Happened, History, Host, Job, Link, PageData, Site, Vm } from './page/data.ts'
import { shownWithSites } from '../base/text.ts'

export type Ask = (method: string, params: object) => Promise<Outcome<unknown>>

/** As many as fit beside the map. */
const EVENTS = 12

/** Of Raft and of single steps: an operator finds them with `godwit events`. */
const DETAILS: ReadonlySet<string> = new Set(['leader-elected', 'leader-changed', 'move-phase', 'vm-held'])
/** The newest value of a history changes all the time, and an answer for 300 VMs has 90 KB. */
const HISTORY_MS = 10 * 60_000

/** Answers with undefined while the peer does not. */
export function pageReader(ask: Ask): () => Promise<PageData | undefined> {
  const history = historyReader(ask)
  const list = async <T>(method: string, params: object = {}): Promise<readonly T[]> => {
    const outcome = await ask(method, params)
    return outcome.ok ? (outcome.value as readonly T[]) : []
  }
  return async () => {
    const [status, sites, links, peers, vms, jobs, events] = await Promise.all([
      ask('status', {}),
      list<SiteView>('site.list'),
      list<LinkView>('links'),
      list<PeerView>('peer.list'),
      list<VmView>('vm.list'),
      list<JobView>('job.list'),
      list<EventView>('events', { limit: 5 * EVENTS }),
    ])
    if (!status.ok) return undefined
    const { peer, problems, site } = status.value as StatusView
    const nowMs = Date.now()
    const past = history()
    const trouble = events.findLast(({ level }) => level === 'warn' || level === 'error')
    return {
      asOf: new Date(nowMs).toISOString(),
      peer,
      site,
      problems: problems.map(shownWithSites),
      sites: sites.filter(({ peers }) => peers > 0).map(siteOf),
      links: links.map(linkOf),
      hosts: peers.map(hostOf),
      vms: vms.map((vm) => vmOf(vm, nowMs)),
      jobs: jobs
        .filter(({ kind, state }) => state === 'running' && kind !== 'drain' && kind !== 'move-batch')
        .map(jobOf),
      events: events
        .filter(({ code }) => !DETAILS.has(code))
        .slice(-EVENTS)
        .toReversed()
        .map(eventOf),
      ...(trouble !== undefined && { lastTrouble: eventOf(trouble) }),
      ...(past !== undefined && { history: past }),
    }
  }
}

/** It comes from all hosts, so no page waits for it: what was heard last is shown meanwhile. */
function historyReader(ask: Ask): () => History | undefined {
  let known: History | undefined
  let askedMs = -Infinity
  const hear = (outcome: Outcome<unknown>): void => {
    if (outcome.ok) known = (outcome.value as { readonly vms: History }).vms
  }
  return () => {
    if (performance.now() - askedMs > HISTORY_MS) {
      askedMs = performance.now()
      void ask('history', {}).then(hear)
    }
    return known
  }
}

const digits = (value: number, count: number): number => Number(value.toPrecision(count))
const hundredths = (value: number | null): number | null =>
  value === null ? null : Math.round(value * 100) / 100

const siteOf = ({
  id,
  missingVoters,
  name,
  outOfSightSince,
  peers,
  peersAlive,
  self,
  vms,
}: SiteView): Site => ({
  id,
  name,
  self,
  peers,
  peersAlive,
  vms,
  outOfSightSince,
  missingVoters,
})

const linkOf = ({ a, aToB, b, bToA, limit, loss, rttMs, since, state }: LinkView): Link => ({
  id: `${a} ${b}`,
  a,
  b,
  state,
  since,
  rttMs: rttMs === null ? null : digits(rttMs, 2),
  loss,
  aToB: digits(aToB, 2),
  bToA: digits(bToA, 2),
  limit: limit === null ? null : digits(limit, 2),
})

function hostOf(peer: PeerView): Host {
  const { diskBytes, diskFullAt, diskUsedDaily } = peer
  const { cpuLoad, diskFreeBytes, draining, id, memoryUsed, name, outOfSightSince, site, vms } = peer
  return {
    id,
    name,
    site,
    cpuLoad: hundredths(cpuLoad),
    memoryUsed: hundredths(memoryUsed),
    diskFreeBytes: diskFreeBytes === null ? null : digits(diskFreeBytes, 3),
    vms,
    draining,
    outOfSightSince,
    diskBytes,
    diskUsedDaily: diskUsedDaily.map(Math.round),
    // The trend differs by minutes each time.
    diskFullAt: diskFullAt === null ? null : `${diskFullAt.slice(0, 13)}:00:00.000Z`,
  }
}

const vmOf = (vm: VmView, nowMs: number): Vm => ({
  id: vm.id,
  name: vm.name,
  site: vm.site,
  host: vm.host,
  wanted: vm.wanted,
  state: vm.state,
  why: vm.why,
  job: vm.job,
  ...sizeOf(vm),
  // Once stale it stays so until it is heard again: then this time does not change.
  seenAt: vm.stale ? new Date(Math.round((nowMs - vm.ageMs) / 10_000) * 10_000).toISOString() : null,
})

const jobOf = (job: JobView): Job => ({
  id: job.id,
  kind: job.kind,
  subject: job.subject,
  peer: job.peer,
  phase: job.phase,
  doneBytes: digits(job.doneBytes, 3),
  totalBytes: digits(job.totalBytes, 3),
  step: job.step && {
    ...job.step,
    doneBytes: digits(job.step.doneBytes, 3),
    totalBytes: digits(job.step.totalBytes, 3),
  },
  bytesPerSecond: digits(job.bytesPerSecond, 2),
  etaSeconds: job.etaSeconds === null ? null : digits(job.etaSeconds, 2),
  expectedStandstillMs: job.expectedStandstillMs ?? null,
  standstillRangeMs: job.standstillRangeMs ?? null,
  site: job.site,
  fromPeer: job.fromPeer,
  toSite: job.toSite,
  toPeer: job.toPeer,
  waitsFor: job.waitsFor,
  cancelsAt: job.cancelsAt,
})

/** The cause stands on a line of its own. */
function eventOf({ at, cause, id, peer, place, site, text }: EventView): Happened {
  const end = `: ${cause}`
  return {
    id,
    at,
    site,
    peer,
    isSeen: place !== undefined,
    text: cause !== '' && text.endsWith(end) ? text.slice(0, -end.length) : text,
    cause,
  }
}
