/**
 * Renders the table of VMs, grouped by site or sorted by another column. With more than FEW VMs the sites are
 * collapsed, and show only the VMs that need attention.
 */
import type { Look, PageData, Site, Vm } from './data.ts'
import { html, type Markup, name } from './markup.ts'
import { many, size, span } from '../../../base/phrases.ts'
import { plot, sign } from './signs.ts'

const FEW = 60

const isIll = ({ health }: Vm): boolean => health === 'unhealthy' || health === 'given-up'

/** Returns whether a VM needs an operator's attention, or is being changed by a job. */
const isOdd = (vm: Vm): boolean =>
  vm.state !== vm.wanted ||
  vm.job !== '' ||
  isIll(vm) ||
  vm.unprotected !== undefined ||
  Object.values(vm.lines).some(({ isFault }) => isFault)

const ONLY: Readonly<Record<string, (vm: Vm) => boolean>> = {
  all: () => true,
  odd: isOdd,
  running: (vm) => vm.state === 'running',
  stopped: (vm) => vm.state === 'stopped',
}

type Column = {
  readonly title: string
  readonly isWide?: boolean
  readonly needsHistory?: boolean
  readonly key: (vm: Vm, data: PageData) => string | number
}
const newest = (data: PageData, vm: Vm, of: 'cpu' | 'memory'): number =>
  data.history?.[vm.id]?.[of]?.at(-1) ?? -1
const COLUMNS: Readonly<Record<string, Column>> = {
  site: { title: 'VM', key: ({ name, site }) => `${site}/${name}` },
  state: { title: 'State', key: (vm) => `${isOdd(vm) ? 0 : 1} ${vm.state}` },
  host: { title: 'Host', isWide: true, key: ({ host }) => host },
  size: { title: 'Size', isWide: true, key: ({ memoryMiB }) => -memoryMiB },
  cpu: { title: 'CPU, 24 h', needsHistory: true, key: (vm, data) => -newest(data, vm, 'cpu') },
  memory: {
    title: 'Memory, 24 h',
    isWide: true,
    needsHistory: true,
    key: (vm, data) => -newest(data, vm, 'memory'),
  },
}

const columnsOf = ({ history }: PageData): [string, Column][] =>
  Object.entries(COLUMNS).filter(([, { needsHistory }]) => needsHistory !== true || history !== undefined)

export function vms(data: PageData, look: Look): Markup {
  const columns = columnsOf(data)
  const find = look.find.toLowerCase()
  const found = data.vms.filter(
    (vm) =>
      (ONLY[look.only]?.(vm) ?? true) && `${vm.site}/${vm.name} ${vm.host}`.toLowerCase().includes(find),
  )
  const head = columns.map(
    ([key, { isWide, title }]) =>
      html`<th
        scope="col"
        class="${isWide && 'wide'}"
        ${look.sort === key ? html`aria-sort="ascending"` : ''}
      >
        <button type="button" data-sort="${key}">${title}</button>
      </th>`,
  )
  const body =
    look.sort === 'site'
      ? data.sites.map((site) => group(data, look, site, found))
      : sorted(data, look, found)
  return html`<caption class="sr">
      VMs, ${found.length} of ${data.vms.length}
    </caption>
    <thead>
      <tr>
        ${head}
      </tr>
    </thead>
    ${body}${
      found.length === 0 &&
      html`<tbody>
        <tr>
          <td colspan="${columns.length}">
            ${data.vms.length === 0 ? 'There is no VM yet: godwit vm create' : 'No VM is like that.'}
          </td>
        </tr>
      </tbody>`
    }`
}

function sorted(data: PageData, look: Look, found: readonly Vm[]): Markup {
  const key = COLUMNS[look.sort]?.key ?? (() => 0)
  const keys = new Map(found.map((vm) => [vm, key(vm, data)]))
  const order = found.toSorted((a, b) => ((keys.get(a) ?? 0) < (keys.get(b) ?? 0) ? -1 : 1))
  return html`<tbody>
    ${order.map((vm) => row(data, look, vm))}
  </tbody>`
}

function group(data: PageData, look: Look, site: Site, found: readonly Vm[]): Markup | '' {
  const own = found.filter((vm) => vm.site === site.name)
  if (own.length === 0) return ''
  const isFiltered = look.find !== '' || look.only !== 'all'
  const isOpen = isFiltered || (look.open?.has(site.name) ?? data.vms.length <= FEW)
  const isShown = (vm: Vm): boolean => isOpen || (isOdd(vm) && site.outOfSightSince === null)
  return html`<tbody class="${!isOpen && 'closed'}" data-key="${site.id}">
    <tr class="group">
      <th colspan="${columnsOf(data).length}" scope="rowgroup">
        <button type="button" data-site="${site.name}" aria-expanded="${String(isOpen)}">
          ${sign('open')} ${name(site.name)}
        </button>
        <span class="soft">${summary(data, site)}</span>
      </th>
    </tr>
    ${own.map((vm) => (isShown(vm) || look.isStill) && row(data, look, vm, !isShown(vm)))}
  </tbody>`
}

