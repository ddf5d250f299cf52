/** Names and opens the backup repository of a command. */
import { resolve } from 'node:path'
import { looksRemote, remotePathRefusal } from '../../base/remote-paths.ts'
import { listed } from '../../base/text.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { ArgumentRow, OptionRow } from '../command.ts'
import { envelopeOf, usage } from '../failures.ts'
import { confirmed } from '../input/confirmation.ts'
import { readText } from '../input/text-input.ts'
import type { Session } from '../session.ts'

export const WHERE = 'a folder on the host of the peer, or s3://bucket/path'
export const PLACE: ArgumentRow = { name: 'place', summary: WHERE, file: 'host' }
export const SAVED_VM: ArgumentRow = { name: 'vm', summary: 'name, site/name or id that the VM had' }

/** The options for accessing a backup repository. The peer remembers them for later commands. */
export const ACCESS: readonly OptionRow[] = [
  {
    flags: '--key-file <file>',
    summary: "file with the owner's key, or with the repository's; needed once on each peer",
    file: 'read',
  },
  { flags: '--plain', summary: 'the backups are not encrypted' },
  { flags: '--endpoint <url>', summary: 'server of the bucket, unless it is at AWS (AWS_ENDPOINT_URL)' },
]

/** The further options of the commands that write backups. */
export const WRITING: readonly OptionRow[] = [
  { flags: '--new', summary: 'start new backups where earlier ones are gone, or no disk is mounted' },
  {
    flags: '--share-login',
    summary: "give the bucket's credentials to the other hosts of this site, so that they can take over",
  },
  { flags: '--no-share-login', summary: 'give them to no further host' },
]

