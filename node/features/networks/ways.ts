/** Opens and closes a network's ingress, which the log calls its ways in: published ports, the route of a LAN, and laptops. */
import { type Failure, failureOf } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { gatewayOf, type IssuedAddress, NETWORK_MTU } from '../../../protocols/networks.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import { verdict } from '../../drivers/network/verdict.ts'
import type { NetworkChange } from '../../rpc/operations/network-access.ts'
import type { Closing, Opening } from '../../state/mesh-commands/network-access.ts'
import type { MeshCommand } from '../../state/mesh-machine.ts'
import {
  entriesOf,
  type Entry,
  type EntryPort,
  type Held,
  isPort,
  laptopsOf,
} from '../../state/network-entries.ts'
import type { MeshNetwork } from '../../state/networks.ts'
import { findPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import { issueAddress, releaseAddresses, whyNoAddress } from './addresses.ts'
import { askHost, type Change, commit, currentNetwork, rehearse } from './changes.ts'
import { endpointOf, entryHost, hostForLaptops } from './entry-hosts.ts'
import { tagsOf, targetsOf } from './routing/ways-in.ts'
import { routeCommand } from './show.ts'
import { findTarget, untilFound } from './targets.ts'
import type { Context, Handlers } from './context.ts'

type ChangeOptions = Omit<Change, 'command'>

/** The placeholder for an address that has not been issued yet. */
const UNISSUED: Held = { address: '0.0.0.0', serial: 1 }
/**
 * The failures that prove that the log does not have the new ingress, so that its addresses can be released. After any
 * other failure they stay allocated.
 */
const REFUSALS: ReadonlySet<Failure['code']> = new Set([
  'NAME_TAKEN',
  'NETWORK_CHANGED',
  'NETWORK_FULL',
  'NO_ADDRESS',
  'NOT_FOUND',
  'PORT_IN_USE',
  'SIGNATURE_NEEDED',
  'SITE_LIMITED',
])

export const NETWORK_WAYS = {
  *'network.publish'(context, { params }) {
    const { dryRun, port, protocol, target, targetPort } = params
    const network = yield* currentNetwork(context, params.name)
    const host = entryHost(context, network, params.host)
    const { name, vm } = must(yield* untilFound(() => findTarget(context, network, target)))
    const way = { kind: 'port', protocol, port, name, ...(vm !== undefined && { vm }), targetPort } as const
    const subject = vm === undefined ? `service ${name}` : name
    const text = `publish ${subject}:${targetPort} at ${uniqueNameOf(context, host)}:${port}/${protocol}`
    const notes = portNotes(context, network, way)
    yield* askHost(context, host, 'network.entrance', { network: network.id, wanted: { protocol, port } })
    return yield* open(context, { network, dryRun, text, notes }, host, way)
  },

  *'network.unpublish'(context, { params: { dryRun, host: typed, name, port, protocol } }) {
    const network = yield* currentNetwork(context, name)
    const way = { kind: 'port', protocol, port } as const
    const hasPort = ({ ports }: Entry): boolean => ports.some((each) => isPort(each, way))
    const host = hostWith(context, network, ['published port', `${port}/${protocol}`], hasPort, typed)
    const text = `unpublish ${uniqueNameOf(context, host)}:${port}/${protocol}`
    return yield* close(context, { network, dryRun, text }, host, way)
  },

  *'network.route'(context, { params: { dryRun, host: typed, name, remove } }) {
    const network = yield* currentNetwork(context, name)
    const hasRoute = ({ lan }: Entry): boolean => lan !== undefined
    const host = remove
      ? hostWith(context, network, ['route to a network', network.name], hasRoute, typed)
      : entryHost(context, network, typed)
    const text = `${remove ? 'close' : 'open'} the route for the LAN of ${uniqueNameOf(context, host)}`
    if (remove) return yield* close(context, { network, dryRun, text }, host, { kind: 'lan' })
    const { lanAddress: via } = yield* askHost(context, host, 'network.entrance', { network: network.id })
    const way = { kind: 'lan', ...(via !== undefined && { via }) } as const
    const notes = [
      `next, at the LAN's router or at each client: ${routeCommand(network, via)}`,
      ...tagNotes(network, 'lan'),
    ]
    return yield* open(context, { network, dryRun, text, notes }, host, way)
  },

  *'network.join'(context, { params }) {
    const network = yield* currentNetwork(context, params.name)
    const { dryRun, key, laptop = freeName(network) } = params
    const host = entryHost(context, network, params.host ?? hostForLaptops(context, network))
    const text = `let ${laptop} in through ${uniqueNameOf(context, host)}`
    const notes = tagNotes(network, 'laptops')
    const entrance = yield* askHost(context, host, 'network.entrance', { network: network.id })
    const { key: hostKey, laptopPort: port } = entrance
    const way = { kind: 'laptop' as const, port, laptop: { name: laptop, key, ...UNISSUED } }
    const file = {
      laptop,
      subnet: network.subnet,
      dns: gatewayOf(network.subnet),
      mtu: NETWORK_MTU,
      hostKey,
      port,
      ...endpointOf(context, host),
    }
    const change = yield* open(context, { network, dryRun, text, notes }, host, way)
    return { ...change, ...file, address: way.laptop.address }
  },

  *'network.leave'(context, { params }) {
    const { dryRun, laptop: name } = params
    const network = yield* currentNetwork(context, params.name)
    const hasLaptop = ({ laptops }: Entry): boolean =>
      laptops?.all.some((each) => each.name === name) === true
    const host = hostWith(context, network, ['laptop', name], hasLaptop)
    const text = `remove the key of ${name}`
    return yield* close(context, { network, dryRun, text }, host, { kind: 'laptop', name })
  },
} satisfies Handlers

/**
 * Opens an ingress on a host. It issues an address for a new ingress host and for a laptop that has none, and writes
 * the laptop's address into `way`.
 */
export function* open(
  context: Context,
  terms: ChangeOptions,
  host: PeerId,
  way: Opening,
): Routine<NetworkChange> {
  const { dryRun, network } = terms
  const held = network.entries?.[host] === undefined ? { ...UNISSUED } : undefined
  const command: MeshCommand = { kind: 'way-open', network: network.id, host, ...(held && { held }), way }
  rehearse(context, network, command)
  const holders = new Map<Held, string>()
  if (held !== undefined) holders.set(held, host)
  if (way.kind === 'laptop' && way.laptop.address === UNISSUED.address)
    holders.set(way.laptop, way.laptop.key)
  if (dryRun && holders.size > 0) refuseIf(whyNoAddress(context, network.name))
  const addresses: IssuedAddress[] = []
  try {
    for (const [holder, id] of dryRun ? [] : holders) {
      const issued = yield* issueAddress(context, network.name, id)
      addresses.push(issued)
      Object.assign(holder, { address: issued.address, serial: issued.serial })
    }
    return yield* commit(context, { ...terms, command })
  } catch (error) {
    if (REFUSALS.has(failureOf(error).code)) yield* releaseAddresses(context, addresses)
    throw error
  }
}

const close = (context: Context, terms: ChangeOptions, host: PeerId, way: Closing): Routine<NetworkChange> =>
  commit(context, { ...terms, command: { kind: 'way-close', network: terms.network.id, host, way } })

/**
 * Returns the only ingress host that matches `has`.
 * @throws GodwitError NOT_FOUND if no host matches, or USAGE if several do.
 */
function hostWith(
  context: Context,
  network: MeshNetwork,
  [what, name]: [string, string],
  has: (entry: Entry) => boolean,
  typed?: string,
): PeerId {
  const named = typed === undefined ? undefined : must(findPeer(context, typed)).id
  const hosts = entriesOf(network).flatMap((each) =>
    has(each) && (named ?? each.host) === each.host ? each.host : [],
  )
  const check = `godwit network show ${network.name}`
  if (hosts.length > 1)
    refuse({
      code: 'USAGE',
      why: `${listed(hosts.map((host) => uniqueNameOf(context, host)).sort())} have that way in: choose with --host`,
      next: check,
    })
  return hosts[0] ?? refuse({ code: 'NOT_FOUND', what, name, check })
}

function freeName(network: MeshNetwork): string {
  const taken = new Set(laptopsOf(network).map(({ name }) => name))
  for (let number = 1; ; number++) if (!taken.has(`laptop-${number}`)) return `laptop-${number}`
}

/** Returns notes that explain why clients of a published port would get no answer. */
function portNotes({ routing }: Context, network: MeshNetwork, published: EntryPort): string[] {
  const cards = routing.cardsOf(network.id)
  const { name, protocol, targetPort: port } = published
  const rules = { ...network, tags: { ...tagsOf(network, cards), lan: [UNISSUED.address] } }
  const targets = targetsOf(published, cards)
  const denied = targets.find(
    ({ address: to }) => verdict(rules, { from: UNISSUED.address, to, protocol, port }).action === 'deny',
  )
  if (denied === undefined)
    return targets.some(({ running }) => running)
      ? []
      : [`${name} is not up, so the port does not answer yet`]
  return [
    `the rules deny its clients: godwit network rule add ${network.name} allow --from lan --to ${denied.tags[0] ?? 'any'} --port ${port}/${protocol} --at 1`,
  ]
}

const tagNotes = (network: MeshNetwork, tag: string): string[] =>
  network.default === 'allow' ||
  network.rules.some(({ action, from }) => action === 'allow' && [tag, 'any'].includes(from))
    ? []
    : [`no rule lets it reach a VM yet: godwit network rule add ${network.name} allow --from ${tag} --to TAG`]
