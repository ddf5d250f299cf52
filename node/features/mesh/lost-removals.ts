/**
 * The loop by which a survivor repeats the removals that a recovery of the mesh's log has lost
 * (node/state/lost-removals.ts). The survivor knows them from its own log, which the recovery has quarantined.
 */
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { quarantineView } from '../../../storage/raft-salvage.ts'
import { attempt } from '../../base/routine.ts'
import { survivingLog } from '../../cluster/data-folder/recover.ts'
import { ifUndamaged } from '../../cluster/raft/open-log.ts'
import { MESH_GROUP } from '../../state/genesis.ts'
import { lostRemovals, type ReplacedMesh } from '../../state/lost-removals.ts'
import type { MeshCommand } from '../../state/mesh-machine.ts'
import type { MeshState } from '../../state/mesh.ts'
import { generationOf, isFromFile } from '../../state/recovery.ts'
import { memory } from '../../toolkit/feature.ts'
import { catchUp, proposeMesh } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import type { Context } from './context.ts'

/** The refusals that a repetition does not change: this peer's site may not remove that member. */
const FINAL = new Set<Failure['code']>(['SITE_LIMITED', 'FORBIDDEN', 'SIGNATURE_NEEDED'])

/** The generation of the mesh's log that was last compared with the replaced log. */
const compared = memory(() => ({ generation: 0 }))

export const LOST_REMOVALS: Loop<Context> = {
  name: 'lost-removals',
  on: 'every-peer',
  due: (context) => ![0, compared(context).generation].includes(generationOf(context.agreement.mesh.state)),
  delayMs: 0,
  retryMs: 5_000,
  *run(context) {
    const { mesh } = context.agreement
    const generation = generationOf(mesh.state)
    const known = mesh.replaced ?? quarantinedMesh(context)
    const founder = peerOf(mesh.state.recovery?.by ?? '')
    const lost = (): MeshCommand[] =>
      known && isContinued(known.state, mesh.state) ? lostRemovals(known, mesh, founder) : []
    if (lost().length > 0) yield* catchUp(context, 'mesh')
    for (const command of lost()) {
      const outcome = yield* attempt(proposeMesh(context, command))
      if (outcome.ok) continue
      if (!FINAL.has(outcome.failure.code)) refuse(outcome.failure)
      context.ports.events.record('removal-not-repeated', {
        group: mesh.name,
        why: describeFailure(outcome.failure),
      })
    }
    compared(context).generation = generation
  },
}

/**
 * Whether the recovered log stands for the replaced one. A rival recovery does not, because each side may have removed
 * the other's hosts. Nor does a successor's log, because a thief may have written the replaced log.
 */
function isContinued(replaced: MeshState, state: MeshState): boolean {
  const generation = generationOf(state)
  if (generationOf(replaced) === generation || state.successor?.generation === generation) return false
  return isFromFile(state) || (state.recovery?.before ?? [0]).includes(generationOf(replaced))
}

/** Reads the log that was quarantined before this peer started. */
function quarantinedMesh({ ports }: Context): ReplacedMesh | undefined {
  const log = ifUndamaged(() => survivingLog(quarantineView(ports.store, MESH_GROUP), MESH_GROUP))
  return log && { state: log.envelope.state as MeshState, clockMs: log.envelope.clockMs }
}
