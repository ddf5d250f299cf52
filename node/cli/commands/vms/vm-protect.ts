/** `vm protect` and `site protect`: the rules by which recovery points are made and kept. */
import { failureOf, GodwitError } from '../../../../protocols/errors.ts'
import {
  captureMsOf,
  DEFAULT_KEEP,
  DEFAULT_RPO,
  isSynchronous,
  storedRpo,
  storedSpan,
} from '../../../vm/protection/protection.ts'
import { withImpliedKeys } from '../../../vm/protection/rule-changes.ts'
import type { Protection } from '../../../vm/spec/spec-protection.ts'
import { below, type Command, type OptionRow } from '../../command.ts'
import { FAILOVER_FLAG, untilCopied } from '../../waits/copy.ts'
import { untilSiteFailoverApplies } from '../../waits/site-failover.ts'
import { unlessOlder, usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { VMS } from '../arguments.ts'
import { openForBackups } from '../backup-access.ts'
import { backupChangeOf, describeCovered, gapsIn, SITE_BACKUP_OPTIONS } from '../site-backups.ts'
import { shareSecrets, SHARING_OPTIONS } from '../sites/shared-secrets.ts'
import { setPing } from '../ping-flag.ts'
import { checkKeep } from '../keep-flag.ts'
import { confirmedRule, confirmedSiteRule } from '../../losses.ts'
import type { Answer } from '../../../rpc/operations.ts'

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
    summary: `the age from which a replica is late: 30s, 5m, 1h; ${DEFAULT_RPO} by default. 0: a standby, which is a synchronous copy on another host of its site`,
  },
  {
    flags: '--remote-rpo <duration>',
    summary: `with --rpo 0, the age from which a replica in another site is late; ${DEFAULT_RPO} by default`,
  },
  { flags: '--off', summary: 'end the schedule of --every; replicas, the standby and backups go on' },
  { flags: '--no-replicas', summary: 'send no more replicas; those that exist stay for their time' },
  { flags: '--no-backups', summary: 'end the regular backups to all repositories; those that exist stay' },
  { flags: '--no-standby', summary: 'end the synchronous copy; the same as --rpo off' },
  {
    flags: '--none',
    summary: 'end every kind of protection, also backups; points that exist stay for their time',
  },
]

const PROTECTION = below<Partial<Answer<'site.protect'>> & { vm?: string }>(({ site, vm, ...rule }) => {
  const has = Object.keys(rule).length === 0 ? 'has no protection rule' : 'has the protection rule above'
  return `${vm ?? `site ${site}`} ${has}`
})

export const PROTECT_COMMANDS: readonly Command[] = [
  {
    name: 'vm protect',
    group: 'Protect',
    summary: 'Make recovery points of VMs regularly, or keep a synchronous copy',
    about:
      'Without options it shows the rule. Each kind of protection that you do not set or end for the VM follows the rule of its site. With --rpo 0 it waits until the copy is in sync, ' +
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
      { flags: '--default', summary: "follow the site's rule in everything; the VM's own backups go on" },
      { flags: '--inherit', summary: "take from the site's rule each kind that the VM's rule does not set" },
      { flags: '--no-inherit', summary: "take nothing from the site's rule" },
    ],
    destroys: { what: 'the protection that it ends, and the points that a shorter --keep does not keep' },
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
    ending: PROTECTION,
    timeout: '30s',
    run: protectVm,
  },
  {
    name: 'site protect',
    summary: 'Protect all VMs and free volumes of a site, also later ones',
    about:
      'Without options it shows the rule. With --backup, the flags --every, --keep and --off are for the backups to that repository. ' +
      'A VM opts out with vm protect.',
    options: [
      ...RULE_OPTIONS,
      ...SHARING_OPTIONS,
      ...SITE_BACKUP_OPTIONS,
      { flags: '--site <name>', summary: 'another site than that of this peer', complete: 'site' },
    ],
    destroys: { what: 'the protection that it ends, and the points that a shorter --keep does not keep' },
    examples: [
      [
        'site protect --replica hill --backup /mnt/nas/godwit --at 02:30 --keep 7d,4w',
        'replicas, and a backup each night',
      ],
      [
        'site protect --replica hill --share-secrets',
        'VMs with secrets, and laptops, come back from hill too',
      ],
      ['site protect --every 1h --keep 2d,30d', 'any hour of two days, and each day of a month'],
    ],
    ending: PROTECTION,
    timeout: '2m',
    run: protectSite,
  },
]

