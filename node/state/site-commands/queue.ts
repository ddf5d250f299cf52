/** The site's side of queued commands (queue.ts). */
import { FLEETS } from '../../../protocols/features.ts'
import { ulid } from '../../../protocols/ids.ts'
import { QUEUED_KEPT } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { optional, since } from '../../../protocols/shape.ts'
import { type AnyRow, type At, siteRow } from '../commands.ts'
import { VOTER } from '../access/proposers.ts'
import { fault, isAsSeen, type Ticket, ticket, type Verdict, verdictOn, versionOf } from '../queue.ts'
import type { SiteState } from '../site.ts'

const ticketField = { queued: since(FLEETS, optional(ticket)) }

/**
 * Wraps the row (definition) of a VM's log command so that it can carry out a queued command. It then checks and
 * records the ticket that identifies the queued command.
 */
export const queueable = <Row extends AnyRow<SiteState>>(
  row: Row,
): Row & { readonly fields: typeof ticketField } => ({
  ...row,
  fields: { ...row.fields, ...ticketField },
  apply(state: SiteState, { queued, ...command }: { vm: string; queued?: Ticket }, at: At) {
    if (queued === undefined) return row.apply(state, command as never, at)
    const { id, seen } = queued
    if (verdictOn(state, id) !== undefined || id <= (state.verdicts?.forgotten ?? ''))
      return failed({ code: 'NOT_PENDING', job: id })
    const before = state.vms[command.vm]
    if (before !== undefined && !isAsSeen(state, before, seen))
      return failed({ code: 'VM_CHANGED', vm: before.name })
    const from = before === undefined ? id : versionOf(before)
    const outcome = row.apply(state, command as never, at)
    const after = state.vms[command.vm]
    if (outcome.ok) note(state, { id, ...(after && { change: { from, to: versionOf(after) } }) })
    return outcome
  },
})

export const QUEUE_VERDICTS = {
  /** Records that a queued command was refused, or had nothing to change. It does not overwrite an earlier verdict. */
  'queue-settle': siteRow({ id: ulid, fault: optional(fault) })({
    level: FLEETS,
    by: VOTER,
    uncommitted: 'applied',
    apply(state, verdict) {
      if (verdictOn(state, verdict.id) === undefined) note(state, verdict)
      return ok(undefined)
    },
  }),
}

function note(state: SiteState, verdict: Verdict): void {
  state.verdicts ??= { kept: [] }
  const { forgotten = '', kept } = state.verdicts
  const oldest = kept.push(verdict) > QUEUED_KEPT ? kept.shift() : undefined
  if (oldest !== undefined && oldest.id > forgotten) state.verdicts.forgotten = oldest.id
}
