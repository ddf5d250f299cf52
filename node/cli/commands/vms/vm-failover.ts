/** `vm failover`: reports which data will be lost, and then recovers the VMs of a lost host. */
import { RULES } from '../../../../protocols/error-rules.ts'
import type { FailoverPlan } from '../../../rpc/operations/failover.ts'
import { listed } from '../../../base/text.ts'
import { stopOrder } from '../../../reconcile/stop-order.ts'
import { type Command, OWN } from '../../command.ts'
import { agreed, confirmed, DRY_RUN, noteAssumedForce } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import { afterFailover, toUndelete, withAdvice } from '../../right-command.ts'
import { runEach } from '../../several.ts'
import { humanDuration } from '../../output/human.ts'
import type { Session } from '../../session.ts'
import { localTime } from '../../input/times.ts'
import { VM } from '../arguments.ts'
import { DETACH, runJob } from '../job.ts'
import { EARLY, earlyOf, hintAtEarly } from './early-flag.ts'
import { CHOICE_OPTIONS, choiceOf } from './vm-restore.ts'
import { checkExact } from '../../exact-names.ts'
import { refuseIf } from '../../../../protocols/outcome.ts'
import { whyNotWholePoint } from '../../../rpc/exact-names.ts'

const VMS = { ...VM, optional: true, several: 'in turn' } as const

export const FAILOVER_COMMAND: Command = {
  name: 'vm failover',
  group: 'Protect',
  summary: 'Bring back VMs of a lost host, from their synchronous copies or recovery points',
  about:
    'It says first how much is lost. Another host of its site takes the VM over, which needs --force. If the whole site is silent, the site ' +
    "that has the point takes the VM over, which also needs the mesh's majority. When the old host returns, it stops its guest and keeps " +
    'the disks. Only --as makes a fork: a new VM with the same NICs and data.',
  arguments: [VMS],
  options: [
    {
      flags: '--host <peer>',
      summary: 'all VMs of this host, each after those that it depends on',
      complete: 'peer',
    },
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
    EARLY,
    DRY_RUN,
    DETACH,
  ],
  destroys: { what: 'with --force, what the VM has written since its newest copy' },
  examples: [
    ['vm failover web --dry-run', 'how much would be lost'],
    ['vm failover web --force', 'on another host, after a question'],
    ['vm failover web --force --early', 'start it before its disks have arrived from another site'],
    ['vm failover --host heron --force', 'all VMs of heron'],
  ],
  ending: OWN,
  timeout: '2h',
  run: failOver,
  runSeveral: failOver,
}

async function failOver(session: Session): Promise<number> {
  const names = await namesOf(session)
  const [only] = names
  if (only !== undefined && names.length === 1) {
    const plan = await planned(session, only)
    explain(session, [plan])
    return (await isAgreed(session, [plan])) ? bringBack(session, only, plan) : 1
  }
  if (session.text('as') !== undefined || session.text('point') !== undefined)
    usage('--as and --point are for one VM')
  // A VM that cannot be recovered reports its error in its turn, and does not block the other VMs.
  const asked = new Map(names.map((name) => [name, planned(session, name)]))
  const settled = await Promise.allSettled(asked.values())
  const plans = settled.flatMap((each, at) =>
    each.status === 'fulfilled' ? [{ ...each.value, typed: names[at] ?? '' }] : [],
  )
  const ordered = stopOrder(plans.map((plan) => ({ ...plan, dependsOn: plan.dependsOn ?? [] })))
    .toReversed()
    .flat()
  explain(session, ordered)
  if (!(await isAgreed(session, ordered))) return 1
  const run = async (each: Session): Promise<number> => {
    const name = each.word('vm')
    return bringBack(each, name, await (asked.get(name) ?? planned(each, name)))
  }
  return runEach(session, VMS, run, [...new Set([...ordered.map(({ typed }) => typed), ...names])])
}

async function namesOf(session: Session): Promise<readonly string[]> {
  const host = session.text('host')
  const named = session.words['vm'] === undefined ? [] : [...new Set([session.word('vm'), ...session.names])]
  if ((host === undefined) === (named.length === 0))
    usage('name either VMs or their host', 'godwit vm failover --host HOST --dry-run')
  if (host === undefined) return named
  const peer = await session.get('peer.show', { name: host })
  if (session.has('force')) await checkExact(session, 'peer', host, peer)
  const { id, name } = peer
  const vms = (await session.get('vm.list')).filter(({ hostId }) => hostId === id)
  if (vms.length === 0) usage(`${name} has no VMs`, 'godwit vm list')
  return vms.map((vm) => `${vm.site}/${vm.name}`)
}

