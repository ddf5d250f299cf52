/** `site recover`: says what each VM of a lost site loses, brings them back at another site, and reports what became of each. */
import { listed } from '../../base/text.ts'
import type { RecoveryPlan, RecoveryResult, VmRecovery } from '../../rpc/operations/lost-site.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Command } from '../command.ts'
import { agreed, DRY_RUN, YES_AT_TERMINAL } from '../input/confirmation.ts'
import { usage } from '../failures.ts'
import { humanDuration } from '../output/human.ts'
import { exitOf, follow } from '../waits/job.ts'
import type { Session } from '../session.ts'
import { localTime } from '../input/times.ts'
import { showStarted } from './job.ts'
import { bridgesOf, MAP_BRIDGE } from './vm-move.ts'
import { DETACH } from './vm-restore.ts'
import { many } from '../../endpoints/status/page/phrases.ts'
import { RULES } from '../../../protocols/error-rules.ts'

export const SITE_RECOVER_COMMAND: Command = {
  name: 'site recover',
  summary: 'Start the protected VMs of a lost site at another one, from their replicas',
  about:
    'It says first what each VM loses. A lost site looks like one that is cut off, so this needs --force, and is refused while the ' +
    'site answers. The VMs keep their ids, and start in the order of dependsOn. Repeating the command goes on with those that are left. ' +
    'When the site returns, it ends its guests and keeps their disks as recovery points.',
  arguments: [{ name: 'site', summary: 'name of the lost site', complete: 'site' }],
  options: [
    { flags: '--to <site|peer>', summary: 'where its VMs are to run', complete: 'target' },
    {
      flags: '--force',
      summary: 'take the VMs from the site, which you know to be off or to reach no client',
    },
    {
      flags: '--drill',
      summary: 'start copies without a network, check them, and delete them; the site may be up',
    },
    MAP_BRIDGE,
    DRY_RUN,
    YES_AT_TERMINAL,
    DETACH,
  ],
  examples: [
    ['site recover hill --to harbour --drill', 'whether it would work, and how long it takes'],
    ['site recover hill --to harbour --force', 'after a question'],
  ],
  timeout: '12h',
  run: recover,
}

async function recover(session: Session): Promise<number> {
  const name = session.word('site')
  const drill = session.has('drill')
  const force = session.has('force')
  const to =
    session.text('to') ?? usage('say where the VMs are to run', `godwit site recover ${name} --to SITE`)
  if (drill && force) usage('--drill takes nothing from the site, so it goes without --force')
  const order = { name, to, drill, bridges: bridgesOf(session) }
  const plan = await session.get('site.recover.plan', order)
  if (session.has('dryRun')) {
    await session.showItem('recovery-step', plan.vms)
    for (const line of [...caveats(plan, drill), plan.first].filter(Boolean)) session.note(line)
    if (plan.first !== '') return RULES.MESH_LOST.exit
    if (plan.vms.length > 0) return 0
    session.note(`no VM or replica of site ${plan.site} was found`)
    return RULES.NOT_FOUND.exit
  }
  if (!drill) for (const line of [...plan.vms.map(explained), ...caveats(plan, drill)]) session.note(line)
  const count = plan.vms.filter(({ state }) => state === 'ready').length
  // Only a forced recovery that can start and has a VM to recover needs confirmation. In every other case the peer
  // refuses the command or recovers no VM.
  const isAsked = force && plan.first === '' && count > 0
  if (isAsked && !(await agreed(session, `Take ${many(count, 'VM')} from ${plan.site} to ${plan.to}?`)))
    return 1
  const started = await session.get('site.recover', { ...order, force })
  if (session.has('detach')) return showStarted(session, started)
  let last: JobView | undefined
  try {
    const end = await follow(session, started.job, { see: (job) => void (last = job) })
    return exitOf(end)
  } finally {
    if (last !== undefined && last.state !== 'running')
      await session.showItem('recovery-result', resultsOf(last))
  }
}

function explained({ as, lostMs, name, point, start, state, to, why }: VmRecovery): string {
  if (state === 'recovered') return `${name} is on ${to} already`
  if (state === 'impossible' || point === null) return `${name} cannot come back: ${why}`
  const how = `on ${to}${as === name ? '' : ` as ${as}`}${start ? '' : ', stopped'}`
  return `${name} comes back ${how}, as it was at ${localTime(point.at)}; it loses ${humanDuration(lostMs ?? 0)}`
}

function caveats({ heardAt, isListed, missing, site }: RecoveryPlan, drill: boolean): string[] {
  return [
    heardAt === null
      ? `losses count until now${drill ? '' : `: no peer that runs has heard ${site}, so they are less if it has failed earlier`}`
      : `losses count until ${site} was last heard, at ${localTime(heardAt)}`,
    ...(isListed
      ? []
      : [
          `no peer has a list of the VMs of ${site}: those without a replica are missing here, and deleted or stopped ones may start`,
        ]),
    ...(missing.length > 0 ? [`newer points may be on ${listed(missing)}, which did not answer`] : []),
    ...(drill
      ? []
      : [
          `if ${site} is only cut off, its VMs run twice until it is back; then it ends its guests, and keeps their disks`,
        ]),
  ]
}

/**
 * Converts a recovery job's flat result to one row for each VM. node/features/failover/lost-site/report.ts defines the
 * keys.
 */
function resultsOf({ result }: JobView): RecoveryResult[] {
  const names = Object.keys(result).flatMap((key) => /^(.+)\.outcome$/.exec(key)?.[1] ?? [])
  return names.map((name) => {
    const text = (key: string): string => result[`${name}.${key}`] ?? ''
    const number = (key: string): number | null => (text(key) === '' ? null : Number(text(key)))
    const words = { name, outcome: text('outcome'), as: text('as'), on: text('on'), detail: text('detail') }
    return { ...words, time: text('time') || null, lostMs: number('lostMs'), tookMs: number('tookMs') }
  })
}
