/**
 * Replaces a removed peer that kept the images of a fleet's revision. The mesh's leader has another peer fetch those
 * images.
 */
import { UNATTENDED } from '../../../protocols/features.ts'
import { refuse } from '../../../protocols/outcome.ts'
import {
  candidateOf,
  fleetNamed,
  fleetsOf,
  type ListedRevision,
  type MeshFleet,
  stableOf,
} from '../../state/mesh-fleets.ts'
import { proposeMesh } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { chooseHolders, keepAt } from './publish.ts'
import { revisionsOf } from './revisions.ts'
import type { Context } from './context.ts'

export const KEEPERS: Loop<Context> = {
  name: 'fleet-keepers',
  on: 'mesh-leader',
  level: UNATTENDED,
  due: (context) =>
    fleetsOf(context.agreement.mesh.state).flatMap((fleet) =>
      lacksKeeper(context, fleet) ? fleet.name : [],
    ),
  delayMs: 1_000,
  retryMs: 60_000,
  *run(context, name) {
    const { peers } = context.agreement.mesh.state
    const listed = lacksKeeper(
      context,
      fleetNamed(context.agreement.mesh.state, name) as MeshFleet,
    ) as ListedRevision
    const { revision } = yield* revisionsOf(context).load(listed)
    const staying = listed.keepers.filter((peer) => peer in peers)
    const sites = staying.map((peer) => peers[peer]?.site)
    const others = [context.config.identity.peer, ...chooseHolders(context, revision, staying)]
      .filter((peer) => !sites.includes(peers[peer]?.site))
      .slice(0, listed.keepers.length - staying.length)
    const { isKept, refusals } = yield* keepAt(context, listed.file, revision, others, staying[0])
    const [refusal] = refusals
    if (refusal !== undefined)
      refuse({ code: 'USAGE', why: `${refusal.peer} cannot keep ${name}: ${refusal.why}` })
    if (isKept)
      yield* proposeMesh(context, {
        kind: 'fleet-keepers',
        name,
        number: listed.number,
        keepers: [...staying, ...others],
      })
  },
}

/**
 * Returns the stable or candidate revision if a peer that kept its images was removed. Sites may still have to fetch
 * only these two revisions.
 */
const lacksKeeper = ({ agreement: { mesh } }: Context, fleet: MeshFleet): ListedRevision | undefined =>
  [stableOf(fleet), candidateOf(fleet)].find((each) =>
    each?.keepers.some((peer) => !(peer in mesh.state.peers)),
  )
