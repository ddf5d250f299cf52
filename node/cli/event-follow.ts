/**
 * `events -f`: prints earlier events, and then new ones until Ctrl-C: as lines of text, or of JSON like `--watch`. Continues after a restart
 * of the peer where it was in each journal, so events that come late are printed as well, and none comes twice.
 */
import type { EventView } from '../rpc/views.ts'
import { SCHEMA } from '../control/envelope.ts'
import { clean, jsonText } from '../base/text.ts'
import { VIEWS } from './columns/columns.ts'
import { eventText } from './columns/events.ts'
import { humanDuration } from './human.ts'
import { select } from './selection.ts'
import type { Session } from './session.ts'
import { ANSWER_MS, lookUntilInterrupted } from './watch.ts'

/** Between looks at other sites, whose events do not come to this peer by themselves. */
const OTHERS_MS = 10_000
/** Earlier events that are printed first. */
const EARLIER = 10

type Filters = {
  readonly level?: string
  readonly peer?: string
  readonly site?: string
  readonly vm?: string
}
type News = { readonly events: readonly EventView[]; readonly positions: string; readonly whole: boolean }

export async function followEvents(session: Session, query: Filters & object): Promise<number> {
  const { io } = session
  const { level, peer, site, vm } = query
  const filters = { level, peer, site, vm }
  let positions: string | undefined
  let earlier: ReadonlySet<string> = new Set()
  let othersMs = -Infinity
  const news = async (params: object): Promise<News> =>
    (await session.ask('events.news', { ...filters, ...params }, ANSWER_MS)).value as News
  return lookUntilInterrupted(session, async () => {
    if (positions === undefined) {
      const start = await news({ whole: true })
      const asked = { limit: EARLIER, ...query, whole: true }
      const events = (await session.ask('events', asked, ANSWER_MS)).value as EventView[]
      print(session, events)
      // What happened between the two answers is new as well.
      earlier = new Set(events.map(({ id }) => id))
      positions = start.positions
      return
    }
    const whole = io.nowMs() >= othersMs + OTHERS_MS
    const found = await news({ positions, whole })
    print(
      session,
      found.events.filter(({ id }) => !earlier.has(id)),
    )
    positions = found.positions
    if (whole && found.whole) othersMs = io.nowMs()
  })
}

function print(session: Session, events: readonly EventView[]): void {
  const { io, output } = session
  const isText = output.format === 'table' || output.format === 'wide'
  const view = VIEWS['event'] ?? { columns: [], name: String }
  const { items } = select(events, view, { ...session.selection(), limit: undefined, pageToken: undefined })
  for (const event of items as readonly EventView[])
    io.out(
      isText
        ? `${lineOf(event)}\n`
        : `${jsonText({ schema: SCHEMA, kind: 'event', change: 'added', item: event })}\n`,
    )
}

function lineOf(event: EventView): string {
  const { at, lateSeconds, level, peer, site } = event
  const text = eventText(event)
  const late = lateSeconds === undefined ? '' : ` (${humanDuration(lateSeconds * 1_000)} late)`
  return clean(`${at.slice(0, 19)}Z ${site}/${peer} ${level === 'info' ? '' : `${level}: `}${text}${late}`)
}
