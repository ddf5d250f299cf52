/** Commands for jobs: moves, imports and other long tasks, on any peer. */
import { GodwitError } from '../../../protocols/errors.ts'
import type { Answer, Method } from '../../rpc/operations.ts'
import type { JobView } from '../../rpc/views.ts'
import { type Command, instead, OWN } from '../command.ts'
import { usage } from '../failures.ts'
import { follow, type FollowTerms, type JobEnd } from '../waits/job.ts'
import { durationOf, type Session } from '../session.ts'
import { showOrWatch } from '../output/watch.ts'
import { skippedIn } from '../../rpc/skipped-parts.ts'
import { EXIT_PARTIAL, warnOfSkipped } from '../output/skipped-text.ts'
import { tellChoice } from '../output/choice-text.ts'
import { summary } from '../output/job-summary.ts'

const JOB = {
  name: 'job',
  summary: 'id of the job, or its first characters; or the VM or image that it concerns',
  complete: 'job',
} as const

export const DETACH = { flags: '--detach', summary: 'print the id of the job and return at once' }
const FORCE = {
  flags: '--force',
  summary: 'cancel a move whose destination may run the VM, but is lost for good (unsafe)',
} as const
/** The default timeout for a job. Sending a disk over a slow link may take a day. */
export const JOB_TIMEOUT = '24h'

export const JOB_COMMANDS: readonly Command[] = [
  {
    name: 'job list',
    aliases: ['ls'],
    summary: 'List the jobs of all sites, the newest first',
    about: 'Peers keep a job for a week after its end. A warning names the peers that did not answer.',
    examples: [
      ['job list', 'running and finished jobs'],
      ['job list --filter state=running', 'running jobs'],
    ],
    lists: true,
    timeout: '10s',
    run: list,
  },
  {
    name: 'job show',
    summary: 'Show a job',
    arguments: [JOB],
    examples: [['job show 01JD000000000000000000JOB1', 'with its phase and progress']],
    timeout: '10s',
    method: 'job.show',
    kind: 'job',
  },
  {
    name: 'job watch',
    summary: 'Show the progress of a job until it ends',
    about:
      'Like every command that waits for a job, it waits 90 s for a peer that is away. Moves, pulls, drains and batches of moves go on ' +
      'after a restart of a peer. Other jobs fail then, and say what to type.',
    arguments: [JOB],
    examples: [
      ['job watch 01JD000000000000000000JOB1', 'with the exit status of the job'],
      ['job watch web', 'the move of VM web'],
    ],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: async (session) => finish(session, await idOf(session, session.word('job'))),
  },
  {
    name: 'job cancel',
    summary: 'Cancel a job and undo what it did',
    arguments: [JOB],
    options: [FORCE],
    destroys: {
      what: 'with --force, the copy of the VM at the destination of a move',
      question: (session) =>
        session.has('force')
          ? `Is the destination of job ${session.word('job')} lost for good? If it ever starts again, the VM may run twice.`
          : undefined,
    },
    examples: [
      ['job cancel 01JD000000000000000000JOB1', 'after a cancelled move the VM stays where it was'],
      [
        'job cancel 01JD000000000000000000JOB1 --force --yes',
        'the destination of this move is lost for good',
      ],
    ],
    ending: instead<JobView>(({ id, state }) => `job ${id} ${state === 'failed' ? 'has' : 'is'} ${state}`),
    timeout: '1m',
    about:
      'Waits until the job has ended, and fails if it was done first. Of a drain or a batch, the VMs that have moved stay. ' +
      'A move in phase uncertain is not cancelled: its destination may run the VM. If that host is lost for good, use --force. ' +
      'Should the host ever start again, the VM runs twice until the two hosts reach each other.',
    run: (session) => cancel(session, session.word('job')),
  },
]

function list(session: Session): Promise<number> {
  return showOrWatch(session, 'job', async () => {
    const answered = await session.ask('job.list-all', {})
    const { jobs, missing, omitted } = answered.value
    const warnings = [
      ...(missing.length > 0 ? [`jobs may be missing; not heard from: ${missing.join(', ')}`] : []),
      ...(omitted > 0 ? [`${omitted} older jobs are left out`] : []),
    ]
    return { ...answered, value: jobs, warnings }
  })
}

/**
 * Resolves a job argument to an id. The name of a VM or an image refers to its running job, and so would stop matching
 * once the job has ended.
 */
