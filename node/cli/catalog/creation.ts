/**
 * `vm create` with an image of the catalog, under its name there or any other: downloads the image if the site lacks
 * it, and gives the VM what a cloud image needs to be of use.
 */
import { randomInt } from 'node:crypto'
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import { clean } from '../../base/text.ts'
import { CATALOG_NAME } from '../commands/arguments.ts'
import { runImport } from '../commands/job.ts'
import { unless, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { exitOf } from '../waits/job.ts'
import { ANSWER_MS } from '../waits/wait.ts'
import type { CloudImage } from '../../rpc/views.ts'
import { defaultUserData } from '../../vm/user-data/cloud-defaults.ts'
import { typedKeys, withKeys } from '../commands/vms/ssh-key-flag.ts'
import { ownKeys } from '../guest/own-key.ts'

type Disk = { readonly image?: string; readonly size?: string | undefined }
/** A VM's spec, as it is built from the flags of `vm create`. */
type Spec = Readonly<Record<string, unknown>> & {
  readonly name: string
  readonly disks: readonly Disk[]
  readonly nics: readonly object[]
}

/**
 * The default size of the boot disk. A cloud image has almost no free space, and grows to fill its disk. The disk takes
 * host space only as it is written.
 */
const DISK_MIB = 10 * 1024
/** The default memory of a VM from the catalog. dnf needs more than the usual default of 512 MiB. */
const MEMORY = '1GiB'
/**
 * The alphabet of generated passwords, without characters that look alike or that differ between keyboard layouts.
 * Twelve characters give 57 bits.
 */
const LETTERS = 'abcdefghjkmnpqrstuvwx3456789'

type Create = (spec: object) => Promise<number>
/** The image of the boot disk, under the name that the spec gets. */
type Boot = { readonly name: string; readonly bytes: number; readonly cloud: CloudImage }

/** Creates the VM if its first image comes from the catalog, and returns the exit status. Otherwise it does nothing. */
export async function createFromCatalog(
  session: Session,
  typed: object,
  create: Create,
): Promise<number | undefined> {
  const given = typed as Spec
  const [name, ...others] = session.list('image')
  if (others.some((image) => CATALOG_NAME.test(image)))
    usage('an image of the catalog is for the first disk: give it as the first --image')
  if (name === undefined) return undefined
  const boot = await (CATALOG_NAME.test(name)
    ? obtainListed(session, given, name, create)
    : findImported(session, name))
  if (typeof boot !== 'object') return boot
  const { user } = boot.cloud
  const hasUserData = (session.text('userData') ?? session.text('rawUserData')) !== undefined
  const password = hasUserData || session.list('sshKey').length > 0 ? undefined : newPassword()
  const keys = await (password === undefined || session.has('dryRun') ? typedKeys : ownKeys)(session)
  const login =
    !hasUserData &&
    (await withKeys(session, { cloudInit: { userData: defaultUserData(user, password) } }, keys))
  const spec = { ...withDefaults(session, given, boot), ...login }
  if (session.has('dryRun')) return create(spec)
  if (password !== undefined) session.io.keepPrivate?.('err')
  const advice = howToLogIn(given.name, user, password, keys.length > 0)
  let exit = 1
  try {
    exit = await create(spec)
    return exit
  } finally {
    // The password is printed even after a failure, because a VM that failed to start in time still exists.
    if (exit === 0 && !session.has('quiet')) for (const line of advice) session.note(line)
    else if (password !== undefined)
      session.io.err(`${exit === 0 ? '' : 'if it was created, '}${clean(advice[0] ?? '')}\n`)
  }
}

/** Returns the site's image for a name such as `debian:13`, after its download if necessary, or an exit status. */
async function obtainListed(
  session: Session,
  given: Spec,
  typed: string,
  create: Create,
): Promise<Boot | number> {
  const { findListed, readCatalog } = await import('./catalog.ts')
  const { archOf, cloudOf, download } = await import('./download.ts')
  const listed = findListed(readCatalog(session.io), typed, await archOf(session))
  const cloud = cloudOf(listed)
  const present = async () => {
    const images = await session.get('image.list')
    const renamed = images.find((each) => each.cloud?.name === cloud.name && each.cloud.arch === cloud.arch)
    return images.find(({ name }) => name === listed.image) ?? renamed
  }
  const blank = withDefaults(session, given, { cloud })
  // A dry run comes first, so that an invalid VM is refused before the download.
  const place = { host: session.text('host'), site: session.text('site') }
  if (!session.has('dryRun'))
    await session.get('vm.create', { spec: blank, ...place, dryRun: true }, ANSWER_MS)
  if ((await present()) === undefined) {
    if (session.has('dryRun')) {
      session.note(`${listed.name} would be downloaded from ${listed.url}`)
      return create(blank)
    }
    const exit = await download(session, listed, (source) =>
      runImport(session, { name: listed.image, ...source }).then(exitOf),
    )
    if (exit !== 0) {
      session.note(`${given.name} was not created: repeat the command.`)
      return exit
    }
  }
  const { bytes = 0, name = listed.image } = (await present()) ?? {}
  return { name, bytes, cloud }
}

/** Returns the image that a name or an id means at the VM's site, if it was imported from the catalog. */
async function findImported(session: Session, name: string): Promise<Boot | undefined> {
  // The request that creates the VM reports these failures, with advice.
  const ignored = [
    'NOT_FOUND',
    'AMBIGUOUS',
    'PEER_UNREACHABLE',
    'UNSUPPORTED',
    'SITE_LIMITED',
    'ROLE_NEEDED',
    'USAGE',
  ] as const
  const search = (typed: string) => unless(ignored, session.get('image.search', { name: typed }, ANSWER_MS))
  const host = session.text('host')
  const site =
    session.text('site') ?? (host && (await unless(ignored, session.get('peer.show', { name: host })))?.site)
  const atSite = site && site !== 'auto' && !name.includes('/') && (await search(`${site}/${name}`))
  const found = atSite || (await search(name))
  return found?.cloud && { name, bytes: found.bytes, cloud: found.cloud }
}

function withDefaults(
  session: Session,
  spec: Spec,
  { bytes = 0, cloud, name }: Partial<Boot> & Pick<Boot, 'cloud'>,
): object {
  const [first, ...others] = spec.disks
  const size = first?.size ?? `${Math.max(DISK_MIB, Math.ceil(bytes / 1024 ** 2))}MiB`
  return {
    ...spec,
    ...(cloud.arch !== 'x86-64' && { arch: cloud.arch }),
    memory: spec['memory'] ?? MEMORY,
    firmware: spec['firmware'] ?? cloud.firmware,
    cpuModel: spec['cpuModel'] ?? cloud.cpuModel,
    nics: spec.nics.length + session.list('nic').length > 0 ? spec.nics : [{ kind: 'user' }],
    disks: [{ ...first, image: name, size }, ...others],
  }
}

const newPassword = (): string =>
  Array.from({ length: 12 }, () => LETTERS[randomInt(LETTERS.length)]).join('')

function howToLogIn(vm: string, user: string, password: string | undefined, hasKey: boolean): string[] {
  const line = (...words: string[]): string => shellLine('godwit', 'vm', ...words)
  const ssh = hasKey ? [`log in by SSH: ${line('ssh', `${user}@${vm}`)}`] : []
  if (password !== undefined)
    return [`log in as ${user} with the password ${password}: ${line('console', vm)}`, ...ssh]
  return hasKey ? ssh : [`its default user is ${user}; to log in: ${line('console', vm)}`]
}
