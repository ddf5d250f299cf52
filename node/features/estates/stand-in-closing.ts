/** Closes a stand-in of this host (stand-ins.ts) once its VM is home again, and its own site has the port. */
import { ingressOf } from '../../state/estates.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { type EntryPort, isPort } from '../../state/network-entries.ts'
import type { MeshNetwork } from '../../state/networks.ts'
import { returningVms, wayBackTo } from '../../state/returning-vms.ts'
import { proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import type { Context } from './context.ts'

export const STAND_INS: Loop<Context> = {
  name: 'stand-ins',
  on: 'every-peer',
  due: (context) => needless(context).length > 0,
  delayMs: 1_000,
  retryMs: 15_000,
  *run(context) {
    const { peer: host, peerName } = context.config.identity
    for (const [{ id, name }, { port, protocol }] of needless(context)) {
      const way = { kind: 'port', protocol, port } as const
      yield* proposeMesh(context, { kind: 'way-close', network: id, host, way })
      const change = `unpublish ${peerName}:${port}/${protocol}`
      context.ports.events.record('network-changed', { network: name, change })
    }
    yield* tryToCatchUp(context, 'mesh')
  },
}

function needless({ agreement, config, observation }: Context): [MeshNetwork, EntryPort][] {
  const { state } = agreement.mesh
  const isNeedless = ({ entries }: MeshNetwork, port: EntryPort): boolean => {
    const { standsFor: site, vm } = port
    if (site === undefined) return false
    const isAway = vm === undefined ? returningVms(state, site).length > 0 : wayBackTo(state, vm, site)
    const serves = (host: string): boolean =>
      entries?.[host]?.ports.some((each) => isPort(each, port)) === true &&
      observation.liveness.reachability(host).reachable
    return !isAway && peersOfSite(state, site).some(serves)
  }
  return ingressOf(state, config.identity.peer).flatMap(([network, { ports }]) =>
    ports.flatMap((port): [MeshNetwork, EntryPort][] => (isNeedless(network, port) ? [[network, port]] : [])),
  )
}
