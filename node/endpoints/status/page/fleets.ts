/**
 * Renders each fleet with the revision of every site. Sites with the same state and revision share a row, and rows with
 * problems come first.
 */
import type { Fleet, FleetSite, Look, PageData } from './data.ts'
import { more } from './links.ts'
import { html, type Markup, name } from './markup.ts'
import { bar } from './signs.ts'

/** The most sites that one row of a fleet's table lists until the user expands the table. */
const SITES = 40

const toneOf = (state: string): string =>
  /failed|stuck|blocked|outdated|stalled/.test(state)
    ? 'bad'
    : /cut off|budget|conflict|paused|held/.test(state)
      ? 'warn'
      : ''

export const fleets = ({ fleets: all = [], fleetSites = [] }: PageData, look: Look): Markup[] =>
  all.map((fleet) =>
    table(
      fleet,
      fleetSites.filter((site) => site.fleet === fleet.id),
      look,
    ),
  )

function table(fleet: Fleet, sites: readonly FleetSite[], { isStill, whole }: Look): Markup {
  const { candidate, id, stable, state, total, updated, wave, waves, why } = fleet
  const alike = new Map<string, [FleetSite, ...FleetSite[]]>()
  for (const site of sites) {
    const key = `${toneOf(site.state) || 'well'} ${site.state} ${site.revision}`
    if (!alike.get(key)?.push(site)) alike.set(key, [site])
  }
  const most = isStill || whole.has(`fleet ${id}`) ? Infinity : SITES
  const rows = [...alike].sort(([a], [b]) => (a < b ? -1 : 1))
  const shown = rows.reduce((sum, [, all]) => sum + Math.min(most, all.length), 0)
  return html`<section data-key="${id}">
    <h2>Fleet ${name(id)}</h2>
    <p>
      ${bar(updated / (total || 1))}<b>${updated} of ${total}</b> sites run
      ${(candidate ?? stable) === null ? 'it' : `revision ${candidate ?? stable}`}${candidate !== null && `, wave ${wave} of ${waves}`}${why && html`; <span class="${toneOf(state)}">${why}</span>`}
    </p>
    <table>
      <thead>
        <tr>
          <th scope="col">Revision</th>
          <th scope="col">State</th>
          <th scope="col">Sites</th>
        </tr>
      </thead>
      <tbody>
        ${rows.map(
          ([key, all]) =>
            html`<tr data-key="${key}">
              <th scope="row">${all[0].revision ?? 'none'}</th>
              <td class="${toneOf(all[0].state)}">${all[0].state}</td>
              <td>
                ${all.slice(0, most).map((each, at) => [at > 0 && ', ', name(each.site), each.why && html` <span class="soft">(${each.why})</span>`])}${all.length > most && ` and ${all.length - most} more`}
              </td>
            </tr>`,
        )}
      </tbody>
    </table>
    ${more(`fleet ${id}`, shown, sites.length, 'sites')}
  </section>`
}
