/** The jobs of the whole mesh, and its events. */
import { useState } from 'preact/hooks'
import { short, size } from '../../../base/phrases.ts'
import { isUnfinished } from '../../model/jobs.ts'
import { ActionButton } from '../parts/actions.tsx'
import { Segments } from '../parts/choices.tsx'
import { EventsCard, Time } from '../parts/events.tsx'
import { RunningWork, titleOf } from '../parts/jobs.tsx'
import { Card, Dot, Heading, Loaded, Unanswered } from '../parts/layout.tsx'
import { Table } from '../parts/table.tsx'
import { type Job, mesh, meshWideMs } from '../state/mesh.ts'
import { OFTEN_MS, read, useRead, usePolled } from '../state/reads.ts'

const VIEWS = { jobs: 'Jobs', info: 'Events', warn: 'Warnings' }
const TONES = { pending: 'soft', running: 'sea', done: 'good', failed: 'bad', cancelled: 'soft' } as const
/** The most jobs that are read one by one between two readings of the list. */
const FOLLOWED_MAX = 5

export function JobsPage() {
  const [view, setView] = useState<keyof typeof VIEWS>('jobs')
  return (
    <>
      <Heading title="Jobs and events" above="A job goes on when you close this page.">
        <Segments label="Show" options={VIEWS} value={view} onChange={setView} />
      </Heading>
      {view === 'jobs' ? (
        <>
          <Card title="Running now">
            <RunningWork shownMax={10} />
          </Card>
          <RecentJobs />
        </>
      ) : (
        <EventsCard filter={{ level: view, limit: 200 }} />
      )}
    </>
  )
}

/**
 * Returns the newest jobs first. The list of all sites is large and seldom read, so its unfinished jobs are read more
 * often, unless the stream of this peer's own jobs shows that they still run.
 */
function useLatest(listed: readonly Job[]): Job[] {
  const jobs = listed.toSorted((a, b) => b.startedAt.localeCompare(a.startedAt))
  const ids = jobs
    .filter((job) => isUnfinished(job) && !mesh().jobs.some(({ id }) => id === job.id))
    .slice(0, FOLLOWED_MAX)
    .map(({ id }) => id)
  const { value: latest = [] } = usePolled(
    ids.length > 0 && JSON.stringify(['job.show', ids]),
    (abort) => Promise.all(ids.map((name) => read('job.show', { name }, abort).catch(() => undefined))),
    meshWideMs(OFTEN_MS),
  )
  return jobs.map((job) => latest.find((each) => each?.id === job.id) ?? job)
}

function RecentJobs() {
  const reading = useRead('job.list-all', {}, meshWideMs())
  const jobs = useLatest(reading.value?.jobs ?? [])
  return (
    <Card title="Recent jobs of all sites">
      <Loaded reading={reading}>
        {({ missing }) => (
          <>
            <Unanswered names={missing} />
            <Table
              rows={jobs}
              keyOf={({ id }) => id}
              empty="No job is known."
              columns={[
                { title: 'Started', cell: ({ startedAt }) => <Time at={startedAt} /> },
                {
                  title: 'Job',
                  cell: (job) => (
                    <>
                      {titleOf(job)} <small class="below">{job.error}</small>
                    </>
                  ),
                },
                {
                  title: 'State',
                  sortBy: ({ state }) => state,
                  cell: ({ state }) => (
                    <span class="whole">
                      <Dot tone={TONES[state]} /> {state}
                    </span>
                  ),
                },
                { title: 'On', kind: 'wide', cell: ({ peer }) => peer },
                {
                  title: 'Took',
                  kind: 'wide',
                  cell: ({ endedAt, startedAt }) =>
                    endedAt && short(Date.parse(endedAt) - Date.parse(startedAt)),
                },
                { title: 'Sent', kind: 'wide', cell: ({ wireBytes }) => wireBytes > 0 && size(wireBytes) },
                {
                  title: 'Actions',
                  kind: 'controls',
                  cell: (job) => (
                    <ActionButton
                      label="Details"
                      subject={titleOf(job)}
                      command="job show"
                      values={{ job: job.id }}
                    />
                  ),
                },
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  )
}
