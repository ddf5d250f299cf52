/** Says what a purge leaves of a VM: its replicas and backups, and data on hosts that have not deleted it yet. */
import { listed } from '../../../base/text.ts'
import type { Answer } from '../../../rpc/operations.ts'
import type { Session } from '../../session.ts'

/** The timeout of each lookup. A repository that does not answer must not hold up the command. */
const LOOKUP_MS = 5_000

type Purged = { readonly id: string; readonly name: string; readonly purgesLater?: string[] | undefined }

/** @param before The VM as it was shown before its deletion. It names the holders and repositories that do not answer now. */
export async function noteWhatStays(
  session: Session,
  { id, name, purgesLater = [] }: Purged,
  before?: Answer<'vm.show'>,
): Promise<void> {
  const [points, places] = await Promise.all([
    session.get('point.list', { name: id, snapshots: false }, LOOKUP_MS).catch(() => undefined),
    placesWith(session, id).catch(() => []),
  ])
  const holders = new Set(points?.points.flatMap(({ replicaHolders = [] }) => replicaHolders))
  const repositories = new Set([...places, ...(before?.protect?.backups ?? []).map(({ to }) => to)])
  const targets = before?.protect?.replicas ?? []
  const silent = points?.missing ?? []
  if (holders.size > 0)
    session.note(
      `the replicas of ${name} stay on ${listed([...holders])}. To delete them, type there: godwit vm replica delete ${id}`,
    )
  if (targets.length > 0 && (holders.size === 0 || silent.length > 0))
    session.note(
      `any replicas of ${name} at ${listed(targets)} stay; godwit vm replica list shows them there`,
    )
  if (repositories.size > 0)
    session.note(
      `the backups of ${name} stay in ${listed([...repositories])}; godwit backup prune deletes backups`,
    )
  if (purgesLater.length > 0)
    session.note(
      `${listed(purgesLater)} may still have data of ${name}. A host deletes that when it is back, once it has stored the VM's volumes`,
    )
}

/** Returns those of this peer's repositories that have a backup of the VM. */
async function placesWith(session: Session, name: string): Promise<string[]> {
  const { places } = await session.get('backup.places', {}, LOOKUP_MS)
  const lists = await Promise.allSettled(
    places.map((path) => session.get('backup.list', { path, name }, LOOKUP_MS)),
  )
  return places.filter((_, at) => lists[at]?.status === 'fulfilled' && lists[at].value.backups.length > 0)
}
