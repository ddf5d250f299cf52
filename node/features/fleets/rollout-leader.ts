/**
 * Drives rollouts on the mesh's leader: judges each fleet's candidate revision, and commits the next step. The loop
 * keeps no state, so a new leader continues at once.
 */
import { STOPPED_BY_MAX } from '../../../protocols/limits.ts'
import type { Routine } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import {
  candidateOf,
  fleetNamed,
  fleetsOf,
  type MeshFleet,
  newestNumber,
} from '../../state/fleets/mesh-fleets.ts'
import type { MeshCommand } from '../../state/mesh-machine.ts'
import { changeMesh } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { survey } from './survey.ts'
import type { Context } from './context.ts'

type Step = Pick<Extract<MeshCommand, { kind: 'fleet-step' }>, 'silent' | 'step'> & {
  readonly sites?: readonly string[]
  readonly why?: string
}

/** The interval at which the sites' digests are checked while a fleet has a candidate revision. */
const LOOK_MS = 500

export const ROLLOUTS: Loop<Context> = {
  name: 'fleet-rollouts',
  on: 'mesh-leader',
  due: ({ agreement }) =>
    fleetsOf(agreement.mesh.state).flatMap((fleet) => (candidateOf(fleet) ? fleet.name : [])),
  delayMs: LOOK_MS,
  *run(context, name) {
    const fleet = fleetNamed(context.agreement.mesh.state, name) as MeshFleet
    const found = survey(context, fleet)
    const { sites = [], step = 'wait' } = found.verdict ?? {}
    const why = found.sites.find((each) => each.name === sites[0])?.report?.why ?? ''
    if (step !== 'wait' && step !== 'stall' && step !== 'ask')
      yield* takeStep(context, fleet, { step, sites, why })
  },
}

/** Commits one step of a rollout and records its event. Fails with FLEET_CHANGED if another step was committed first. */
export function* takeStep(
  context: Context,
  fleet: MeshFleet,
  { sites = [], why = '', ...order }: Step,
  dryRun = false,
): Routine {
  const { clock, events } = context.ports
  const { name, steps, wave } = fleet
  const number = newestNumber(fleet)
  const waves = candidateOf(fleet)?.waves ?? 0
  const cause = sites.length > 0 && {
    sites: {
      count: sites.length,
      names: sites.slice(0, STOPPED_BY_MAX),
      atMs: Math.round(clock.wallMs()),
      why,
    },
  }
  yield* changeMesh(context, { kind: 'fleet-step', name, number, steps, ...order, ...cause }, dryRun)
  if (dryRun) return
  const { step } = order
  const about = { fleet: name, revision: number }
  if (step === 'withdraw') events.record('revision-withdrawn', { ...about, sites: listed(sites) })
  else if (step === 'pause') events.record('rollout-paused', { ...about, sites: listed(sites) })
  else if (step === 'resume') events.record('rollout-resumed', about)
  else if (step === 'promote' && wave < waves)
    events.record('wave-opened', { ...about, wave: wave + 1, waves })
  else events.record('revision-stable', about)
}
