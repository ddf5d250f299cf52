/** Lists events, the newest first. */
import { eventOf } from '../../../endpoints/status/page-items.ts'
import { when, zone } from '../../../base/phrases.ts'
import type { Given } from '../../../rpc/operations.ts'
import { meshWideMs, nowMs } from '../state/mesh.ts'
import { useRead } from '../state/reads.ts'
import { Card, Loaded, Sign } from './layout.tsx'
import { Table } from './table.tsx'

const EVENTS_MS = 5_000

export const Time = ({ at }: { at: string }) => (
  <time dateTime={at} title={new Date(at).toLocaleString('en-GB', zone)}>
    {when(at, nowMs())}
  </time>
)

/** Reads events. Other sites are asked too, because this peer does not have the events of all their hosts. */
export const useEvents = (filter: Given<'events'>) =>
  useRead('events', { ...filter, whole: true }, meshWideMs(EVENTS_MS))

export const EventsCard = ({ filter }: { filter: Given<'events'> }) => (
  <Card title="Events">
    <Loaded reading={useEvents(filter)}>
      {(events) => (
        <Table
          rows={events.map((event) => ({ ...event, ...eventOf(event) })).toReversed()}
          keyOf={({ id }) => id}
          empty="No event is known."
          columns={[
            { title: 'When', cell: ({ at }) => <Time at={at} /> },
            {
              title: 'What',
              cell: ({ cause, level, text }) => (
                <>
                  {level === 'warn' && <Sign tone="warn" />}
                  {level === 'error' && <Sign tone="bad" />} {text} <small class="below">{cause}</small>
                </>
              ),
            },
            {
              title: 'Reported by',
              kind: 'wide',
              cell: ({ peer, site }) => (
                <span class="soft whole">
                  {site}/{peer}
                </span>
              ),
            },
          ]}
        />
      )}
    </Loaded>
  </Card>
)
