/** Commands that list the recovery points of a VM, restore the VM to a point or a backup, or clone it. */
import type { Choice, PointView } from '../../../rpc/operations/points.ts'
import { camel, type Command, longOf, type OptionRow, OWN } from '../../command.ts'
import { keyFileOf } from '../../credentials/key-file.ts'
import { confirmed, nameInQuestion } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { localTime, momentOf } from '../../input/times.ts'
import { showOrWatch } from '../../output/watch.ts'
import { follow } from '../../waits/job.ts'
import { afterBackupRestore, afterRestore, toUndelete, withAdvice } from '../../right-command.ts'
import { VM } from '../arguments.ts'
import { ACCESS, openRepository, placeOf, WHERE } from '../backup-access.ts'
import { DETACH, finish, runJob } from '../job.ts'
import { bridgesOf, MAP_BRIDGE } from './vm-move.ts'
import { checkExact } from '../../exact-names.ts'
import { failureOf } from '../../../../protocols/errors.ts'
import { refuseIf } from '../../../../protocols/outcome.ts'
import { whyNotWholePoint } from '../../../rpc/exact-names.ts'

/** The flags that select a recovery point. `choiceOf` reads them. */
export const CHOICE_OPTIONS: readonly OptionRow[] = [
  {
    flags: '--at <time>',
    summary: 'the newest point until then: 10:42, "2026-12-24 08:00", or 2h for two hours ago',
  },
  { flags: '--point <point>', summary: 'name of a snapshot, or id of a point' },
]

export const RESTORE_OPTIONS: readonly OptionRow[] = [
  {
    flags: '--as <name>',
    summary: 'leave the VM as it is, and start a copy under this name, without a network',
  },
  { flags: '--no-memory', summary: 'boot the guest, also if the snapshot has its memory' },
  DETACH,
]

/** The flags for a VM that the mesh lacks, and that a backup creates again. */
export const GONE_VM_OPTIONS: readonly OptionRow[] = [
  {
    flags: '--to <site>',
    summary: 'create a VM that is gone at this site instead of its own',
    complete: 'site',
  },
  { flags: '--force', summary: 'create it although a silent site may still run it' },
  { flags: '--no-start', summary: 'leave a new VM off, also if it ran when the backup was made' },
  { ...MAP_BRIDGE, summary: 'put a new VM on another bridge than it had: vmbr0=br0' },
]

/** The timeout for asking whether a VM still exists. */
const LOOKUP_MS = 5_000

const BACKUP_OPTIONS = [...GONE_VM_OPTIONS, ...ACCESS]

export const VM_RESTORE_COMMANDS: readonly Command[] = [
  {
    name: 'vm points',
    group: 'Go back in time',
    summary: 'List the recovery points of a VM',
    about: 'Every peer that can be reached is asked for those that it holds.',
    arguments: [VM],
    examples: [['vm points web', 'the oldest first']],
    lists: true,
    timeout: '30s',
    run: (session) =>
      // Scripts get the order in which the points were made, which holds even if a host's clock was wrong.
      listPoints(session, 'point', (points) =>
        session.output.isBrief ? points.toSorted((a, b) => Date.parse(a.at) - Date.parse(b.at)) : points,
      ),
  },
  {
    name: 'vm restore',
    group: 'Go back in time',
    summary: 'Take a VM back to an earlier time, from a recovery point or a backup',
    about:
      'The guest is ended, and starts again if it ran. The state that it had becomes a snapshot. It gets the disks and the hardware ' +
      'of that time; its name, labels and protection stay. A VM that is gone is created again, from a replica or with --from from a backup.',
    arguments: [VM],
    options: [
      ...CHOICE_OPTIONS,
      ...RESTORE_OPTIONS,
      { flags: '--from <place>', summary: `restore a backup, by default the newest: ${WHERE}`, file: 'host' },
      ...BACKUP_OPTIONS.map((option) => ({ ...option, summary: `with --from: ${option.summary}` })),
    ],
    destroys: { what: 'the present state of the VM, unless --as is given' },
    examples: [
      ['vm restore web --at 10:42', 'as it was then, after a question'],
      ['vm restore web --at 2h --as web-old', 'a copy beside it, to look at'],
      ['vm restore web --from /mnt/usb', 'from its newest backup, also if it was deleted'],
    ],
    ending: OWN,
    timeout: '24h',
    run: restoreVm,
  },
  {
    name: 'vm copy',
    aliases: ['clone'],
    group: 'Create and change',
    summary: 'Make a new VM with the disks of another',
    about:
      'Both share the data that they have in common. The copy gets new MAC addresses and a new instance id, so cloud-init sets it up ' +
      'again. It has no forwarded ports and no fixed addresses.',
    arguments: [VM, { name: 'name', summary: 'of the new VM' }],
    options: [...CHOICE_OPTIONS, { flags: '--no-start', summary: 'leave it off' }, DETACH],
    examples: [['vm copy web web-2', 'as it is now, also while it runs']],
    ending: OWN,
    timeout: '2h',
    run: (session) =>
      runJob(session, 'vm.copy', {
        name: session.word('vm'),
        ...choiceOf(session),
        as: session.word('name'),
        start: session.values['start'] !== false,
      }),
  },
]

export function choiceOf(session: Session): Choice | undefined {
  const at = session.text('at')
  const point = session.text('point')
  if (at === undefined) return point === undefined ? undefined : { point }
  if (point !== undefined) usage('--at and --point each name a point: leave one out')
  return { atMs: momentOf('--at', at, session.io.nowMs()) }
}

