/** `godwit audit`: the journals that this peer has, and whether they are as their peers signed them. */
import { type Done, ok } from '../../../protocols/outcome.ts'
import type { JournalCheck } from '../../../storage/journal.ts'
import { showJournal } from './view.ts'
import type { CallOf } from '../../rpc/operations.ts'
import type { Context } from '../context.ts'
import type { JournalCheckView, JournalView } from '../../rpc/views.ts'

/** The journals that this peer has: its own, and copies. */
export function listJournals(context: Context, { done }: CallOf<'audit.list'>): void {
  const { history, config } = context
  history.load(() =>
    done(ok([config.identity.peer, ...history.copied()].map((peer) => showJournal(context, peer)))),
  )
}

/** One after the other: a copy of the longest takes seconds. */
export function checkJournals(context: Context, call: CallOf<'audit.verify'>): void {
  const { copies, journal } = context.ports
  listJournals(context, {
    ...call,
    done: (listed) => {
      if (!listed.ok) return call.done(listed)
      const rows: JournalCheckView[] = []
      const next = (at: number): void => {
        const shown = listed.value[at]
        if (shown === undefined) return call.done(ok(rows))
        const checked: Done<JournalCheck[]> = (outcome) => {
          if (!outcome.ok) return call.done(outcome)
          rows.push(...outcome.value.map((check) => showCheck(shown, check)))
          next(at + 1)
        }
        if (shown.self) journal.check(checked)
        else copies?.check(shown.peerId, checked)
      }
      next(0)
    },
  })
}

const showCheck = (journal: JournalView, { bad, boot, entries }: JournalCheck): JournalCheckView => ({
  ...journal,
  boot,
  entries,
  ok: bad === undefined,
  why: bad?.why ?? '',
  badIndex: bad?.index ?? null,
  badAt: bad === undefined || bad.atMs === 0 ? null : new Date(bad.atMs).toISOString(),
  badText: bad?.text ?? '',
})
