/** Renders the top of the status page: the peer that serves it, the current problems, and the key figures of the mesh. */
import { shellLine } from '../../../../protocols/wording/shell-quoting.ts'
import type { ProblemView } from '../../../rpc/views.ts'
import type { Job, Look, PageData } from './data.ts'
import { html, type Markup, name } from './markup.ts'
import { stepName } from './job-steps.ts'
import { downtime, leftMs, movesElsewhere } from './jobs.ts'
import { busy, isCrowded } from './links.ts'
import { clock, many, percent, span, when } from '../../../base/phrases.ts'
import { sign } from './signs.ts'
import { reportedBy } from './events.ts'

/**
 * The time without updates after which the page reports that the peer is silent. The peer normally sends an update
 * every few seconds.
 */
export const SILENT_MS = 10_000

export const masthead = ({ asOf, peer, site }: PageData): Markup =>
  html`<span><b>Godwit</b> as ${name(peer)} at ${name(site)} sees it</span>
    <span>as of ${clock(asOf, true)}</span>`

export function verdict(data: PageData, { silentMs }: Look): Markup {
  const problems = silentMs > SILENT_MS ? [silence(data), ...data.problems] : data.problems
  if (problems.length === 0) {
    const { asOf, lastTrouble: last } = data
    return html`<div class="verdict">
      <h1>${sign('well', 'good')} All is well</h1>
      ${last !== undefined && html`<p class="soft">Last trouble: ${last.text}, ${reportedBy(last)}, ${when(last.at, Date.parse(asOf))}</p>`}
    </div>`
  }
  const nowMs = Date.parse(data.asOf) + silentMs
  // Problems are shown in two bands: those that need action now, and those that only need watching.
  const band = (level: ProblemView['level'], title: string): Markup | '' => {
    const own = problems.filter((each) => each.level === level)
    return own.length === 0
      ? ''
      : html`<ul class="verdict ${level}" aria-label="${title}">
          ${own.map((each) => item(each, each === problems[0], nowMs))}
        </ul>`
  }
  return html`<h1 class="sr">${many(problems.length, 'problem')}</h1>
    ${band('act', 'To be done now')}${band('watch', 'To be watched')}`
}

function item(problem: ProblemView, isFirst: boolean, nowMs: number): Markup {
  const { does, due, level, next, on, since, text, title } = problem
  const at = since ?? due
  const time =
    since !== null
      ? `since ${when(since, nowMs)} (${span(nowMs - Date.parse(since))})`
      : due !== null && Date.parse(due) > nowMs
        ? `on ${when(due, nowMs)} (in ${span(Date.parse(due) - nowMs)})`
        : ''
  return html`<li class="problem ${isFirst && 'first'}" data-key="${problem.kind}">
    ${sign(level, level === 'act' ? 'bad' : 'warn')}
    <div>
      <h2>${title} ${time !== '' && html`<time datetime="${at}">${time}</time>`}</h2>
      <p>${text}</p>
    </div>
    <div class="type">
      <span class="soft">Type this${on !== '' && html` on <b>${name(on)}</b>`} to ${does}</span>
      <div class="command">
        <code>${shellLine(...next)}</code><button type="button" class="script-only" data-copy>Copy</button>
      </div>
    </div>
  </li>`
}

/**
 * Returns the problem that is shown while the peer sends no updates, so that a stale page does not say that all is
 * well.
 */
const silence = ({ asOf, peer }: PageData): ProblemView => ({
  level: 'act',
  kind: 'silent-peer',
  title: `${peer} does not answer this page`,
  text: `What you see below is old. Either ${peer} is off, or the connection from here to it is down. The page keeps trying.`,
  since: asOf,
  due: null,
  on: peer,
  next: ['godwit', 'status'],
  does: 'see whether it runs',
})

const timeLeft = (job: Job): Markup => {
  const { expectedStandstillMs: downMs } = job
  const left = span(leftMs(job) ?? 0)
  return typeof downMs === 'number' && downMs >= 1_000
    ? html`down in <b>${left}</b> for ${job.standstillRangeMs ? downtime(job) : span(downMs)}`
    : html`has <b>${left}</b> left${job.step ? ` for ${stepName(job.step)}` : ''}`
}

export function facts(data: PageData): Markup {
  const { asOf, events, hosts, jobs, links, sites, vms } = data
  const seen = (some: number, all: number, one: string, what: string): Markup =>
    some === all
      ? html`<b>${all}</b> ${all === 1 ? one : `${one}s`} ${what}`
      : html`<b class="warn">${some} of ${all}</b> ${one}s ${what}`
  const reachable = (all: readonly { readonly outOfSightSince: string | null }[]): number =>
    all.filter(({ outOfSightSince }) => outOfSightSince === null).length
  const awake = hosts.filter(({ isAsleep }) => !isAsleep)
  const asleep = hosts.length - awake.length
  const wanted = vms.filter((vm) => vm.wanted === 'running')
  const running = wanted.filter((vm) => vm.state === 'running' && vm.seenAt === null).length
  const moves = jobs.filter(({ kind }) => kind === 'move')
  const count = moves.length + movesElsewhere(data).length
  const next = moves
    .filter((job) => leftMs(job) !== undefined)
    .toSorted((a, b) => (a.etaSeconds ?? 0) - (b.etaSeconds ?? 0))[0]
  const busiest = links.toSorted((a, b) => busy(b) - busy(a))[0]
  const [last] = events
  return html`<a href="#mesh">${seen(reachable(sites), sites.length, 'site', 'reachable')}</a>
    <a href="#hosts"
      >${seen(reachable(awake), awake.length, 'host', 'reachable')}${asleep > 0 && `, ${asleep} asleep`}</a
    >
    <a href="#vms">${seen(running, wanted.length, 'VM', isCrowded(sites) ? 'running' : 'seen running')}</a>
    <a href="#moves"
      ><b>${count || 'no'}</b>
      ${count === 1 ? 'move' : 'moves'}${next !== undefined && html`: ${name(next.subject)} ${timeLeft(next)}`}</a
    >${busiest !== undefined && busy(busiest) > 0 && html` <a href="#links">busiest link <b>${percent(busy(busiest))}</b></a>`}${last !== undefined && html` <a href="#events">last event <b>${span(Date.parse(asOf) - Date.parse(last.at))}</b> ago</a>`}`
}