/** Returns the absolute path or the URL of a backup repository, and refuses the name of a folder on another machine. */
export function placeOf(session: Session, typed: string): string {
  // An empty argument is refused, because an unset shell variable would otherwise select the current folder.
  if (typed.trim() === '') usage("the repository's name is empty: name a folder, or s3://bucket/path")
  if (/^s3:\/\//i.test(typed)) return typed.replace(/^s3/i, 's3').replace(/\/+$/, '')
  const folder = resolve(session.io.cwd, typed)
  if (!looksRemote(typed)) return folder
  const { next, why } = remotePathRefusal(typed, folder)
  return usage(why, `use s3://bucket/path, or ${next}`)
}

/** Says why a listing lacks its unreadable records. */
export const whyUnread = ({ isReplaced }: Answer<'backup.list'>): string =>
  isReplaced ? 'cannot be read with this key' : 'is damaged'

/** Sends the peer the key and the credentials for a repository, and opens it. Where a new key is, is printed even with --quiet. */
export async function openRepository(
  session: Session,
  path: string,
  writes: boolean,
): Promise<Answer<'backup.open'>> {
  const { io } = session
  const variable = (...names: string[]): string | undefined =>
    names.map((name) => io.env[name]?.trim()).find(Boolean)
  const file = session.text('keyFile')
  const isBucket = path.startsWith('s3://')
  const owner = await ownerKeyOf(session)
  if (file !== undefined && owner === undefined && session.has('plain')) usage('--plain takes no key')
  if (!isBucket && session.text('endpoint') !== undefined)
    usage('--endpoint is for a repository such as s3://bucket/path')
  const sharesLogin = session.values['shareLogin'] as boolean | undefined
  if (!isBucket && sharesLogin) usage('--share-login is for a repository such as s3://bucket/path')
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
  const access = { path, login: isBucket ? login : undefined }
  const opening = {
    ...access,
    key: owner === undefined ? file && readText(io, file) : await keyForOwner(session, access, owner),
    plain: session.has('plain'),
    isNew: session.has('new'),
    sharesLogin,
    writes,
  }
  const ifSlow = `${path} has not answered yet`
  const open = async () => (await session.ask('backup.open', opening, session.timeoutMs, ifSlow)).value
  const opened = await open()
  if (opened.isReplaced)
    session.warn([
      `the key of ${path} was replaced, and this peer's key opens only earlier backups: give the owner's key to --key-file`,
    ])
  const needsOwner = writes && opened.key !== '' && opened.isSealed !== true
  const { isSealed, key } = needsOwner && (await nameFirstOwner(session)) ? await open() : opened
  // A person gets only one key to keep. A script may read the repository's key from this output.
  if (opened.isFresh && isSealed && io.stderrTty)
    session.note(`The backups in ${path} are encrypted, and the owner's key opens them.`)
  else if (opened.isFresh) {
    io.keepPrivate?.('err')
    io.err(
      `The backups in ${path} are encrypted with this key:\n\n  ${key}\n\n${isSealed ? "The owner's key opens them too, and also their secrets, so keep that key rather than this one." : 'Keep it outside the mesh and apart from the backups. Without it they cannot be restored.'}\n`,
    )
  }
  return opened
}

/**
 * Opens a repository for backups of VMs, and asks first if their secrets would be stored unencrypted. Returns undefined if
 * the operator declines. The answer holds for later VMs too, and the writer refuses those without it.
 * @param vms Returns the names or ids of the VMs.
 */
export async function openForBackups(
  session: Session,
  path: string,
  vms: () => Promise<readonly string[]>,
): Promise<Answer<'backup.open'> | undefined> {
  const isPlain = session.has('plain')
  // The question comes before a plain repository is created, so that a refusal leaves none behind.
  const known = isPlain
    ? await session.get('backup.open', { path }).catch(() => undefined)
    : await openRepository(session, path, true)
  const exposed = (known ? known.refusesSecrets : isPlain) ? await withSecrets(session, await vms()) : []
  const what = `the secrets of ${listed(exposed)} to ${path} without encryption`
  const question = `Write ${what}? Whoever reads the backups then has them, and those of later VMs.`
  if (exposed.length > 0 && !(await confirmed(session, `this command writes ${what}, so it`, question)))
    return undefined
  const opened = known && !isPlain ? known : await openRepository(session, path, true)
  if (opened.refusesSecrets && (exposed.length > 0 || (isPlain && session.has('yes'))))
    await session.get('backup.open', { path, writes: true, allowsSecrets: true })
  return opened
}

/** Returns the names of the VMs that have secrets. A VM whose user data this peer may not read is left to the writer's check. */
async function withSecrets(session: Session, vms: readonly string[]): Promise<string[]> {
  const { hasSecrets } = await import('../../vm/user-data/has-secrets.ts')
  const names: string[] = []
  for (const name of vms) {
    const shown = await session.get('vm.show', { name }).catch(() => undefined)
    const stored =
      shown?.spec.cloudInit && (await session.get('vm.user-data', { name }).catch(() => undefined))
    if (stored && hasSecrets(shown.spec, stored.userData)) names.push(shown.vm.name)
  }
  return names
}

/** Returns the private key if --key-file has an owner's key, and not a repository's. */
export async function ownerKeyOf(session: Session): Promise<Buffer | undefined> {
  const file = session.text('keyFile')
  return file === undefined
    ? undefined
    : (await import('../../vm/user-data/owner-key.ts')).ownerKeyIn(readText(session.io, file))
}

/** Opens the repository's key that is sealed for the owner. Returns undefined if there is none, as in a plain repository. */
async function keyForOwner(session: Session, access: object, secret: Buffer): Promise<string | undefined> {
  const { fingerprintOf, openAsOwner, publicHalfOf } = await import('../../vm/user-data/owner-key.ts')
  const owner = fingerprintOf(publicHalfOf(secret))
  const { sealed } = await session.get('backup.sealed-key', { ...access, owner })
  return sealed && openAsOwner(sealed, secret)?.['key']
}

/**
 * Makes the owner's key of a site that has none, and returns whether it did. The backup goes on without one, because the
 * site may lack the feature level or a majority.
 */
async function nameFirstOwner(session: Session): Promise<boolean> {
  const isMissing = await session.get('owner-key.show').then(
    () => false,
    (error: unknown) => envelopeOf(error, '').code === 'NOT_FOUND',
  )
  if (!isMissing) return false
  try {
    const { file } = await (await import('../credentials/owner-key-files.ts')).createOwnerKey(session, true)
    session.io.err(
      `The owner's key is in ${file}.\nStore a copy away from your hosts and your backups, and then: godwit owner-key confirm COPY\n`,
    )
    return true
  } catch (error) {
    session.warn([`this site has got no owner's key: ${envelopeOf(error, '').message}`])
    return false
  }
}
