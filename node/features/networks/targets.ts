/** Finds the VM or the service that an operator has named on a network. */
import type { VmId } from '../../../protocols/ids.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { poll, type Routine } from '../../base/routine.ts'
import type { MeshNetwork } from '../../state/networks.ts'
import { find } from '../../toolkit/lookup.ts'
import type { Card } from './routing/cards.ts'
import { underFormerNames } from './routing/names.ts'
import type { Context } from './context.ts'

/** The time to wait for gossip about the NIC of a VM that was just created at another site. */
const NEWS_MS = 2_000

/** Repeats a search until it succeeds, or until gossip from other sites has had time to arrive. */
export function* untilFound<T>(search: () => Outcome<T>): Routine<Outcome<T>> {
  yield* poll(NEWS_MS, () => search().ok)
  return search()
}

/** Converts a DNS name such as `web.hill.internal` to `hill/web`. */
export const withoutDomain = (typed: string): string =>
  typed.endsWith('.internal') ? typed.split('.').slice(0, -1).reverse().join('/') : typed

/**
 * Resolves a name to a service or a VM. The result for a service has no `vm`. A service takes precedence over a VM of
 * the same name, which must then be typed as `site/name`.
 */
export function findTarget(
  { config, routing }: Context,
  network: MeshNetwork,
  typed: string,
  site = config.identity.siteName,
): Outcome<{ name: string; vm?: VmId }> {
  const cards = routing.cardsOf(network.id)
  const name = withoutDomain(typed)
  if (cards.some(({ services }) => services.includes(name))) return ok({ name })
  const findAmong = (some: readonly Card[]) =>
    find(
      `VM or service of network ${network.name}`,
      name,
      some.map((card) => ({ ...card, id: card.vm })),
      site,
    )
  const found = findAmong(cards)
  if (found.ok || found.failure.code !== 'NOT_FOUND') return found
  // Guests still resolve the name that a recovered VM had at its lost site, so the operator may type that name too.
  const former = findAmong(underFormerNames(cards))
  const present = former.ok ? cards.find(({ vm }) => vm === former.value.vm) : undefined
  return present ? ok(present) : failed({ ...found.failure, check: `godwit network show ${network.name}` })
}
