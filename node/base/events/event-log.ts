/** Reports an event: as one structured line of the log, as an entry of the journal, and to the registered watchers. */
import type { Clock } from '../../../protocols/clock.ts'
import { type Journal, JOURNAL_TEXT_LENGTH_MAX, type JournalEntry } from '../../../storage/journal.ts'
import type { Log } from '../log.ts'
import { type EventCode, type EventParams, EVENTS, type Row } from './events.ts'

type Ports = {
  readonly clock: Pick<Clock, 'wallMs'>
  readonly journal: Pick<Journal, 'append'>
  readonly log: Log
}

/** The interface through which the parts of a peer record events. */
export type Events = { record<C extends EventCode>(code: C, params: EventParams<C>): void }

export type EventLog = Events & { watch(handler: (entry: JournalEntry) => void): void }

export function eventLog({ clock, journal, log }: Ports): EventLog {
  const watchers: ((entry: JournalEntry) => void)[] = []
  let count = 0
  return {
    record<C extends EventCode>(code: C, params: EventParams<C>): void {
      const { level, kind, subject, text } = EVENTS[code] as unknown as Row<EventParams<C>>
      const sentence = text(params).slice(0, JOURNAL_TEXT_LENGTH_MAX)
      const { text: _, ...fields } = params as Record<string, string | number>
      log[level]({ event: code, ...fields }, sentence)
      const entry = {
        atMs: clock.wallMs(),
        kind: typeof kind === 'string' ? kind : kind(params),
        subject: String(params[subject]),
        text: sentence,
        n: ++count,
        code,
        level,
        params: fields,
      }
      journal.append(entry)
      for (const watcher of watchers) watcher(entry)
    },
    watch: (handler) => void watchers.push(handler),
  }
}
