/**
 * Builds the DNS names of one network, as the guests of one site see them.
 *
 *   web.hill.internal   the VM of that name at that site; else that site's healthy VMs of the service
 *   web.internal        of a service: its healthy VMs at the own site, or without any those of all sites
 *                       else the own site's VM of that name, or the only one
 *   web                 the same, for programs that know no search list
 *   my_db               a service also answers with `_` for `-`, as the names of Compose have it
 *
 * dnsmasq and resolvers reorder answers, so the only way to prefer the local site is to leave out the VMs of other
 * sites.
 *
 * A VM that has left a site by a recovery or an evacuation also counts as a VM of that site, under the name that it had
 * there. So its clients need no new configuration. A VM or a service that really is at that site takes precedence.
 */
import { ulidOfVm } from '../../../../protocols/ids.ts'
import { hashOf } from '../../../../protocols/rendezvous.ts'
import type { MeshState } from '../../../state/mesh.ts'
import { absencesOf, renamed, wayBackTo } from '../../../state/returning-vms.ts'
import { spellingsOf } from '../../../vm/service-names.ts'
import type { Card, FormerName } from './cards.ts'

/**
 * The most addresses in one DNS answer. They fit into 512 bytes even with the longest name, which matters because some
 * resolvers do not retry over TCP.
 */
const ANSWERS_MAX = 20

export function namesOf(all: readonly Card[], ownSite: string): Record<string, string[]> {
  const cards = all.filter(({ isLost }) => isLost !== true)
  const names = new Map<string, readonly Card[]>()
  const nearest = (some: readonly Card[]): readonly Card[] =>
    some.some(({ site }) => site === ownSite) ? some.filter(({ site }) => site === ownSite) : some
  // The VM with the newer id gets the name, because a host that is down may still claim a VM that was deleted and
  // created again.
  const byAge = cards.toSorted((a, b) => (ulidOfVm(a.vm) < ulidOfVm(b.vm) ? -1 : 1))
  const vms = new Map(
    [...underFormerNames(byAge), ...byAge].map((card) => [`${card.name}.${card.site}`, card]),
  )
  for (const [name, same] of Map.groupBy(vms.values(), (card) => card.name)) {
    const near = nearest(same)
    // A VM that is listed both at its site and at a former site is still the only VM of its name.
    if (new Set(near.map(({ vm }) => vm)).size === 1) names.set(name, near.slice(0, 1))
  }
  const carried = cards.flatMap((card) => [...new Set(card.services)].map((service) => ({ card, service })))
  for (const [name, carriers] of Map.groupBy(carried, ({ service }) => service)) {
    const healthy = carriers.flatMap(({ card }) => (card.healthy ? [card] : []))
    names.set(name, nearest(healthy))
    for (const members of [underFormerNames(healthy), healthy])
      for (const [site, there] of Map.groupBy(members, (card) => card.site))
        names.set(`${name}.${site}`, there)
  }
  for (const [name, card] of vms) names.set(name, [card])
  const services = new Set(carried.map(({ service }) => service))
  return Object.fromEntries(
    [...names].flatMap(([name, some]) => {
      const spelt = services.has(name) ? spellingsOf(name) : [name]
      const all = spelt.flatMap((each) =>
        each.includes('.') ? [`${each}.internal`] : [`${each}.internal`, each],
      )
      return all.map((each) => [each, answersOf(some, ownSite)])
    }),
  )
}

/** Returns the names that a VM had at the sites to which `site return` would take it back. */
export const formerNamesOf = (mesh: MeshState, { name, vm }: Pick<Card, 'name' | 'vm'>): FormerName[] =>
  absencesOf(mesh, vm).flatMap(({ site: id }) => {
    const site = mesh.sites[id]?.name
    const wayBack = wayBackTo(mesh, vm, id)
    return site === undefined || wayBack === undefined ? [] : { name: renamed(wayBack.names, name), site }
  })

/** Returns a copy of each NIC for each former name of its VM, with that name and its site. */
export const underFormerNames = (cards: readonly Card[]): Card[] =>
  cards.flatMap((card) => (card.formerNames ?? []).map((former) => ({ ...card, ...former })))

/** Returns the addresses for a DNS answer. If there are too many, each site gets a different subset. */
const answersOf = (cards: readonly Card[], site: string): string[] =>
  cards
    .map(({ address }) => address)
    .sort((a, b) => hashOf(a + site) - hashOf(b + site))
    .slice(0, ANSWERS_MAX)
    .sort()
