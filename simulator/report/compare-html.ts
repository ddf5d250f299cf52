/** Two simulations side by side, as a page of the same kind as their reports. */
import { html, type Hole, type Markup, name } from '../../node/endpoints/status/page/markup.ts'
import { networkOf, runsOf, versionOf } from './answer.ts'
import type { Compared, Comparison, Side, Verdict } from './comparison.ts'
import { linesOf, page, section } from './page.ts'
import { frameOf, strip } from './plots.ts'

export function comparePage(comparison: Comparison, style: string): string {
  const { a, answer, b, files, notes, rows } = comparison
  const side = (letter: string, { name: from, study }: Side): Markup =>
    html`<li>
      <b>${letter}</b> ${name(from)}
      <small>${networkOf(study)}; ${runsOf(study)}; ${versionOf(study)}</small>
    </li>`
  return page(
    `${a.name} and ${b.name}: ${a.study.title}`,
    style,
    html`<header class="masthead">
        <span><b>Godwit</b> simulations compared</span>
      </header>
      <div class="verdict">
        <h1>${a.study.title}</h1>
        ${answer.map((sentence) => html`<p class="first">${sentence}</p>`)}
        <ul class="sides">
          ${side('A', a)}${side('B', b)}
        </ul>
        ${notes.map((note) => html`<p class="warn">${note}</p>`)}
      </div>
      <main>
        ${section('figures', 'Measures', measures(rows))}${files.map((file, at) =>
          section(
            `file-${at}`,
            html`What differs in ${name(file.name)}`,
            file.lines === undefined
              ? html`<p>Too many lines to list.</p>`
              : html`<pre tabindex="0">${linesOf(file.lines.join('\n'))}</pre>`,
          ),
        )}
      </main>`,
  )
}

const measures = (rows: readonly Compared[]): Hole =>
  html`<table class="measures two">
      <thead>
        <tr>
          <th>Measure</th>
          <th class="number">Median of A</th>
          <th class="number">of B</th>
          <th class="number">Difference</th>
          <th>B is</th>
          <th>Each run: A above B</th>
        </tr>
      </thead>
      <tbody>
        ${rows.map(row)}
      </tbody>
    </table>
    <p class="key">
      <span>Each dot is a run, the line is the median.</span>
      <span
        >Unclear: other seeds alone give such a difference in more than 1 of 100 comparisons (rank test of
        Mann and Whitney).</span
      >
    </p>`

const TONES: Readonly<Record<Verdict, string>> = {
  better: 'good strong',
  worse: 'bad strong',
  other: 'strong',
  same: 'soft',
  unclear: 'soft',
}

function row({ a, b, difference, medianA, medianB, share, verdict }: Compared): Markup {
  const frame = frameOf([a, b])
  return html`<tr>
    <th scope="row">${a.label}</th>
    <td class="number">${medianA}</td>
    <td class="number">${medianB}</td>
    <td class="number">${difference}${share !== '' && html`<small>${share}</small>`}</td>
    <td class="${TONES[verdict]}">${verdict}</td>
    <td class="plots">${strip(a, frame)}${strip(b, frame)}</td>
  </tr>`
}