function summary(data: PageData, site: Site): Markup {
  const all = data.vms.filter((vm) => vm.site === site.name)
  const running = all.filter((vm) => vm.state === 'running').length
  if (site.outOfSightSince !== null)
    return html`<span class="bad"
        >cut off for ${span(Date.parse(data.asOf) - Date.parse(site.outOfSightSince))}</span
      >; ${running} of ${all.length} ran when last seen`
  const moving = all.filter((vm) => vm.job !== '').length
  const odd = all.filter((vm) => isOdd(vm) && vm.job === '').length
  const off = all.filter((vm) => vm.wanted === 'stopped' && vm.state === 'stopped').length
  const how =
    running + off < all.length
      ? `${running} running`
      : off === 0
        ? 'all running'
        : `${off} stopped on purpose`
  return html`${many(all.length, 'VM')},
  ${how}${moving > 0 && `, ${moving} moving`}${odd > 0 && html`, <span class="warn">${odd} to look at</span>`}`
}

function stateOf(data: PageData, vm: Vm): Markup {
  const ago = vm.seenAt === null ? '' : span(Date.parse(data.asOf) - Date.parse(vm.seenAt))
  if (vm.job !== '') return html`<b>moving</b>${vm.state === 'moving' && ', down now'}`
  if (vm.state === 'failed') return html`${sign('act', 'bad')} <b class="bad">failed</b>`
  if (vm.state === 'unknown')
    return html`${sign('watch', 'warn')} <span class="warn">not seen${ago !== '' && ` for ${ago}`}</span>`
  if (ago !== '') return html`<span class="soft">${vm.state} ${ago} ago</span>`
  if (vm.state !== vm.wanted) return html`${sign('watch', 'warn')} <span class="warn">${vm.state}</span>`
  return html`<span class="soft">${vm.state}</span>`
}

function healthOf(vm: Vm): Markup | '' {
  if (vm.health === undefined) return ''
  const text =
    vm.health === 'given-up'
      ? 'unhealthy, no longer restarted'
      : vm.health === 'starting'
        ? 'not healthy yet'
        : vm.health
  return html`<br /><small class="${isIll(vm) ? 'bad' : 'soft'}">${text}</small>`
}

function safetyOf({ asOf }: PageData, { incomplete, safeAt, unprotected }: Vm): Markup | '' {
  if (incomplete !== undefined)
    return html`<br /><small class="warn">no protection yet: ${incomplete}</small>`
  const age =
    safeAt === undefined ? [] : [`replica ${span(Math.max(0, Date.parse(asOf) - Date.parse(safeAt)))} old`]
  const trouble = unprotected === undefined ? [] : [unprotected === 'late' ? 'late' : 'protection paused']
  const text = [...age, ...trouble].join(', ')
  if (text === '') return ''
  return html`<br /><small class="${unprotected === undefined ? 'soft' : 'warn'}"
      >${text === 'late' ? 'no replica yet' : text}</small
    >`
}

function lossOf({ asOf }: PageData, { loss }: Vm): Markup | '' {
  if (loss === undefined) return ''
  const [host, site] = [loss.host, loss.site].map(({ since, text }) =>
    since === undefined ? text : text.replace('…', span(Math.max(0, Date.parse(asOf) - Date.parse(since)))),
  )
  const text =
    host === site ? `${host} with its host or site` : `${host} with its host, ${site} with its site`
  return html`<br /><small class="text soft">would lose ${text}</small>`
}

const linesOf = ({ lines }: Vm): Markup[] =>
  Object.values(lines).map(
    ({ isFault, text }) => html`<br /><small class="text ${isFault ? 'warn' : 'soft'}">${text}</small>`,
  )

function row(data: PageData, look: Look, vm: Vm, isMore = false): Markup {
  const isFlat = look.sort !== 'site'
  const title = name(vm.name)
  const history = data.history
  const load = (of: 'cpu' | 'memory'): Markup | '' => {
    const last = newest(data, vm, of)
    return vm.state !== 'running' || last < 0 ? '' : html`${plot(history?.[vm.id]?.[of] ?? [])}${last}&nbsp;%`
  }
  // No reason is shown for a VM in its wanted state, because `why` then only explains its last start.
  const why = vm.state === vm.wanted ? '' : vm.why
  return html`<tr data-key="${vm.id}" class="${isMore && 'more'}">
      <th scope="row">
        ${isFlat && html`<span class="soft">${name(vm.site)}/</span>`}${title}<small class="narrow soft"
          ><br />${name(vm.host)}</small
        >
      </th>
      <td>${stateOf(data, vm)}${healthOf(vm)}${safetyOf(data, vm)}${lossOf(data, vm)}${linesOf(vm)}</td>
      <td class="wide">${name(vm.host)}</td>
      <td class="wide soft">${many(vm.cpus, 'CPU')}, ${size(vm.memoryMiB * 1_024 ** 2)}</td>
      ${
        history !== undefined &&
        html`<td>${load('cpu')}</td>
          <td class="wide">${load('memory')}</td>`
      }
    </tr>
    ${
      why !== '' &&
      html`<tr class="why ${isMore && 'more'}" data-key="${vm.id} why">
        <td class="text ${vm.state === 'failed' ? 'bad' : 'soft'}" colspan="${columnsOf(data).length}">
          ${why}
        </td>
      </tr>`
    }`
}
