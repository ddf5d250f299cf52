/** The jobs of the whole mesh, and its events. */
import { useState } from 'preact/hooks'
import { short, size } from '../../../../endpoints/status/page/phrases.ts'
import { ActionButton } from '../parts/actions.tsx'
import { Segments } from '../parts/choices.tsx'
import { EventsCard, Time } from '../parts/events.tsx'
import { RunningWork, titleOf } from '../parts/jobs.tsx'
import { Card, Dot, Heading, Loaded, Unanswered } from '../parts/layout.tsx'
import { Table } from '../parts/table.tsx'
import { meshWideMs } from '../state/mesh.ts'
import { useRead } from '../state/reads.ts'

const VIEWS = { jobs: 'Jobs', info: 'Events', warn: 'Warnings' }
const TONES = { pending: 'soft', running: 'sea', done: 'good', failed: 'bad', cancelled: 'soft' } as const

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

const RecentJobs = () => (
  <Card title="Recent jobs of all sites">
    <Loaded reading={useRead('job.list-all', {}, meshWideMs())}>
      {({ jobs, missing }) => (
        <>
          <Unanswered names={missing} />
          <Table
            rows={jobs.toSorted((a, b) => b.startedAt.localeCompare(a.startedAt))}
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
