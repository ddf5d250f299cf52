/** The first page: the problems with their remedies, the map, the running jobs, and the sites. */
import { useState } from 'preact/hooks'
import { many, measured } from '../../../base/phrases.ts'
import type { ProblemView } from '../../../rpc/views.ts'
import { countRunning, verdictOf } from '../../model/overview.ts'
import { remedyOf } from '../../model/remedies.ts'
import { ActionButton } from '../parts/actions.tsx'
import { ShellLines } from '../parts/command.tsx'
import { Time } from '../parts/events.tsx'
import { RunningWork } from '../parts/jobs.tsx'
import { ageOf, capitalised, Card, Heading, Meter, Sign } from '../parts/layout.tsx'
import { SitesCard } from '../parts/map.tsx'
import { addHostOffer } from '../parts/offers.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { hostsAt, isSilent, linkTo, mayRun, mesh, placeOf, setup, type Site, vmsAt } from '../state/mesh.ts'
import { href } from '../state/route.ts'
import { diskShare, rankedSites } from '../state/tones.ts'
import { CreateButton } from './create.tsx'

const PROBLEMS_SHOWN = 4
/** A longer purpose does not fit on a button. */
const LABEL_LENGTH_MAX = 36

const answers = ({ outOfSightSince }: { outOfSightSince: string | null }): boolean => outOfSightSince === null

export function OverviewPage() {
  const { hosts, problems, site, sites, vms } = mesh()
  const [showsAll, setShowsAll] = useState(false)
  const { running, wanted } = countRunning(vms)
  const counts = [
    `${sites.filter(answers).length} of ${many(sites.length, 'site')}`,
    `${hosts.filter(({ state }) => state === 'alive').length} of ${many(hosts.length, 'host')}`,
    `${running} of ${many(wanted, 'VM')} running`,
  ]
  const shown = showsAll ? problems : problems.slice(0, PROBLEMS_SHOWN)
  return (
    <>
      <Heading above={counts.join(' · ')} title={verdictOf(mesh(), isSilent.value)}>
        <ActionButton {...addHostOffer(site)} />
        <CreateButton />
      </Heading>
      {problems.length > 0 && (
        <ul class="card problems" aria-label="Problems">
          {shown.map((problem) => (
            <Problem key={problem.title} problem={problem} />
          ))}
          {shown.length < problems.length && (
            <li>
              <button class="button" onClick={() => setShowsAll(true)}>
                Show all {problems.length} problems
              </button>
            </li>
          )}
        </ul>
      )}
      <div class="two even">
        <SitesCard />
        <Card title="Running now" aside={<a href={href('jobs')}>All jobs</a>}>
          <RunningWork shownMax={3} />
        </Card>
      </div>
      <Card title="Sites">
        <Table
          rows={rankedSites.value}
          keyOf={({ id }) => id}
          columns={SITE_COLUMNS}
          empty="No site is known."
        />
      </Card>
    </>
  )
}

function Problem({ problem }: { problem: ProblemView }) {
  const { does, due, level, next, on, since, text, title } = problem
  const tone = level === 'act' ? 'bad' : 'warn'
  const remedy = remedyOf(setup().forms, problem, mesh())
  return (
    <li class={`problem on-${tone}`}>
      <Sign tone={tone} />
      <div>
        <h2>
          {title}{' '}
          <small>
            {since !== null && `for ${ageOf(since)}`}
            {since === null && due !== null && (
              <>
                expected <Time at={due} />
              </>
            )}
          </small>
        </h2>
        <p class="soft">{text}</p>
      </div>
      <div class="remedy row wrap">
        <SubjectLink words={next} />
        {remedy && mayRun(remedy.command) ? (
          <ActionButton
            {...remedy}
            label={does.length > LABEL_LENGTH_MAX ? `Run ${remedy.command}` : capitalised(does)}
            about={`This command is advised to ${does}.`}
          />
        ) : (
          <div class="advice">
            <small>
              Type this{on !== '' && ` on ${on}`} to {does}:
            </small>
            <ShellLines lines={[next]} />
          </div>
        )}
      </div>
    </li>
  )
}

/** Links to the page of the VM, host, site or fleet that an advised command names. */
function SubjectLink({ words: [, noun, , ...rest] }: { words: readonly string[] }) {
  const { fleets, hosts, sites, vms } = mesh()
  const link = (name: string, ...path: string[]) => (
    <a class="button" href={href(...path)}>
      Open {name}
    </a>
  )
  const vm = noun === 'vm' && vms.find((each) => rest[0] === placeOf(each))
  if (vm) return link(vm.name, 'vm', vm.id)
  const host = noun === 'peer' && hosts.find((each) => rest[0] === placeOf(each))
  if (host) return link(host.name, 'host', host.site, host.name)
  const fleet = noun === 'fleet' && fleets.find(({ id }) => rest[0] === id)
  if (fleet) return link(fleet.id, 'fleets', fleet.id)
  const site = sites.find(({ name }) => rest.includes(noun === 'site' ? name : `site=${name}`))
  return site ? link(site.name, 'site', site.name) : null
}

const SITE_COLUMNS: Column<Site>[] = [
  {
    title: 'Site',
    sortBy: ({ name }) => name,
    cell: ({ name }) => (
      <a href={href('site', name)}>
        <b>{name}</b>
      </a>
    ),
  },
  {
    title: 'VMs',
    sortBy: ({ vms }) => vms,
    cell: ({ name, reported, seenAt, vms }) => {
      if (!reported) return <span class="soft">unknown</span>
      if (seenAt !== null)
        return (
          <span class="bad">
            {vms}, last reported {ageOf(seenAt)} ago
          </span>
        )
      const { running, wanted } = countRunning(vmsAt(name))
      return `${running} of ${wanted} running`
    },
  },
  { title: 'Hosts', kind: 'wide', cell: ({ peers, peersAlive }) => `${peersAlive} of ${peers}` },
  {
    title: 'Memory given to VMs',
    kind: 'wide',
    cell: ({ memoryCommittedMiB, memoryMiB }) => (
      <Meter share={memoryMiB === 0 ? null : memoryCommittedMiB / memoryMiB} />
    ),
  },
  {
    title: 'Fullest disk',
    cell: ({ name }) => {
      const shares = hostsAt(name).flatMap((host) => diskShare(host) ?? [])
      return <Meter share={shares.length === 0 ? null : Math.max(...shares)} />
    },
  },
  {
    title: 'Round trip',
    kind: 'wide',
    cell: (site) => {
      if (!answers(site)) return <span class="bad">no answer</span>
      const ms = linkTo(site.name)?.rttMs
      return <span class="soft">{site.self ? 'here' : typeof ms === 'number' && measured(ms, 'ms')}</span>
    },
  },
]
