/**
 * `raft cuts`: which failures would stop changes to the mesh. Its leader answers, because voters tell only the leader about their uplinks and
 * round trips.
 */
import { PROPOSE_MS } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { type Cut, cutsOf } from '../../../protocols/roles/cuts.ts'
import { listed } from '../../base/text.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import type { CutView } from '../../rpc/views.ts'

export const CUTS = {
  'raft.cuts'(context, { done, hops }) {
    const { agreement, rpc } = context
    const { leader, name, role } = agreement.mesh
    if (role !== 'leader') {
      if (leader === '' || hops > 1) return done(failed({ code: 'NO_LEADER', group: name, afterMs: 0 }))
      return rpc.call(leader, 'raft.cuts', {}, done, {
        hops,
        timeoutMs: PROPOSE_MS,
      })
    }
    done(ok(cutsOfMesh(context).map(viewOf)))
  },
} satisfies HandlersCb

/** At the leader of the mesh's group; elsewhere there are none. */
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
