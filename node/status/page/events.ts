/** What happened last, and why. */
import type { Happened, PageData } from './data.ts'
import { html, type Markup, name } from './markup.ts'
import { when } from './phrases.ts'

/** Tells the peer that saw something from the one on which it happened. */
export const reportedBy = ({ isSeen, peer, site }: Pick<Happened, 'isSeen' | 'peer' | 'site'>): Markup =>
  html`${isSeen === true ? 'as seen by' : 'on'} ${name(peer === undefined ? site : `${site}/${peer}`)}`

export function events({ asOf, events: all }: PageData): Markup | '' {
  if (all === undefined || all.length === 0) return ''
  const nowMs = Date.parse(asOf)
  return html`<h2 id="events-title">What happened last</h2>
    <table>
      <thead class="sr">
        <tr>
          <th scope="col">When</th>
          <th scope="col">What, and why</th>
        </tr>
      </thead>
      <tbody>
        ${all.map(
          ({ at, cause, id, text, ...reporter }) =>
            html`<tr data-key="${id}">
              <td><time datetime="${at}">${when(at, nowMs)}</time></td>
              <td class="text">
                ${text}
                <span class="soft">${reportedBy(reporter)}</span
                >${cause !== '' && html`<br /><span class="soft">${cause}</span>`}
              </td>
            </tr>`,
        )}
      </tbody>
    </table>
    <p class="soft">All of them, and why: <code>godwit events</code></p>`
}
