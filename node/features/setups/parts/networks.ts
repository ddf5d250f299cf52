/** The networks in a set-up, and the ways into them at the site's hosts: published ports, routes and laptops. */
import { isDeepStrictEqual } from 'node:util'
import { peerId, ulid } from '../../../../protocols/ids.ts'
import { BLOCKS_MAX, ENTRY_HOSTS_MAX, NETWORK_RULES_MAX, NETWORKS_MAX } from '../../../../protocols/limits.ts'
import { networkRule } from '../../../../protocols/networks.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { boolean, integer, list, type Of, record } from '../../../../protocols/shape.ts'
import { poll, type Routine, waitFor } from '../../../base/routine.ts'
import type { NetworkChange } from '../../../rpc/operations/network-access.ts'
import { shaped } from '../../../rpc/operations/points.ts'
import { isOnNetwork } from '../../../state/access/site-rights.ts'
import { entriesOf, entry, type EntryPort, isPort, laptopsOf } from '../../../state/network-entries.ts'
import {
  blockOf,
  blocksOf,
  type MeshNetwork,
  networkFields,
  networkNamed,
  networksOf,
} from '../../../state/networks.ts'
import { askHere } from '../../../toolkit/ask.ts'
import { proposeMesh, tryToCatchUp } from '../../../toolkit/logs.ts'
import { reportedVms, uniqueNameOf } from '../../../toolkit/lookup.ts'
import { isSameMachine } from '../../../vm/twins.ts'
import { networksIn } from '../../networks/addresses.ts'
import { reclaimed } from '../../networks/former-addresses.ts'
import { open } from '../../networks/ways.ts'
import type { Context } from '../context.ts'
import { kept, part, type Restoring, type Step, toRestore } from '../part.ts'

/** The time in which this site gets its first addresses of a new network. */
const BLOCKS_MS = 10_000

const savedNetwork = record({
  ...networkFields,
  rules: list(networkRule, NETWORK_RULES_MAX),
  /** The blocks whose addresses may have a holder that comes back. */
  reserved: list(integer(0, BLOCKS_MAX - 1), BLOCKS_MAX),
  isUsed: boolean,
})

export function networksInUse({ agreement: { mesh, site } }: Context): MeshNetwork[] {
  const names = new Set(Object.values(site.state.vms).flatMap(networksIn))
  const hasEntry = (network: MeshNetwork): boolean =>
    entriesOf(network).some(({ host }) => host in site.state.hosts)
  return networksOf(mesh.state).filter((network) => names.has(network.name) || hasEntry(network))
}

export const NETWORKS = part({
  phase: 'before',
  shape: shaped(list(savedNetwork, NETWORKS_MAX)),
  capture(context) {
    const { mesh, site } = context.agreement
    const { site: own } = context.config.identity
    const used = networksInUse(context)
    const addresses = Object.values(site.state.vms).flatMap((vm) => vm.addresses ?? [])
    return networksOf(mesh.state)
      .filter(({ id }) => isOnNetwork(mesh.state, own, id))
      .map((network) => {
        const held = [...addresses.filter((each) => each.network === network.id), ...laptopsOf(network)]
        const ofOthers = Object.entries(network.blocks).flatMap(([at, block]) =>
          block.site === own ? [] : Number(at),
        )
        const reserved = new Set([...ofOthers, ...held.map(({ address }) => blockOf(network, address))])
        const state = { reserved: [...reserved].sort((a, b) => a - b), isUsed: used.includes(network) }
        return savedNetwork({ ...network, ...state }, 'network')
      })
  },
  steps: (context, saved, { isNewMesh }) =>
    saved.map(({ isUsed, ...network }) => {
      const { id, name, rules, subnet } = network
      const live = networkNamed(context.agreement.mesh.state, name)
      const isSame =
        live && isDeepStrictEqual([live.subnet, live.default, live.rules], [subnet, network.default, rules])
      if (live !== undefined)
        return kept('network', name, isSame ? '' : "the mesh's subnet or rules differ, and stay")
      if (!isNewMesh && !isUsed) return kept('network', name, 'the mesh has deleted it')
      return toRestore('network', name, subnet, function* () {
        const { agreement, config, ports } = context
        yield* proposeMesh(context, { kind: 'network-restore', ...network, site: config.identity.site })
        ports.events.record('network-created', { network: name, subnet })
        yield* poll(BLOCKS_MS, () => {
          const made = agreement.mesh.state.networks?.[id]
          return made !== undefined && blocksOf(made, agreement.site.state.pool?.id ?? '?').length > 0
        })
      })
    }),
})

const savedEntry = record({ network: ulid, name: networkFields.name, host: peerId, entry })
type SavedEntry = Of<typeof savedEntry>

export const INGRESS = part({
  phase: 'after',
  shape: shaped(list(savedEntry, NETWORKS_MAX * ENTRY_HOSTS_MAX)),
  capture: ({ agreement: { mesh, site } }) =>
    networksOf(mesh.state).flatMap(({ entries = {}, id, name }) =>
      Object.entries(entries).flatMap(([host, each]) =>
        host in site.state.hosts ? { network: id, name, host, entry: each } : [],
      ),
    ),
  steps: (context, saved, restoring) =>
    saved.flatMap((each) => {
      const host = heirOf(context, each.host, restoring)
      return [
        ...each.entry.ports.map((port) => portStep(context, each.name, host, port)),
        ...(each.entry.lan === undefined ? [] : [routeStep(context, each.name, host)]),
        ...laptopSteps(context, each, restoring),
      ]
    }),
})

