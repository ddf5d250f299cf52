/** `vm create --image debian:13`: downloads the image if the site lacks it, and gives the VM what a cloud image needs to be of use. */
import { randomInt } from 'node:crypto'
import { clean } from '../../base/text.ts'
import { shellWords } from '../../endpoints/status/page/markup.ts'
import { CATALOG_NAME } from '../commands/arguments.ts'
import { JOB_TIMEOUT, START_MS } from '../commands/job.ts'
import { usage } from '../failures.ts'
import { durationOf, type Session } from '../session.ts'
import { exitOf, follow } from '../waits/job.ts'
import { ANSWER_MS } from '../waits/wait.ts'
import { findListed, type Listed, readCatalog } from './catalog.ts'
import { archOf, download } from './download.ts'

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

export async function createFromCatalog(
  session: Session,
  typed: object,
  create: (spec: object) => Promise<number>,
): Promise<number> {
  const given = typed as Spec
  const [boot, ...others] = given.disks
  if (others.some(({ image = '' }) => CATALOG_NAME.test(image)))
    usage('an image of the catalog is for the first disk: give it as the first --image')
  const listed = findListed(readCatalog(session.io), boot?.image ?? '', await archOf(session))
  const password = given['cloudInit'] === undefined ? newPassword() : undefined
  const withDisk = (disk: object): object => ({
    ...withDefaults(given, listed, password),
    disks: [{ ...boot, size: boot?.size ?? `${DISK_MIB}MiB`, ...disk }, ...others],
  })
  const present = async () => (await session.get('image.list')).find(({ name }) => name === listed.image)
  const blank = withDisk({ image: undefined })
  // A dry run comes first, so that an invalid VM is refused before the download.
  const place = { host: session.text('host'), site: session.text('site') }
  if (!session.has('dryRun'))
    await session.get('vm.create', { spec: blank, ...place, dryRun: true }, ANSWER_MS)
  if ((await present()) === undefined) {
    if (session.has('dryRun')) {
      session.note(`${listed.name} would be downloaded from ${listed.url}`)
      return create(blank)
    }
    const exit = await download(session, listed, (source) => importAs(session, listed.image, source))
    if (exit !== 0) {
      session.note(`${given.name} was not created: repeat the command.`)
      return exit
    }
  }
  const imageMiB = Math.ceil(((await present())?.bytes ?? 0) / 1024 ** 2)
  const size = boot?.size ?? `${Math.max(DISK_MIB, imageMiB)}MiB`
  if (session.has('dryRun')) return create(withDisk({ image: listed.image, size }))
  const advice = howToLogIn(session, given.name, listed.user, password)
  let exit = 1
  try {
    exit = await create(withDisk({ image: listed.image, size }))
    return exit
  } finally {
    // The password is printed even after a failure, because no command shows it later, and a VM that failed to start in
    // time still exists.
    if (exit === 0 && !session.has('quiet')) session.note(advice)
    else if (password !== undefined && session.list('sshKey').length === 0)
      session.io.err(`${exit === 0 ? '' : 'if it was created, '}${clean(advice)}\n`)
  }
}

const withDefaults = (spec: Spec, listed: Listed, password: string | undefined): object => ({
  ...spec,
  ...(listed.arch !== 'x86-64' && { arch: listed.arch }),
  memory: spec['memory'] ?? MEMORY,
  firmware: spec['firmware'] ?? listed.firmware,
  cpuModel: spec['cpuModel'] ?? listed.cpuModel,
  nics: spec.nics.length > 0 ? spec.nics : [{ kind: 'user' }],
  ...(password !== undefined && {
    cloudInit: {
      userData: `#cloud-config\npassword: "${password}"\nchpasswd: { expire: false }\nssh_pwauth: false\n`,
    },
  }),
})

const newPassword = (): string =>
  Array.from({ length: 12 }, () => LETTERS[randomInt(LETTERS.length)]).join('')

async function importAs(session: Session, name: string, source: object): Promise<number> {
  const { job } = await session.get('image.import', { name, ...source }, START_MS)
  const timeoutMs = session.timeoutOr(durationOf('--timeout', JOB_TIMEOUT))
  return exitOf(await follow(session, job, { timeoutMs, begun: { kind: 'image-import' } }))
}

function howToLogIn(session: Session, vm: string, user: string, password: string | undefined): string {
  const line = (...words: string[]): string => shellWords(['godwit', 'vm', ...words])
  if (session.list('sshKey').length > 0) return `once it has booted: ${line('ssh', `${user}@${vm}`)}`
  if (password === undefined) return `its default user is ${user}; to log in: ${line('console', vm)}`
  return `log in as ${user} with the password ${password}: ${line('console', vm)}`
}
