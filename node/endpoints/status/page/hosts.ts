/** Renders the table of hosts. Hosts whose disk is filling up come first, followed by unreachable hosts. */
import type { Host, Look, PageData } from './data.ts'
import { more } from './links.ts'
import { html, type Markup, name } from './markup.ts'
import { day, percent, size, span } from '../../../base/phrases.ts'
import { bar, plot } from './signs.ts'

const ROWS = 14

/** Returns the used share of a host's disk from 0 to 1, or undefined if the disk's size is unknown. */
const used = ({ diskBytes, diskFreeBytes }: Host): number | undefined =>
  diskBytes !== null && diskBytes > 0 && diskFreeBytes !== null ? 1 - diskFreeBytes / diskBytes : undefined
const fullMs = ({ diskFullAt }: Host): number => (diskFullAt === null ? Infinity : Date.parse(diskFullAt))

/** Compares two numbers for sorting. Equality is tested first, because Infinity - Infinity is NaN. */
const compare = (a: number, b: number): number => (a === b ? 0 : a - b)

export function hosts(data: PageData, { isStill, whole }: Look): Markup {
  const order = data.hosts.toSorted(
    (a, b) =>
      compare(fullMs(a), fullMs(b)) ||
      Number(a.outOfSightSince === null) - Number(b.outOfSightSince === null) ||
      compare(used(b) ?? 0, used(a) ?? 0) ||
      compare(a.diskFreeBytes ?? Infinity, b.diskFreeBytes ?? Infinity),
  )
  const shown = isStill || whole.has('hosts') ? order : order.slice(0, ROWS)
  const isFilling = order.some((host) => fullMs(host) < Infinity)
  return html`<h2 id="hosts-title">Hosts, the fullest disks first</h2>
    <table>
      <thead>
        <tr>
          <th scope="col">Host</th>
          <th scope="col" class="wide">CPU</th>
          <th scope="col" class="wide">Memory</th>
          <th scope="col">Disk</th>
          ${isFilling && html`<th scope="col">Full on</th>`}
          <th scope="col" class="number wide">VMs</th>
        </tr>
      </thead>
      <tbody>
        ${shown.map((host, nth) => row(host, data, isFilling, isStill && nth >= ROWS))}
      </tbody>
    </table>
    ${more('hosts', shown.length, order.length, 'hosts')}${survival(data)}`
}

function survival({ survival: [headline, ...details] = [] }: PageData): Markup | '' {
  if (headline === undefined) return ''
  return html`<p><b>${headline}</b>${details.map((line) => html`<br />${line}`)}</p>`
}

function row(host: Host, { asOf, sites }: PageData, isFilling: boolean, isMore: boolean): Markup {
  const nowMs = Date.parse(asOf)
  const isMetered = sites.some((site) => site.metered === true && site.name === host.site)
  const { cpuLoad, diskBytes, diskFreeBytes, diskUsedDaily, draining, memoryUsed, outOfSightSince } = host
  const gone =
    outOfSightSince !== null &&
    html`<span class="${draining ? 'soft' : 'bad'}"
      >unreachable for ${span(nowMs - Date.parse(outOfSightSince))}</span
    >`
  const share = (value: number | null, warn: number, bad: number): Markup | '' =>
    value === null ? '' : html`${bar(value, warn, bad)}${percent(value)}`
  const full = used(host)
  const disk =
    full === undefined
      ? diskFreeBytes !== null && `${size(diskFreeBytes)} free`
      : html`${diskUsedDaily.length > 2 ? plot(diskUsedDaily) : bar(full, 0.85, 0.95)}${percent(full)}<span
            class="soft roomy"
          >
            of ${size(diskBytes ?? 0)}</span
          >`
  return html`<tr data-key="${host.id}" class="${isMore && 'more'}">
    <th scope="row">
      ${name(host.name)}
      <small class="soft"
        >${name(host.site)}${isMetered && ', metered'}${draining && ', closed to new VMs'}${host.isAsleep && ', asleep'}</small
      >${gone && html`<small class="narrow"><br />${gone}</small>`}
    </th>
    ${
      gone
        ? html`<td class="wide" colspan="2">${gone}</td>`
        : html`<td class="wide">${share(cpuLoad, 0.85, 0.97)}</td>
            <td class="wide">${share(memoryUsed, 0.9, 0.97)}</td>`
    }
    <td>${disk}</td>
    ${isFilling && html`<td>${fullMs(host) < Infinity && html`<b class="bad">${day(fullMs(host))}</b>`}</td>`}
    <td class="number wide">${host.vms}</td>
  </tr>`
}
