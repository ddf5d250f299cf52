/** Handles `vm purge` and `volume purge`, which make a deletion final before its time is over. */
import { changeSite } from '../../toolkit/logs.ts'
import { sweepSite } from '../vms/deletion.ts'
import { atSiteOf, findDeleted, viewOf } from './list.ts'
import type { Handlers } from './context.ts'

export const PURGE = {
  *'vm.purge'(context, call) {
    yield* atSiteOf(context, call, 'vm')
    const { dryRun, name: typed } = call.params
    const deleted = findDeleted(
      context,
      { kind: 'vm', all: context.agreement.site.state.deletedVms, typed },
      'refused',
    )
    yield* changeSite(context, { kind: 'vm-purge', vm: deleted.id, epoch: deleted.epoch }, dryRun)
    return { ...viewOf(context, deleted), ...(!dryRun && (yield* sweepSite(context, deleted.id))) }
  },

  *'volume.purge'(context, call) {
    yield* atSiteOf(context, call, 'volume')
    const { dryRun, name: typed } = call.params
    const all = context.agreement.site.state.deletedVolumes
    const deleted = findDeleted(context, { kind: 'volume', all, typed }, 'refused')
    yield* changeSite(context, { kind: 'volume-purge', id: deleted.id }, dryRun)
    if (!dryRun) context.ports.events.record('volume-purged', { volume: deleted.volume.name })
    return viewOf(context, deleted)
  },

  *'deleted.sweep'({ deletedData }, { params: { name } }) {
    return { isDone: yield* deletedData.sweep(name) }
  },
} satisfies Handlers
