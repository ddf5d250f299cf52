/** `vm protect` and `site protect`: the rules by which recovery points are made and kept. */
import {
  captureMsOf,
  DEFAULT_KEEP,
  DEFAULT_RPO,
  isSynchronous,
  storedRpo,
  storedSpan,
} from '../../vm/protection.ts'
import { withImpliedKeys } from '../../vm/rule-changes.ts'
import type { Protection } from '../../vm/spec-protection.ts'
import type { Command, OptionRow } from '../command.ts'
import { FAILOVER_FLAG, untilCopied } from '../waits/copy.ts'
import { untilSiteFailoverApplies } from '../waits/site-failover.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { changeRule } from '../spec-change.ts'
import { VMS } from './arguments.ts'
import { checkKeep } from './keep-flag.ts'

const RULE_OPTIONS: readonly OptionRow[] = [
  { flags: '--every <duration>', summary: 'make a recovery point this often: 30s, 1m, 4h, 1d' },
  {
    flags: '--keep <durations>',
    summary: `all points for the first duration, then one of each day, week, month (mo) or year for the others; ${DEFAULT_KEEP} by default`,
  },
  {
    flags: '--replica <peer|site>',
    summary:
      'keep copies of the points there; repeat it for several, which replace those of the rule. With --rpo 0, a host of its own site is the preferred standby',
    repeat: true,
    complete: 'target',
  },
  {
    flags: '--rpo <duration>',
    summary: `the age from which a replica is late: 30s, 5m, 1h; ${DEFAULT_RPO} by default. 0: a synchronous copy on another host of its site, which \`off\` ends`,
  },
  {
    flags: '--remote-rpo <duration>',
    summary: `with --rpo 0, the age from which a replica in another site is late; ${DEFAULT_RPO} by default`,
  },
  {
    flags: '--no-replicas',
    summary: 'send no more replicas; those that exist stay for their time, and a synchronous copy stays',
  },
  {
    flags: '--off',
    summary:
      'make no more points or backups, and end a synchronous copy; points that exist stay for their time',
  },
]

export const PROTECT_COMMANDS: readonly Command[] = [
  {
    name: 'vm protect',
    summary: 'Make recovery points of VMs regularly, or keep a synchronous copy',
    about:
      'Without options it shows the rule. A VM without a rule of its own has that of its site. With --rpo 0 it waits until the copy is in sync, ' +
      'for up to an hour. An armed VM runs only with its standby or a majority of its site; `vm start --force` is the way out. ' +
      'With --failover site it waits until the VM is armed. Such a VM runs only with the holder of its replica or a majority of the mesh.',
    arguments: [VMS],
    options: [
      ...RULE_OPTIONS,
      FAILOVER_FLAG,
      {
        flags: '--detach',
        summary: 'return without waiting until the synchronous copy is in sync, or the VM is armed',
      },
      { flags: '--default', summary: "remove the VM's own rule with its backups, so that it has its site's" },
    ],
    examples: [
      [
        'vm protect web --every 1m --keep 24h,7d,4w,6mo',
        'any minute of the last day, and less of half a year',
      ],
      ['vm protect web --replica hill --rpo 30s', 'at most 30 s are lost with its host'],
      [
        'vm protect web --rpo 0 --failover automatic',
        'another host takes it over, and no flushed write is lost',
      ],
      ['vm protect web --replica hill --rpo 30s --failover site', 'hill takes it over when its site is lost'],
    ],
    timeout: '30s',
    run: protectVm,
  },
  {
    name: 'site protect',
    summary: 'Make recovery points of all VMs of this site that have no rule of their own',
    about: 'Without options it shows the rule.',
    options: RULE_OPTIONS,
    examples: [['site protect --every 1h --keep 2d,30d', 'any hour of two days, and each day of a month']],
    timeout: '30s',
    run: protectSite,
  },
]

/** Returns the flags as a merge patch for a protection rule. */
function changesOf(session: Session): Record<string, unknown> {
  const every = storedSpan(session.text('every'))
  const given = { every, keep: session.text('keep'), ...replicasOf(session) }
  const changes = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined))
  const asked = [Object.keys(changes).length > 0, session.has('off'), session.has('default')]
  if (asked.filter(Boolean).length > 1) usage('--off and --default take no other option')
  return changes
}

