/** `vm backup`, and the commands on the backups in a folder or a bucket. */
import { IMAGE_PREFIX } from '../../vm/backup-labels.ts'
import { DEFAULT_BACKUP_KEEP, storedSpan } from '../../vm/protection/protection.ts'
import { specChangesFor } from '../../vm/protection/rule-changes.ts'
import type { BackupRule } from '../../vm/spec/spec-protection.ts'
import { type ArgumentRow, below, type Command, instead, type OptionRow, OWN } from '../command.ts'
import { envelopeOf, PARTIAL, usage } from '../failures.ts'
import { restoreAll } from '../restore-all.ts'
import type { Session } from '../session.ts'
import { showOrWatch } from '../output/watch.ts'
import { VMS } from './arguments.ts'
import {
  ACCESS,
  openForBackups,
  openRepository,
  PLACE,
  placeOf,
  SAVED_VM,
  WHERE,
  WRITING,
  whyUnread,
} from './backup-access.ts'
import { BACKUP_FILES } from './vms/vm-files.ts'
import { DETACH, runJob } from './job.ts'
import { checkKeep, refuseMisreadKeep } from './keep-flag.ts'
import { checkPing, PING, setPing } from './ping-flag.ts'
import { backupTermsOf, CHOICE_OPTIONS, choiceOf, GONE_VM_OPTIONS, restoreBackup } from './vms/vm-restore.ts'
import { limitOf } from '../../vm/runtime-limits.ts'
import { confirmedRule } from '../losses.ts'
import type { Answer } from '../../rpc/operations.ts'
import { view } from '../columns/column.ts'

const ANY_VM: ArgumentRow = {
  name: 'vm',
  summary: 'name, site/name or id that a VM had, or volume:NAME; all without it',
  optional: true,
}
const CHECK: OptionRow = {
  flags: '--check <command>',
  summary: "what a drill runs through the guest's agent; without it the guest has to give a sign of life",
}

