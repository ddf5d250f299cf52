/** `godwit events`: lists events, and follows them. */
import { parseDuration } from '../../base/duration.ts'
import type { EventView } from '../../rpc/views.ts'
import type { Command } from '../command.ts'
import { followEvents } from '../output/event-follow.ts'
import { usage } from '../failures.ts'
import { humanTime } from '../output/human.ts'
import type { Session } from '../session.ts'

const LEVELS = ['debug', 'info', 'warn', 'error'] as const

export const EVENT_COMMANDS: readonly Command[] = [
  {
    name: 'events',
    group: 'Watch',
    summary: 'Show what happened to VMs, peers and groups, and why',
    about:
      'The newest come last. Times are by the clock of the peer that reports the event. docs/reference/events.md lists all events.',
    options: [
      { flags: '-f, --follow', summary: 'go on with new events until Ctrl-C' },
      { flags: '--vm <name>', summary: 'events of this VM', complete: 'vm' },
      { flags: '--peer <name>', summary: 'events that this peer reports', complete: 'peer' },
      { flags: '--site <name>', summary: 'events that peers of this site report', complete: 'site' },
      {
        flags: '--level <level>',
        summary: 'events of this level and higher ones',
        choices: LEVELS,
        otherwise: 'info',
      },
      {
        flags: '--since <time>',
        summary: 'a duration, as 30m or 2d, or a time, as 2026-12-24T08:00Z',
      },
    ],
    examples: [
      ['events --since 2d --level warn', 'what needed a look in the last two days'],
      ['events -f --vm web', 'what happens to VM web from now on'],
      ['events -o json --limit 1000', 'as JSON, for another program'],
    ],
    lists: true,
    timeout: '10s',
    async run(session) {
      const query = queryOf(session)
      if (session.has('follow') || session.has('watch')) return followEvents(session, query)
      const events = await session.print('event', 'events', { ...query, whole: true })
      for (const note of staleCopies(events, session.io.nowMs())) session.note(note)
      return 0
    },
  },
  {
    name: 'audit list',
    aliases: ['ls'],
    summary: 'List the journals that this peer has: its own, and copies of those of other peers',
    examples: [['audit list', 'with the age of copies whose peer is unreachable']],
    lists: true,
    timeout: '30s',
    method: 'audit.list',
    kind: 'journal',
  },
  {
    name: 'audit verify',
    summary: 'Check that the journals on this peer are as their peers signed them',
    about:
      'Each row is one start of a peer. Names the first entry that was changed, and journals that are missing or cut; then the exit ' +
      'status is 1. What this proves and what not is in docs/internals/threats.md.',
    examples: [
      ['audit verify', 'the journal of this peer, and its copies of others'],
      ['audit verify --filter ok=false', 'only what is wrong'],
    ],
    lists: true,
    timeout: '10m',
    async run(session) {
      if (session.has('watch')) usage('--watch: this command reads all journals, so it runs only once')
      const checks = await session.print('journal-check', 'audit.verify')
      return checks.every(({ ok }) => ok) ? 0 : 1
    },
  },
]

/** Returns a note for each unreachable peer that says how old the copy of its journal is. */
function staleCopies(events: readonly EventView[], nowMs: number): string[] {
  const copies = new Map(
    events.flatMap(({ copiedAt, peer, site }) => (copiedAt === null ? [] : [[`${site}/${peer}`, copiedAt]])),
  )
  return [...copies].map(
    ([name, at]) => `${name} does not answer; the copy of its journal ends ${humanTime(at, nowMs)}`,
  )
}

function queryOf(session: Session) {
  const [vm, peer, site, level, typed] = ['vm', 'peer', 'site', 'level', 'since'].map((name) =>
    session.text(name),
  )
  const since = typed === undefined ? undefined : timeOf(typed, session.io.nowMs())
  return { vm, peer, site, level, since, limit: session.selection().limit }
}

function timeOf(text: string, nowMs: number): string {
  const duration = parseDuration(text)
  const atMs = duration === undefined ? Date.parse(text) : nowMs - duration
  if (Number.isNaN(atMs) || Math.abs(atMs) > 8.64e15)
    return usage(`--since ${text}: write a duration, as 30m or 2d, or a time, as 2026-12-24T08:00Z`)
  return new Date(atMs).toISOString()
}
