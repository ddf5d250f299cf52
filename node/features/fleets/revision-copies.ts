/** Says which copies a fleet's revision needs, and asks hosts to fetch them. ../images/holder-choice.ts chooses the hosts. */
import type { DiskImage } from '../../../protocols/disk-state.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { REVISION_HOLDERS } from '../../../protocols/limits.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import { candidateOf, fleetsOf, type ListedRevision, stableOf } from '../../state/fleets/mesh-fleets.ts'
import { ask } from '../../toolkit/ask.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { offer } from '../../toolkit/relations.ts'
import type { Kept } from '../images/holder-choice.ts'
import { revisionsOf } from './revisions.ts'
import type { Revision } from './rules/revision.ts'
import type { Context } from './context.ts'

/** The timeout of a request to keep images allows for a dial over a link that the download fills. */
export const KEEP_MS = 10_000

/** The progress of the hosts that were asked to keep images. The hosts in `fetched` have complete copies. */
export type Keeping = Pick<Answer<'fleet.publish'>, 'doneBytes' | 'refusals'> & { readonly fetched: PeerId[] }

/**
 * Describes a revision. Every site may read it, and the sites that need its images soonest are chosen first.
 * @param read Returns the revision, or undefined while this peer lacks its file.
 */
export const keptRevision = (
  { agreement: { mesh } }: Context,
  { file, keepers }: Pick<ListedRevision, 'file' | 'keepers'>,
  read: () => Revision | undefined,
): Kept => ({
  image: file.image,
  copies: REVISION_HOLDERS,
  holdersMax: REVISION_HOLDERS,
  keepers,
  damaged: [],
  mayKeep: () => true,
  rankOf(site) {
    const { sites = {} } = read() ?? {}
    const name = mesh.state.sites[site]?.name ?? ''
    return Object.hasOwn(sites, name) ? (sites[name]?.wave ?? 0) : Number.MAX_SAFE_INTEGER
  },
})

/** Returns the stable and the candidate revision of each fleet. Sites may still have to fetch only these two. */
export const keptRevisions = (context: Context): { fleet: string; listed: ListedRevision; kept: Kept }[] =>
  fleetsOf(context.agreement.mesh.state).flatMap((fleet) =>
    [stableOf(fleet), candidateOf(fleet)]
      .filter((listed) => listed !== undefined)
      .map((listed) => ({
        fleet: fleet.name,
        listed,
        kept: keptRevision(context, listed, () => revisionsOf(context).peek(listed)),
      })),
  )

/** Asks hosts to fetch a fleet's revision with its images. */
export const keepAt = (
  context: Context,
  file: DiskImage,
  { images }: Revision,
  hosts: readonly PeerId[],
  from = context.config.identity.peer,
): Routine<Keeping> =>
  askToKeep(context, hosts, (host) => {
    // The images are offered to the host explicitly, because the mesh's log may not name them yet.
    offer(context, host, [file, images])
    return ask(context, host, 'fleet.keep', { file, from }, { timeoutMs: KEEP_MS })
  })

/** Sends each host a request to keep images, and adds up their progress. */
export function* askToKeep(
  context: Context,
  hosts: readonly PeerId[],
  request: (host: PeerId) => Routine<Answer<'fleet.keep'>>,
): Routine<Keeping> {
  const replies = yield* parallel(hosts, function* (id) {
    return { id, kept: yield* attempt(request(id)) }
  })
  return {
    fetched: replies.filter(({ kept }) => kept.ok && kept.value.isKept).map(({ id }) => id),
    doneBytes: replies.reduce((sum, { kept }) => sum + (kept.ok ? kept.value.doneBytes : 0), 0),
    refusals: replies.flatMap(({ id, kept }) => {
      if (kept.ok) return []
      const why = describeFailure(context.agreement.explained(kept.failure))
      return { id, peer: uniqueNameOf(context, id), why }
    }),
  }
}