async function planned(session: Session, name: string): Promise<FailoverPlan> {
  const asked = session.get('vm.failover.plan', {
    name,
    to: session.text('to'),
    as: session.text('as'),
    ...choiceOf(session),
  })
  const plan = await withAdvice(session, asked, afterFailover, name)
  // The newest point of a deleted VM may be a snapshot from long ago, while its host still has its last disks.
  const isUnchosen = session.text('as') === undefined && choiceOf(session) === undefined
  const better = plan.isDeleted && isUnchosen ? await toUndelete(session, plan.point.vm) : undefined
  if (better !== undefined)
    usage(`${plan.site}/${plan.name} was deleted, and its host still has its disks`, better)
  if (session.has('force')) {
    await checkExact(session, 'vm', name, { id: plan.point.vm, name: plan.name, site: plan.site })
    refuseIf(whyNotWholePoint(session.text('point'), plan.point))
  }
  return plan
}

function explain(session: Session, plans: readonly FailoverPlan[]): void {
  for (const line of new Set(plans.flatMap(explained))) session.note(line)
  hintAtEarly(
    session,
    'disks',
    plans.map(({ remoteBytes }) => remoteBytes),
  )
}

async function isAgreed(session: Session, plans: readonly FailoverPlan[]): Promise<boolean> {
  // The peer refuses a takeover without --force or without a majority, so the confirmation prompt leaves such VMs out.
  const done = plans.filter(
    ({ lacksMajority, mode }) => mode === 'fork' || (session.has('force') && lacksMajority !== true),
  )
  if (session.has('dryRun') || done.length === 0) return true
  const hosts = [...new Set(done.map(({ to }) => to))]
  const question = `Bring ${listed(done.map(({ as }) => as))} back on ${listed(hosts)}?`
  if (done.some(({ isDeleted }) => isDeleted) && session.text('as') === undefined)
    return confirmed(session, 'vm failover of a deleted VM', question)
  return session.has('force')
    ? confirmed(session, 'vm failover --force', question)
    : agreed(session, question)
}

async function bringBack(session: Session, name: string, plan: FailoverPlan): Promise<number> {
  if (session.has('dryRun')) {
    await session.showItem('failover', plan)
    if (plan.mode === 'takeover') noteAssumedForce(session)
    return plan.lacksMajority === true ? RULES.FAILOVER_NO_MAJORITY.exit : 0
  }
  const agreedOn = { point: plan.point.id, to: plan.toId, ...(plan.mode === 'fork' && { as: plan.as }) }
  return runJob(session, 'vm.failover', {
    name,
    ...agreedOn,
    force: session.has('force'),
    ...earlyOf(session),
  })
}

function explained({
  as,
  caveat,
  host,
  isCopy,
  lacksMajority,
  leavesSite,
  lostMs,
  missing,
  mode,
  name,
  point,
  recoversAt,
  silentSince,
  site,
  to,
  why,
}: FailoverPlan): string[] {
  const old = host || 'its host'
  const until =
    silentSince === null ? 'until now' : `until ${old} was last heard at ${localTime(silentSince)}`
  const heard = silentSince === null ? '' : `: it was last heard at ${localTime(silentSince)}`
  return [
    ...(recoversAt === undefined
      ? []
      : [
          `site ${site} has no majority without ${old}, so its group first starts a new generation, as with raft recover; what only ${old} has recorded is lost`,
        ]),
    isCopy === true
      ? `${name} comes back from its synchronous copy of ${localTime(point.at)}; whatever it wrote later is lost, and only ${old} knows how much that is${heard}`
      : `${name} comes back as it was at ${localTime(point.at)}; what it wrote later is lost: ${humanDuration(lostMs)}, ${until}`,
    ...(missing.length > 0 ? [`a newer point may be on ${listed(missing)}, which did not answer`] : []),
    ...(leavesSite === undefined
      ? []
      : [
          `site ${site} does not answer, so ${name} moves to the site of ${to}${as === name ? '' : `, as ${as}`}`,
        ]),
    ...(lacksMajority === true
      ? ['the mesh has no majority, so only site recover --recover-mesh, or --as for a copy, can do that']
      : []),
    ...(caveat ? [`${name}: ${caveat}`] : []),
    mode === 'takeover'
      ? `if ${old} is only cut off, ${name} runs twice until it is back; then it ends its guest, and keeps the disks`
      : `it is a fork with a new id, because ${why}; if ${site}/${name} still runs, both run with the same addresses until you stop one`,
  ]
}
