/** Shows the progress of jobs and rollouts. */
import { jobOf } from '../../../endpoints/status/page-items.ts'
import { percentDone, stageOf, STAGES } from '../../../endpoints/status/page/job-steps.ts'
import { amount, downtime, leftMs } from '../../../endpoints/status/page/jobs.ts'
import { many, size, span } from '../../../base/phrases.ts'
import { isUnfinished } from '../../model/jobs.ts'
import { type Fleet, type Job, mesh, placeOf, type Vm } from '../state/mesh.ts'
import { useRead } from '../state/reads.ts'
import { href } from '../state/route.ts'
import { ActionButton } from './actions.tsx'
import { Bar, capitalised } from './layout.tsx'

export const titleOf = ({ kind, site, subject, toPeer, toSite }: Job): string =>
  kind === 'move' && toSite
    ? `Move ${subject} to ${(toSite === site && toPeer) || toSite}`
    : `${capitalised(kind.replaceAll('-', ' '))}: ${subject}`

function JobProgress({ job }: { job: Job }) {
  const { fromPeer, id, kind, logicalBytes, sources, wireBytes } = job
  const shown = jobOf(job)
  const share = percentDone(job) / 100
  const left = leftMs(shown)
  const awaited = job.waitsForBudget ? `the budget of ${job.waitsForBudget}` : job.waitsFor
  return (
    <div class="section job">
      <div class="row">
        <b class="grow">{titleOf(job)}</b>
        {left !== undefined && <small>{span(left)} left</small>}
        <ActionButton
          label="Stop"
          subject={titleOf(job)}
          command="job cancel"
          values={{ job: id }}
          isDangerous
        />
      </div>
      {kind === 'move' ? (
        <div class="stages">
          {STAGES.map(([title], at) => (
            <Bar key={title} share={at === stageOf(job) ? share : Number(at < stageOf(job))} />
          ))}
        </div>
      ) : (
        <Bar share={share} />
      )}
      {awaited && <p class="warn">It waits for {awaited}.</p>}
      <p class="soft">
        {amount(shown) || `${capitalised(job.phase)}.`}{' '}
        {downtime(shown) && `The guest will be down for ${downtime(shown)}.`}
      </p>
      {wireBytes > 0 && (
        <small>
          {size(wireBytes)} sent{logicalBytes > 0 && ` for ${size(logicalBytes)} of disks`}, from{' '}
          {sources <= 1 && fromPeer ? fromPeer : many(Math.max(1, sources), 'peer')}
        </small>
      )}
    </div>
  )
}

/** Shows the job that works on a VM. The stream has only the jobs that the console's peer knows, so others are read. */
export function VmJob({ vm }: { vm: Vm }) {
  const known = mesh().jobs.find(({ id }) => id === vm.job)
  const { value: job = known } = useRead('job.show', known === undefined && { name: vm.job })
  if (job === undefined) return <p class="section soft">A job works on {placeOf(vm)}.</p>
  // The report of another site may still name a job that has ended.
  if (!isUnfinished(job))
    return (
      <p class="section soft">
        {titleOf(job)}: {job.state}.
      </p>
    )
  return <JobProgress job={job} />
}

export const RolloutProgress = ({ fleet }: { fleet: Fleet }) => (
  <div class="section job">
    <div class="row">
      <a class="grow" href={href('fleets', fleet.id)}>
        <b>
          Roll out {fleet.id}, revision {fleet.candidate}
        </b>
      </a>
      <small>
        {fleet.updated} of {many(fleet.total, 'site')} done
      </small>
    </div>
    <Bar share={fleet.updated / Math.max(1, fleet.total)} tone={fleet.state === 'rolling' ? 'sea' : 'warn'} />
    <p class="soft">
      {capitalised(fleet.state)}, in wave {fleet.wave} of {fleet.waves}
      {fleet.why && `: ${fleet.why}`}.
    </p>
  </div>
)

export function RunningWork({ shownMax }: { shownMax: number }) {
  const { fleets, jobs, vms } = mesh()
  const elsewhere = vms.filter(({ job }) => job !== '' && !jobs.some(({ id }) => id === job))
  const all = [
    ...jobs.map((job) => <JobProgress key={job.id} job={job} />),
    ...fleets
      .filter(({ candidate }) => candidate !== null)
      .map((fleet) => <RolloutProgress key={fleet.id} fleet={fleet} />),
    ...elsewhere.map((vm) => <VmJob key={vm.id} vm={vm} />),
  ]
  return (
    <>
      {all.slice(0, shownMax)}
      {all.length > shownMax && <p class="section soft">and {all.length - shownMax} more</p>}
      {all.length === 0 && <p class="pad soft">{mesh().peer} knows of no running move, backup or rollout.</p>}
    </>
  )
}
