/**
 * Converts a container into the file of its image (container-settings.ts):
 *
 *   registry ── skopeo ──┬─ layers ── checked ── umoci ──┬─ tree ── mkfs.erofs ── settings
 *   archive ── checked ──┴─ root file system ── tar ─────┘
 *
 * Invariant: the same files and settings give the same bytes, whenever they are converted.
 */
import { appendFile, lstat, lutimes, opendir, stat, truncate, unlink } from 'node:fs/promises'
import {
  type ContainerImage,
  type ContainerSettings,
  encodeSettings,
  SETTINGS_BYTES,
} from '../../images/container-settings.ts'
import { LOGIN_RECORDS } from '../../images/container-archives.ts'
import type { ContainerTerms } from '../../images/container-source.ts'
import { refusal } from '../../images/oci.ts'
import { type Archive, unpackArchive } from './archive.ts'
import { OWN_ARCH } from './layers.ts'
import { pull } from './registry.ts'
import { accountsIn } from './tree.ts'
import { Workspace } from './workspace.ts'

export type ConversionTerms = {
  readonly container?: ContainerTerms | undefined
  readonly signal?: AbortSignal
  /**
   * Reports the bytes downloaded from a registry. Once both numbers are equal, the conversion has begun. For an archive
   * both are 0.
   */
  readonly onPulled?: (doneBytes: number, totalBytes: number) => void
}

type Converted = {
  readonly path: string
  readonly container: ContainerImage
  readonly notes: readonly string[]
  /** Deletes the converted file. */
  readonly close: () => Promise<void>
}

const MIB = 1024 ** 2
/**
 * The options of mkfs.erofs. Each file's data begins at a block boundary, so that the swarm finds the same blocks in
 * another version of the image. Extended attributes are not shared between files, because their table would depend on
 * this host's directory order.
 */
const EROFS = ['--quiet', '-U00000000-0000-0000-0000-000000000001', '-Enoinline_data', `-x${2 ** 31 - 1}`]
/** The build time of the file system. It is the year 2100, because later file times are clamped to the build time. */
const SOURCE_DATE_EPOCH = '4102444800'

/**
 * Converts a container to an image file, and leaves no files behind if it fails.
 * @param source An archive, or `docker://…`
 */
export async function convert(
  scratch: string,
  source: Archive | string,
  { container: terms = {}, onPulled = () => {}, signal }: ConversionTerms,
): Promise<Converted> {
  const work = await Workspace.open(scratch, signal)
  try {
    const { mtimeMs: begunMs } = await stat(work.path())
    if (typeof source !== 'string') onPulled(0, 0)
    const { digest, root, run } = await (typeof source === 'string'
      ? pull(work, source, terms, onPulled)
      : unpackArchive(work, source, terms))
    // The root must not be a symbolic link, which would lead the next steps to the files of this host.
    if (!(await lstat(work.path(root))).isDirectory()) throw refusal('its root is no folder')
    const settings = encoded({ godwitContainer: 1, ...run, ...(await accountsIn(work.path(root))) })
    const changes = new Set<string>()
    await settle(Buffer.from(work.path(root)), { begunMs, changes, signal: work.signal })
    await work.run(['find', root, '-exec', 'perl', '-e', SORT_ATTRIBUTES, '{}', '+'])
    await work.run(['mkfs.erofs', ...EROFS, ...(await blockSize(work)), 'image', root], {
      env: { SOURCE_DATE_EPOCH },
    })
    await work.remove(root)
    const path = work.path('image')
    await truncate(path, Math.ceil(((await stat(path)).size + SETTINGS_BYTES) / MIB) * MIB - SETTINGS_BYTES)
    await appendFile(path, settings)
    const { arch, command, entrypoint, system } = run
    const notes = [
      ...changes,
      ...(arch === (terms.arch ?? OWN_ARCH) ? [] : [`it is for ${arch} only`]),
      ...(command.length + entrypoint.length > 0
        ? []
        : ['it has no command of its own: give its containers one']),
    ]
    return { path, container: { arch, digest, ...(system && { system }) }, notes, close: () => work.close() }
  } catch (error) {
    await work.close()
    throw error
  }
}

