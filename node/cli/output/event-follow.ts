/**
 * `events -f`: prints earlier events, and then new events until Ctrl-C, as lines of text or of JSON like `--watch`. It
 * keeps its position in each journal, also across a restart of the peer, so late events are printed and no event is
 * printed twice.
 */
import type { EventView } from '../../rpc/views.ts'
import { SCHEMA } from '../../endpoints/control/envelope.ts'
import { clean, jsonText } from '../../base/text.ts'
import { eventText } from '../columns/events.ts'
import { humanDuration } from './human.ts'
import { select } from './selection.ts'
import type { Session } from '../session.ts'
import { ANSWER_MS, lookUntilInterrupted } from './watch.ts'

/** The interval for polling other sites, whose events are not pushed to this peer. */
const OTHERS_MS = 10_000
/** The default number of earlier events that are printed first. */
const EARLIER = 10

export async function followEvents(
  session: Session,
  query: Partial<Record<'level' | 'peer' | 'site' | 'vm', string | undefined>>,
): Promise<number> {
  const { io } = session
  const { level, peer, site, vm } = query
  const filters = { level, peer, site, vm }
  let positions: string | undefined
  let earlier: ReadonlySet<string> = new Set()
  let othersMs = -Infinity
  const news = (params: object) => session.get('events.news', { ...filters, ...params }, ANSWER_MS)
  return lookUntilInterrupted(session, async () => {
    if (positions === undefined) {
      const start = await news({ whole: true })
      const asked = { ...query, limit: session.selection().limit ?? EARLIER, whole: true }
      const events = await session.get('events', asked, ANSWER_MS)
      await print(session, events)
      // Events that happen between reading the journal positions and reading the earlier events will also arrive as new
      // events, so their ids are kept to skip the duplicates.
      earlier = new Set(events.map(({ id }) => id))
      positions = start.positions
      return
    }
    const whole = io.nowMs() >= othersMs + OTHERS_MS
    const found = await news({ positions, whole })
    const fresh = found.events.filter(({ id }) => !earlier.has(id))
    await print(session, fresh)
    positions = found.positions
    if (whole && found.whole) othersMs = io.nowMs()
  })
}

async function print(session: Session, events: readonly EventView[]): Promise<void> {
  const { io, isText } = session
  const { items } = await select('event', events, {
    ...session.selection(),
    limit: undefined,
    pageToken: undefined,
  })
  for (const event of items as readonly EventView[])
    io.out(
      isText
        ? `${lineOf(event, session.output.isBrief)}\n`
        : `${jsonText({ schema: SCHEMA, kind: 'event', change: 'added', item: event })}\n`,
    )
}

function lineOf(event: EventView, isBrief = false): string {
  const { at, lateSeconds, level, peer, site } = event
  const text = eventText(event, isBrief)
  const late = lateSeconds === undefined ? '' : ` (${humanDuration(lateSeconds * 1_000)} late)`
  return clean(`${at.slice(0, 19)}Z ${site}/${peer} ${level === 'info' ? '' : `${level}: `}${text}${late}`)
}
