/**
 * `backup restore --all`: brings back each VM of a repository that the mesh lacks. A VM that exists is left alone, so
 * the command can be repeated.
 */
import { isPostdated } from '../../protocols/dates.ts'
import { listed } from '../base/text.ts'
import { stopOrder } from '../reconcile/stop-order.ts'
import type { BackupView } from '../rpc/operations/backups.ts'
import { isSameMachine, machineOf } from '../vm/twins.ts'
import { VM } from './commands/arguments.ts'
import { whyUnread } from './commands/backup-access.ts'
import { runJob } from './commands/job.ts'
import { agreed } from './input/confirmation.ts'
import { PARTIAL, usage } from './failures.ts'
import type { Session } from './session.ts'
import { runEach } from './several.ts'

export async function restoreAll(
  session: Session,
  path: string,
  terms: { readonly atMs?: number | undefined },
): Promise<number> {
  const listing = await session.get('backup.list', { path })
  const { backups, unreadable } = listing
  const site = session.text('site')
  // A backup that is dated in the future may be old enough. Its VM is not left out, so the restore explains the doubt.
  const mayFit = (atMs: number): boolean =>
    atMs <= (terms.atMs ?? Infinity) || isPostdated(atMs, session.io.nowMs())
  const last = lastOfEach(backups.filter(({ at }) => mayFit(Date.parse(at))))
  const wanted = last.filter((each) => each.site === (site ?? each.site))
  const siteless = last.filter((each) => !each.site && !wanted.includes(each))
  session.warn(
    siteless.map(
      ({ name, vm }) =>
        `${name} is left out, because its backups record no site. If it belongs to ${site}: godwit backup restore ${path} ${vm} --to ${session.text('to') ?? site}`,
    ),
  )
  if (wanted.length === 0) usage(`${path} has no such backups`, `godwit backup list ${path}`)
  const names = wanted.map((each) => (each.site ? `${each.site}/${each.name}` : each.name))
  if (!(await agreed(session, `Bring back those of ${listed(names)} that the mesh lacks?`))) return 1

  const present = new Set((await session.get('vm.list')).map(({ id }) => machineOf(id)))
  const restore = async (each: Session): Promise<number> => {
    const backup = wanted.find(({ vm }) => vm === each.word('vm')) as BackupView
    const namesakes = last.filter(({ name }) => name === backup.name).map(({ vm }) => vm)
    if (!backup.site && namesakes.length > 1)
      usage(
        `the backups of ${backup.vm} record no site, and several VMs are named ${backup.name}: ${listed(namesakes)}`,
        `godwit backup restore ${path} ${backup.vm} --to SITE`,
      )
    const twins = wanted.filter(({ vm }) => isSameMachine(vm, backup.vm))
    if (twins.length > 1 && !present.has(machineOf(backup.vm)))
      usage(
        `${listed(twins.map(({ name, site: at }) => `${at}/${name}`))} are one machine, and the backups do not tell which of them you have kept`,
        `godwit backup restore ${path} ${backup.vm}, if it is ${backup.site}/${backup.name}`,
      )
    return runJob(each, 'backup.restore', { path, name: backup.vm, ...terms, ifGone: true })
  }
  const exit = await runEach(session, { ...VM, several: 'in turn' }, restore, inStartOrder(wanted))
  const lost = unreadable.filter((record) => !backups.some(({ vm }) => record.includes(vm)))
  session.warn(lost.map((record) => `${record} ${whyUnread(listing)}, and its VM has no other backup`))
  return exit === 0 && lost.length > 0 ? PARTIAL : exit
}

/**
 * Returns the newest backup of each VM, unless a later VM has taken its name at its site. A VM that came back from a
 * backup counts as the same VM. A fork under another name or at another site does not, because it may have been an
 * experiment. `backups` has the oldest first.
 */
function lastOfEach(backups: readonly BackupView[]): BackupView[] {
  const order = new Map(backups.map((each, at) => [each, at]))
  const lines: BackupView[][] = []
  for (const own of Map.groupBy(backups, ({ vm }) => vm).values()) {
    const first = own[0] as BackupView
    const before = lines.find((line) => isContinuedBy(line.at(-1) as BackupView, first))
    if (before === undefined) lines.push(own)
    else before.push(...own)
  }
  const machines = lines.map((own) => ({
    since: backups.indexOf(own[0] as BackupView),
    last: backups[Math.max(...own.map((each) => order.get(each) ?? 0))] as BackupView,
  }))
  const byName = Map.groupBy(machines, ({ last }) => `${last.site}/${last.name}`)
  return [...byName.values()].flatMap((namesakes) =>
    namesakes
      .map(({ last }) => last)
      .filter((last) => !last.site || !namesakes.some(({ since }) => since > backups.indexOf(last))),
  )
}

const isContinuedBy = (last: BackupView, next: BackupView): boolean =>
  isSameMachine(last.vm, next.vm) && last.name === next.name && [next.site, ''].includes(last.site)

/**
 * Orders the VMs with their dependencies first. A restored VM would lose its dependency on a VM that is not restored
 * yet.
 */
const inStartOrder = (backups: readonly BackupView[]): string[] =>
  [...Map.groupBy(backups, ({ site }) => site).values()].flatMap((own) =>
    stopOrder(own.map(({ dependsOn = [], name, vm }) => ({ dependsOn, name, vm })))
      .toReversed()
      .flatMap((group) => group.map(({ vm }) => vm)),
  )
