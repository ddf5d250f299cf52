/** `network create`, `list` and `delete`. */
import { NETWORKS } from '../../../protocols/features.ts'
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { gatewayOf, NETWORK_MTU } from '../../../protocols/networks.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { all, until } from '../../base/tasks.ts'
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
import { inProject } from '../../state/projects.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { canAsk, connectedOf, findInMesh, uniqueNameOf } from '../../toolkit/lookup.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { askSite, type Site, sitesWithPeers } from '../../toolkit/old/ask-site.ts'
import { networksIn } from './addresses.ts'

/** Most of them need a dial first. */
const ASKED = { atOnce: 32, timeoutMs: 4_000 }
/** A site can be cut off as soon as the command has ended, so it waits this long for all of them to get blocks. */
const BLOCKS_MS = 10_000
/** In a refusal. */
const NAMED_MAX = 8

export const NETWORK_HANDLERS = {
  'network.list': (context, { done }) =>
    done(ok(networksOf(context.agreement.mesh.state).map((each) => showNetwork(context, each)))),

  'network.create'(context, { params: { dryRun, project, ...given }, done }) {
    const { agreement, ports } = context
    const why = whyNoSubnet(given.subnet)
    if (why !== undefined) refuse({ code: 'USAGE', why: `subnet ${given.subnet}: ${why}` })
    if (['user', 'bridge'].includes(given.name))
      refuse({ code: 'USAGE', why: `${given.name} is a kind of card: choose another name` })
    withCurrent(context, ['mesh'], () => {
      const { state } = agreement.mesh
      const id = newUlid(ports.clock.wallMs(), ports.dice)
      const blockSize = blockSizeFor(given.subnet, Object.keys(state.sites).length)
      const command = { kind: 'network-create', id, blockSize, ...given, ...inProject(project) } as const
      const [off, trial] = [agreement.mesh.lacks(NETWORKS), { ...state, networks: { ...state.networks } }]
      const tried = off === undefined ? applyMesh(trial, command) : failed(off)
      if (!tried.ok) return done(tried)
      const network = (): MeshNetwork =>
        (agreement.mesh.state.networks?.[id] ?? trial.networks[id]) as MeshNetwork
      checkLans(context, given.subnet, (checked) => {
        if (!checked.ok) return done(checked)
        const answer = (sites: readonly Site[]): void =>
          done(
            ok({
              ...showNetwork(context, network()),
              unchecked: checked.value,
              unserved: sites.map(({ name }) => name),
            }),
          )
        if (dryRun) return answer([])
        agreement.proposeMesh(command, (outcome) => {
          if (!outcome.ok) return done(outcome)
          ports.events.record('network-created', { network: given.name, subnet: given.subnet })
          untilServed(context, network, answer)
        })
      })
    })
  },

  'network.delete'(context, { params: { dryRun, force, name: typed }, done }) {
    const network = findNetwork(context, typed)
    const [{ id, name }, shown] = [network, showNetwork(context, network)]
    const [vms, silent]: [string[], string[]] = [[], []]
    const ask = (site: Site, asked: () => void): void =>
      askSite(context, site, ['network.users', { name }], (users) => {
        if (users.ok) vms.push(...users.value.map((vm) => `${site.name}/${vm}`))
        else silent.push(site.name)
        asked()
      })
    const decide = (): void => {
      if (vms.length > 0 || (silent.length > 0 && !force))
        done(
          failed({
            code: 'NETWORK_IN_USE',
            network: name,
            vms: vms.slice(0, NAMED_MAX),
            silent: silent.slice(0, NAMED_MAX),
          }),
        )
      else if (dryRun) done(ok(shown))
      else
        context.agreement.proposeMesh({ kind: 'network-delete', id }, (outcome) => {
          if (outcome.ok) context.ports.events.record('network-deleted', { network: name })
          done(outcome.ok ? ok(shown) : outcome)
        })
    }
    all(sitesWithPeers(context), ask, decide, ASKED.atOnce)
  },

  'network.overlaps': ({ ports }, { params, done }) =>
    done(ok(overlapsOf(params.subnet, ports.host.addresses()).slice(0, 1))),

  'network.users'(context, { params, done }) {
    withCurrent(context, ['site'], () => {
      const { reservations, vms } = context.agreement.site.state
      const users = Object.values({ ...reservations, ...vms }).filter((vm) =>
        networksIn(vm).includes(params.name),
      )
      done(ok(users.map(({ name }) => name)))
    })
  },
} satisfies HandlersCb

/** @throws GodwitError NOT_FOUND */
export const findNetwork = ({ agreement }: Context, typed: string): MeshNetwork =>
  must(findInMesh('network', typed, networksOf(agreement.mesh.state)))

export function showNetwork({ agreement }: Context, network: MeshNetwork): NetworkView {
  const [{ blockSize, id, name, subnet }, mesh] = [network, agreement.mesh.state]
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

/** `done` with the hosts that did not answer. */
function checkLans(context: Context, subnet: string, done: Done<string[]>): void {
  const { agreement, rpc } = context
  const unchecked: string[] = []
  const ask = (
    peer: PeerId,
    found: (lans: { name: string; other: string; host: string }[]) => void,
  ): void => {
    const host = uniqueNameOf(context, peer)
    const silent = (): void => {
      unchecked.push(host)
      found([])
    }
    if (!canAsk(context, peer)) return silent()
    rpc.call(
      peer,
      'network.overlaps',
      { subnet },
      (lans) => (lans.ok ? found(lans.value.map((lan) => ({ ...lan, host }))) : silent()),
      { timeoutMs: ASKED.timeoutMs },
    )
  }
  all(
    Object.keys(agreement.mesh.state.peers),
    ask,
    (lans) => {
      const [lan] = lans.flat()
      done(lan === undefined ? ok(unchecked.sort()) : failed({ code: 'SUBNET_IN_USE', subnet, ...lan }))
    },
    ASKED.atOnce,
  )
}

/** `done` with the sites that have no block. */
function untilServed(context: Context, network: () => MeshNetwork, done: (unserved: Site[]) => void): void {
  const { config, ports } = context
  const unserved = (): Site[] => {
    const served = new Set(Object.values(network().blocks).map(({ site }) => site))
    return sitesWithPeers(context).filter(({ id }) => !served.has(id))
  }
  const isAway = ({ id }: Site): boolean =>
    id !== config.identity.site && connectedOf(context, id).length === 0
  until(
    ports.clock,
    BLOCKS_MS,
    () => freeBlocks(network()) === 0 || unserved().every(isAway),
    () => done(unserved()),
  )
}
