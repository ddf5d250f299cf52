/** `vm backup`, and the commands on the backups in a folder or a bucket. */
import { resolve } from 'node:path'
import { siteIdOfVm } from '../../../protocols/ids.ts'
import type { Answer } from '../../rpc/operations.ts'
import { DEFAULT_BACKUP_KEEP, storedSpan } from '../../vm/protection.ts'
import { specChangesFor } from '../../vm/rule-changes.ts'
import type { BackupRule } from '../../vm/spec-protection.ts'
import type { ArgumentRow, Command, OptionRow } from '../command.ts'
import { keyFileOf } from '../credentials/key-file.ts'
import { agreed, asksOperator, YES_AT_TERMINAL } from '../input/confirmation.ts'
import { unlessOlder, usage } from '../failures.ts'
import { follow } from '../waits/job.ts'
import { restoreAll } from '../restore-all.ts'
import type { Session } from '../session.ts'
import { changeRule } from '../spec-change.ts'
import { readText } from '../input/text-input.ts'
import { showOrWatch } from '../output/watch.ts'
import { VMS } from './arguments.ts'
import { finish, runJob } from './job.ts'
import { checkKeep } from './keep-flag.ts'
import { CHOICE_OPTIONS, choiceOf, DETACH, restore } from './vm-restore.ts'
import { limitOf } from '../../vm/runtime-limits.ts'

/** The most VMs that an error message lists. */
const CHOICES_MAX = 8
const WHERE = 'a folder on the host of the peer, or s3://bucket/path'
const PLACE: ArgumentRow = { name: 'place', summary: WHERE, file: 'host' }
const SAVED_VM: ArgumentRow = { name: 'vm', summary: 'name, site/name or id that the VM had' }
const ANY_VM: ArgumentRow = {
  name: 'vm',
  summary: 'name, site/name or id that a VM had; all without it',
  optional: true,
}
const CHECK: OptionRow = {
  flags: '--check <command>',
  summary: "what a drill runs through the guest's agent; without it the guest only has to keep running",
}

/** The options for accessing a backup repository. The peer remembers them for later commands. */
const ACCESS: readonly OptionRow[] = [
  { flags: '--key-file <file>', summary: 'file with the key; needed once on each peer', file: 'read' },
  { flags: '--plain', summary: 'the backups are not encrypted' },
  { flags: '--endpoint <url>', summary: 'server of the bucket, unless it is at AWS (AWS_ENDPOINT_URL)' },
]

export const BACKUP_COMMANDS: readonly Command[] = [
  {
    name: 'vm backup',
    summary: 'Write a backup of VMs to a folder or a bucket, now or regularly',
    about:
      'Only what the place lacks is written. The first backup prints a key: keep it outside the mesh. ' +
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
      {
        flags: '--no-freeze',
        summary: 'do not ask its agent to freeze its file systems; for all backups: vm set',
      },
      { flags: '--off', summary: 'end the regular backups to this place; those that exist stay' },
      ...ACCESS,
      { flags: '--new', summary: 'start new backups where earlier ones are gone, or no disk is mounted' },
      DETACH,
    ],
    examples: [
      ['vm backup web --to /mnt/usb', 'once'],
      [
        'vm backup web --to s3://acme/godwit --every 1d --at 02:30 --drill 1w',
        'each night, and try it each week',
      ],
    ],
    timeout: '24h',
    run: backUp,
  },
  {
    name: 'backup list',
    summary: 'List the backups in a folder or a bucket',
    arguments: [PLACE, ANY_VM],
    options: ACCESS,
    examples: [['backup list /mnt/usb', 'of all VMs, the oldest first']],
    lists: true,
    timeout: '5m',
    run: list,
  },
  {
    name: 'backup restore',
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
      {
        flags: '--to <site>',
        summary: 'create a VM that is gone at this site instead of its own',
        complete: 'site',
      },
      { flags: '--force', summary: 'create it although a silent site may still run it' },
      { flags: '--no-start', summary: 'leave a new VM off' },
      ...ACCESS,
      YES_AT_TERMINAL,
    ],
    examples: [
      ['backup restore /mnt/usb web --key-file backup.key', 'the newest, also in a new mesh'],
      ['backup restore /mnt/usb --all', 'all VMs that are gone, each at its site'],
    ],
    timeout: '24h',
    run: restoreBackup,
  },
  {
    name: 'backup verify',
    summary: 'Read backups in full, and check them',
    arguments: [PLACE, ANY_VM],
    options: [...ACCESS, DETACH],
    examples: [['backup verify /mnt/usb', 'all of them']],
    timeout: '24h',
    run: (session) => inRepository(session, 'backup.verify', {}),
  },
  {
    name: 'backup prune',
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
      YES_AT_TERMINAL,
      DETACH,
    ],
    examples: [['backup prune /mnt/usb --keep 7d,4w,6mo --dry-run', 'what this rule would delete']],
    timeout: '24h',
    async run(session) {
      const keep = session.text('keep')
      const point = session.text('point')
      const dryRun = session.has('dryRun')
      checkKeep(session)
      const question = `Delete ${point === undefined ? `the backups that ${keep} does not keep` : `backup ${point}`}?`
      if ((keep ?? point) !== undefined && !dryRun && !(await agreed(session, question))) return 1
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
      const { key } = await open(session, path, false)
      if (key === '') usage(`the backups in ${path} are not encrypted`)
      if (session.isText) session.io.out(`${key}\n`)
      else await session.showItem('backup-key', { place: path, key })
      return 0
    },
  },
]

/**
 * Returns the absolute path or the URL of a backup repository. Any URL is passed on, and the peer refuses all schemes
 * but s3://.
 */