export const BACKUP_COMMANDS: readonly Command[] = [
  {
    name: 'vm backup',
    group: 'Protect',
    guesses: ['vzdump', 'backup create', 'backup add', 'backup init', 'backup run', 'backup schedule'],
    summary: 'Write a backup of VMs to a folder or a bucket, now or regularly',
    about:
      "Only what the repository lacks is written. The first backup makes the owner's key: keep a copy outside the mesh. " +
      'A bucket needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY once, and this peer remembers them.',
    arguments: [{ ...VMS, several: 'in turn' }],
    options: [
      { flags: '--to <place>', summary: WHERE, file: 'host' },
      ...CHOICE_OPTIONS,
      {
        flags: '--every <duration>',
        summary: 'have this peer write one this often: 4h, 1d; --at 02:30 then sets the time of day',
      },
      {
        flags: '--keep <durations>',
        summary: `with --every, as in vm protect; ${DEFAULT_BACKUP_KEEP} by default`,
      },
      { flags: '--drill <duration>', summary: 'with --every: start the newest without a network this often' },
      CHECK,
      PING,
      {
        flags: '--no-freeze',
        summary: 'do not ask its agent to freeze its file systems; for all backups: vm set',
      },
      { flags: '--off', summary: 'end the regular backups to this repository; those that exist stay' },
      ...ACCESS,
      ...WRITING,
      DETACH,
    ],
    destroys: { what: 'with --off or a shorter --keep, the regular backups that the VM has' },
    examples: [
      ['vm backup web --to /mnt/usb', 'once'],
      [
        'vm backup web --to /var/backups/godwit --every 1d --at 02:30 --keep 7d',
        'each night, kept for a week',
      ],
      [
        'vm backup web --to s3://acme/godwit --every 1d --at 02:30 --drill 1w',
        'each night, and try it each week',
      ],
    ],
    ending: below((_, session) => {
      const backups = `backups of ${session.word('vm')} to ${session.text('to')} are scheduled`
      return session.has('off') ? `no more ${backups}` : `${backups} every ${session.text('every')}`
    }),
    timeout: '24h',
    run: backUp,
  },
  {
    name: 'backup list',
    guesses: ['snapshots', 'backup snapshots'],
    summary: 'List the backups that vm backup has written',
    arguments: [
      { ...PLACE, summary: `${WHERE}; without it, all that this peer has used`, optional: true },
      ANY_VM,
    ],
    options: ACCESS,
    examples: [
      ['backup list', 'in every repository that this peer has used'],
      ['backup list /mnt/usb', 'of all VMs, the oldest first'],
    ],
    lists: true,
    timeout: '5m',
    run: (session) => (session.words['place'] === undefined ? listKnown(session) : list(session)),
  },
  {
    name: 'backup restore',
    guesses: ['qmrestore'],
    summary: 'Bring a VM back from a backup, or all that are gone',
    about:
      'A VM that the mesh has goes back as with vm restore. Any other is created at its site with its name, its MAC addresses and its instance id, ' +
      'so make sure that it does not run in another mesh.',
    arguments: [PLACE, { ...SAVED_VM, optional: true }],
    options: [
      ...CHOICE_OPTIONS,
      { flags: '--as <name>', summary: 'make a copy under this name, without a network' },
      { flags: '--all', summary: 'every VM of these backups that the mesh lacks; the others are left alone' },
      { flags: '--site <site>', summary: 'with --all: only the VMs of this site', complete: 'site' },
      ...GONE_VM_OPTIONS,
      ...ACCESS,
    ],
    destroys: { what: 'the present state of a VM that the mesh has, unless --as or --all is given' },
    examples: [
      ['backup restore /mnt/usb web --key-file backup.key', 'the newest, also in a new mesh'],
      ['backup restore /mnt/usb --all', 'all VMs that are gone, each at its site'],
    ],
    ending: OWN,
    timeout: '24h',
    run: restoreBackups,
  },
  BACKUP_FILES,
  {
    name: 'backup verify',
    guesses: ['backup check'],
    summary: 'Read backups in full, and check them',
    arguments: [PLACE, ANY_VM],
    options: [...ACCESS, DETACH],
    examples: [['backup verify /mnt/usb', 'all of them']],
    ending: OWN,
    timeout: '24h',
    run: (session) => inRepository(session, 'backup.verify', {}),
  },
  {
    name: 'backup prune',
    guesses: ['forget', 'backup forget', 'backup delete', 'backup rm'],
    summary: 'Delete old backups, and free their space',
    about:
      "Ages count back from each VM's newest backup. That one and snapshots are deleted only with --point. " +
      'Without --keep and --point it only frees space.',
    arguments: [PLACE, ANY_VM],
    options: [
      {
        flags: '--keep <durations>',
        summary: 'all for the first duration, then one of each unit for the others',
      },
      { flags: '--point <point>', summary: 'delete this one backup: its id, or the name of its snapshot' },
      { flags: '--dry-run', summary: 'only say what would be deleted' },
      ...ACCESS,
      DETACH,
    ],
    destroys: { what: 'with --keep or --point, backups', question: pruneQuestion },
    examples: [['backup prune /mnt/usb --keep 7d,4w,6mo --dry-run', 'what this rule would delete']],
    ending: OWN,
    timeout: '24h',
    async run(session) {
      const keep = session.text('keep')
      const point = session.text('point')
      const dryRun = session.has('dryRun')
      checkKeep(session)
      return inRepository(session, 'backup.prune', { keep, point, dryRun })
    },
  },
  {
    name: 'backup drill',
    summary: 'Start a backup without a network, check it, and delete it again',
    arguments: [PLACE, SAVED_VM],
    options: [...CHOICE_OPTIONS, CHECK, ...ACCESS, DETACH],
    examples: [
      ['backup drill /mnt/usb db --check pg_isready', 'whether the database of the newest comes up'],
    ],
    ending: OWN,
    timeout: '24h',
    run: (session) =>
      inRepository(session, 'backup.drill', { ...choiceOf(session), check: session.text('check') }),
  },
  {
    name: 'backup key',
    summary: 'Print the key of the backups in a folder or a bucket',
    arguments: [PLACE],
    options: ACCESS,
    examples: [['backup key /mnt/usb', 'for --key-file on another peer']],
    timeout: '5m',
    async run(session) {
      const path = placeOf(session, session.word('place'))
      const { key } = await openRepository(session, path, false)
      if (key === '') usage(`the backups in ${path} are not encrypted`)
      session.io.keepPrivate?.('out')
      if (session.isText) session.io.out(`${key}\n`)
      else await session.showItem('backup-key', { place: path, key })
      return 0
    },
  },
  {
    name: 'backup disconnect',
    guesses: ['backup close', 'backup detach'],
    summary: 'Stop listing a backup repository that is gone or no longer used',
    about:
      'No backup is deleted, and this peer keeps the key and the credentials. The next command that opens the repository lists it again.',
    arguments: [PLACE],
    examples: [['backup disconnect /mnt/usb', 'after its disk was retired']],
    views: { 'backup-disconnection': view<Answer<'backup.disconnect'>>('place', ['place']) },
    ending: instead<Answer<'backup.disconnect'>>(
      ({ place }) => `${place} is no longer listed; no backup was deleted, and this peer keeps the key`,
    ),
    timeout: '2m',
    async run(session) {
      const path = placeOf(session, session.word('place'))
      await session.print('backup-disconnection', 'backup.disconnect', { path })
      return 0
    },
  },
]

