/** The mesh's side of queued commands (queue.ts). */
import { FLEETS } from '../../../protocols/features.ts'
import { ulid } from '../../../protocols/ids.ts'
import { QUEUE_LENGTH_MAX, QUEUED_KEPT, QUEUED_MAX, SITE_QUEUED_MAX } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { meshRow } from '../commands.ts'
import { type MeshState, peersOfSite } from '../mesh.ts'
import { itself, OPERATOR, type Proposer } from '../access/proposers.ts'
import { endFields, openIn, type Queued, queuedFields } from '../queue.ts'

/** Allows only a peer of the site for which the queued command waits. */
const ITS_SITE: Proposer<{ id: string }> = {
  role: 'home',
  allows: ({ id }, { mesh, site }) =>
    site !== undefined && mesh.queue?.find((each) => each.id === id)?.site === site,
}

export const QUEUE_COMMANDS = {
  'queue-add': meshRow(queuedFields)({
    level: FLEETS,
    by: itself('by'),
    // A recovery drops an uncommitted entry of this kind, because it may queue a deletion that its operator has seen
    // fail.
    uncommitted: 'dropped',
    apply(state, command) {
      const site = state.sites[command.site]
      if (site === undefined) return failed({ code: 'NOT_FOUND', what: 'site', name: command.site })
      if (state.queue?.some(({ id }) => id === command.id))
        return failed({ code: 'NAME_TAKEN', what: 'job', name: command.id })
      const open = [...openIn(state), command]
      if (open.filter((each) => each.site === site.id).length > SITE_QUEUED_MAX)
        return failed({ code: 'QUEUE_FULL', site: site.name })
      if (
        open.length > QUEUED_MAX ||
        open.reduce((sum, { order }) => sum + order.length, 0) > QUEUE_LENGTH_MAX
      )
        return failed({ code: 'QUEUE_FULL' })
      state.queue = [...(state.queue ?? []), { ...command, isTaken: false }]
      return ok(undefined)
    },
  }),

  /** Marks a queued command as taken by its site. From then on, only that site can end the command. */
  'queue-take': meshRow({ id: ulid })({
    level: FLEETS,
    by: ITS_SITE,
    uncommitted: 'applied',
    apply(state, { id }) {
      const queued = openOf(state, id)
      if (queued === undefined) return tooLate(id)
      queued.isTaken = true
      return ok(undefined)
    },
  }),

  'queue-end': meshRow({ id: ulid, ...endFields })({
    level: FLEETS,
    by: ITS_SITE,
    // A recovery may drop this command, because the site's leader proposes it again.
    uncommitted: 'dropped',
    apply(state, { id, ...end }) {
      const queued = openOf(state, id)
      return queued === undefined ? ok(undefined) : close(state, { ...queued, end })
    },
  }),

  /** Ends a queued command that was cancelled or has expired. */
  'queue-drop': meshRow({ id: ulid, ...endFields })({
    level: FLEETS,
    by: OPERATOR,
    // A recovery applies an uncommitted entry of this kind, because the operator may have been told that the queued
    // command is cancelled.
    uncommitted: 'applied',
    apply(state, { id, ...end }) {
      const queued = openOf(state, id)
      return queued !== undefined && end.fault !== undefined && mayDrop(state, queued)
        ? close(state, { ...queued, end })
        : tooLate(id)
    },
  }),
}

/**
 * Whether a queued command may be dropped: its site has not yet accepted it for execution, or has no peers left that
 * could end it.
 */
export const mayDrop = (state: MeshState, { isTaken, site }: Queued): boolean =>
  !isTaken || peersOfSite(state, site).length === 0

const openOf = (state: MeshState, id: string): Queued | undefined =>
  openIn(state).find((each) => each.id === id)

const tooLate = (job: string): Outcome<never> => failed({ code: 'NOT_PENDING', job })

function close(state: MeshState, ended: Queued): Outcome<undefined> {
  const earlier = (state.queue ?? []).filter(({ end }) => end !== undefined).slice(1 - QUEUED_KEPT)
  state.queue = [...earlier, { ...ended, order: '' }, ...openIn(state).filter(({ id }) => id !== ended.id)]
  return ok(undefined)
}
