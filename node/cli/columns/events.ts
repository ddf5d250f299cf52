/** Columns of events. */
import { plainText } from '../../base/events/plain-text.ts'
import type { EventView, JournalCheckView, JournalView } from '../../rpc/views.ts'
import { type Column, count, time, view, type Views, moment } from './column.ts'

/**
 * Returns an event's text and, for an observed event, its observer. A cut link looks the same from both ends, so it
 * matters which peer saw it.
 */
export function eventText(event: EventView, isBrief = false): string {
  const text = isBrief ? plainText(event) : event.text
  return event.place === undefined ? text : `${text}, as seen by ${event.site}/${event.peer}`
}

const event = view<EventView>('id', [
  time('at', (v) => v.at),
  { key: 'peer', value: (v) => `${v.site}/${v.peer}` },
  'level',
  { key: 'text', value: (v) => v.text, text: (v, _, isBrief) => eventText(v, isBrief) },
  { key: 'code', wide: true, value: (v) => v.code },
  { key: 'kind', wide: true, value: (v) => v.subject.kind },
  { key: 'subject', wide: true, value: (v) => v.subject.name },
  { key: 'cause', wide: true, value: (v) => v.cause },
  { key: 'id', wide: true, value: (v) => v.id },
  { key: 'copied', wide: true, value: (v) => v.copiedAt },
  { key: 'place', wide: true, value: (v) => v.place ?? `${v.site}/${v.peer}` },
])

const copied = time<JournalView>('copied', (v) => v.copiedAt)
const owner: Column<JournalView> = { key: 'peer', value: (v) => `${v.site}/${v.peer}` }

const journal = view<JournalView>('peerId', [owner, 'self', copied])

const check = view<JournalCheckView>(
  ({ boot, peerId }) => `${peerId}/${boot}`,
  [
    owner,
    count('boot', (v) => v.boot),
    count('entries', (v) => v.entries),
    'ok',
    { key: 'entry', value: (v) => v.badIndex },
    'why',
    moment('at', (v) => v.badAt),
    { key: 'text', value: (v) => v.badText },
    { ...copied, wide: true },
  ],
)

export const EVENTS: Views = {
  event,
  journal,
  'journal-check': check,
}
