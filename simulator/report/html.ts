/** A report as one page that loads nothing and needs no JavaScript: the answer first, then what it rests on, down to the input. */
import { html, type Hole, type Markup, name } from '../../node/endpoints/status/page/markup.ts'
import { many } from '../../node/base/phrases.ts'
import { sign } from '../../node/endpoints/status/page/signs.ts'
import type { Measure, StudyResult } from '../study/result.ts'
import {
  agreement,
  answerOf,
  ASSUMPTIONS,
  commandOf,
  networkOf,
  runsOf,
  summaryOf,
  versionOf,
} from './answer.ts'
import { type Curve, type Group, groupsOf } from './curves.ts'
import { DATA_FILES } from './data-files.ts'
import { figure, type Scale, scaleOf, withUnit } from './figures.ts'
import { linesOf, page, section } from './page.ts'
import { chart, LINES, type Mark, small, strip } from './plots.ts'

/**
 * The most rows of a table on the page. The data files have all rows. Longer tables are not read, and slow a phone
 * down.
 */
const ROWS_MAX = 200

const SECONDS: Scale = { unit: 's', size: 1 }

/**
 * Returns the HTML page of a report.
 * @param style The text of look.css and report.css.
 */
export function reportPage(study: StudyResult, style: string): string {
  const groups = groupsOf(study.series)
  return page(
    study.title,
    style,
    html`${masthead(study)}${answer(study)}
      <main>
        ${findings(study)}${measures(study)}${moments(study)}${groups.map((group) => overTime(group, study))}${checks(study)}${assumptions()}${input(study)}
      </main>`,
  )
}

const masthead = (study: StudyResult): Markup =>
  html`<header class="masthead">
    <span
      ><b>Godwit</b> simulation${study.files[0] !== undefined && html` of ${name(study.files[0].name)}`}</span
    >
    <span>${networkOf(study)}; ${runsOf(study)}</span>
  </header>`

function answer(study: StudyResult): Markup {
  const failed = study.checks.filter(({ state }) => state === 'failed')
  const [first, ...others] = answerOf(study)
  return html`<div class="verdict ${failed.length > 0 && 'act'}">
    <h1>${study.title}</h1>
    ${
      failed.length > 0 &&
      html`<p class="alarm bad">
        ${sign('act')} Do not rely on these figures: ${many(failed.length, 'check')} failed.
        ${failed[0]?.name}: ${failed[0]?.why}
      </p>`
    }
    <p class="first">${first}</p>
    ${others.map((sentence) => html`<p>${sentence}</p>`)}
    ${
      study.seeds < study.wanted &&
      html`<p class="warn">The simulation was ended after ${study.seeds} of ${study.wanted} runs.</p>`
    }
  </div>`
}

const findings = (study: StudyResult): Hole =>
  study.findings.length > 0 &&
  section(
    'findings',
    'Findings',
    html`<ul class="findings">
      ${study.findings.map(({ seeds, text }) => html`<li>${text} <small>${agreement(seeds, study)}</small></li>`)}
    </ul>`,
  )

const moments = (study: StudyResult): Hole =>
  study.moments.length > 0 &&
  section(
    'moments',
    html`What happened <small>in the median run, seed ${study.shownSeed}</small>`,
    html`<table>
        <thead>
          <tr>
            <th class="number">No.</th>
            <th class="number">After</th>
            <th>Event</th>
          </tr>
        </thead>
        <tbody>
          ${study.moments.slice(0, ROWS_MAX).map(
            ({ atS, text }, at) =>
              html`<tr>
                <td class="number soft">${at + 1}</td>
                <td class="number">${withUnit(atS, SECONDS)}</td>
                <td class="text">${text}</td>
              </tr>`,
          )}
        </tbody>
      </table>
      ${rest(study.moments.length, 'study.json')}`,
  )

const rest = (rows: number, file: string): Hole =>
  rows > ROWS_MAX && html`<p class="soft">${figure(rows - ROWS_MAX)} more are in ${file}.</p>`

const measures = (study: StudyResult): Markup =>
  section(
    'measures',
    'Measures',
    html`<table class="measures">
        <thead>
          <tr>
            <th>Measure</th>
            <th class="number">Median</th>
            <th class="number">Worst run</th>
            <th>Each run</th>
          </tr>
        </thead>
        <tbody>
          ${study.measures.map(measureRow)}
        </tbody>
      </table>
      <p class="key">
        <span>Each dot is a run, the line is the median.</span>
        <span>× marks runs in which it was not reached.</span>
        <span>measures.csv has every value.</span>
      </p>`,
  )

function measureRow(measure: Measure): Markup {
  const { label, median, missing, worst } = summaryOf(measure)
  return html`<tr>
    <th scope="row">${label}</th>
    <td class="number strong">${median}</td>
    <td class="number">
      ${worst}${missing > 0 && html`<small>in ${missing} of ${measure.values.length}</small>`}
    </td>
    <td class="plots">${strip(measure)}</td>
  </tr>`
}

