/** `godwit audit`: the journals that this peer has, and whether they are as their peers signed them. */
import { type Done, ok } from '../../../protocols/outcome.ts'
import type { JournalCheck } from '../../../storage/journal.ts'
import { inOrder } from '../../base/tasks.ts'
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
      const check = (shown: JournalView, next: Done<JournalCheckView[]>): void => {
        const checked: Done<JournalCheck[]> = (outcome) =>
          next(outcome.ok ? ok(outcome.value.map((each) => showCheck(shown, each))) : outcome)
        if (shown.self) journal.check(checked)
        else copies?.check(shown.peerId, checked)
      }
      inOrder(listed.value, check, (rows) => call.done(rows.ok ? ok(rows.value.flat()) : rows))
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
