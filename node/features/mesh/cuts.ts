/**
 * Handles `raft cuts`, which lists the failures that would stop changes to the mesh. The mesh's leader answers, because
 * voters report their uplinks and round-trip times only to the leader.
 */
import { PROPOSE_MS } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { type Cut, cutsOf } from '../../../protocols/roles/cuts.ts'
import { listed } from '../../base/text.ts'
import type { CutView } from '../../rpc/views.ts'
import { ask } from '../../toolkit/ask.ts'
import type { Context, Handlers } from './context.ts'

export const CUTS = {
  *'raft.cuts'(context, { hops }) {
    const { leader, name, role } = context.agreement.mesh
    if (role === 'leader') return cutsOfMesh(context).map(viewOf)
    if (leader === '' || hops > 1) refuse({ code: 'NO_LEADER', group: name, afterMs: 0 })
    return yield* ask(context, leader, 'raft.cuts', {}, { hops, timeoutMs: PROPOSE_MS, isPatient: true })
  },
} satisfies Handlers

/**
 * Returns the possible outages with their effect on the mesh's quorum. The list is empty unless this peer leads the
 * mesh's group.
 */
export function cutsOfMesh({ agreement, meshVoters }: Pick<Context, 'agreement' | 'meshVoters'>): Cut[] {
  const nameOf = (site: string): string => agreement.mesh.state.sites[site]?.name ?? site
  const { sides, voters } = meshVoters()
  return cutsOf(
    voters.map(({ site, uplink }) => ({ site: nameOf(site), uplink })),
    sides.map((side) => side.map(nameOf)),
  )
}

const viewOf = (cut: Cut): CutView => ({
  failure: failureOf(cut),
  sites: [...cut.sites],
  lost: cut.lost,
  voters: cut.voters,
  stops: cut.goesOn === 'nobody',
  result: resultOf(cut),
})

export function failureOf({ count, sites, uplink, what }: Cut): string {
  if (what === 'site') return `site ${listed(sites)}`
  if (what === 'uplink') return `the line ${uplink} of ${listed(sites)}`
  if (what === 'region') return `the links from ${listed(sites)} to all other sites`
  return `${count} of ${listed(sites)} together`
}

export function resultOf({ goesOn, lost, voters, what }: Cut): string {
  if (goesOn === 'others') return `the others go on: they have ${voters - lost} of ${voters} voters`
  if (goesOn === 'these') return `these sites go on alone: they have ${lost} of ${voters} voters`
  const back = what === 'site' ? 'it returns' : 'they return'
  return `the mesh cannot change until ${back}: ${lost} of ${voters} voters are there`
}
