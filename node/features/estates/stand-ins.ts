/** Publishes the ports of a lost site at the site that has recovered its VMs. Such a port is a stand-in. */
import { describeFailure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import { ingressOf } from '../../state/estates.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { type EntryPort, isPort } from '../../state/network-entries.ts'
import { ask } from '../../toolkit/ask.ts'
import { lostHostsOf } from '../../toolkit/assets.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { open } from '../networks/ways.ts'
import type { Context } from './context.ts'

/** Opens each port that this site lacks at `host`, and fails afterwards if it could not open one. */
export function* openStandIns(context: Context, site: string, host: PeerId): Routine {
  const { mesh } = context.agreement
  const faults: string[] = []
  for (const [{ id }, { ports }] of lostHostsOf(mesh.state, site).flatMap((lost) =>
    ingressOf(mesh.state, lost),
  ))
    for (const port of ports) {
      const opened = yield* attempt(openStandIn(context, id, host, { ...port, standsFor: site }))
      if (!opened.ok) faults.push(`${port.port}/${port.protocol} (${describeFailure(opened.failure)})`)
    }
  if (faults.length > 0)
    refuse({ code: 'USAGE', why: `these ports were not opened: ${listed(faults)}`, next: 'godwit status' })
}

function* openStandIn(context: Context, id: string, host: PeerId, way: EntryPort): Routine {
  const { agreement, config } = context
  const { name, port, protocol, targetPort } = way
  yield* tryToCatchUp(context, 'mesh')
  const network =
    agreement.mesh.state.networks?.[id] ?? refuse({ code: 'NOT_FOUND', what: 'network', name: id })
  const here = peersOfSite(agreement.mesh.state, config.identity.site)
  const present = here.flatMap((peer) => network.entries?.[peer]?.ports ?? [])
  if (present.some((each) => isPort(each, way) && each.name === name)) return
  yield* ask(context, host, 'network.entrance', { network: id, wanted: { protocol, port } })
  const text = `publish ${name}:${targetPort} at ${uniqueNameOf(context, host)}:${port}/${protocol}`
  const { failed } = yield* open(context, { network, dryRun: false, text }, host, { kind: 'port', ...way })
  if (failed[0] !== undefined) refuse({ code: 'USAGE', why: `${failed[0].host}: ${failed[0].why}` })
}