/** Returns the flags as a merge patch for the rule `before`. */
function changesOf(session: Session, before: Protection): Record<string, unknown> {
  const every = storedSpan(session.text('every'))
  if (every !== undefined && session.has('off')) usage('--off ends the schedule, and takes no --every')
  const points = session.text('backup') === undefined && {
    every: session.has('off') ? null : every,
    keep: session.text('keep'),
  }
  const backups = session.values['backups'] === false && { backups: null }
  const given = { ...points, ...replicasOf(session, before), ...backups }
  const changes = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined))
  const isEdited = Object.keys(changes).length > 0 || session.values['inherit'] !== undefined
  if ([isEdited, session.has('none'), session.has('default')].filter(Boolean).length > 1)
    usage('--none and --default take no other option')
  return changes
}

function replicasOf(session: Session, before: Protection): Record<string, unknown> {
  const typed = session.list('replica')
  const remoteRpo = storedSpan(session.text('remoteRpo'))
  const rpo = storedRpo(storedSpan(session.text('rpo')))
  const limit = rpo === '0' || rpo === 'off' ? undefined : rpo
  const endsStandby = rpo === 'off' || session.values['standby'] === false
  const endsReplicas = session.values['replicas'] === false
  if (endsStandby && rpo === '0') usage('--no-standby takes no --rpo 0')
  if (endsReplicas && (typed.length > 0 || (remoteRpo ?? limit) !== undefined))
    usage('--no-replicas takes neither --replica nor --rpo')
  const replicas = endsReplicas ? { replicas: null } : typed.length > 0 && { replicas: typed }
  if (endsStandby) return { ...replicas, rpo: limit ?? null, remoteRpo }
  if (limit === undefined || !isSynchronous(before)) return { ...replicas, rpo, remoteRpo }
  // A duration is the age limit of the replicas, and leaves the standby alone.
  if (typed.length === 0 && !before.replicas?.length)
    usage('an rpo needs a replica', '--replica SITE; --no-standby ends the synchronous copy')
  return { ...replicas, remoteRpo: remoteRpo ?? limit }
}

/**
 * Sends a change that was prepared from an earlier look at the rule. Another command may have added a standby since, so
 * the peer decides what the typed replicas and their age limit mean. A peer of release 0.3.0 gets the prepared request.
 */
async function sendChange<M extends 'site.protect' | 'vm.protect'>(
  session: Session,
  method: M,
  prepared: object,
  typed: Record<string, unknown>,
) {
  const leavesStandby = session.values['standby'] !== false && !['0', null].includes(typed['rpo'] as never)
  const isAtRisk = leavesStandby && (typed['rpo'] ?? typed['replicas']) !== undefined
  const asked = isAtRisk
    ? await unlessOlder(session.ask(method, { ...prepared, changes: typed, keepsStandby: true }))
    : undefined
  return asked ?? session.ask(method, prepared)
}

async function protectSite(session: Session): Promise<number> {
  checkKeep(session)
  const site = session.text('site')
  const before = await session.get('site.protect', { site, changes: {} })
  const typed = changesOf(session, before)
  // The peer completes the patch too, unless it runs release 0.3.0.
  const changes = session.has('none') ? null : withImpliedKeys(before, typed)
  const request = { site, changes, ...backupChangeOf(session) }
  if (!(await confirmedSiteRule(session, before, request))) return 1
  const { addBackup } = request
  if (addBackup !== undefined) {
    const vms = async () => (await session.get('backup.coverage', { site })).vms.map(({ id }) => id)
    const opened = await openForBackups(session, addBackup.to, vms)
    if (opened === undefined) return 1
    addBackup.via = opened.via
  }
  const answered = await sendChange(session, 'site.protect', request, typed)
  await session.show('protection', answered)
  const after = answered.value
  if (isSynchronous(after) && !isSynchronous(before))
    session.note('the hosts make the copies now; godwit vm list says when each is in sync')
  noteCopy(session, 'the VMs that inherit it', before, after)
  noteRemains(session, `site ${after.site}`, after)
  if (addBackup !== undefined) await setPing(session, { path: addBackup.to, site })
  await shareSecrets(session, site)
  await noteCoverage(session, site, addBackup?.to)
  if (Object.keys(typed).length > 0 || addBackup !== undefined) await warnOfMissedRule(session)
  return 0
}

