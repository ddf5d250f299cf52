/** Finds the peer that answers requests for this site as its leader. */
import type { PeerId } from '../../protocols/ids.ts'
import { refuse } from '../../protocols/outcome.ts'
import { poll, type Routine } from '../base/routine.ts'
import type { Context } from './context.ts'

/** How long to wait for a witness to hand over the leadership, which it does as soon as a host has caught up. */
const HAND_OVER_MS = 3_000

/**
 * Returns the site's leader, or undefined if this peer leads. A witness of another site does not count as the leader,
 * because it would answer for its own site.
 */
export function* findSiteLeader({ agreement, config }: Context): Routine<PeerId | undefined> {
  const { mesh, site } = agreement
  const isLedElsewhere = (): boolean =>
    (mesh.state.peers[site.leader]?.site ?? config.identity.site) !== config.identity.site
  if (isLedElsewhere()) yield* poll(HAND_OVER_MS, () => site.leader !== '' && !isLedElsewhere())
  if (site.role === 'leader') return undefined
  if (site.leader === '' || isLedElsewhere())
    refuse({ code: 'NO_LEADER', group: agreement.siteGroup, afterMs: 0 })
  return site.leader
}