function replicasOf(session: Session): Record<string, unknown> {
  const replicas = session.list('replica')
  const remoteRpo = storedSpan(session.text('remoteRpo'))
  const written = storedRpo(storedSpan(session.text('rpo')))
  const rpo = written === 'off' ? null : written
  if (session.values['replicas'] !== false)
    return { ...(replicas.length > 0 && { replicas }), rpo, remoteRpo }
  if (replicas.length > 0 || remoteRpo !== undefined || (rpo && rpo !== '0'))
    usage('--no-replicas takes neither --replica nor --rpo')
  return { replicas: null, rpo }
}

async function protectSite(session: Session): Promise<number> {
  const typed = changesOf(session)
  checkKeep(session)
  const before = await session.get('site.protect', { changes: {} })
  const changes = session.has('off') ? null : withImpliedKeys(before, typed)
  const after = await session.print('protection', 'site.protect', { changes })
  if (isSynchronous(after) && !isSynchronous(before))
    session.note('the hosts make the copies now; godwit vm list says when each is in sync')
  noteCopy(session, 'VMs without a rule of their own', before, after)
  return 0
}

async function protectVm(session: Session): Promise<number> {
  const name = session.word('vm')
  const failover = session.text('failover')
  const changes = changesOf(session)
  const reset = (['default', 'off'] as const).find((flag) => session.has(flag))
  checkKeep(session)
  const before = await session.get('vm.show', { name })
  const isChanged = Object.keys(changes).length > 0 || (reset ?? failover) !== undefined
  if (isChanged) await changeRule(session, name, { changes, reset, failover })
  // The VM is read again by id, because it may be renamed or moved to another site right after the change.
  const after = isChanged ? await session.get('vm.show', { name: before.vm.id }) : before
  const { protect: rule = {}, spec, vm } = after
  const isCopyAsked = (changes['rpo'] ?? changes['replicas'] ?? failover) !== undefined
  if (isSynchronous(rule) && (isCopyAsked || !isSynchronous(before.protect ?? {})))
    await untilCopied(session, vm.id, await hostsNamed(session, vm.site))
  if (isCopyAsked) await untilSiteFailoverApplies(session, vm.id)
  await session.showItem('protection', {
    vm: vm.name,
    ...rule,
    ...((isSynchronous(rule) || spec.failover !== 'manual') && { failover: spec.failover }),
  })
  noteCopy(session, vm.name, before.protect ?? {}, rule)
  for (const { every, to } of before.protect?.backups ?? [])
    session.note(`${vm.name} is ${rule.backups ? '' : 'no longer '}backed up to ${to} every ${every}`)
  if (spec.failover === 'automatic' && !isSynchronous(rule))
    session.note(`its automatic failover has no effect without: godwit vm protect ${name} --rpo 0`)
  if (captureMsOf(rule) === undefined) session.note(`no recovery points of ${vm.name} are made regularly`)
  else if (spec.protect === undefined) session.note(`${vm.name} has the rule of its site`)
  return 0
}

/** Returns the names of the peers of `site` that --replica names. */
async function hostsNamed(session: Session, site: string): Promise<string[]> {
  const named = session.list('replica')
  if (named.length === 0) return []
  return (await session.get('peer.list')).flatMap((peer) =>
    peer.site === site && (named.includes(peer.name) || named.includes(`${site}/${peer.name}`))
      ? [peer.name]
      : [],
  )
}

function noteCopy(session: Session, whose: string, before: Protection, after: Protection): void {
  if (isSynchronous(before) && !isSynchronous(after)) {
    session.note(`the synchronous copy of ${whose} ends`)
    // A host that was named as the standby stays in the rule, and so gets replicas.
    const holders = after.replicas?.join(', ')
    if (holders) session.note(`replicas of ${whose} are sent to ${holders}; --no-replicas ends that`)
  } else if (isSynchronous(after) && session.values['replicas'] === false)
    session.note(`the synchronous copy of ${whose} stays; --rpo off ends it`)
}
