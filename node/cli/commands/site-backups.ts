/** The part of `site protect` that schedules backups, and says what the site's rule does not cover. */
import { listed } from '../../base/text.ts'
import { many } from '../../../protocols/wording/plural.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { DEFAULT_BACKUP_EVERY, storedSpan } from '../../vm/protection/protection.ts'
import type { OptionRow } from '../command.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { ACCESS, placeOf, WHERE, WRITING } from './backup-access.ts'
import { checkPing, PING } from './ping-flag.ts'

export const SITE_BACKUP_OPTIONS: readonly OptionRow[] = [
  {
    flags: '--backup <place>',
    summary: `have this peer back up all VMs and free volumes, every ${DEFAULT_BACKUP_EVERY} by default: ${WHERE}`,
    file: 'host',
  },
  { flags: '--at <time>', summary: 'with --backup: the time of day, such as 02:30, or off' },
  {
    flags: '--drill <duration>',
    summary: "with --backup: start each VM's newest backup as a test this often, or off",
  },
  PING,
  ...ACCESS,
  ...WRITING,
]

/** The flags that mean nothing without a repository, by their keys. */
const OF_REPOSITORY = {
  at: '--at',
  drill: '--drill',
  ping: '--ping',
  keyFile: '--key-file',
  plain: '--plain',
  endpoint: '--endpoint',
  new: '--new',
  shareLogin: '--share-login',
}

/** Returns the change of the site's backups that the flags ask for. */
export function backupChangeOf(session: Session): Pick<Params<'site.protect'>, 'addBackup' | 'removeBackup'> {
  const typed = session.text('backup')
  const [, flag] = Object.entries(OF_REPOSITORY).find(([key]) => session.values[key] !== undefined) ?? []
  if (typed === undefined) return flag === undefined ? {} : usage(`${flag} needs --backup`)
  if (session.has('none') || session.values['backups'] === false)
    usage(
      '--none and --no-backups take no --backup',
      '--backup REPOSITORY --off ends the backups to one repository',
    )
  checkPing(session)
  const to = placeOf(session, typed)
  const every = storedSpan(session.text('every'))
  const keep = session.text('keep')
  if (session.has('off'))
    return (flag ?? every ?? keep) === undefined
      ? { removeBackup: to }
      : usage('--off ends the backups, and takes none of their terms')
  const [at, drill] = [session.text('at'), storedSpan(session.text('drill'))].map((text) =>
    text === 'off' ? null : text,
  )
  // The writer's full name is known only once the repository is open, which must wait until the rule has been checked.
  return { addBackup: { to, via: session.peer, every, at, keep, drill } }
}

type Coverage = Answer<'backup.coverage'>

/** Returns a sentence for each thing at the site that its rule does not protect. */
export function gapsIn({ rule, vms }: Coverage): string[] {
  if (Object.keys(rule).length === 0) return []
  const places = (rule.backups ?? []).map(({ to }) => to)
  return vms.flatMap(({ backups, folders, hasDisks, hostDisks = [], name }) => {
    if (!hasDisks) return `${name} is not covered, because a driver program has its disks`
    const missed = places.filter((place) => !backups.some(({ to }) => to === place))
    return [
      ...[...folders.map((each) => `folder ${each}`), ...hostDisks.map((each) => `disk ${each}`)].map(
        (what) => `the host ${what} of ${name} is not covered: back it up with another tool`,
      ),
      ...(missed.length > 0
        ? [`${name} is not backed up to ${listed(missed)}, because of its own rule`]
        : []),
    ]
  })
}

export function describeCovered({ vms, volumes }: Coverage, place: string): string {
  const count = vms.filter(({ backups }) => backups.some(({ to }) => to === place)).length
  return `${many(count, 'VM')} and ${many(volumes.length, 'free volume')} are backed up to ${place}, and so are later ones`
}
