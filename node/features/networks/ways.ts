/** Opens and closes the ways into a network: published ports, the route of a LAN, and laptops. */
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { gatewayOf, type IssuedAddress, NETWORK_MTU } from '../../../protocols/networks.ts'
import { type Done, must, ok } from '../../../protocols/outcome.ts'
import { inOrder } from '../../base/tasks.ts'
import { verdict } from '../../drivers/network/verdict.ts'
import { tagsOf, targetsOf } from './routing/ways-in.ts'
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
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { findPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import { issueAddress } from './addresses.ts'
import { andThen, askHost, type Change, commit, rehearse, withNetwork } from './changes.ts'
import { endpointOf, entryHost, hostForLaptops } from './entry-hosts.ts'
import { routeCommand } from './show.ts'
import { findTarget, whenKnown } from './targets.ts'

type Terms = Omit<Change, 'command'>

/** Stands for an address until it is issued. */
const UNISSUED: Held = { address: '0.0.0.0', serial: 1 }
/** After these the log does not have the way. After any other failure its addresses stay taken. */
const REFUSALS: ReadonlySet<Failure['code']> = new Set([
  'NAME_TAKEN',
  'NETWORK_CHANGED',
  'NETWORK_FULL',
  'NO_ADDRESS',
  'NOT_FOUND',
  'PORT_IN_USE',
  'SIGNATURE_NEEDED',
])

export const NETWORK_WAYS = {
  'network.publish': (context, call) =>
    withNetwork(context, call, (network) => {
      const {
        done,
        params: { dryRun, port, protocol, target, targetPort },
      } = call
      const host = entryHost(context, network, call.params.host)
      whenKnown(
        context,
        () => findTarget(context, network, target),
        andThen(done, ({ name, vm }) => {
          const way = {
            kind: 'port',
            protocol,
            port,
            name,
            ...(vm !== undefined && { vm }),
            targetPort,
          } as const
          const text = `publish ${vm === undefined ? 'service ' : ''}${name}:${targetPort} at ${uniqueNameOf(context, host)}:${port}/${protocol}`
          const terms = { network, dryRun, text, notes: portNotes(context, network, way) }
          askHost(
            context,
            host,
            'network.entrance',
            { network: network.id, wanted: { protocol, port } },
            andThen(done, () => open(context, terms, host, way, done)),
          )
        }),
      )
    }),

  'network.unpublish': (context, call) =>
    withNetwork(context, call, (network) => {
      const { dryRun, port, protocol } = call.params
      const way = { kind: 'port', protocol, port } as const
      const host = hostWith(
        context,
        network,
        ['published port', `${port}/${protocol}`],
        ({ ports }) => ports.some((each) => isPort(each, way)),
        call.params.host,
      )
      close(
        context,
        { network, dryRun, text: `unpublish ${uniqueNameOf(context, host)}:${port}/${protocol}` },
        host,
        way,
        call.done,
      )
    }),

  'network.route': (context, call) =>
    withNetwork(context, call, (network) => {
      const {
        done,
        params: { dryRun, host: typed, remove },
      } = call
      const host = remove
        ? hostWith(
            context,
            network,
            ['route to a network', network.name],
            ({ lan }) => lan !== undefined,
            typed,
          )
        : entryHost(context, network, typed)
      const terms = {
        network,
        dryRun,
        text: `${remove ? 'close' : 'open'} the route for the LAN of ${uniqueNameOf(context, host)}`,
      }
      if (remove) return close(context, terms, host, { kind: 'lan' }, done)
      askHost(
        context,
        host,
        'network.entrance',
        { network: network.id },
        andThen(done, ({ lanAddress: via }) => {
          const notes = [
            `next, at the LAN's router or at each client: ${routeCommand(network, via)}`,
            ...tagNotes(network, 'lan'),
          ]
          open(context, { ...terms, notes }, host, { kind: 'lan', ...(via !== undefined && { via }) }, done)
        }),
      )
    }),

  'network.join': (context, call) =>
    withNetwork(context, call, (network) => {
      const {
        done,
        params: { dryRun, key, laptop = freeName(network) },
      } = call
      const host = entryHost(context, network, call.params.host ?? hostForLaptops(context, network))
      const terms = {
        network,
        dryRun,
        text: `let ${laptop} in through ${uniqueNameOf(context, host)}`,
        notes: tagNotes(network, 'laptops'),
      }
      askHost(
        context,
        host,
        'network.entrance',
        { network: network.id },
        andThen(done, ({ key: hostKey, laptopPort: port }) => {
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
          open(
            context,
            terms,
            host,
            way,
            andThen(done, (change) => done(ok({ ...change, ...file, address: way.laptop.address }))),
          )
        }),
      )
    }),

  'network.leave': (context, call) =>
    withNetwork(context, call, (network) => {
      const { dryRun, laptop: name } = call.params
      const host = hostWith(
        context,
        network,
        ['laptop', name],
        ({ laptops }) => laptops?.all.some((each) => each.name === name) === true,
      )
      close(
        context,
        { network, dryRun, text: `remove the key of ${name}` },
        host,
        { kind: 'laptop', name },
        call.done,
      )
    }),
} satisfies HandlersCb

/** Issues the address of a new entry host, and writes that of a laptop into `way`. @throws GodwitError what the log would answer */
function open(context: Context, terms: Terms, host: PeerId, way: Opening, done: Done<NetworkChange>): void {
  const { dryRun, network } = terms
  const held = network.entries?.[host] === undefined ? { ...UNISSUED } : undefined
  const command: MeshCommand = { kind: 'way-open', network: network.id, host, ...(held && { held }), way }
  rehearse(context, network, command)
  const holders = new Map<Held, string>()
  if (held !== undefined) holders.set(held, host)
  if (way.kind === 'laptop') holders.set(way.laptop, way.laptop.key)
  const addresses: IssuedAddress[] = []
  const issue = ([holder, id]: [Held, string], issued: Done<unknown>): void =>
    issueAddress(
      context,
      network.name,
      id,
      andThen(issued, (one) => {
        addresses.push(one)
        issued(ok(Object.assign(holder, { address: one.address, serial: one.serial })))
      }),
    )
  const end: Done<NetworkChange> = (outcome) =>
    !outcome.ok && addresses.length > 0 && REFUSALS.has(outcome.failure.code)
      ? context.agreement.proposeSite({ kind: 'addresses-release', addresses }, () => done(outcome))
      : done(outcome)
  inOrder(
    dryRun ? [] : holders,
    issue,
    andThen(end, () => commit(context, { ...terms, command }, end)),
  )
}

const close = (context: Context, terms: Terms, host: PeerId, way: Closing, done: Done<NetworkChange>): void =>
  commit(context, { ...terms, command: { kind: 'way-close', network: terms.network.id, host, way } }, done)

/** The one entry host that has this way in. @throws GodwitError NOT_FOUND, USAGE */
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
      why: `${hosts.length} hosts have that way in: name one with --host`,
      next: check,
    })
  return hosts[0] ?? refuse({ code: 'NOT_FOUND', what, name, check })
}

function freeName(network: MeshNetwork): string {
  const taken = new Set(laptopsOf(network).map(({ name }) => name))
  for (let number = 1; ; number++) if (!taken.has(`laptop-${number}`)) return `laptop-${number}`
}

/** Why clients of the port would get no answer. */
function portNotes({ routing }: Context, network: MeshNetwork, published: EntryPort): string[] {
  const [cards, { name, protocol, targetPort: port }] = [routing.cardsOf(network.id), published]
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