/** Names what the rule leaves out. An operator of one project may not ask for that, and a peer of 0.3.0 cannot tell. */
async function noteCoverage(
  session: Session,
  site: string | undefined,
  place: string | undefined,
): Promise<void> {
  const asked = session.get('backup.coverage', { site })
  const coverage = await (place === undefined ? asked.catch(() => undefined) : asked)
  if (coverage === undefined) return
  session.warn(gapsIn(coverage))
  if (place === undefined) return
  session.note(describeCovered(coverage, place))
  session.note(
    `missing first backups start now, and godwit status says so if one fails; to see them: godwit backup list ${place}`,
  )
}

/** Names the VMs that the site's rule does not reach. An operator with a narrow scope may not ask for them. */
async function warnOfMissedRule(session: Session): Promise<void> {
  const problems = await session.get('problems').catch(() => [])
  for (const { kind, next, title } of problems)
    if (kind === 'missed-site-rule') session.warn([`${title}; see godwit status, or: ${next.join(' ')}`])
}

/** Reads a VM by its id, because it may be renamed or moved to another site right after the change of its rule. */
const changedVm = (session: Session, { id, name }: { id: string; name: string }) =>
  session.get('vm.show', { name: id }).catch((error: unknown) => {
    if (failureOf(error).code !== 'NOT_FOUND') throw error
    // NOT_FOUND would say that nothing was changed, but an undelete brings the VM back with its new rule.
    throw new GodwitError({
      code: 'ILLEGAL_STATE',
      vm: name,
      state: 'deleted, with its new rule',
      wanted: 'protected',
    })
  })

async function protectVm(session: Session): Promise<number> {
  const name = session.word('vm')
  const failover = session.text('failover')
  const inherit = session.values['inherit'] as boolean | undefined
  const reset = session.has('none') ? 'off' : (['default'] as const).find((flag) => session.has(flag))
  checkKeep(session)
  const before = await session.get('vm.show', { name })
  const changes = changesOf(session, before.protect ?? {})
  const isChanged = Object.keys(changes).length > 0 || (reset ?? failover ?? inherit) !== undefined
  const change = { changes, reset, failover, inherit } as const
  if (isChanged && !(await confirmedRule(session, name, before, change))) return 1
  if (isChanged) await sendChange(session, 'vm.protect', { name, ...change }, changes)
  const after = isChanged ? await changedVm(session, before.vm) : before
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
  noteRemains(session, vm.name, rule)
  const ended = before.protect?.backups?.filter(({ to }) => !rule.backups?.some((each) => each.to === to))
  for (const { every, to } of rule.backups ?? [])
    session.note(`${vm.name} is backed up to ${to} every ${every}`)
  for (const { to } of ended ?? []) session.note(`${vm.name} is no longer backed up to ${to}`)
  if (spec.failover === 'automatic' && !isSynchronous(rule))
    session.note(`its automatic failover has no effect without: godwit vm protect ${name} --rpo 0`)
  if (captureMsOf(rule) === undefined) session.note(`no recovery points of ${vm.name} are made regularly`)
  else if (spec.protect === undefined) session.note(`${vm.name} has the rule of its site`)
  else if (spec.protect.inherit && Object.keys(rule).some((key) => !(key in (spec.protect ?? {}))))
    session.note(`${vm.name} inherits a part of this rule from its site`)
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
    session.note(`the synchronous copy of ${whose} stays; --no-standby ends it`)
}

/** Says what goes on after --off, which ends only the schedule. */
function noteRemains(session: Session, whose: string, after: Protection): void {
  if (!session.has('off') || session.text('backup') !== undefined) return
  if (after.replicas?.length) session.note(`the replicas of ${whose} go on; --no-replicas ends them`)
  if (isSynchronous(after)) session.note(`the synchronous copy of ${whose} stays; --no-standby ends it`)
}
