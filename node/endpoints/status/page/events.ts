/** Renders the table of the latest events with their causes. */
import type { Happened, PageData } from './data.ts'
import { html, type Markup, name } from './markup.ts'
import { when } from '../../../base/phrases.ts'

/** Renders the peer of an event, and says whether the event happened on that peer or was only seen by it. */
export const reportedBy = ({ isSeen, peer, site }: Happened): Markup =>
  html`${isSeen ? 'as seen by' : 'on'} ${name(`${site}/${peer}`)}`

export function events({ asOf, events: all }: PageData): Markup | '' {
  if (all.length === 0) return ''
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
          (event) =>
            html`<tr data-key="${event.id}">
              <td><time datetime="${event.at}">${when(event.at, nowMs)}</time></td>
              <td class="text">
                ${event.text}
                <span class="soft">${reportedBy(event)}</span
                >${event.cause !== '' && html`<br /><span class="soft">${event.cause}</span>`}
              </td>
            </tr>`,
        )}
      </tbody>
    </table>
    <p class="soft">All of them, and why: <code>godwit events</code></p>`
}
