/** Columns of events. */
import type { EventView, JournalCheckView, JournalView } from '../../rpc/views.ts'
import { humanTime } from '../human.ts'
import { type Column, type View, view } from './column.ts'

/** A link that is cut looks the same from both ends, so it matters which peer saw it. */
export const eventText = ({ peer, place, site, text }: EventView): string =>
  place === undefined ? text : `${text}, as seen by ${site}/${peer}`

const event: View<EventView> = {
  name: ({ id }) => id,
  columns: [
    { key: 'at', value: (v) => v.at, text: (v, nowMs) => humanTime(v.at, nowMs) },
    { key: 'peer', value: (v) => `${v.site}/${v.peer}` },
    { key: 'level', value: (v) => v.level },
    { key: 'text', value: (v) => v.text, text: eventText },
    { key: 'code', wide: true, value: (v) => v.code },
    { key: 'kind', wide: true, value: (v) => v.subject.kind },
    { key: 'subject', wide: true, value: (v) => v.subject.name },
    { key: 'cause', wide: true, value: (v) => v.cause },
    { key: 'id', wide: true, value: (v) => v.id },
    { key: 'copied', wide: true, value: (v) => v.copiedAt },
    { key: 'place', wide: true, value: (v) => v.place ?? `${v.site}/${v.peer}` },
  ],
}

const copied: Column<JournalView> = {
  key: 'copied',
  value: (v) => v.copiedAt,
  text: (v, nowMs) => (v.copiedAt === null ? '-' : humanTime(v.copiedAt, nowMs)),
}
const owner: Column<JournalView> = { key: 'peer', value: (v) => `${v.site}/${v.peer}` }

const journal: View<JournalView> = {
  name: ({ peerId }) => peerId,
  columns: [owner, { key: 'self', value: (v) => v.self }, copied],
}

const check: View<JournalCheckView> = {
  name: ({ boot, peerId }) => `${peerId}/${boot}`,
  columns: [
    owner,
    { key: 'boot', right: true, value: (v) => v.boot },
    { key: 'entries', right: true, value: (v) => v.entries },
    { key: 'ok', value: (v) => v.ok },
    { key: 'entry', value: (v) => v.badIndex, text: (v) => (v.badIndex === null ? '-' : String(v.badIndex)) },
    { key: 'why', value: (v) => v.why },
    { key: 'at', value: (v) => v.badAt, text: (v) => v.badAt ?? '-' },
    { key: 'text', value: (v) => v.badText },
    { ...copied, wide: true },
  ],
}

/** By the `kind` of an envelope. */
export const EVENTS: Readonly<Record<string, View>> = {
  event: view(event),
  journal: view(journal),
  'journal-check': view(check),
}
