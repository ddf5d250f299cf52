/** `godwit audit`: the journals that this peer has, and whether they are as their peers signed them. */
import { type Done, ok } from '../../../../protocols/outcome.ts'
import type { JournalCheck } from '../../../../storage/journal.ts'
import { inOrder } from '../../../base/tasks.ts'
import { showJournal } from './view.ts'
import type { Context, HandlersCb } from '../../../toolkit/context.ts'
import type { JournalCheckView, JournalView } from '../../../rpc/views.ts'

export const JOURNALS = {
  /** One after the other: a copy of the longest takes seconds. */
  'audit.verify'(context, { done }) {
    const { copies, journal } = context.ports
    const check = (shown: JournalView, next: Done<JournalCheckView[]>): void => {
      const checked: Done<JournalCheck[]> = (outcome) =>
        next(outcome.ok ? ok(outcome.value.map((each) => showCheck(shown, each))) : outcome)
      if (shown.self) journal.check(checked)
      else copies?.check(shown.peerId, checked)
    }
    withJournals(context, (all) =>
      inOrder(all, check, (rows) => done(rows.ok ? ok(rows.value.flat()) : rows)),
    )
  },

  'audit.list': (context, { done }) => withJournals(context, (journals) => done(ok(journals))),
} satisfies HandlersCb

/** The journals that this peer has: its own, and copies. */
function withJournals(context: Context, run: (journals: JournalView[]) => void): void {
  const { history, config } = context
  history.load(() =>
    run([config.identity.peer, ...history.copied()].map((peer) => showJournal(context, peer))),
  )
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