async function inRepository(
  session: Session,
  method: 'backup.drill' | 'backup.prune' | 'backup.verify',
  params: object,
): Promise<number> {
  const path = placeOf(session, session.word('place'))
  await openRepository(session, path, false)
  return runJob(session, method, { path, name: session.words['vm'], ...params })
}

async function backUp(session: Session): Promise<number> {
  const name = session.word('vm')
  const path = placeOf(
    session,
    session.text('to') ?? usage('say where, with --to', `godwit vm backup ${name} --to /mnt/usb`),
  )
  const [every, drill] = ['every', 'drill'].map((option) => storedSpan(session.text(option)))
  const keep = session.text('keep')
  const check = session.text('check')
  const at = every === undefined ? undefined : session.text('at')
  const choice = at === undefined ? choiceOf(session) : undefined
  const unfrozen = session.values['freeze'] === false && { freeze: false }
  checkKeep(session)
  if (unfrozen && every !== undefined)
    usage('--no-freeze is for one backup', `godwit vm set ${name} --no-freeze`)
  if (every === undefined && (keep ?? drill) !== undefined) usage('--keep and --drill need --every')
  if (session.text('ping') !== undefined && every === undefined) usage('--ping needs --every')
  // Each VM would call the URL, and so hide the failure of the others.
  if (session.names.length > 1 && (session.text('ping') ?? 'off') !== 'off')
    usage(
      '--ping is for one VM',
      'godwit site protect --backup REPOSITORY --ping URL reports a run of all VMs',
    )
  checkPing(session)
  if (drill === undefined && check !== undefined) usage('--check needs --drill')
  if (
    [every !== undefined, session.has('off'), choice !== undefined || session.has('point')].filter(Boolean)
      .length > 1
  )
    usage('--every, --off, and --at or --point exclude each other')
  if (every !== undefined || session.has('off'))
    return setRule(session, path, every ? { every, at, keep, drill, check } : undefined)
  // The VM is looked up first, so that a mistyped name does not leave a new repository behind.
  await (choice === undefined ? withDisks(session, name) : session.get('point.show', { name, ...choice }))
  if (!(await openForBackups(session, path, async () => [name]))) return 1
  return runJob(session, 'backup.create', { path, name, ...choice, ...unfrozen })
}

async function withDisks(session: Session, name: string) {
  const shown = await session.get('vm.show', { name })
  const why = limitOf(shown.spec, 'recovery point')
  return why === undefined ? shown : usage(`${name}: ${why}`)
}

/**
 * Sets the VM's backup rule for a repository, or removes it if `terms` is absent. A VM has one rule for each
 * repository.
 */
