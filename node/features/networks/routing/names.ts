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
 */
import { ulidOfVm } from '../../../../protocols/ids.ts'
import { hashOf } from '../../../../protocols/rendezvous.ts'
import { spellingsOf } from '../../../vm/service-names.ts'
import type { Card } from './cards.ts'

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
  const vms = new Map(byAge.map((card) => [`${card.name}.${card.site}`, card]))
  for (const [name, same] of Map.groupBy(vms.values(), (card) => card.name))
    if (nearest(same).length === 1) names.set(name, nearest(same))
  const carried = cards.flatMap((card) => [...new Set(card.services)].map((service) => ({ card, service })))
  for (const [name, carriers] of Map.groupBy(carried, ({ service }) => service)) {
    const healthy = carriers.flatMap(({ card }) => (card.healthy ? [card] : []))
    names.set(name, nearest(healthy))
    for (const [site, there] of Map.groupBy(healthy, (card) => card.site)) names.set(`${name}.${site}`, there)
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

/** Returns the addresses for a DNS answer. If there are too many, each site gets a different subset. */
const answersOf = (cards: readonly Card[], site: string): string[] =>
  cards
    .map(({ address }) => address)
    .sort((a, b) => hashOf(a + site) - hashOf(b + site))
    .slice(0, ANSWERS_MAX)
    .sort()
