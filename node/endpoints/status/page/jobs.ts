/** Renders the running jobs: moves with their steps, and other long jobs. */
import { shellLine } from '../../../../protocols/wording/shell-quoting.ts'
import type { Job, PageData, Vm } from './data.ts'
import { moveActivity, percentDone, shownOf, stageOf, STAGES, stepName } from './job-steps.ts'
import { html, type Markup, name } from './markup.ts'
import { clock, part, rate, short, span } from '../../../base/phrases.ts'

/** The rate, in bytes per second, below which neither a speed nor a remaining time is shown. */
const RATE_MIN = 1_000

/** Returns the VMs that other sites are moving. This peer knows of these moves only from the mesh's log. */
export const movesElsewhere = ({ jobs: all, vms }: PageData): Vm[] =>
  vms.filter(({ job }) => job !== '' && !all.some(({ id }) => id === job))

export function jobs(data: PageData): Markup {
  const all = data.jobs
  const far = movesElsewhere(data)
  const moves = all.filter(({ kind }) => kind === 'move')
  const others = all.filter(({ kind }) => kind !== 'move')
  return html`<h2 id="moves-title">${moves.length + far.length > 0 ? 'Moves' : 'No VM is being moved'}</h2>
    <ul>
      ${moves.map(move)}
      ${far.map(
        ({ job, name: vm, site }) =>
          html`<li class="move" data-key="${job}">
            <h3>${name(vm)}: leaves ${name(site)}</h3>
            <code>${shellLine('godwit', 'job', 'watch', job)}</code>
          </li>`,
      )}
    </ul>
    ${
      others.length > 0 &&
      html`<h2>${others.every(({ kind }) => kind.startsWith('image-')) ? 'Images' : 'Other jobs'}</h2>
        <ul>
          ${others.map(
            (job) =>
              html`<li class="move" data-key="${job.id}">
                <h3>
                  ${name(job.subject)}: ${job.kind.replace('image-', '')} on ${name(job.peer)}${left(job)}
                </h3>
                ${track(job)}
                <p class="soft">${amount(job)}</p>
              </li>`,
          )}
        </ul>`
    }`
}

/**
 * Returns a job's estimated remaining time. A job that barely progresses, as at its start, gets no estimate, because it
 * would seem to last for weeks.
 */
export const leftMs = ({ bytesPerSecond, etaSeconds }: Job): number | undefined =>
  etaSeconds === null || bytesPerSecond < RATE_MIN ? undefined : etaSeconds * 1_000
const left = (job: Job): string => {
  if (job.waitsForBudget) return `, waits for the budget of ${job.waitsForBudget}`
  const ms = leftMs(job)
  return ms === undefined ? '' : `, ${span(ms)} left`
}

/** Describes what a job is sending, such as `Sending disks 1.5 of 2.3 GiB at 38 Mbit/s.` */
export function amount(job: Job): string {
  const { bytesPerSecond, kind, step } = job
  const { doneBytes, totalBytes } = shownOf(job)
  const what =
    kind === 'move' ? moveActivity(job).replace(/^./, (first) => first.toUpperCase()) : step && stepName(step)
  if (totalBytes === 0) return kind === 'move' ? `${what}.` : ''
  const speed = bytesPerSecond >= RATE_MIN ? ` at ${rate(bytesPerSecond * 8)}` : ''
  return `${what ? `${what} ` : ''}${part(doneBytes, totalBytes)}${speed}.`
}

/** Returns how much of a job's progress bar is filled. Each stage of a move has an equal part of the bar. */
const percentOfBar = (job: Job): number =>
  job.kind === 'move'
    ? Math.floor((100 * Math.max(0, stageOf(job)) + percentDone(job)) / STAGES.length)
    : percentDone(job)

const track = (job: Job): Markup =>
  html`<svg viewBox="0 0 100 12" preserveAspectRatio="none" aria-hidden="true">
    <path class="track" d="M0 6H100" stroke-width="4" />
    <path class="${job.waitsFor ? 'waits' : 'done'}" d="M0 6H${percentOfBar(job)}" stroke-width="8" />
  </svg>`

/** Formats a move's expected downtime, or returns an empty string if it is unknown. */
export const downtime = ({ expectedStandstillMs: ms, standstillRangeMs: range }: Job): string =>
  range ? `${short(range.low)} to ${short(range.high)}` : typeof ms === 'number' ? `about ${short(ms)}` : ''

const downFor = (job: Job): string => downtime(job) && `, then down for ${downtime(job)}`

function move(job: Job): Markup {
  const step = stageOf(job)
  const awaited = job.waitsForBudget ?? job.waitsFor
  const headline = awaited
    ? html`<span class="warn">waits for ${job.waitsForBudget && 'the budget of '}${name(awaited)}</span>`
    : step === 2
      ? html`<span class="warn">down now</span>${downtime(job) ? `, for ${downtime(job)}` : left(job)}`
      : job.phase === 'cancelling' || job.phase === 'uncertain'
        ? 'is being cancelled'
        : leftMs(job) === undefined
          ? html`is on its way${downFor(job)}`
          : html`${span(leftMs(job) ?? 0)} left${job.step ? ` for ${stepName(job.step)}` : ''}${downFor(job)}`
  const end = (site: string | undefined, peer: string | undefined): Markup =>
    html`<span>${name(site ?? '')}<small>${name(peer ?? '')}</small></span>`
  return html`<li class="move" data-key="${job.id}">
    <h3>${name(job.subject)}: ${headline}</h3>
    <div class="way">${end(job.site, job.fromPeer)}${track(job)}${end(job.toSite, job.toPeer)}</div>
    <ol class="steps">
      ${STAGES.map(([title], nth) => html`<li ${nth === step ? html`aria-current="step"` : ''}>${nth < step ? '✓ ' : `${nth + 1}. `}${title}</li>`)}
    </ol>
    <p class="soft">
      ${amount(job)}${job.waitsFor && html` It runs on at ${name(job.site ?? '')}${typeof job.cancelsAt === 'string' && `; the move is given up at ${clock(job.cancelsAt)}`}.`}
    </p>
    <code>${shellLine('godwit', 'job', 'watch', job.id)}</code>
  </li>`
}