async function idOf(session: Session, typed: string): Promise<string> {
  if (/^[0-9A-Z]{26}$/.test(typed)) return typed
  return (await session.get('job.show', { name: typed }, START_MS)).id
}

async function cancel(session: Session, job: string): Promise<number> {
  const force = session.has('force')
  const asked = await session.get('job.cancel', { name: job, ...(force && { force }) })
  const end =
    asked.state === 'running'
      ? await follow(session, asked.id, { begun: asked, isCancelled: true })
      : { job: asked }
  if ('exit' in end) return end.exit
  // The job may finish despite the cancel, for example if the destination of a move took the VM first.
  if (end.job.state === 'done')
    throw new GodwitError({
      code: 'ILLEGAL_STATE',
      vm: `job ${asked.id}`,
      state: 'done',
      wanted: 'cancelled',
    })
  await session.showItem('job', end.job)
  return 0
}

/**
 * What a job needs from the command that started it. With `standard output`, the command prints nothing there except
 * the job's data.
 */
export type Needs = 'command' | 'standard output'

/**
 * Starts a job and waits for its end, or prints its id with --detach.
 *
 * @param needs Set if the job reads or writes through this command, and so cannot continue without it.
 */
export async function start(
  session: Session,
  method: `image.${'import' | 'export' | 'verify' | 'pull' | 'publish'}` | 'vm.move',
  params: object,
  needs?: Needs,
  terms: Pick<FollowTerms, 'isChecked'> = {},
): Promise<number> {
  if (needs !== undefined && session.has('detach'))
    return usage('--detach: the job reads or writes through this command, which has to stay')
  const started: Started = await session.get(method, params, Math.min(session.timeoutMs, START_MS))
  session.warn(started.warnings)
  tellChoice(session, started.choice)
  const kind = (method === 'vm.move' ? 'move' : method.replace('.', '-')) as JobView['kind']
  if (!session.has('detach')) return finish(session, started.job, needs, { ...terms, begun: { kind } })
  return showStarted(session, started)
}

/** The methods that answer with the id of a job. */
type JobMethod = { [M in Method]: Answer<M> extends { readonly job: string } ? M : never }[Method]

/**
 * Starts a job and waits for it, like `start`. It is for jobs that do not need this command, and whose start may take
 * all of --timeout.
 */
export async function runJob(session: Session, method: JobMethod, params: object): Promise<number> {
  const started = await session.get(method, params)
  return session.has('detach') ? showStarted(session, started) : finish(session, started.job)
}

/** Runs a job as one step of this command: no summary is printed, and Ctrl-C cancels it. */
export async function runStep(session: Session, method: JobMethod, params: object): Promise<JobEnd> {
  const { job } = await session.get(method, params, START_MS)
  return follow(session, job, { needsCommand: true })
}

/** Imports an image that this command needs, and waits as long as `image import` would. No summary is printed. */
export async function runImport(session: Session, params: object, needs?: Needs): Promise<JobEnd> {
  const { job } = await session.get('image.import', params, START_MS)
  const timeoutMs = session.timeoutOr(durationOf('--timeout', JOB_TIMEOUT))
  return follow(session, job, {
    timeoutMs,
    needsCommand: needs !== undefined,
    begun: { kind: 'image-import' },
  })
}

/** The answer to starting a job. `batch` is the parent job, if this job is a step of a batch. */
type Started = Answer<'vm.move'> & { readonly batch?: string | undefined }

export async function showStarted(session: Session, started: Started): Promise<number> {
  if (session.isText) session.io.out(`${started.job}\n`)
  else await session.showItem('job-started', started)
  session.conclude(`the job has started; to follow it: ${session.program} job watch ${started.job}`)
  return 0
}

/** The timeout of the request that creates a job. */
export const START_MS = 30_000

export async function finish(
  session: Session,
  id: string,
  needs?: Needs,
  terms?: FollowTerms,
): Promise<number> {
  const end = await follow(session, id, { ...terms, needsCommand: needs !== undefined })
  if ('exit' in end) return end.exit
  const damaged = skippedIn(end.job)
  if (needs === 'standard output') session.note(summary(end.job).trimEnd())
  else if (session.isText) session.io.out(summary(end.job, session.output.isBrief))
  else await session.showItem('job', { ...end.job, ...(damaged.length > 0 && { damaged }) })
  warnOfSkipped(session, damaged)
  return damaged.length > 0 ? EXIT_PARTIAL : 0
}
