/** Stands in for `origin-withdraw` at a site whose feature level is below OWNED_FACTS. */
import { PROPOSE_MS } from '../../../protocols/limits.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import type { Proposal } from '../../reconcile/pending-work.ts'
import type { Context } from '../../toolkit/context.ts'

/**
 * Commits an entry that every release knows and that changes no VM. All entries that were appended before it are then
 * decided. A command that a slow leader has not appended yet may still follow.
 */
export const flushSiteLog = ({ agreement, config }: Context): Routine<unknown> =>
  waitFor((done) =>
    agreement.site.request(
      { kind: 'open', by: config.identity.peer },
      { timeoutMs: PROPOSE_MS, hops: 0 },
      done,
    ),
  )

/**
 * Returns the VMs that are left from ended drills of this peer. Such a VM has no record of pending work if it was
 * created after `flushSiteLog`, or if an older release began the drill.
 */
export const unrecordedDrills = ({ agreement, jobs }: Context): Proposal[] =>
  Object.values(agreement.site.state.vms).flatMap(({ deleting, name, origin }) => {
    // A VM that an operator has renamed is kept.
    const hasDrillName = origin && name.endsWith(`-drill-${origin.id.slice(-8).toLowerCase()}`)
    const job = hasDrillName && !deleting ? jobs.get(origin.id) : undefined
    const isLeft = (job?.kind === 'drill' || job?.kind === 'site-drill') && job.state !== 'running'
    return isLeft ? [{ kind: 'drill', origin: job.id, name, images: [] }] : []
  })