function placeOf({ io }: Session, typed: string): string {
  // An empty argument is refused, because an unset shell variable would otherwise select the current folder.
  if (typed.trim() === '') usage('the place of the backups is empty: name a folder, or s3://bucket/path')
  return /^\w+:\/\//.test(typed) ? typed.replace(/^s3/i, 's3').replace(/\/+$/, '') : resolve(io.cwd, typed)
}

/** Sends the peer the key and the credentials for a repository, and opens it. A new key is printed even with --quiet. */
async function open(session: Session, path: string, writes: boolean): Promise<Answer<'backup.open'>> {
  const { io } = session
  const variable = (...names: string[]): string | undefined =>
    names.map((name) => io.env[name]?.trim()).find(Boolean)
  const file = session.text('keyFile')
  const isBucket = path.startsWith('s3://')
  if (file !== undefined && session.has('plain')) usage('--plain takes no key')
  if (!isBucket && session.text('endpoint') !== undefined)
    usage('--endpoint is for a place such as s3://bucket/path')
  if (isBucket && variable('AWS_SESSION_TOKEN') !== undefined)
    usage(
      'AWS_SESSION_TOKEN is set, and a peer cannot renew temporary credentials: use an access key without one',
    )
  const login = {
    endpoint: session.text('endpoint') ?? variable('AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL'),
    region: variable('AWS_REGION', 'AWS_DEFAULT_REGION'),
    accessKeyId: variable('AWS_ACCESS_KEY_ID'),
    secretAccessKey: variable('AWS_SECRET_ACCESS_KEY'),
  }
  const opening = {
    path,
    key: file && readText(io, file),
    login: isBucket ? login : undefined,
    plain: session.has('plain'),
    isNew: session.has('new'),
    writes,
  }
  const ifSlow = `${path} has not answered yet`
  const { value: opened } = await session.ask('backup.open', opening, session.timeoutMs, ifSlow)
  if (opened.isFresh)
    io.err(
      `The backups in ${path} are encrypted with this key:\n\n  ${opened.key}\n\nKeep it outside the mesh and apart from the backups. Without it they cannot be restored.\n`,
    )
  return opened
}

async function inRepository(
  session: Session,
  method: 'backup.drill' | 'backup.prune' | 'backup.verify',
  params: object,
): Promise<number> {
  const path = placeOf(session, session.word('place'))
  await open(session, path, false)
  if (method === 'backup.prune') await checkSiteIsHeeded(session, path)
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
  await open(session, path, true)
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
  const addBackup = terms && { to, via: (await open(session, to, true)).via, ...terms }
  const { backups = [] } = await changeRule(session, name, addBackup ? { addBackup } : { removeBackup: to })
  const rules = backups.map((rule) => ({ vm: vm.name, ...rule }))
  await session.showItem('backup-rule', rules)
  if (terms) session.note(`godwit status says so if one fails; to see them: godwit backup list ${to}`)
  return 0
}

async function list(session: Session): Promise<number> {
  const path = placeOf(session, session.word('place'))
  await open(session, path, false)
  return showOrWatch(session, 'backup', async () => {
    const { asOf, value } = await session.ask('backup.list', { path, name: session.words['vm'] })
    return { asOf, value: value.backups, warnings: value.unreadable.map((name) => `${name} is damaged`) }
  })
}

async function restoreBackup(session: Session): Promise<number> {
  const path = placeOf(session, session.word('place'))
  const terms = {
    ...choiceOf(session),
    as: session.text('as'),
    to: session.text('to'),
    force: session.has('force'),
    start: session.values['start'] !== false,
  }
  const isAll = session.has('all')
  if (isAll === (session.words['vm'] !== undefined))
    usage('name either a VM or --all', `godwit backup list ${path}`)
  if (isAll && (terms.as ?? terms.point) !== undefined) usage('--as and --point are for one VM')
  if (!isAll && session.text('site') !== undefined) usage('--site needs --all; name one VM as site/name')
  if (terms.as !== undefined && terms.to !== undefined)
    usage('--as makes its copy at this site, and takes no --to')
  await open(session, path, false)
  if (isAll) return restoreAll(session, path, terms)
  await checkSiteIsHeeded(session, path)
  const order = { path, name: session.word('vm'), ...terms }
  // This command drives the restore itself if it may have to ask the operator or sign a request, because a job can do
  // neither.
  const needsCommand = asksOperator(session) || keyFileOf(session) !== undefined
  const started = needsCommand ? undefined : await unlessOlder(session.get('backup.recover', order))
  if (started !== undefined) return finishRecovery(session, started.job)
  const { job } = await session.get('backup.restore', order)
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

/**
 * Refuses an ambiguous `site/name` if the peer runs an older release. Such a peer ignores the site, and would restore
 * or prune a namesake of another site.
 */
async function checkSiteIsHeeded(session: Session, path: string): Promise<void> {
  if (session.words['vm']?.includes('/') !== true) return
  const name = session.word('vm')
  const { backups } = await session.get('backup.list', { path })
  if (backups.some(({ site }) => site !== undefined)) return
  const named = backups.filter((each) => name.endsWith(`/${each.name}`))
  const ids = [...new Set(named.map(({ vm }) => vm))]
  const sites = new Map((await session.get('vm.list')).map(({ id, site }) => [id, site]))
  const isElsewhere = (id: string): boolean => sites.has(id) && !name.startsWith(`${sites.get(id)}/`)
  if (!ids.some(isElsewhere) && new Set(ids.map(siteIdOfVm)).size <= 1) return
  const choices = ids.slice(0, CHOICES_MAX).map((id) => `${id} (${sites.get(id) ?? 'site unknown'})`)
  usage(
    `this peer runs an older godwit, which ignores the site in ${name}; name the VM by its id: ${choices.join(', ')}`,
    `godwit backup list ${path} ${name} -o wide`,
  )
}
