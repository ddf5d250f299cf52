/**
 * The host's end of `vm cp`: the host's tar works on the container's files, so the image needs none.
 *
 * Invariant: tar has the rights of the container's root, and sees only /usr of the host. So a link that the container
 * creates meanwhile cannot lead to other files of the host.
 */
import { once } from 'node:events'
import { readFile, statfs } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { Duplex } from 'node:stream'
import { GodwitError } from '../../../protocols/errors.ts'
import { resolveInside } from '../../../storage/files/containers/tree.ts'
import { printable } from '../../../storage/images/container-archives.ts'
import type { FileCopy } from '../guest-port.ts'
import { enter } from './access.ts'
import type { Container } from './container.ts'

/**
 * A file copy by `vm cp` fails after this long without data in either direction, because a stopped container cannot
 * start during the copy.
 */
const SILENT_MS = 120_000
/** The time that a cancelled `vm cp` gets to delete its partial files before it is killed. */
const CLEAN_UP_MS = 30_000
const TMPFS = 0x01021994
const OVERRIDES = '+dac_override,+fowner'

/**
 * Starts tar on the container's files, and returns its stream. The stream ends only when all data is on disk.
 *
 * @param finish Given for a stopped container. It runs after tar, even after a failure.
 */
export async function copyFiles(
  container: Container,
  order: FileCopy,
  finish?: () => Promise<void>,
): Promise<Duplex> {
  const isOff = finish !== undefined
  const failure = (why: string): GodwitError =>
    new GodwitError({ code: 'USAGE', why: `${order.vm.name}:${order.path}: ${why}` })
  const { root, user } = container.memberNamed(order.sidecar)
  const spaces = [`--user=${container.home}/user`, `--pid=/proc/${container.pid}/ns/pid_for_children`]
  const owner = [`--reuid=${user.uid}`, `--regid=${user.gid}`, '--clear-groups', `--inh-caps=${OVERRIDES}`]
  const asUser = order.entry !== undefined && !order.keepsOwners
  const words = [
    ...spaces,
    '--root=/usr',
    `--wd=${root}`,
    ...(asUser ? ['/bin/setpriv', ...owner, `--ambient-caps=${OVERRIDES}`] : []),
    ...(await commandOf(root, order, { isOff, keepsSetId: !container.hasHostFolder }, failure)),
  ]
  const tar = enter(words, 'pipe')
  let said = ''
  tar.stderr?.on('data', (part: Buffer) => (said = (said + String(part)).slice(0, 2_000)))
  let killing: NodeJS.Timeout | undefined
  let hasEnded = false
  const kill = (signal: NodeJS.Signals): void => {
    if (hasEnded || tar.pid === undefined) return
    try {
      process.kill(-tar.pid, signal)
    } catch {
      // The process group has already ended.
    }
    killing ??= setTimeout(() => kill('SIGKILL'), CLEAN_UP_MS)
  }
  const silence = setTimeout(() => stream.destroy(failure('nothing has moved for two minutes')), SILENT_MS)
  const stream: Duplex = new Duplex({
    read: () => void tar.stdout?.resume(),
    write(part: Buffer, _, written) {
      silence.refresh()
      // A write error is ignored here, because tar's exit reports the cause.
      tar.stdin?.write(part, () => written())
    },
    final(ended) {
      tar.stdin?.end()
      ended()
    },
    destroy(error, destroyed) {
      kill('SIGTERM')
      tar.stdout?.resume()
      destroyed(error)
    },
  })
  tar.stdin?.on('error', () => {})
  tar.stdout?.on('data', (part: Buffer) => {
    silence.refresh()
    if (!stream.push(part)) tar.stdout?.pause()
  })
  const end = async (): Promise<void> => {
    const [status] = (await once(tar, 'close').catch(() => [])) as unknown[]
    hasEnded = true
    clearTimeout(killing)
    clearTimeout(silence)
    try {
      // When packing, tar's status 1 is accepted. It means that a file changed while it was read.
      if (status !== 0 && (status !== 1 || order.entry !== undefined || !said.startsWith('/bin/tar')))
        throw failure(whyIn(said, order, isOff))
      if (order.entry !== undefined) await container.sync()
    } finally {
      await finish?.()
    }
  }
  end().then(
    () => stream.push(null),
    (error: Error) => stream.destroy(error),
  )
  return stream
}

/**
 * Returns the command that packs or unpacks the files. As with `docker cp`, files go into the path if it is an existing
 * folder, and otherwise take its name.
 */
async function commandOf(
  root: string,
  { entry, keepsOwners, path }: FileCopy,
  { isOff, keepsSetId }: Readonly<Record<'isOff' | 'keepsSetId', boolean>>,
  failure: (why: string) => Error,
): Promise<string[]> {
  const found = await resolveInside(root, path)
  if (entry === undefined) {
    if (found.kind === undefined) throw failure('there is no such file or folder')
    const isContent = found.path === '/' || path.endsWith('/.')
    const skipped = found.path === '/' ? ['proc', 'sys', 'dev'].map((name) => `--exclude=./${name}`) : []
    const [from, name] = isContent ? [found.path, '.'] : [dirname(found.path), basename(found.path)]
    return [
      '/bin/tar',
      '--numeric-owner',
      '-c',
      '--anchored',
      ...skipped,
      '-C',
      `.${from}`,
      `--add-file=${name}`,
    ]
  }
  const [folder, name] =
    found.kind === 'folder' ? [found.path, ''] : [dirname(found.path), basename(found.path)]
  if (
    name !== '' &&
    (path.endsWith('/') || entry === '.' || (await resolveInside(root, folder)).kind !== 'folder')
  )
    throw failure('there is no such folder')
  if (isOff && (await statfs(root + (found.kind === undefined ? folder : found.path))).type === TMPFS)
    throw failure('that is in memory, and is empty after the next start: copy it while the container runs')
  const script = await readFile(join(import.meta.dirname, 'unpack.sh'), 'utf8')
  const owners = keepsOwners ? '--same-owner' : '--no-same-owner'
  return [
    '/bin/sh',
    '-c',
    script,
    'unpack',
    folder === '/' ? '.' : `.${folder}`,
    name,
    owners,
    `|${(await mountsOf(root)).join('|')}|`,
    keepsSetId ? '--same-permissions' : '--no-same-permissions',
  ]
}

async function mountsOf(root: string): Promise<string[]> {
  const lines = (await readFile(join(dirname(root), 'mountinfo'), 'utf8')).trim().split('\n')
  const unescaped = (_: string, octal: string): string => String.fromCharCode(Number.parseInt(octal, 8))
  return lines.map((line) => (line.split(' ')[4] ?? '').replaceAll(/\\(\d{3})/g, unescaped))
}

function whyIn(said: string, { vm }: FileCopy, isOff: boolean): string {
  // The shell's getcwd() warning is skipped. It appears because the shell starts in a folder outside its root.
  const first = said.split('\n').find((each) => !each.includes('getcwd()')) ?? ''
  const line = printable(first.trim().replace(/^(\/bin\/)?tar: /, ''), 300)
  if (/No space left|Wrote only/.test(line)) return `its disk is full, and no file was replaced: ${line}`
  if (!line.includes('Read-only')) return line || 'the container has ended meanwhile'
  return isOff
    ? 'that can only be read'
    : `that can only be read. A volume takes files while it is off: godwit vm stop ${vm.name}`
}
