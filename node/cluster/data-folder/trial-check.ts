/**
 * Decides whether this release may start while a fleet of hosts tries it out. The updater belongs to the earlier release
 * and knows no baseline (protocols/features.ts), so only the new peer can refuse. The updater then goes back.
 *
 * Invariant: the check only reads, so the earlier release finds its data folder as it left it.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { BASELINE_LEVEL } from '../../../protocols/features.ts'
import type { Identity } from '../../../storage/records.ts'
import type { Store } from '../../../storage/store.ts'
import type { Upgrades } from '../../drivers/upgrades.ts'
import { MESH_GROUP, siteGroupOf } from '../../state/genesis.ts'
import { MESH } from '../../state/mesh-machine.ts'
import { SITE } from '../../state/site-machine.ts'
import { recoveredLevel } from '../raft/open-log.ts'

export function refusesTrial(
  upgrades: Pick<Upgrades, 'heldLevel' | 'installed'>,
  store: Store,
  identity: Identity,
): Failure | undefined {
  const { current, proven } = upgrades.installed()
  if (current === proven) return undefined
  const site = siteGroupOf(identity)
  const levels = [
    ['the last stable release', upgrades.heldLevel],
    [`group ${MESH_GROUP}`, recoveredLevel(store, MESH_GROUP, MESH)],
    [`group ${site}`, recoveredLevel(store, site, SITE)],
  ] as const
  const below = levels.flatMap(([what, level = Infinity]) =>
    level < BASELINE_LEVEL ? `${what} is at level ${level}` : [],
  )
  if (below.length === 0) return undefined
  return {
    code: 'USAGE',
    why: `a fleet of hosts can install this release only from feature level ${BASELINE_LEVEL}, but ${below.join(', and ')}`,
    next: 'roll out 0.3.0 and wait for that level; or stop all peers, install the package on each host, and start them',
  }
}
