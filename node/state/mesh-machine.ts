/** The state machine of the mesh's group: its state (mesh.ts) and the rows of its commands (commands.ts). */
import type { Failure } from '../../protocols/errors.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import { failed } from '../../protocols/outcome.ts'
import { type CommandOf, machineOf } from './commands.ts'
import { type Admission, ADMISSIONS } from './mesh-commands/admissions.ts'
import { ARMINGS } from './mesh-commands/armings.ts'
import { MOVES } from './mesh-commands/moves.ts'
import { OPERATOR_KEYS } from './mesh-commands/operators.ts'
import { PEERS } from './mesh-commands/peers.ts'
import { RECOVERIES } from './mesh-commands/recoveries.ts'
import { FLEET_COMMANDS } from './mesh-commands/fleets.ts'
import { VIEWERS } from './mesh-commands/viewer-tokens.ts'
import { emptyMesh, isRemoved, meshState, type MeshState } from './mesh.ts'
import { forbidden, type Proposal } from './access/proposers.ts'
import { answeredAt } from './released/refusals.ts'
import { BARS } from './mesh-commands/bars.ts'
import { ESTATES } from './mesh-commands/estates.ts'
import { TIES } from './mesh-commands/ties.ts'
import { NETWORK_ACCESS } from './mesh-commands/network-access.ts'
import { NETWORK_COMMANDS } from './mesh-commands/networks.ts'
import { PROJECT_COMMANDS } from './mesh-commands/projects.ts'
import { SITE_RIGHTS_COMMANDS } from './mesh-commands/site-rights.ts'
import { PIN_COMMANDS } from './mesh-commands/pins.ts'
import { QUEUE_COMMANDS } from './mesh-commands/queue.ts'

const rows = {
  ...ADMISSIONS,
  ...PEERS,
  ...MOVES,
  ...RECOVERIES,
  ...VIEWERS,
  ...OPERATOR_KEYS,
  ...PROJECT_COMMANDS,
  ...FLEET_COMMANDS,
  ...TIES,
  ...QUEUE_COMMANDS,
  ...NETWORK_COMMANDS,
  ...NETWORK_ACCESS,
  ...SITE_RIGHTS_COMMANDS,
  ...PIN_COMMANDS,
  ...ARMINGS,
  ...BARS,
  ...ESTATES,
}

export type MeshCommand = CommandOf<typeof rows>

const founded = machineOf<MeshState, MeshCommand, Admission | undefined>('mesh command', {
  empty: emptyMesh,
  state: meshState,
  rows,
})

/**
 * The mesh's state machine, which refuses all commands before `found`. `admit` answers with an Admission, and the other
 * commands with no value.
 */
export const MESH: typeof founded = {
  ...founded,
  apply: (state, command, level = FEATURE_LEVEL, nowMs) =>
    state.mesh === '' && command.kind !== 'found'
      ? answeredAt(
          failed({ code: 'PROPOSAL_DROPPED', group: 'mesh', why: { say: 'mesh-not-founded' } }),
          level,
        )
      : founded.apply(state, command, level, nowMs),
}
export const { apply: applyMesh, command: meshCommand } = MESH

export function refusesMeshProposal(
  command: MeshCommand,
  proposal: Proposal<MeshState>,
): Failure | undefined {
  const { from, mesh } = proposal
  // A removed peer may repeat its own removal, whose answer may have been lost.
  const isOwnEnd = command.kind === 'peer-remove' && command.peer === from && command.stolenMs === undefined
  if (isRemoved(mesh, from) && !isOwnEnd) return { code: 'NOT_ADMITTED', peer: from }
  return forbidden(MESH.rows[command.kind].by, command, proposal)
}
