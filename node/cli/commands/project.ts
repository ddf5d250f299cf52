/** Commands for projects, and `usage`. */
import type { ProjectDetail } from '../../rpc/operations/projects.ts'
import { isAbove } from '../columns/projects.ts'
import { below, type Command, instead, OWN_ALONE } from '../command.ts'
import { DRY_RUN } from '../input/confirmation.ts'
import { PARTIAL, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { momentOf } from '../input/times.ts'

const PROJECT = { name: 'project', summary: 'name of the project', complete: 'project' } as const
const QUOTA = [
  { flags: '--cpus <count>', summary: 'virtual CPUs of its VMs at each site; none: no limit' },
  { flags: '--memory <size>', summary: 'their memory at each site: 8GiB, or none' },
  { flags: '--disk <size>', summary: 'their disks at each site: 100GiB, or none' },
  DRY_RUN,
]

export const PROJECT_COMMANDS: readonly Command[] = [
  {
    name: 'project create',
    summary: 'Create a project: a name for VMs, networks, fleets and operators, with a quota',
    about: 'The quota holds at each site, also while that is cut off. Stopped VMs count.',
    arguments: [{ name: PROJECT.name, summary: PROJECT.summary }],
    options: QUOTA,
    examples: [['project create retail --cpus 4 --memory 8GiB --disk 100GiB', 'that much at each site']],
    ending: instead<{ name: string }>(({ name }) => `project ${name} was created`),
    timeout: '2m',
    run: (session) => change(session, 'project.create'),
  },
  {
    name: 'project set',
    summary: 'Change the quota of a project',
    about: 'A lower quota stops nothing: a project that is above it cannot grow at that site.',
    arguments: [PROJECT],
    options: QUOTA,
    examples: [['project set retail --memory 16GiB --disk none', 'its limit of CPUs stays']],
    ending: below<{ name: string }>(({ name }) => `the quota of project ${name} was set`),
    timeout: '2m',
    run: (session) => change(session, 'project.set'),
  },
  {
    name: 'project list',
    aliases: ['ls'],
    summary: 'List the projects',
    examples: [['project list', 'with their quotas']],
    lists: true,
    timeout: '10s',
    method: 'project.list',
    kind: 'project',
  },
  {
    name: 'project show',
    summary: 'Show a project, and how much of its quota is in use at each site',
    arguments: [PROJECT],
    examples: [['project show retail', 'asks every site']],
    timeout: '2m',
    async run(session) {
      noteSites(
        session,
        await session.print('project-detail', 'project.show', { name: session.word('project') }),
      )
      return 0
    },
  },
  {
    name: 'project delete',
    aliases: ['rm'],
    summary: 'Delete a project that has no VMs, networks, fleets or operators',
    arguments: [PROJECT],
    options: [
      {
        flags: '--force',
        summary: 'although some sites do not answer; its VMs there run on, and cannot grow',
      },
      DRY_RUN,
    ],
    destroys: {
      what: 'the project and its quotas',
      question: ({ words }) => `Delete project ${words['project']}?`,
    },
    examples: [['project delete retail --yes', 'its usage stays in the history']],
    ending: OWN_ALONE,
    timeout: '2m',
    async run(session) {
      const name = session.word('project')
      const dryRun = session.has('dryRun')
      await session.print('project-detail', 'project.delete', { name, force: session.has('force'), dryRun })
      session.note(`project ${name} ${dryRun ? 'would be' : 'was'} deleted`)
      return 0
    },
  },
  {
    name: 'usage',
    group: 'Room and placement',
    summary: 'Add up the CPU, memory, disk and traffic that VMs have used',
    about:
      'Each host keeps the sums of its VMs, deleted ones too. If a host does not answer, it is named and the exit status is 7.',
    options: [
      {
        flags: '--by <what>',
        summary: 'one row for each',
        choices: ['project', 'site', 'vm'],
        otherwise: 'project',
      },
      {
        flags: '--since <time>',
        summary: 'a time, or how long ago: 2026-11-01T00:00Z, 7d',
        otherwise: '30d',
      },
      { flags: '--until <time>', summary: 'the same for the end', otherwise: 'now' },
      { flags: '--project <name>', summary: 'only this project', complete: 'project' },
      { flags: '--site <name>', summary: 'only this site', complete: 'site' },
    ],
    examples: [
      ['usage --by project -o csv', 'the last 30 days, for a spreadsheet'],
      ['usage --by vm --project retail --since 7d', 'the VMs of a project'],
    ],
    lists: true,
    timeout: '2m',
    run: showUsage,
  },
]

async function change(session: Session, method: 'project.create' | 'project.set'): Promise<number> {
  const { parseSize } = await import('../../vm/spec/spec-size.ts')
  const limit = (flag: string, parse: typeof parseSize, example: string): number | null | undefined => {
    const text = session.text(flag)
    if (text === undefined) return undefined
    return text === 'none' ? null : (parse(text) ?? usage(`--${flag} ${text}: write ${example}, or none`))
  }
  const quota = {
    cpus: limit('cpus', (text) => (/^\d+$/.test(text) ? Number(text) : undefined), 'a number'),
    memoryMiB: limit('memory', parseSize, 'a size such as 8GiB'),
    diskMiB: limit('disk', parseSize, 'a size such as 100GiB'),
  }
  if (method === 'project.set' && Object.values(quota).every((each) => each === undefined))
    usage('nothing to change: add --cpus, --memory or --disk')
  const dryRun = session.has('dryRun')
  noteSites(
    session,
    await session.print('project-detail', method, { name: session.word('project'), quota, dryRun }),
  )
  session.noteDryRun()
  return 0
}

function noteSites(session: Session, project: ProjectDetail): void {
  const above = project.sites.filter((each) => isAbove(project, each)).map(({ site }) => site)
  for (const [sites, text] of [
    [project.silent, 'these sites do not answer, and keep the quota that they last heard of'],
    [project.behind, 'these sites do not have this quota yet'],
    [above, 'at these sites it is above its quota, and cannot grow'],
  ] as const)
    if (sites.length > 0) session.note(`${text}: ${sites.join(', ')}`)
}

async function showUsage(session: Session): Promise<number> {
  if (session.has('watch')) usage('--watch: type godwit top to follow the load')
  const [by = 'project', since = '30d', until = 'now', project, site] = [
    'by',
    'since',
    'until',
    'project',
    'site',
  ].map((option) => session.text(option))
  const moment = (flag: string, text: string): number => Math.floor(momentOf(flag, text, session.io.nowMs()))
  const span = {
    sinceMs: moment('--since', since),
    ...(until !== 'now' && { untilMs: moment('--until', until) }),
  }
  const answered = await session.ask('usage', { by, project, site, ...span })
  const { missing, rows, ...kept } = answered.value
  const warnings =
    missing.length === 0 ? [] : [`the sums lack these hosts, which did not answer: ${missing.join(', ')}`]
  await session.show(`${by}-usage`, { ...answered, value: rows, warnings })
  session.note(`from ${kept.since} until ${kept.until}`)
  return missing.length === 0 ? 0 : PARTIAL
}
