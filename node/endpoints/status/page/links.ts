/** Classifies the links between sites by their load, and renders the table of links. */
import type { Link, Look, PageData, Site } from './data.ts'
import { html, type Markup, name } from './markup.ts'
import { measured, rate, span } from '../../../base/phrases.ts'
import { bar } from './signs.ts'

/** A link that carries fewer bits per second than this is shown as idle, whatever its limit. */
const QUIET_BITS = 100_000
/** The packet loss at which a link counts as lossy. With this much loss TCP is much slower over a long path. */
const LOSSY = 0.02
const ROWS = 5
/** With at least this many sites, the map shows only this site's links and the busy links of other sites. */
const CROWD = 10

export const isCrowded = (sites: readonly Site[]): boolean => sites.length >= CROWD

const rateOf = ({ aToB, bToA }: Link): number => Math.max(aToB, bToA)
/** Returns the share of a link's limit that is in use, from 0 to 1. */
export const busy = (link: Link): number =>
  link.limit === null || rateOf(link) < QUIET_BITS ? 0 : Math.min(1, rateOf(link) / link.limit)

export type LinkKind = 'down' | 'lossy' | 'busy' | 'used' | 'idle'
export function kindOf(link: Link): LinkKind {
  if (link.state === 'down') return 'down'
  if ((link.loss ?? 0) >= LOSSY) return 'lossy'
  return busy(link) >= 0.7 ? 'busy' : busy(link) >= 0.1 ? 'used' : 'idle'
}

/** Formats a link's load, such as `41 of 50 Mbit/s` or `500 kbit/s of 50 Mbit/s`. */
export function load(link: Link): string {
  if (link.limit === null || rateOf(link) < QUIET_BITS) return 'idle'
  const limit = rate(link.limit)
  const unit = limit.replace(/^[\d.]+/, '')
  return `${rate(rateOf(link)).replace(unit, '')} of ${limit}`
}

const lostPart = (loss: number): string =>
  measured(loss === 0 || loss >= 0.01 ? Math.round(100 * loss) : (100 * loss).toFixed(1), '%')
/** Formats a link's packet loss, such as `3 % lost`. */
export const lost = ({ loss }: Link): string => `${lostPart(loss ?? 0)} lost`

export function linkTable({ asOf, links, site }: PageData, { isStill, whole }: Look): Markup | '' {
  if (links.length === 0) return ''
  const nowMs = Date.parse(asOf)
  const order = links.toSorted(
    (a, b) =>
      busy(b) - busy(a) ||
      Number(b.state === 'down') - Number(a.state === 'down') ||
      (b.loss ?? 0) - (a.loss ?? 0),
  )
  const shown = isStill || whole.has('links') ? order : order.slice(0, ROWS)
  return html`<h2 id="links">Busiest links</h2>
    <table>
      <thead>
        <tr>
          <th scope="col">Between</th>
          <th scope="col">In use</th>
          <th scope="col" class="number">Round trip</th>
          <th scope="col" class="number">Lost</th>
        </tr>
      </thead>
      <tbody>
        ${shown.map(
          (link, nth) =>
            html`<tr data-key="${link.id}" class="${isStill && nth >= ROWS && 'more'}">
              <th scope="row">${ends(link, site)}</th>
              <td>
                ${link.state === 'down' ? html`<span class="bad">down${link.since !== null && ` for ${span(nowMs - Date.parse(link.since))}`}</span>` : html`${bar(busy(link), 0.7)}<span class="${busy(link) === 0 && 'soft'}">${load(link)}</span>`}
              </td>
              <td class="number">${link.rttMs !== null && measured(Math.round(link.rttMs), 'ms')}</td>
              <td class="number ${kindOf(link) === 'lossy' && 'warn'}">
                ${link.loss !== null && lostPart(link.loss)}
              </td>
            </tr>`,
        )}
      </tbody>
    </table>
    ${more('links', shown.length, order.length, 'links')}`
}

/** Renders the two ends of a link. This site is written as "here", because with forty sites most links begin at it. */
function ends({ a, b }: Link, site: string): Markup {
  const there = a === site ? b : b === site ? a : undefined
  return there === undefined ? html`${name(a)} – ${name(b)}` : html`${name(there)} – here`
}

/** Renders the button that expands a table to all its rows. */
export const more = (table: string, shown: number, all: number, what: string): Markup | '' =>
  shown === all
    ? ''
    : html`<button type="button" class="script-only" data-whole="${table}">All ${all} ${what}</button>`