/** Returns the host that takes the place of a former one: itself, or else its namesake, or else this host. */
function heirOf({ agreement, config }: Context, former: string, { setup }: Restoring): string {
  const hosts = Object.values(agreement.mesh.state.peers).filter(({ site }) => site === config.identity.site)
  const name = setup.hosts.find(({ id }) => id === former)?.name
  const heir = hosts.find(({ id }) => id === former) ?? hosts.find((each) => each.name === name)
  return heir?.id ?? config.identity.peer
}

const liveEntry = ({ agreement }: Context, network: string, host: string) =>
  networkNamed(agreement.mesh.state, network)?.entries?.[host]

function portStep(context: Context, network: string, host: string, saved: EntryPort): Step {
  const { port, protocol, targetPort, vm } = saved
  const name = `${uniqueNameOf(context, host)}:${port}/${protocol}`
  const live = liveEntry(context, network, host)?.ports.find((each) => isPort(each, saved))
  const vms = reportedVms(context)
  // A port that still leads to the id of a VM that is gone must lead to the VM that has come back in its place.
  const isStale = live?.vm !== undefined && live.vm === vm && !vms.some(({ id }) => id === vm)
  if (live !== undefined && !isStale) return kept('port', name)
  return toRestore('port', name, `to ${saved.name}:${targetPort} in ${network}`, function* () {
    // The VM is found by its machine, because a namesake must not get its port.
    const twin = vm === undefined ? undefined : reportedVms(context).find(({ id }) => isSameMachine(id, vm))
    if (vm !== undefined && twin === undefined) refuse({ code: 'NOT_FOUND', what: 'vm', name: saved.name })
    const way = { name: network, host, port, protocol, dryRun: false }
    if (isStale) yield* askHere(context, 'network.unpublish', way)
    return faultOf(
      yield* askHere(context, 'network.publish', { ...way, target: twin?.id ?? saved.name, targetPort }),
    )
  })
}

function routeStep(context: Context, network: string, host: string): Step {
  const name = `${uniqueNameOf(context, host)} to ${network}`
  if (liveEntry(context, network, host)?.lan !== undefined) return kept('route', name)
  return toRestore('route', name, '', function* () {
    const change = yield* askHere(context, 'network.route', {
      name: network,
      host,
      remove: false,
      dryRun: false,
    })
    return faultOf(change) ?? change.notes[0]
  })
}

/** Laptops come back at this host, which takes the key and the port that their files name. */
function laptopSteps(context: Context, saved: SavedEntry, { laptopKeys, setup }: Restoring): Step[] {
  const { agreement, config, ports } = context
  const { peer } = config.identity
  const { all = [], port = 0 } = saved.entry.laptops ?? {}
  const liveNetwork = (): MeshNetwork | undefined => networkNamed(agreement.mesh.state, saved.name)
  const again = `godwit network join ${saved.name}`
  function* admit({ address, key, name, serial }: (typeof all)[number]): Routine<string | undefined> {
    yield* tryToCatchUp(context, 'mesh')
    const network = liveNetwork() ?? refuse({ code: 'NOT_FOUND', what: 'network', name: saved.name })
    const needsFile = (why: string): never =>
      refuse({ code: 'USAGE', why: `${why}, so it needs a new file`, next: again })
    if (agreement.mesh.state.removed?.[saved.host]?.isStolen) needsFile('its host was stolen')
    if (Object.keys(laptopKeys ?? {}).length === 0)
      refuse({
        code: 'USAGE',
        why: "it needs the owner's key, or a new file",
        next: `the same command with that key, or ${again}`,
      })
    const secret =
      laptopKeys?.[`${saved.host} ${saved.network}`] ?? needsFile("the backup lacks its host's key")
    const held = reclaimed(
      context,
      { network: saved.network, name: saved.name, address, serial },
      { site: setup.siteId },
    )
    if (held === undefined) return needsFile(`its address ${address} is not free`)
    if (ports.routers.laptopSecret(network.id) !== secret) {
      if (network.entries?.[peer]?.laptops !== undefined) needsFile('this host has laptops with another key')
      yield* waitFor((done) => ports.routers.setLaptopSecret(network.id, secret, done))
    }
    const way = { kind: 'laptop', port, laptop: { name, key, address, serial: held.serial } } as const
    const text = `let ${name} in through ${uniqueNameOf(context, peer)}`
    return faultOf(yield* open(context, { network, dryRun: false, text }, peer, way))
  }
  return all.map((laptop) => {
    const isIn = laptopsOf(liveNetwork() ?? {}).some(({ key }) => key === laptop.key)
    if (isIn) return kept('laptop', laptop.name)
    return toRestore('laptop', laptop.name, `in ${saved.name}, at port ${port}/udp of this host`, () =>
      admit(laptop),
    )
  })
}

const faultOf = ({ failed: [first] }: NetworkChange): string | undefined =>
  first && `recorded, but ${first.host} has not applied it yet: ${first.why}`
