/**
 * Handles `godwit audit`: lists the journals that this peer stores, and verifies that they are as their peers signed
 * them.
 */
import type { JournalCheck } from '../../../../storage/journal.ts'
import { type Routine, waitFor } from '../../../base/routine.ts'
import type { JournalCheckView, JournalView } from '../../../rpc/views.ts'
import { showJournal } from './view.ts'
import type { Context, Handlers } from '../context.ts'

export const JOURNALS = {
  /** Checks one journal after the other, because the longest takes seconds. */
  *'audit.verify'(context) {
    const { copies, journal } = context.ports
    const rows: JournalCheckView[] = []
    for (const shown of yield* listJournals(context)) {
      const checks = yield* waitFor<JournalCheck[]>((done) =>
        shown.self ? journal.check(done) : copies?.check(shown.peerId, done),
      )
      rows.push(...checks.map((each) => showCheck(shown, each)))
    }
    return rows
  },

  'audit.list': listJournals,
} satisfies Handlers

/** Returns this peer's own journal and its copies of other peers' journals. */
function* listJournals(context: Context): Routine<JournalView[]> {
  const { history, config } = context
  yield* history.load()
  return [config.identity.peer, ...history.copied()].map((peer) => showJournal(context, peer))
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
