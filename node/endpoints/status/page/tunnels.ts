/** Renders the table of this host's tunnels. Tunnels that are down come first, followed by the busiest. */
import type { Look, PageData, Tunnel } from './data.ts'
import { more } from './links.ts'
import { html, type Markup, name } from './markup.ts'
import { measured, size } from '../../../base/phrases.ts'

const ROWS = 5

const PATHS: Readonly<Record<Tunnel['path'], (tunnel: Tunnel) => Markup>> = {
  direct: ({ use }) => (use === 'relay' ? html`<span class="soft">for relaying</span>` : html`direct`),
  relayed: ({ via }) => html`through ${name(via ?? '')}`,
  mesh: () => html`<span class="warn">over the mesh</span>`,
  down: () => html`<span class="bad">down</span>`,
}

export function tunnelTable({ peer, tunnels = [] }: PageData, { isStill, whole }: Look): Markup | '' {
  if (tunnels.length === 0) return ''
  const order = tunnels.toSorted(
    (a, b) => Number(b.path === 'down') - Number(a.path === 'down') || b.bytes - a.bytes,
  )
  const shown = isStill || whole.has('tunnels') ? order : order.slice(0, ROWS)
  return html`<h2 id="tunnels">Tunnels of ${name(peer)}</h2>
    <table>
      <thead>
        <tr>
          <th scope="col">To</th>
          <th scope="col">Path</th>
          <th scope="col" class="number">Round trip</th>
          <th scope="col" class="number">Traffic</th>
        </tr>
      </thead>
      <tbody>
        ${shown.map(
          (tunnel, nth) =>
            html`<tr data-key="${tunnel.id}" class="${isStill && nth >= ROWS && 'more'}">
              <th scope="row">${name(`${tunnel.site}/${tunnel.peer}`)}</th>
              <td>${PATHS[tunnel.path](tunnel)}</td>
              <td class="number">${tunnel.rttMs !== null && measured(tunnel.rttMs, 'ms')}</td>
              <td class="number">${size(tunnel.bytes)}</td>
            </tr>`,
        )}
      </tbody>
    </table>
    ${more('tunnels', shown.length, order.length, 'tunnels')}`
}
