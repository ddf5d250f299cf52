/** Lists the deleted VMs and volumes that can be undeleted, and finds the one that an operator has named. */
import { DELETED_KEEP_MS } from '../../../protocols/limits.ts'
import { must } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import type { Call } from '../../rpc/call.ts'
import type { DeletedKind, DeletedView } from '../../rpc/operations/deletions.ts'
import { VM_ID } from '../../rpc/operations/row.ts'
import { projectOf } from '../../state/access/projects.ts'
import { demandOf } from '../../state/capacity.ts'
import type { DeletedVm, DeletedVolume } from '../../state/site.ts'
import { askEachSite, atNamedSite } from '../../toolkit/ask-site.ts'
import { withParams } from '../../toolkit/forwarding.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { homeNameOf, nameOfPeer, theOne } from '../../toolkit/lookup.ts'
import { MIB } from '../../vm/disk-slots.ts'
import type { Context, Handlers } from './context.ts'

/** The timeout covers a dial over a slow link and a read from the site's leader. */
const READ = { timeoutMs: 8_000 }
/** The timeout of a change also covers a commit, and the questions to other sites or hosts. */
export const CHANGE_MS = 45_000

export type Order = Call<{
  readonly name: string
  readonly site?: string | undefined
  readonly dryRun: boolean
}>

export const DELETED_LIST = {
  *'deleted.list'(context, { params }) {
    const { answers, silent } = yield* askEachSite(context, 'deleted.here', params, READ)
    return {
      deleted: answers.flatMap(({ answer, site }) => answer.map((view) => ({ ...view, site }))),
      silent,
    }
  },

  *'deleted.here'(context, { params: { kind } }) {
    yield* tryToCatchUp(context, 'site')
    const { deletedVms = [], deletedVolumes = [] } = context.agreement.site.state
    return (kind === 'vm' ? deletedVms : deletedVolumes).map((each) => viewOf(context, each))
  },
} satisfies Handlers

/** Forwards a request to the site of a deleted VM or volume. Without a site, only the id of a VM leads to another one. */
export function atSiteOf(context: Context, call: Order, kind: DeletedKind): Routine {
  const { name, site = VM_ID.test(name) ? homeNameOf(context, name) : undefined } = call.params
  const check = `godwit ${kind} deleted`
  return atNamedSite(context, site === undefined ? call : withParams(call, { site }), {
    check,
    timeoutMs: CHANGE_MS,
  })
}

/**
 * Finds a deleted VM or volume by its whole id or its name.
 * @param ofNamesakes Whether a name that was deleted several times means the newest, or is refused.
 */
export function findDeleted<T extends DeletedVm | DeletedVolume>(
  context: Context,
  { kind, all = [], typed }: { kind: DeletedKind; all: readonly T[] | undefined; typed: string },
  ofNamesakes: 'newest' | 'refused',
): T {
  const named = all.filter((each) => each.id === typed || viewOf(context, each).name === typed)
  const found = theOne(
    `deleted ${kind}`,
    typed,
    [ofNamesakes === 'newest' ? named.slice(-1) : named],
    ({ id }) => id,
  )
  if (found.ok || found.failure.code !== 'NOT_FOUND') return must(found)
  const more =
    kind === 'vm'
      ? `; godwit vm points ${typed} lists the replicas from which vm restore can bring it back`
      : ''
  return must({ ok: false, failure: { ...found.failure, check: `godwit ${kind} deleted${more}` } })
}

export function viewOf(context: Context, deleted: DeletedVm | DeletedVolume): DeletedView {
  const { host, name, project, sizeBytes } =
    'volume' in deleted
      ? { ...deleted.volume, sizeBytes: deleted.volume.sizeMiB * MIB }
      : { ...deleted, project: projectOf(deleted), sizeBytes: demandOf(deleted).diskBytes }
  return {
    id: deleted.id,
    name,
    site: context.config.identity.siteName,
    project,
    host: host === undefined ? null : nameOfPeer(context, host),
    sizeBytes,
    deletedAt: new Date(deleted.atMs).toISOString(),
    until: new Date(deleted.atMs + DELETED_KEEP_MS).toISOString(),
  }
}
