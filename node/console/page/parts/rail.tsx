/** The navigation at the left: the pages, and the tree of sites, hosts and VMs. */
import { computed, useComputed } from '@preact/signals'
import { Search, Server, X } from 'lucide-preact'
import type { ComponentChildren } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { zone } from '../../../base/phrases.ts'
import { hostsAt, isSilent, mesh, setup, type Vm, vmsAt, vmsOn } from '../state/mesh.ts'
import { href, route } from '../state/route.ts'
import { hostTone, isTrouble, rankedSites, siteTone, type Tone, vmTone } from '../state/tones.ts'
import { Dot, isRailOpen, Sign } from './layout.tsx'
import { isSearching } from './search.tsx'
import { SECTIONS } from './sections.ts'

/** The tree begins with all sites expanded if the mesh has at most this many VMs and hosts. */
const ITEMS_EXPANDED_MAX = 12

export function Rail() {
  const { peer, problems, site, vms } = mesh()
  const [page = ''] = route.value
  const closer = useRef<HTMLButtonElement>(null)
  useEffect(() => closer.current?.focus(), [isRailOpen.value])
  return (
    <nav class={isRailOpen.value ? 'rail open' : 'rail'} aria-label="Pages and sites">
      <div class="brand row">
        <Bird />
        Godwit
        <button
          ref={closer}
          class="narrow end"
          aria-label="Close the menu"
          onClick={() => (isRailOpen.value = false)}
        >
          <X />
        </button>
      </div>
      <button class="find row" onClick={() => (isSearching.value = true)}>
        <Search />
        Find or do…<kbd class="end wide">Ctrl K</kbd>
      </button>
      {SECTIONS.map(({ Icon, path, title }) => (
        <a key={path} class="item" href={href(path)} aria-current={page === path ? 'page' : undefined}>
          <Icon />
          {title}
          {path === '' && problems.length > 0 && <b class="end bad">{problems.length}</b>}
          {path === 'vms' && <small class="end">{vms.length}</small>}
        </a>
      ))}
      <Tree />
      <small class="who row">
        <span class="grow">
          {setup().rights.role} at {site}/{peer}
          <span class="below">times in {zone.timeZone}</span>
        </span>
        <Dot tone={isSilent.value ? 'bad' : 'good'} />
        {isSilent.value ? 'silent' : 'live'}
      </small>
    </nav>
  )
}

/** The path of the open site, host or VM, and the name of its site. */
const openPath = computed(() => route.value.slice(0, route.value[0] === 'host' ? 3 : 2).join('/'))
const openSite = computed(() => {
  const [page, subject] = route.value
  return page === 'vm' ? mesh().vms.find(({ id }) => id === subject)?.site : subject
})

function Tree() {
  const isSmall = mesh().vms.length + mesh().hosts.length <= ITEMS_EXPANDED_MAX
  return (
    <ul class="tree" aria-label="Sites">
      {rankedSites.value.map((site) => (
        <SiteBranch key={site.id} name={site.name} count={site.vms} tone={siteTone(site)} isSmall={isSmall} />
      ))}
    </ul>
  )
}

/** A closed site reads only its own signals, so a click redraws two sites and not hundreds. */
function SiteBranch({
  count,
  isSmall,
  name: site,
  tone,
}: {
  name: string
  count: number
  tone: Tone
  isSmall: boolean
}) {
  const hasOpenPage = useComputed(() => openSite.value === site).value
  return (
    <Branch name={site} path={['site', site]} tone={tone} count={count} opens={isSmall || hasOpenPage}>
      {() => [
        ...hostsAt(site).map((host) => (
          <Branch
            key={host.id}
            name={host.name}
            path={['host', site, host.name]}
            tone={hostTone(host)}
            opens
            icon={<Server />}
          >
            {() => vmsOn(host).map(leafOf)}
          </Branch>
        )),
        // A VM whose host was removed stands directly below its site.
        ...vmsAt(site)
          .filter(({ host }) => !hostsAt(site).some(({ name }) => name === host))
          .map(leafOf),
      ]}
    </Branch>
  )
}

/** A site or a host. It expands when `opens` becomes true, and its children are drawn only while it is expanded. */
function Branch(props: {
  name: string
  path: string[]
  tone: Tone
  opens: boolean
  count?: number
  icon?: ComponentChildren
  children: () => ComponentChildren
}) {
  const [isOpen, setOpen] = useState(props.opens)
  const current = useComputed(() => currentIf(props.path))
  useEffect(() => setOpen(isOpen || props.opens), [props.opens])
  return (
    <li>
      <button
        class="twist"
        aria-label={`Contents of ${props.name}`}
        aria-expanded={isOpen}
        onClick={() => setOpen(!isOpen)}
      />
      <a class="item" href={href(...props.path)} aria-current={current}>
        {props.icon}
        <span class="clipped grow">{props.name}</span>
        {isTrouble(props.tone) ? <Sign tone={props.tone} /> : <small>{props.count}</small>}
      </a>
      {isOpen && <ul>{props.children()}</ul>}
    </li>
  )
}

const leafOf = (vm: Vm) => (
  <li key={vm.id}>
    <a class="item" href={href('vm', vm.id)} aria-current={currentIf(['vm', vm.id])}>
      <Dot tone={vmTone(vm)} />
      <span class="clipped grow">{vm.name}</span>
      <small>{vm.seenAt === null ? vm.state !== 'running' && vm.state : 'not seen'}</small>
    </a>
  </li>
)

const currentIf = (path: string[]) => (openPath.value === path.join('/') ? 'page' : undefined)

const Bird = () => (
  <svg viewBox="0 0 48 40" width="36" height="30" fill="#f1e6d3" aria-hidden="true">
    <path d="M0 21c7-1 10-7 18-7 4 0 7-1 7.5-6 .3-3 2-4.5 4.2-4.5s3.6 1.7 3.6 3.6c0 2.4-2.8 2.6-2.8 6C30.5 22 26 27 18 27c-6 0-10-4-18-6z" />
    <path
      fill="none"
      stroke="#f1e6d3"
      stroke-width="1.3"
      stroke-linecap="round"
      d="M32.5 7.2q8 1.6 14.5.3M17 26l-1.5 6.5 1 6.5M21 26l1 6.5 3 6.5"
    />
  </svg>
)
