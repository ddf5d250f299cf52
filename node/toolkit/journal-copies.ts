/** Chooses the peers that keep copies of a journal. */
import type { PeerId } from '../../protocols/ids.ts'
import { JournalCopying } from '../base/events/journal-copying.ts'
import { allAdmitted } from '../state/mesh-index.ts'
import { peersOfSite } from '../state/mesh.ts'
import { isLimited } from '../state/access/site-rights.ts'
import { isResting } from '../state/sleep.ts'
import type { Context } from './context.ts'

/** Creates the component that exchanges journal copies. Returns undefined where no copies are kept, as in the simulator. */
export function copyingOf(context: Context): JournalCopying | undefined {
  const { agreement, config, history, ports } = context
  const { peer, site } = config.identity
  const { copies } = ports
  if (copies === undefined) return undefined
  return new JournalCopying(
    { ...ports, copies },
    {
      near: () =>
        peersOfSite(agreement.mesh.state, site).filter(
          (each) => each !== peer && !isResting(agreement.site.state, each),
        ),
      far: () => farHoldersOf(context, site),
      chose: (peers) => context.observation.liveness.alsoKeep(peers),
      learned: (from, entries, position) => history.learn(from, entries, position),
      replaced(from, why) {
        history.forget(from)
        const { peers, sites } = agreement.mesh.state
        const { name = from.slice(-8), site: at = '' } = peers[from] ?? {}
        ports.events.record('journal-replaced', { peer: from, name, site: sites[at]?.name ?? at, why })
      },
    },
  )
}

/**
 * Returns the reachable peers of other sites that may store copies of a site's journals; each journal goes to one of
 * them. Metered peers are returned only if there are no others.
 */
export function farHoldersOf(
  { agreement, observation }: Pick<Context, 'agreement' | 'observation'>,
  site: string,
): PeerId[] {
  const far = allAdmitted(agreement.mesh.state.peers).filter(
    (each) =>
      each.site !== site &&
      !isLimited(agreement.mesh.state, each.site) &&
      observation.liveness.reaches(each.peer) &&
      agreement.mesh.state.peers[each.peer]?.sleep === undefined,
  )
  const free = far.filter(({ metered }) => !metered)
  return (free.length > 0 ? free : far).map(({ peer }) => peer)
}
