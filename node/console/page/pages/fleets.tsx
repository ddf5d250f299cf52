/** The fleets, and the page of one fleet with its rollout by waves. */
import { many, part, size } from '../../../base/phrases.ts'
import type { FleetSiteView } from '../../../rpc/operations/rollouts.ts'
import { ActionButton } from '../parts/actions.tsx'
import { RolloutProgress } from '../parts/jobs.tsx'
import { Bar, capitalised, Card, Dot, Figure, Heading, Loaded, Missing, Notice } from '../parts/layout.tsx'
import { Table } from '../parts/table.tsx'
import { type Fleet, mesh } from '../state/mesh.ts'
import { useRead } from '../state/reads.ts'
import { href, route } from '../state/route.ts'
import { type Tone, worstFirst } from '../state/tones.ts'

/** The tones of the states of fleets and of their sites. Every other state is one of waiting. */
const TONES: Partial<Record<Fleet['state'] | FleetSiteView['state'], Tone>> = {
  stable: 'good',
  current: 'good',
  rolling: 'sea',
  fetching: 'sea',
  updating: 'sea',
  baking: 'sea',
  paused: 'warn',
  stalled: 'warn',
  withdrawn: 'warn',
  blocked: 'warn',
  failed: 'bad',
  stuck: 'bad',
}

/** The most sites whose downloads are shown, because the page asks each of them. */
const WATCHED_MAX = 10

const toneOf = ({ contact, state }: FleetSiteView): Tone =>
  contact === 'reachable' ? (TONES[state] ?? 'soft') : 'warn'
const FleetState = ({ state }: Fleet) => (
  <span>
    <Dot tone={TONES[state] ?? 'soft'} /> {capitalised(state)}
  </span>
)

export function FleetsPage() {
  const [, name] = route.value
  const fleet = mesh().fleets.find(({ id }) => id === name)
  if (name) return fleet ? <OneFleet fleet={fleet} /> : <Missing what="fleet" />
  return (
    <>
      <Heading title="Fleets" above="A fleet runs the same VM at many sites, and updates it in waves." />
      <Card title="All fleets">
        <Table
          rows={mesh().fleets}
          keyOf={({ id }) => id}
          empty={
            <>
              There is no fleet yet. Describe one in a file, and publish it with{' '}
              <code>godwit apply -f FILE</code>.
            </>
          }
          columns={[
            {
              title: 'Name',
              cell: ({ id }) => (
                <a href={href('fleets', id)}>
                  <b>{id}</b>
                </a>
              ),
            },
            {
              title: 'State',
              cell: (each) => (
                <>
                  <FleetState {...each} /> <small class="below">{each.why}</small>
                </>
              ),
            },
            {
              title: 'Revision',
              kind: 'wide',
              cell: ({ candidate, stable }) => [stable, candidate].filter(Boolean).join(' → '),
            },
            {
              title: 'Sites up to date',
              cell: ({ total, updated }) => (
                <span class="meter">
                  <Bar share={updated / Math.max(1, total)} />
                  {updated} of {total}
                </span>
              ),
            },
          ]}
        />
      </Card>
    </>
  )
}

function OneFleet({ fleet }: { fleet: Fleet }) {
  const { candidate, id, stable, state, why } = fleet
  const named = { subject: id, values: { fleet: id } }
  const reading = useRead('fleet.status', { name: id })
  const fetching = mayBeFetching(reading.value?.sites ?? [], candidate)
  const waves = Object.entries(Object.groupBy(reading.value?.sites ?? [], ({ wave }) => wave ?? 0)).filter(
    ([wave]) => wave !== '0',
  )
  return (
    <>
      <Heading title={id} above={<a href={href('fleets')}>Fleets</a>} beside={<FleetState {...fleet} />}>
        {candidate !== null && state !== 'paused' && (
          <ActionButton label="Pause" command="fleet pause" {...named} />
        )}
        {candidate !== null && state !== 'rolling' && (
          <ActionButton label="Resume" command="fleet resume" {...named} />
        )}
        {candidate !== null && <ActionButton label="Promote" command="fleet promote" {...named} />}
        {(candidate !== null || (stable ?? 0) > 1) && (
          <ActionButton label="Roll back" command="fleet rollback" {...named} hasPreview isDangerous />
        )}
      </Heading>
      {candidate === null ? (
        why !== '' && <Notice tone="warn">{why}</Notice>
      ) : (
        <Card title="Rollout">
          <RolloutProgress fleet={fleet} />
          <div class="cells">
            {waves.map(([wave, sites = []]) => (
              <Figure
                key={wave}
                label={`Wave ${wave}`}
                value={`${sites.filter(({ revision }) => revision === candidate).length} of ${sites.length}`}
              >
                {Number(wave) <= (fleet.wave ?? 0) ? 'have the new revision' : 'not opened yet'}
              </Figure>
            ))}
          </div>
        </Card>
      )}
      <Card title="Sites">
        <Loaded reading={reading}>
          {({ sites }) => (
            <Table
              rows={worstFirst(sites, toneOf)}
              keyOf={({ site }) => site}
              empty="The fleet names no site."
              columns={[
                {
                  title: 'Site',
                  sortBy: ({ site }) => site,
                  cell: ({ site }) => <a href={href('site', site)}>{site}</a>,
                },
                { title: 'Wave', kind: 'wide', sortBy: ({ wave }) => wave ?? 0, cell: ({ wave }) => wave },
                {
                  title: 'Revision',
                  cell: ({ revision, target }) =>
                    [...new Set([revision ?? 'none', target])].filter(Boolean).join(' → '),
                },
                {
                  title: 'State',
                  cell: (site) => (
                    <>
                      <Dot tone={toneOf(site)} />{' '}
                      {site.contact !== 'reachable' && `${site.contact.replace('-', ' ')}; last known as `}
                      {site.state}
                      <small class="below">{site.why}</small>
                      {fetching.includes(site) && <Downloads fleet={id} site={site.site} />}
                    </>
                  ),
                },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </>
  )
}

/**
 * Returns the sites to ask for their downloads. The reported state alone would miss some, because a report arrives
 * late, and because a site downloads the images of a rollout before its wave opens.
 */
function mayBeFetching(sites: readonly FleetSiteView[], candidate: number | null): FleetSiteView[] {
  const reachable = sites.filter(({ contact }) => contact === 'reachable')
  const likeliestFirst = new Set([
    ...reachable.filter(({ state }) => state === 'fetching'),
    ...reachable.filter(({ state }) => state === 'pending'),
    ...reachable.filter(({ revision }) => candidate !== null && revision !== candidate),
  ])
  return [...likeliestFirst].slice(0, WATCHED_MAX)
}

/** Shows how far a site has come with the images of a fleet. An older peer does not tell that. */
const Downloads = ({ fleet, site }: { fleet: string; site: string }) => (
  <>
    {useRead('fleet.site', { name: fleet, site, downloads: true }).value?.downloads?.map(
      ({ doneBytes, host, sources, totalBytes, wireBytes }, at) => (
        <div key={at} class="job">
          <small>
            {host} has {part(doneBytes, totalBytes)}; {size(wireBytes)} came from {many(sources, 'peer')}
          </small>
          <Bar share={doneBytes / Math.max(1, totalBytes)} />
        </div>
      ),
    )}
  </>
)
