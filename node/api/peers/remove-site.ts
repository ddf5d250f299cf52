/** Removes a site that has no peers any more. The mesh's group decides; this peer's copy of its log answers `--dry-run`. */
import { failed, ok } from '../../../protocols/outcome.ts'
import { find } from '../lookup.ts'
import type { CallOf } from '../../rpc/operations.ts'
import type { Context } from '../context.ts'
import { withCurrent } from '../raft-handlers.ts'
import { showSites } from '../show.ts'
import { refusesSiteRemoval } from '../../state/site-removal.ts'

export function removeSite(context: Context, { params, done }: CallOf<'site.remove'>): void {
  const { dryRun, force, name } = params
  const { agreement } = context
  withCurrent(context, ['mesh'], () => {
    const rows = showSites(context).map((view) => ({ id: view.id, name: view.name, site: '', view }))
    const found = find('site', name, rows, '')
    if (!found.ok) return done(found)
    const { id, view } = found.value
    const refusal = refusesSiteRemoval(agreement.mesh.state, id, force)
    if (refusal !== undefined) return done(failed(refusal))
    if (dryRun) return done(ok(view))
    agreement.proposeMesh({ kind: 'site-remove', site: id, ...(force && { force }) }, (outcome) =>
      done(outcome.ok ? ok(view) : outcome),
    )
  })
}
