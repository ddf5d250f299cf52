/** Handles `network check`: finds both ends of a connection, and has their hosts probe it (probes.ts). */
import type { PeerId } from '../../../protocols/ids.ts'
import { IPV4, overlaps } from '../../../protocols/ipv4.ts'
import { failed, ok, type Outcome, refuse } from '../../../protocols/outcome.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import type { NetworkCheck } from '../../rpc/operations/network-access.ts'
import { laptopsOf } from '../../state/network-entries.ts'
import { type MeshNetwork, networksOf } from '../../state/networks.ts'
import { find, findVm, fullNameOf, uniqueNameOf } from '../../toolkit/lookup.ts'
import { askHost } from './changes.ts'
import { diagnose, type End, notTried } from './diagnosis.ts'
import { findNetwork } from './networks.ts'
import type { Card } from './routing/cards.ts'
import { targetsOf } from './routing/ways-in.ts'
import { findTarget, untilFound, withoutDomain } from './targets.ts'
import type { Context, Handlers } from './context.ts'

type Asked = Params<'network.check'>
type Source = End & { readonly network: MeshNetwork; readonly site?: string }

/** The most VMs of a service that are probed. All are probed at once, with a process each. */
const TARGETS_MAX = 8

export const NETWORK_CHECK = {
  *'network.check'(context, { params }) {
    const networks =
      params.network === undefined
        ? networksOf(context.agreement.mesh.state)
        : [findNetwork(context, params.network)]
    const ends = yield* untilFound(() => findEnds(context, networks, params))
    if (!ends.ok) return apart(context, networks, params) ?? refuse(ends.failure)
    const { source, targets } = ends.value
    const probed = targets.slice(0, TARGETS_MAX)
    const checks = yield* parallel(probed, (target) => check(context, source, target, params))
    const worst = checks.find(({ droppedBy }) => droppedBy) ?? checks[0]
    if (worst !== undefined) return worst
    const why = IPV4.test(params.to) ? 'no VM or laptop has this address' : 'the service has no healthy VM'
    return notTried({ ...params, network: source.network.name }, 'no-target', params.to, why)
  },
} satisfies Handlers

function* check(context: Context, source: Source, target: End, asked: Asked): Routine<NetworkCheck> {
  const { port, protocol } = asked
  const { id, name: network } = source.network
  const connection = { network: id, from: source.address, to: target.address, protocol, port }
  const atSource = yield* attempt(askHost(context, source.host, 'network.probe-source', connection))
  const atTarget = yield* attempt(askHost(context, target.host, 'network.probe-target', connection))
  const nameOf = (host: PeerId): string => uniqueNameOf(context, host)
  return diagnose({ network, source, target, protocol, port, atSource, atTarget, nameOf })
}

/** Finds the source and the targets of a `network check`, on the first network that has both. */
function findEnds(
  context: Context,
  networks: MeshNetwork[],
  { from, to }: Asked,
): Outcome<{ source: Source; targets: End[] }> {
  const sources = findSources(context, networks, from)
  if (!sources.ok) return sources
  const tries = sources.value.map((source) => {
    const targets = findTargets(context, source, to)
    return targets.ok ? ok({ source, targets: targets.value }) : targets
  })
  return tries.find((each) => each.ok) ?? tries[0] ?? failed({ code: 'NOT_FOUND', what: 'vm', name: from })
}

/** Resolves a name to a VM's NIC on each network, or else to a laptop. */
function findSources(
  { config, routing }: Context,
  networks: MeshNetwork[],
  typed: string,
): Outcome<Source[]> {
  const cards = networks.flatMap((network) => routing.cardsOf(network.id).map((card) => ({ card, network })))
  const vms = new Map(cards.map(({ card }) => [card.vm, { ...card, id: card.vm }]))
  const vm = find('vm', withoutDomain(typed), [...vms.values()], config.identity.siteName)
  if (vm.ok)
    return ok(
      cards.flatMap(({ card, network }) => (card.vm === vm.value.id ? { ...endOf(card), network } : [])),
    )
  const laptops = networks.flatMap((network) =>
    laptopsOf(network).flatMap((each) => (each.name === typed ? { ...each, network } : [])),
  )
  return laptops.length > 0 ? ok(laptops) : vm
}

/**
 * Resolves an address or a name to the targets to probe. For a service, these are the VMs that DNS would return to the
 * source.
 */
function findTargets(context: Context, { network, site }: Source, typed: string): Outcome<End[]> {
  const cards = context.routing.cardsOf(network.id)
  if (IPV4.test(typed))
    return overlaps(network.subnet, typed)
      ? ok([...cards.map(endOf), ...laptopsOf(network)].filter(({ address }) => address === typed))
      : failed({ code: 'USAGE', why: `${typed} is not in network ${network.name}, ${network.subnet}` })
  const target = findTarget(context, network, typed, site)
  if (!target.ok) return target
  const found = targetsOf(target.value, cards)
  const near = found.filter((card) => card.site === site)
  return ok((near.length > 0 ? near : found).map(endOf))
}

/**
 * Returns the result of a `network check` whose source and target exist but share no network, and otherwise
 * `undefined`.
 */
function apart(context: Context, networks: MeshNetwork[], asked: Asked): NetworkCheck | undefined {
  const places = [asked.from, asked.to].map((typed) => {
    const has = (each: MeshNetwork): boolean =>
      IPV4.test(typed) ? overlaps(each.subnet, typed) : findTarget(context, each, typed).ok
    return {
      typed,
      on: networksOf(context.agreement.mesh.state)
        .filter(has)
        .map(({ name }) => name),
    }
  })
  const isShared = networks.some(({ name }) => places.every(({ on }) => on.includes(name)))
  if (isShared || places.some(({ on, typed }) => on.length === 0 && !findVm(context, typed).ok))
    return undefined
  const why = places.map(({ on, typed }) => `${typed} is on ${on.join(' and ') || 'no network'}`).join(', ')
  return notTried({ ...asked, network: asked.network ?? '' }, 'other-network', 'network', why)
}

const endOf = (card: Card): Card => ({ ...card, name: fullNameOf(card) })
