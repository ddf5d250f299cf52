/** `vm failover`: says what is lost, and then brings the VM of a lost host back. */
import type { FailoverPlan } from '../../rpc/operations/failover.ts'
import { listed } from '../../base/text.ts'
import type { Command } from '../command.ts'
import { agreed, DRY_RUN, YES } from '../confirmation.ts'
import { humanDuration } from '../human.ts'
import type { Session } from '../session.ts'
import { localTime } from '../times.ts'
import { VM } from './arguments.ts'
import { finish, showStarted } from './job.ts'
import { CHOICE_OPTIONS, choiceOf, DETACH } from './vm-restore.ts'

export const FAILOVER_COMMAND: Command = {
  name: 'vm failover',
  summary: 'Bring back the VM of a lost host, from its newest recovery point',
  about:
    'It says first how much is lost. While its site has a majority, another host there takes the VM over, which needs --force. ' +
    'Otherwise a fork starts where the point is: a new VM with the same name, cards and data.',
  arguments: [VM],
  options: [
    {
      flags: '--force',
      summary: 'take the VM from its host, which you know to be off or to reach no client',
    },
    { flags: '--as <name>', summary: 'make a fork with this name, and leave the VM to its host' },
    {
      flags: '--to <peer|site>',
      summary: 'where it is to run; by default where the point is',
      complete: 'target',
    },
    ...CHOICE_OPTIONS,
    DRY_RUN,
    YES,
    DETACH,
  ],
  examples: [
    ['vm failover web --dry-run', 'how much would be lost'],
    ['vm failover web --force', 'on another host of its site, after a question'],
  ],
  timeout: '2h',
  run: failOver,
}

async function failOver(session: Session): Promise<number> {
  const order = { name: session.word('vm'), to: session.text('to'), as: session.text('as') }
  const plan = await session.get('vm.failover.plan', { ...order, ...choiceOf(session) })
  for (const line of explained(plan)) session.note(line)
  if (session.has('dryRun')) {
    await session.showItem('failover', plan)
    return 0
  }
  const force = session.has('force')
  // The peer refuses a takeover without force.
  const isRefused = plan.mode === 'takeover' && !force
  if (!isRefused && !(await agreed(session, `Bring ${plan.as} back on ${plan.to}?`))) return 1
  const agreedOn = { point: plan.point.id, to: plan.toId, ...(plan.mode === 'fork' && { as: plan.as }) }
  const started = await session.get('vm.failover', { ...order, ...agreedOn, force })
  return session.has('detach') ? showStarted(session, started) : finish(session, started.job)
}

function explained({
  host,
  lostMs,
  missing,
  mode,
  name,
  point,
  silentSince,
  site,
  why,
}: FailoverPlan): string[] {
  const old = host || 'its host'
  const until = silentSince === null ? 'until now' : `until ${old} was missed at ${localTime(silentSince)}`
  return [
    `${name} comes back as it was at ${localTime(point.at)}; what it wrote later is lost: ${humanDuration(lostMs)}, ${until}`,
    ...(missing.length > 0 ? [`a newer point may be on ${listed(missing)}, which did not answer`] : []),
    mode === 'takeover'
      ? `if ${old} is only cut off, ${name} runs twice until it is back; then it ends its guest, and keeps the disks`
      : `it is a fork with a new id, because ${why}; if ${site}/${name} comes back, both run with the same addresses until you delete one`,
  ]
}
