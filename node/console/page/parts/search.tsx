/** Ctrl-K: finds a page, site, host or VM by its name, and an action by words such as `restart web`. */
import { signal } from '@preact/signals'
import { useState } from 'preact/hooks'
import { mayRun, mesh, placeOf } from '../state/mesh.ts'
import { go } from '../state/route.ts'
import { allowed, type Offer, opened } from './actions.tsx'
import { matches } from './choices.tsx'
import { Modal } from './dialog.tsx'
import { addHostOffer, hostOffers, powerOffers, snapshotOffer, vmOffers } from './offers.tsx'
import { SECTIONS } from './sections.ts'

const SHOWN_MAX = 12

export const isSearching = signal(false)

type Hit = { readonly text: string; readonly kind: string; readonly choose: () => void }

const pageHit = (text: string, kind: string, ...path: string[]): Hit => ({
  text,
  kind,
  choose: () => go(...path),
})
const offerHit = (offer: Offer): Hit => ({
  text: `${offer.label} ${offer.subject ?? ''}`,
  kind: offer.command,
  choose: () => (opened.value = offer),
})

function* candidates(query: string): Generator<Hit> {
  const { fleets, hosts, sites, vms } = mesh()
  for (const { path, title } of SECTIONS) yield pageHit(title, 'page', path)
  if (mayRun('vm create')) yield pageHit('Create a VM or container', 'page', 'create')
  yield* allowed([addHostOffer(mesh().site)]).map(offerHit)
  for (const { name } of sites) yield pageHit(name, 'site', 'site', name)
  for (const vm of vms) yield pageHit(placeOf(vm), 'VM', 'vm', vm.id)
  for (const host of hosts) yield pageHit(placeOf(host), 'host', 'host', host.site, host.name)
  for (const { id } of fleets) yield pageHit(id, 'fleet', 'fleets', id)
  const isNamed = (item: { name: string; site: string }): boolean =>
    query.split(/\s+/).some((word) => matches(placeOf(item), word))
  for (const vm of vms.filter(isNamed)) {
    if (mayRun('vm console')) yield pageHit(`Console ${placeOf(vm)}`, 'vm console', 'vm', vm.id, 'console')
    if (mayRun('vm move')) yield pageHit(`Move ${placeOf(vm)}`, 'vm move', 'vm', vm.id, 'move')
    yield* allowed([...powerOffers([vm]), snapshotOffer(vm), ...vmOffers(vm)]).map(offerHit)
  }
  for (const host of hosts.filter(isNamed)) yield* allowed(hostOffers(host)).map(offerHit)
}

export function SearchDialog() {
  const [{ active, query }, setState] = useState({ query: '', active: 0 })
  const hits = candidates(query.trim())
    .filter(({ kind, text }) => matches(`${text} ${kind}`, query))
    .take(SHOWN_MAX)
    .toArray()
  const close = (hit?: Hit): void => {
    isSearching.value = false
    hit?.choose()
  }
  const onKeyDown = (event: KeyboardEvent): void => {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key]
    if (step === undefined || hits.length === 0) return
    event.preventDefault()
    if (step === 0) close(hits[active])
    else setState({ query, active: (active + step + hits.length) % hits.length })
  }
  return (
    <Modal label="Find or do" kind="search" onClose={() => close()}>
      <div class="row">
        <input
          class="input"
          type="text"
          role="combobox"
          aria-label="Find or do"
          aria-controls="hits"
          aria-expanded={hits.length > 0}
          aria-activedescendant={hits.length > 0 ? `hit-${active}` : undefined}
          placeholder="A name, or an action such as restart web"
          value={query}
          onInput={({ currentTarget }) => setState({ query: currentTarget.value, active: 0 })}
          onKeyDown={onKeyDown}
        />
        <button class="button" onClick={() => close()}>
          Close
        </button>
      </div>
      <ul id="hits" role="listbox" aria-label="Results">
        {hits.map((hit, at) => (
          <li
            key={at}
            id={`hit-${at}`}
            class="row"
            role="option"
            aria-selected={at === active}
            onClick={() => close(hit)}
          >
            {hit.text}
            <small class="end">{hit.kind}</small>
          </li>
        ))}
      </ul>
      {hits.length === 0 && <p class="soft">Nothing has this name.</p>}
    </Modal>
  )
}