async function restoreVm(session: Session): Promise<number> {
  const name = session.word('vm')
  const from = session.text('from')
  if (from !== undefined) {
    if (session.has('detach')) usage('--detach does not go with --from; Ctrl-C leaves the job running')
    return restoreBackup(session, placeOf(session, from))
  }
  const stray = BACKUP_OPTIONS.map(longOf).find((flag) => isTyped(session, flag))
  if (stray !== undefined) usage(`${stray} is for a backup, and needs --from`, 'godwit backup list')
  const choice =
    choiceOf(session) ??
    usage(
      'say when, with --at or --point, or name a backup repository with --from',
      `godwit vm points ${name}`,
    )
  const isGone = session.text('as') === undefined && (await isDeleted(session, name))
  return withAdvice(session, (isGone ? restoreDeleted : restore)(session, choice), afterRestore, name)
}

/** Whether no site has the VM. A VM is not deleted just because a site is silent. */
const isDeleted = (session: Session, name: string): Promise<boolean> =>
  session.get('vm.show', { name }, LOOKUP_MS).then(
    () => false,
    (error: unknown) => {
      const failure = failureOf(error)
      return failure.code === 'NOT_FOUND' && failure.what === 'vm' && failure.silent === undefined
    },
  )

/** Creates a deleted VM again at its site, as a fork of one of the recovery points that have outlived it. */
async function restoreDeleted(session: Session, choice: Choice): Promise<number> {
  const typed = session.word('vm')
  const {
    isDeleted: isGone,
    name,
    point,
    site,
  } = await session.get('vm.failover.plan', { name: typed, ...choice })
  if (isGone !== true) return restore(session, choice)
  await checkExact(session, 'vm', typed, { id: point.vm, name, site })
  refuseIf(whyNotWholePoint(choice.point, point))
  const better = await toUndelete(session, point.vm)
  if (better !== undefined) session.note(`${site}/${name} is deleted; ${better}`)
  const question = `Create the deleted VM ${site}/${name} again, as it was at ${localTime(point.at)}?`
  if (!(await confirmed(session, `a restore of the deleted VM ${typed}`, question))) return 1
  return runJob(session, 'vm.failover', { name: point.vm, point: point.id, as: name, to: site })
}

function isTyped({ values }: Session, flag: string): boolean {
  if (flag.startsWith('--no-')) return values[camel(flag.slice('--no-'.length))] === false
  return [values[camel(flag.slice('--'.length))] ?? []].flat().length > 0
}

export async function restore(session: Session, choice: Choice, id?: string): Promise<number> {
  const name = id ?? session.word('vm')
  const as = session.text('as')
  const { at, id: point, snapshot } = await session.get('point.show', { name, ...choice })
  if (as !== undefined) return runJob(session, 'vm.copy', { name, point, as, isolated: true })
  refuseIf(whyNotWholePoint(choice.point, { id: point, snapshot }))
  const to = snapshot === '' ? localTime(at) : `${snapshot} of ${localTime(at)}`
  const vm = await nameInQuestion(session, 'vm', name)
  const question = `End the guest of ${vm}, and take it back to ${to}?`
  if (!(await confirmed(session, `a restore over ${session.word('vm')}`, question))) return 1
  return runJob(session, 'vm.restore', { name, point, memory: session.values['memory'] !== false })
}

export const backupTermsOf = (session: Session) => ({
  ...choiceOf(session),
  as: session.text('as'),
  to: session.text('to'),
  force: session.has('force'),
  bridges: session.list('mapBridge').length > 0 ? bridgesOf(session) : undefined,
  start: session.values['start'] === false ? false : undefined,
})

/** Restores one VM from the repository at `path`, for `vm restore --from` and for `backup restore`. */
export async function restoreBackup(session: Session, path: string): Promise<number> {
  const order = { path, name: session.word('vm'), ...backupTermsOf(session) }
  if (order.as !== undefined && order.to !== undefined)
    usage('--as makes its copy at this site, and takes no --to')
  await openRepository(session, path, false)
  // This command drives the restore itself if it may need a confirmation, have to sign a request, or leave the saved
  // memory out, because the peer's job does none of that.
  const mayAsk = !session.has('yes') && order.as === undefined
  const needsCommand = mayAsk || keyFileOf(session) !== undefined || session.values['memory'] === false
  const started = session.get(needsCommand ? 'backup.restore' : 'backup.recover', order)
  const { job } = await withAdvice(session, started, afterBackupRestore, order.name)
  if (!needsCommand) return finishRecovery(session, job)
  const end = await follow(session, job, { needsCommand: false })
  if ('exit' in end) return end.exit
  const { of: vm, point } = end.job.result
  return vm === undefined ? finish(session, job) : restore(session, { point }, vm)
}

/**
 * Follows a recovery job. Once the VM's host has started its own restore job, it follows that job, which has the
 * progress and the result.
 */
async function finishRecovery(session: Session, job: string): Promise<number> {
  let shown = job
  const end = await follow(session, job, {
    see: ({ result }) => void (shown = result['restoreJob'] ?? job),
    isOver: () => shown !== job,
  })
  return 'exit' in end && shown === job ? end.exit : finish(session, shown)
}

export function listPoints(
  session: Session,
  kind: 'point' | 'snapshot',
  arrange = (points: readonly PointView[]): readonly PointView[] => points,
): Promise<number> {
  return showOrWatch(session, kind, async () => {
    const { asOf, value } = await session.ask('point.list', {
      name: session.word('vm'),
      snapshots: kind === 'snapshot',
    })
    const { missing, points } = value
    const warnings =
      missing.length > 0 ? [`points may be missing; not heard from: ${missing.join(', ')}`] : []
    return { asOf, value: arrange(points), warnings }
  })
}
