/**
 * Commands that publish a revision of a fleet and roll it out (../fleets/mesh-fleets.ts). Each is a compare-and-set.
 *
 *   publish ─▶ candidate, wave 1 ──promote──▶ wave 2 … ──promote──▶ stable
 *                 ├──withdraw──▶ withdrawn
 *                 └──publish───▶ superseded
 */
import { FLEETS, LAST_COPIES, UNATTENDED } from '../../../protocols/features.ts'
import { revisionNumber } from '../../../protocols/fleets.ts'
import { name } from '../../../protocols/ids.ts'
import { FLEETS_MAX, REVISIONS_KEPT, SITES_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { integer, oneOf, optional, record } from '../../../protocols/shape.ts'
import { meshRow } from '../commands.ts'
import {
  candidateOf,
  fleetNamed,
  fleetsOf,
  hostFleetOf,
  isOfHosts,
  newestNumber,
  publishedFields,
  someSites,
  stableOf,
} from '../fleets/mesh-fleets.ts'
import { projectNamed } from '../access/projects.ts'
import { OPERATOR } from '../access/proposers.ts'
import { generationOf } from '../recovery.ts'

/**
 * The shared settings of fleet commands. A recovery applies entries that may be uncommitted, because sites may already
 * have acted on them.
 */
const OF_FLEET = { level: FLEETS, by: OPERATOR, uncommitted: 'applied' } as const

export const FLEET_COMMANDS = {
  /**
   * Publishes a revision. `newest` and `stable` are the revisions against which its waves were planned, and must be
   * unchanged.
   */
  'fleet-publish': meshRow({
    name,
    project: name,
    isOfHosts,
    newest: revisionNumber,
    stable: revisionNumber,
    revision: record(publishedFields),
  })({
    ...OF_FLEET,
    apply(state, { newest, revision, stable, ...names }) {
      const old = fleetNamed(state, names.name)
      const kept = old && stableOf(old)
      if (!projectNamed(state, names.project))
        return failed({ code: 'NOT_FOUND', what: 'project', name: names.project })
      if (old === undefined && fleetsOf(state).length >= FLEETS_MAX)
        return failed({ code: 'FLEETS_FULL', max: FLEETS_MAX })
      if (old !== undefined && (old.project !== names.project || old.isOfHosts !== names.isOfHosts))
        return failed({ code: 'NAME_TAKEN', what: 'fleet', name: old.name })
      const ofHosts = names.isOfHosts && hostFleetOf(state)
      if (ofHosts && ofHosts !== old) return failed({ code: 'HOST_FLEET_EXISTS', fleet: ofHosts.name })
      if (newestNumber(old) !== newest || (kept?.number ?? 0) !== stable || revision.number <= newest)
        return failed({ code: 'FLEET_CHANGED', fleet: names.name })
      const revisions = (old?.revisions ?? []).map((each) =>
        each.end ? each : { ...each, end: 'superseded' as const },
      )
      if (revisions.length >= REVISIONS_KEPT) revisions.splice(revisions[0] === kept ? 1 : 0, 1)
      revisions.push(revision.waves === 0 ? { ...revision, end: 'stable' } : revision)
      const fleet = {
        ...names,
        revisions,
        wave: Math.min(1, revision.waves),
        isPaused: false,
        steps: 0,
        generation: generationOf(state),
      }
      state.fleets = { ...state.fleets, [names.name]: fleet }
      return ok(undefined)
    },
  }),

  /** Sets the peers that store a revision's images. */
  'fleet-keepers': meshRow({ name, number: revisionNumber, keepers: publishedFields.keepers })({
    ...OF_FLEET,
    level: UNATTENDED,
    apply(state, { keepers, number, ...command }) {
      const revision = fleetNamed(state, command.name)?.revisions.find((each) => each.number === number)
      if (revision === undefined) return failed({ code: 'FLEET_CHANGED', fleet: command.name })
      revision.keepers = keepers
      return ok(undefined)
    },
  }),

  /** Deletes a fleet. `newest` is its newest revision at the time when no site had a VM of it, and must be unchanged. */
  'fleet-delete': meshRow({ name, newest: revisionNumber })({
    ...OF_FLEET,
    level: LAST_COPIES,
    apply(state, command) {
      const fleet = fleetNamed(state, command.name)
      if (fleet === undefined) return failed({ code: 'NOT_FOUND', what: 'fleet', name: command.name })
      if (newestNumber(fleet) !== command.newest) return failed({ code: 'FLEET_CHANGED', fleet: fleet.name })
      const { [fleet.name]: _, ...others } = state.fleets ?? {}
      state.fleets = others
      return ok(undefined)
    },
  }),

  /**
   * Advances, pauses or ends a rollout. `sites` are the sites because of which the leader pauses or withdraws. `silent`
   * is the number of silent sites that an operator accepts.
   */
  'fleet-step': meshRow({
    name,
    number: revisionNumber,
    steps: integer(0, 2 ** 32),
    step: oneOf('promote', 'finish', 'pause', 'resume', 'withdraw'),
    sites: optional(someSites),
    silent: optional(integer(0, SITES_MAX)),
  })({
    ...OF_FLEET,
    apply(state, { number, silent, sites, step, steps, ...command }) {
      const fleet = fleetNamed(state, command.name)
      const candidate = fleet && candidateOf(fleet)
      if (fleet?.steps !== steps || candidate?.number !== number)
        return failed({ code: 'FLEET_CHANGED', fleet: command.name })
      fleet.steps++
      fleet.isPaused = step === 'pause'
      if (silent !== undefined) fleet.acceptedSilent = silent
      if (sites === undefined) delete candidate.stoppedBy
      else candidate.stoppedBy = sites
      if (step === 'withdraw') candidate.end = 'withdrawn'
      else if (step === 'promote' && fleet.wave < candidate.waves) fleet.wave++
      else if (step === 'promote' || step === 'finish') candidate.end = 'stable'
      return ok(undefined)
    },
  }),
}