function overTime(group: Group, { moments, series }: StudyResult): Markup {
  const id = `series-${series.findIndex((each) => each.group === group.key && each.unit === group.unit)}`
  const scale = scaleOf(group.unit, [group.peak])
  const others = group.curves.length - LINES
  const total = totalOf(group)
  const unit = scale.unit === '' ? '' : `, ${scale.unit}`
  return section(
    id,
    html`${group.title} <small>over time, in the median run</small>`,
    html`${chart(group, marksOf(moments, group.lengthS))}
      <p class="key">
        ${moments.length > 0 && html`<span>Numbers above the plot: what happened, as listed.</span>`}
        ${others > 0 && html`<span>In colour: the ${LINES} highest. Grey: ${many(others, 'other')}.</span>`}
        <span>series.csv has every value.</span>
      </p>
      <table class="series">
        <thead>
          <tr>
            <th>Name</th>
            <th>Over time<span class="roomy">, all to one scale</span></th>
            <th class="number">Highest${unit}</th>
            <th class="number">after</th>
            <th class="number">Mean${unit}</th>
            ${total !== undefined && html`<th class="number">In all, ${total.unit}</th>`}
          </tr>
        </thead>
        <tbody>
          ${group.curves.slice(0, ROWS_MAX).map((curve, at) => curveRow(curve, at, group, scale, total))}
        </tbody>
      </table>
      ${rest(group.curves.length, 'series.csv')}`,
  )
}

/** Returns the megabytes that a series in kbit/s adds up to over a run. */
const megabytes = ({ mean, stepS, values }: Curve): number => ((mean ?? 0) * stepS * values.length) / 8_000

/**
 * Returns the unit for the column of total traffic, which matters on metered links, or undefined if the series are not
 * rates.
 */
const totalOf = ({ curves, unit }: Group): Scale | undefined =>
  unit === 'kbit/s' ? scaleOf('MB', curves.map(megabytes)) : undefined

function curveRow(curve: Curve, at: number, group: Group, scale: Scale, total: Scale | undefined): Markup {
  const { mean, peak, peakAtS } = curve
  return html`<tr>
    <th scope="row">${at < LINES && html`<i class="c${at + 1}"></i>`}${name(curve.name)}</th>
    <td class="plots">${small(curve, group)}</td>
    <td class="number strong">${peak === null ? '-' : figure(peak, scale)}</td>
    <td class="number soft">${peakAtS !== null && withUnit(peakAtS, SECONDS)}</td>
    <td class="number">${mean === null ? '-' : figure(mean, scale)}</td>
    ${total !== undefined && html`<td class="number">${figure(megabytes(curve), total)}</td>`}
  </tr>`
}

/**
 * The smallest distance between two event labels, as a fraction of the plot's width, at which they do not touch.
 * APART_NARROW is the same for a phone.
 */
const APART = 0.035
const APART_NARROW = 0.14

/** Returns the numbered labels of events above a plot. Events that are close together share one label, such as 3–5. */
function marksOf(moments: StudyResult['moments'], lengthS: number): Mark[] {
  const marks: { atS: number; first: number; last: number }[] = []
  for (const [at, { atS }] of moments.slice(0, ROWS_MAX).entries()) {
    const before = marks.at(-1)
    if (before !== undefined && atS - before.atS < APART * lengthS) before.last = at + 1
    else if (atS <= lengthS) marks.push({ atS, first: at + 1, last: at + 1 })
  }
  let shownS = -Infinity
  return marks.map(({ atS, first, last }) => {
    const close = atS - shownS < APART_NARROW * lengthS
    if (!close) shownS = atS
    return { atS, close, label: first === last ? `${first}` : `${first}–${last}` }
  })
}

const STATES: Readonly<Record<StudyResult['checks'][number]['state'], Markup>> = {
  failed: html`<span class="bad">${sign('act')} failed</span>`,
  'not checked': html`<span class="warn">${sign('watch')} not checked</span>`,
  held: html`<span class="good">${sign('well')} held</span>`,
}
const URGENCY = Object.keys(STATES)

const checks = (study: StudyResult): Hole =>
  section(
    'checks',
    'What was checked',
    study.checks.length === 0
      ? html`<p class="warn">Nothing was checked during these runs.</p>`
      : html`<table>
          <tbody>
            ${study.checks
              .toSorted((a, b) => URGENCY.indexOf(a.state) - URGENCY.indexOf(b.state))
              .map(
                ({ name, state, why }) =>
                  html`<tr>
                    <td>${STATES[state]}</td>
                    <td class="text">${name}${why !== '' && html` <small>${why}</small>`}</td>
                  </tr>`,
              )}
          </tbody>
        </table>`,
  )

const assumptions = (): Markup =>
  section(
    'assumptions',
    'Assumptions',
    html`<ul class="findings">
      ${ASSUMPTIONS.map((text) => html`<li>${text}</li>`)}
    </ul>`,
  )

const input = (study: StudyResult): Markup =>
  section(
    'input',
    'Input, and how to repeat it',
    html`<p>
        ${versionOf(study)}; ${runsOf(study)}. With the same version this command gives the same figures,
        after about ${withUnit(Math.ceil(study.cpuSeconds), scaleOf('s', [study.cpuSeconds]))} of CPU time:
      </p>
      <p class="command"><code>${commandOf(study)}</code></p>
      ${downloads(study)}
      ${study.files.map(
        ({ name: file, text }) =>
          html`<h3>${name(file)}</h3>
            <pre tabindex="0">${linesOf(text)}</pre>`,
      )}`,
  )

/** The longest data URL that is embedded. Browsers save links of up to 2 MiB. */
const LINK_MAX = 2_000_000

/**
 * Returns download links that embed the report's data files, so that a reader who gets only the page has those files
 * too.
 */
function downloads(study: StudyResult): Hole {
  const links = DATA_FILES.map(({ name: file, text, type }) => ({
    file,
    link: `data:${type};base64,${Buffer.from(text(study)).toString('base64')}`,
  })).filter(({ link }) => link.length < LINK_MAX)
  return (
    links.length > 0 &&
    html`<p class="downloads">
      Save from this page:
      ${links.map(({ file, link }) => html`<a download="${file}" href="${link}">${file}</a> `)}
    </p>`
  )
}
