/** The VMs that drains took from a host, as its site's log has them (node/state/drained.ts). */
import { PLACEMENT } from '../../../protocols/features.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { deletedUnder } from '../../state/site.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { findPeer } from '../../toolkit/lookup.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { askSite } from '../../toolkit/old/ask-site.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { answering } from '../../rpc/call.ts'
import { waitFor } from '../../base/routine.ts'

export const DRAINED = {
  'peer.drained'(context, { params: { name }, done }) {
    const { agreement, config } = context
    const { id, site, siteId } = must(findPeer(context, name === 'self' ? config.identity.peer : name))
    if (siteId !== config.identity.site)
      return askSite(context, { id: siteId, name: site }, ['peer.drained', { name: id }], done)
    withCurrent(context, ['site'], () => {
      const off = agreement.site.lacks(PLACEMENT)
      if (off !== undefined) return done(failed(off))
      const { state } = agreement.site
      const vms = (state.drained ?? [])
        .filter(
          ({ from, vm }) =>
            from === id && state.vms[vm]?.host !== id && deletedUnder(state, vm) === undefined,
        )
        .map((each) => ({ id: each.vm, name: each.name, hostId: each.at }))
      const drains = Object.values(state.plans ?? {}).filter((plan) => plan.drains === id)
      // The log learns of a take at another site a moment after the job has ended.
      const isMoving = drains.some(
        ({ endedMs, steps }) =>
          endedMs === undefined || steps.some(({ job, subject }) => state.vms[subject]?.move?.m === job),
      )
      done(ok({ vms, isMoving }))
    })
  },
} satisfies HandlersCb

/** A move to a host may follow the end of its drain at once, before this peer's copy of the mesh's log has that. */
export function withCurrentDrainCb(
  context: Context,
  host: PeerId | null | undefined,
  done: Done<never>,
  run: () => void,
): void {
  if (context.agreement.mesh.state.peers[host ?? '']?.draining !== true) return run()
  withCurrent(context, ['mesh'], () => answering(done, run))
}

export const withCurrentDrain = (context: Context, host: PeerId | null | undefined) =>
  waitFor<void>((done) => withCurrentDrainCb(context, host, done, () => done({ ok: true, value: undefined })))