async function setRule(
  session: Session,
  to: string,
  terms?: Omit<BackupRule, 'to' | 'via'>,
): Promise<number> {
  const name = session.word('vm')
  const shown = await withDisks(session, name)
  const { vm } = shown
  // The rule is checked by a dry run first, so that a refused rule does not leave a new repository behind.
  const changes = terms && specChangesFor(shown, { addBackup: { to, via: vm.host, ...terms } })
  if (changes) await session.get('vm.set', { name, changes, dryRun: true })
  const planned = terms ? { addBackup: { to, via: vm.hostId, ...terms } } : { removeBackup: to }
  if (!(await confirmedRule(session, name, shown, planned))) return 1
  const opened = terms && (await openForBackups(session, to, async () => [vm.id]))
  if (terms && !opened) return 1
  const addBackup = terms && opened && { to, via: opened.via, ...terms }
  const { backups = [] } = await session.get('vm.protect', {
    name,
    ...(addBackup ? { addBackup } : { removeBackup: to }),
  })
  if (terms) await setPing(session, { path: to, name: vm.id })
  const rules = backups.map((rule) => ({ vm: vm.name, ...rule }))
  const isEmptyTable = rules.length === 0 && session.isText && !session.output.isBrief
  if (isEmptyTable) session.noteLast(`no more backups of ${name} to ${to} are scheduled`)
  else await session.showItem('backup-rule', rules)
  if (terms) session.note(`if ${vm.name} has no scheduled backup there yet, the first backup starts now`)
  if (terms) session.note(`godwit status says so if one fails; to see them: godwit backup list ${to}`)
  return 0
}

const allIn = ({ backups, volumes = [] }: Answer<'backup.list'>) => [...backups, ...volumes]

async function list(session: Session): Promise<number> {
  const path = placeOf(session, session.word('place'))
  await openRepository(session, path, false)
  return showOrWatch(session, 'backup', async () => {
    const { asOf, value } = await session.ask('backup.list', { path, name: session.words['vm'] })
    return {
      asOf,
      value: allIn(value),
      warnings: value.unreadable.map((name) => `${name} ${whyUnread(value)}`),
    }
  })
}

/** Lists the backups in every repository that the peer knows. One that cannot be read makes the answer partial. */
async function listKnown(session: Session): Promise<number> {
  if (session.has('plain') || (session.text('keyFile') ?? session.text('endpoint')) !== undefined)
    usage('--key-file, --plain and --endpoint are for one repository', 'godwit backup list REPOSITORY')
  let isPartial = false
  const exit = await showOrWatch(session, 'known-backup', async () => {
    const {
      asOf,
      value: { places },
    } = await session.ask('backup.places', {})
    const value: object[] = []
    const warnings: string[] = []
    if (places.length === 0)
      warnings.push(
        'this peer has used no repository yet: name one, or make a backup with godwit vm backup VM --to FOLDER',
      )
    for (const path of places) {
      try {
        const listing = await session.get('backup.list', { path })
        for (const backup of allIn(listing)) value.push({ ...backup, repository: path })
        for (const name of listing.unreadable) warnings.push(`${name} in ${path} ${whyUnread(listing)}`)
      } catch (error) {
        isPartial = true
        warnings.push(`${path} is not listed: ${envelopeOf(error, '').message}`)
      }
    }
    return { asOf, value, warnings }
  })
  return exit === 0 && isPartial ? PARTIAL : exit
}

async function restoreBackups(session: Session): Promise<number> {
  const path = placeOf(session, session.word('place'))
  const isAll = session.has('all')
  if (isAll === (session.words['vm'] !== undefined))
    usage('name either a VM or --all', `godwit backup list ${path}`)
  if (!isAll && session.text('site') !== undefined) usage('--site needs --all; name one VM as site/name')
  if (!isAll) return restoreBackup(session, path)
  const terms = backupTermsOf(session)
  if ((terms.as ?? terms.point) !== undefined) usage('--as and --point are for one VM')
  await openRepository(session, path, false)
  const { volumes = [] } = await session.get('backup.list', { path })
  for (const name of new Set(volumes.map((each) => `${each.site}/${each.name}`))) {
    const how = name.includes(`/${IMAGE_PREFIX}`)
      ? `site restore ${path}`
      : `volume restore ${name} --from ${path}`
    session.note(`${name} is no VM; if it is gone: godwit ${how}`)
  }
  return restoreAll(session, path, terms)
}

/** Returns no question for a prune that only frees space. */
function pruneQuestion(session: Session): string | undefined {
  refuseMisreadKeep(session)
  const keep = session.text('keep')
  const point = session.text('point')
  if (point !== undefined) return `Delete backup ${point}?`
  return keep === undefined ? undefined : `Delete the backups that ${keep} does not keep?`
}
