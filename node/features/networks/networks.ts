/** Handles `network create`, `network list` and `network delete`. */
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { gatewayOf, NETWORK_MTU } from '../../../protocols/networks.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, parallel, poll, type Routine } from '../../base/routine.ts'
import { overlapsOf, whyNoSubnet } from '../../drivers/network/subnets.ts'
import type { NetworkView } from '../../rpc/operations/networks.ts'
import { applyMesh } from '../../state/mesh-machine.ts'
import {
  blockSizeFor,
  freeAddresses,
  freeBlocks,
  type MeshNetwork,
  networksOf,
  openPool,
  unreported,
} from '../../state/networks.ts'
import { inProject } from '../../state/access/projects.ts'
import { askEachSite, type Site, sitesWithPeers } from '../../toolkit/ask-site.ts'
import { ask } from '../../toolkit/ask.ts'
import { changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { canAsk, connectedOf, findInMesh, uniqueNameOf } from '../../toolkit/lookup.ts'
import { networksIn } from './addresses.ts'
import { isOnNetwork } from '../../state/access/site-rights.ts'
import type { Context, Handlers } from './context.ts'

/** The parallelism and the timeout for asking hosts about their LANs. Most hosts must be dialled first. */
const ASKED = { atOnce: 32, timeoutMs: 4_000 }
/**
 * The time that `network create` waits for all sites to get address blocks, because a site may be cut off as soon as
 * the command has ended.
 */
const BLOCKS_MS = 10_000
/** The most VMs and sites that a refusal names. */
const NAMED_MAX = 8

export const NETWORK_HANDLERS = {
  'network.list': (context) =>
    networksOf(context.agreement.mesh.state).map((each) => showNetwork(context, each)),

  *'network.create'(context, { params: { dryRun, project, ...given } }) {
    const { agreement, ports } = context
    const why = whyNoSubnet(given.subnet)
    if (why !== undefined) refuse({ code: 'USAGE', why: `subnet ${given.subnet}: ${why}` })
    if (['user', 'bridge'].includes(given.name))
      refuse({ code: 'USAGE', why: `${given.name} is a kind of NIC: choose another name` })
    yield* tryToCatchUp(context, 'mesh')
    const { state } = agreement.mesh
    const id = newUlid(ports.clock.wallMs(), ports.dice)
    const blockSize = blockSizeFor(given.subnet, Object.keys(state.sites).length)
    const command = { kind: 'network-create', id, blockSize, ...given, ...inProject(project) } as const
    const trial = { ...state, networks: { ...state.networks } }
    must(applyMesh(trial, command))
    const network = () => (agreement.mesh.state.networks?.[id] ?? trial.networks[id]) as MeshNetwork
    const unchecked = yield* checkLans(context, given.subnet)
    yield* changeMesh(context, command, dryRun)
    if (dryRun) return { ...showNetwork(context, network()), unchecked, unserved: [] }
    ports.events.record('network-created', { network: given.name, subnet: given.subnet })
    const unserved = yield* untilServed(context, network)
    return { ...showNetwork(context, network()), unchecked, unserved }
  },

  *'network.delete'(context, { params: { dryRun, force, name: typed } }) {
    const shown = showNetwork(context, findNetwork(context, typed))
    const { id, name } = shown
    const { silent, vms } = yield* findUsers(context, name)
    if (vms.length > 0 || (silent.length > 0 && !force))
      refuse({ code: 'NETWORK_IN_USE', network: name, vms, silent })
    yield* changeMesh(context, { kind: 'network-delete', id }, dryRun)
    if (dryRun) return shown
    context.ports.events.record('network-deleted', { network: name })
    return shown
  },

  'network.overlaps': ({ ports }, { params }) =>
    overlapsOf(params.subnet, ports.host.addresses()).slice(0, 1),

  *'network.users'(context, { params }) {
    yield* tryToCatchUp(context, 'site')
    const { reservations, vms } = context.agreement.site.state
    return Object.values({ ...reservations, ...vms })
      .filter((vm) => networksIn(vm).includes(params.name))
      .map(({ name }) => name)
  },
} satisfies Handlers

/**
 * Returns the network that the operator has named.
 * @throws GodwitError NOT_FOUND
 */
export const findNetwork = ({ agreement }: Context, typed: string): MeshNetwork =>
  must(findInMesh('network', typed, networksOf(agreement.mesh.state)))

export function showNetwork({ agreement }: Context, network: MeshNetwork): NetworkView {
  const { blockSize, id, name, subnet } = network
  const mesh = agreement.mesh.state
  const pool = openPool(agreement.site.state, mesh)
  return {
    id,
    name,
    ...inProject(network.project),
    subnet,
    gateway: gatewayOf(subnet),
    mtu: NETWORK_MTU,
    default: network.default,
    blockSize,
    freeBlocks: freeBlocks(network),
    freeHere: pool === undefined ? 0 : freeAddresses(network, pool).length,
    awaited: unreported(mesh, network).map((site) => mesh.sites[site]?.name ?? site),
  }
}

/** Fails if the subnet overlaps the LAN of a host. Returns the names of the hosts that did not answer. */
function* checkLans(context: Context, subnet: string): Routine<string[]> {
  const { atOnce, timeoutMs } = ASKED
  const unchecked: string[] = []
  function* checkHost(peer: PeerId): Routine {
    const host = uniqueNameOf(context, peer)
    const lans = canAsk(context, peer)
      ? yield* attempt(ask(context, peer, 'network.overlaps', { subnet }, { timeoutMs }))
      : undefined
    if (!lans?.ok) unchecked.push(host)
    else if (lans.value[0] !== undefined) refuse({ code: 'SUBNET_IN_USE', subnet, ...lans.value[0], host })
  }
  yield* parallel(Object.keys(context.agreement.mesh.state.peers), checkHost, atOnce)
  return unchecked.sort()
}

/** Waits for each site to get a block of addresses. Returns the names of the sites that have none. */
function* untilServed(context: Context, network: () => MeshNetwork): Routine<string[]> {
  const unserved = (): Site[] => {
    const served = new Set(Object.values(network().blocks).map(({ site }) => site))
    return sitesWithPeers(context).filter(
      ({ id }) => !served.has(id) && isOnNetwork(context.agreement.mesh.state, id, network().id),
    )
  }
  const isAway = ({ id }: Site): boolean =>
    id !== context.config.identity.site && connectedOf(context, id).length === 0
  yield* poll(BLOCKS_MS, () => freeBlocks(network()) === 0 || unserved().every(isAway))
  return unserved().map(({ name }) => name)
}

/** Names some of the VMs on the network, and some of the sites that did not answer. */
function* findUsers(context: Context, name: string): Routine<{ vms: string[]; silent: string[] }> {
  const { answers, silent } = yield* askEachSite(context, 'network.users', { name })
  const vms = answers.flatMap(({ answer, site }) => answer.map((vm) => `${site}/${vm}`))
  return { vms: vms.slice(0, NAMED_MAX), silent: silent.slice(0, NAMED_MAX) }
}