/**
 * Encodes a container's settings. If they are too large because of thousands of accounts, only root and the image's own
 * user are kept. Other users can still be named by their numeric ids.
 */
function encoded(settings: ContainerSettings): Buffer {
  const [user, group] = settings.user.split(':')
  const users = settings.users.filter(({ name, uid }) => uid === 0 || name === user || String(uid) === user)
  const groups = settings.groups
    .map((each) => ({
      ...each,
      members: each.members.filter((member) => users.some(({ name }) => name === member)),
    }))
    .filter(({ members, name }) => name === group || members.length > 0)
  const bytes = encodeSettings(settings) ?? encodeSettings({ ...settings, users, groups })
  if (bytes === undefined) throw refusal(`its command and variables have more than ${SETTINGS_BYTES} bytes`)
  return bytes
}

/**
 * Returns the option that sets a block size of 4 KiB, if mkfs.erofs has it. Newer versions default to this host's page
 * size, which a host with smaller pages could not mount. Older versions have no such option.
 */
async function blockSize(work: Workspace): Promise<string[]> {
  const hasOption = await work.run(['mkfs.erofs', '-b4096', '--version']).then(Boolean, () => false)
  return hasOption ? ['-b4096'] : []
}

/** The options of `settle`. `changes` collects notes for the operator. */
type Settling = { readonly begunMs: number; readonly changes: Set<string>; readonly signal: AbortSignal }

/**
 * Normalizes an unpacked tree. Deletes device nodes, which the runtime provides, and truncates oversized login records
 * (LOGIN_RECORDS). Folders that were modified by this conversion get the time 0.
 */
async function settle(folder: Buffer, terms: Settling): Promise<void> {
  const { begunMs, changes, signal } = terms
  signal.throwIfAborted()
  const { mtimeMs } = await lstat(folder)
  // Names are read as latin1 to preserve their bytes, because a name need not be UTF-8.
  for await (const entry of await opendir(folder, { encoding: 'latin1' })) {
    const path = Buffer.concat([folder, Buffer.from(`/${entry.name}`, 'latin1')])
    if (entry.isDirectory()) await settle(path, terms)
    else if (entry.isCharacterDevice() || entry.isBlockDevice()) {
      await unlink(path)
      if (!/\/dev\//.test(String(path))) changes.add('device nodes are left out')
    } else if (entry.isFile() && LOGIN_RECORDS.path.test(String(path)) && (await cut(path)))
      changes.add(`/var/log/${entry.name} has lost the last logins of users with ids above 57,000`)
  }
  // A time in whole seconds comes from the image, even if it falls into this conversion: image builders round to
  // seconds, sometimes upwards.
  const isOwn = mtimeMs >= begunMs && mtimeMs <= Date.now() + 1 && mtimeMs % 1_000 !== 0
  const time = new Date(isOwn ? 0 : mtimeMs)
  await lutimes(folder, time, time)
}

async function cut(path: Buffer): Promise<boolean> {
  const { atime, mtime, size } = await lstat(path)
  if (size <= LOGIN_RECORDS.bytesMax) return false
  await truncate(path, LOGIN_RECORDS.bytesMax)
  await lutimes(path, atime, mtime)
  return true
}

/**
 * A Perl script that rewrites each file's extended attributes in sorted order, and drops those that control overlayfs.
 * umoci sets attributes in a random order, which EROFS would keep. Node has no API for extended attributes.
 */
const SORT_ATTRIBUTES = String.raw`
  my ($set, $get, $list, $remove) = (${OWN_ARCH === 'arm64' ? '6, 9, 12, 15' : '189, 192, 195, 198'});
  my $room = "\0" x 65536;
  sub call { my $result = syscall(shift, @_); $result >= 0 or die "$_[0]: $!\n"; $result }
  for my $file (@ARGV) {
    my ($bytes, %values) = syscall($list, $file, $room, 65536);
    next if $bytes <= 0;
    for my $name (grep { $_ ne 'security.selinux' } split /\0/, substr($room, 0, $bytes)) {
      $values{$name} = substr($room, 0, call($get, $file, $name, $room, 65536));
      call($remove, $file, $name);
    }
    call($set, $file, "$_", $values{$_}, length $values{$_}, 0) for grep { !/^(trusted|user)\.overlay\./ } sort keys %values;
  }`
