/**
 * Builds a kernel and its initrd (kernel-image.ts) from Debian's packages. apt downloads and verifies them from this
 * machine's sources, using private package lists. No package is installed or run, so the build needs no root, and works
 * for another architecture.
 */
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import { runToEnd } from '../../../../storage/files/workers/subprocess.ts'
import { cpioOf } from './cpio.ts'
import type { Kernel } from './kernel-image.ts'

const PLATFORMS = {
  'x86-64': { debian: 'amd64', loader: 'lib64/ld-linux-x86-64.so.2' },
  arm64: { debian: 'arm64', loader: 'lib/ld-linux-aarch64.so.1' },
}

/** The programs that go into the initrd, by Debian package. */
const PROGRAMS = {
  'busybox-static': ['busybox'],
  crun: ['crun'],
  e2fsprogs: ['e2fsck', 'mke2fs', 'resize2fs'],
  'qemu-guest-agent': ['qemu-ga'],
  'util-linux': ['blkid'],
}

/**
 * The groups of kernel modules that init.sh loads, at each boot or for a volume with the named file system. A built-in
 * module has no file and is skipped.
 */
const MODULES = {
  boot: [
    'crc32c_generic',
    'ext4',
    'virtio_pci',
    'virtio_blk',
    'virtio_net',
    'virtio_console',
    'virtio_balloon',
    'virtio-rng',
    'erofs',
    'overlay',
  ],
  xfs: ['xfs'],
  btrfs: ['btrfs'],
  vfat: ['vfat', 'nls_cp437', 'nls_ascii', 'nls_utf8'],
}

/** The USB modules for printers, modems and common serial adapters. Debian's cloud kernel has no USB support. */
const USB_MODULES = ['xhci-pci', 'usblp', 'cdc-acm', 'ch341', 'cp210x', 'ftdi_sio', 'pl2303']

/** The timeout for each program that the kernel build runs, which is enough to download 60 MB at 512 kbit/s. */
const STEP_MS = 20 * 60_000
/** The limit on a program's output, which must hold a decompressed kernel module. The largest module has 5 MiB. */
const OUTPUT_BYTES_MAX = 64 * 1024 ** 2

type Files = Map<string, Uint8Array | string>
/** The paths of the unpacked files, by file name. */
type Unpacked = ReadonlyMap<string, string>

/**
 * Downloads Debian's packages and builds the kernel and initrd from them.
 * @param folder An empty working folder. It receives about 300 MB, or twice that with USB.
 */
export async function debianKernel(
  arch: keyof typeof PLATFORMS,
  folder: string,
  hasUsb = false,
): Promise<Kernel & { readonly release: string }> {
  const { debian, loader } = PLATFORMS[arch]
  await download(debian, folder, `linux-image-${hasUsb ? '' : 'cloud-'}${debian}`)
  const unpacked = await unpack(folder)
  const read = (name: string): Promise<Buffer> =>
    readFile(unpacked.get(name) ?? refuse(`Debian's packages have no ${name}`))
  const files: Files = new Map([
    [loader, await read(basename(loader))],
    ['etc/mke2fs.conf', await read('mke2fs.conf')],
  ])
  const add = async (place: string, name: string): Promise<void> => {
    const content = await read(name)
    files.set(`${place}/${name}`, content)
    // The needed libraries are found among the strings of the binary, because ldd would run the loader.
    for (const library of content.toString('latin1').match(/(?<=\0)lib[\w.+-]+\.so\.\d+(?=\0)/g) ?? [])
      if (unpacked.has(library) && !files.has(`lib/${library}`)) await add('lib', library)
  }
  for (const name of Object.values(PROGRAMS).flat()) await add('bin', name)
  for (const [group, names] of Object.entries({ ...MODULES, ...(hasUsb && { usb: USB_MODULES }) }))
    files.set(`modules/${group}`, [...new Set(await addModules(names, unpacked, files))].join('\n'))
  const kernel = unpacked.keys().find((name) => name.startsWith('vmlinuz-')) ?? 'vmlinuz'
  return { arch, release: kernel.replace('vmlinuz-', ''), initrd: cpioOf(files), kernel: await read(kernel) }
}

async function download(arch: string, folder: string, newest: string): Promise<void> {
  await mkdir(join(folder, 'lists/partial'), { recursive: true })
  await writeFile(join(folder, 'status'), '')
  const settings = [
    `Dir::State "${folder}"; Dir::State::status "${folder}/status";`,
    `Dir::Cache "${folder}"; Dir::Cache::pkgcache "cache";`,
    // The host's apt hooks are cleared, because they are meant for the host's own package lists.
    ...['Pre-Invoke', 'Post-Invoke', 'Post-Invoke-Success'].map((hook) => `#clear APT::Update::${hook};`),
    `APT::Architecture "${arch}"; APT::Architectures "${arch}"; Acquire::Languages "none";`,
  ]
  await writeFile(join(folder, 'apt.conf'), settings.join('\n'))
  const apt = async (program: string, ...args: string[]): Promise<string> =>
    String(await run(program, ['-c', 'apt.conf', ...args], folder))
  // A failed update is reported only if the kernel cannot be found, since the failing source may be unrelated.
  const fault = await apt('apt-get', 'update', '--error-on=any').then(
    () => '',
    (error: Error) => ` (${error.message})`,
  )
  const [kernel] =
    /(?<=Depends: )linux-image-\S+/.exec(await apt('apt-cache', 'depends', newest).catch(() => '')) ??
    refuse(
      `apt finds no ${newest} on this machine${fault}`,
      "type the command on a machine that reaches Debian's packages, or export the image there and import it here",
    )
  const packages = Object.keys(PROGRAMS)
  const needed = await apt('apt-get', 'install', '--simulate', '--no-install-recommends', ...packages)
  await apt('apt-get', 'download', kernel, ...packages, ...(needed.match(/(?<=^Inst )z?lib\S+/gm) ?? []))
}

async function unpack(folder: string): Promise<Unpacked> {
  for (const name of await readdir(folder))
    if (name.endsWith('.deb')) await run('dpkg-deb', ['--extract', name, 'all'], folder)
  const entries = await readdir(join(folder, 'all'), { recursive: true, withFileTypes: true })
  // Only these folders are searched. Files elsewhere share the names of programs, and the link in lib64 leads to this
  // machine's loader.
  const places = /^\/all(\/usr)?\/(s?bin$|boot$|etc$|lib\/(modules\/|[^/]+-linux-gnu$))/
  return new Map(
    entries
      .filter((entry) => !entry.isDirectory() && places.test(entry.parentPath.slice(folder.length)))
      .map(({ name, parentPath }) => [name, join(parentPath, name)]),
  )
}

/** Adds kernel modules and their dependencies to `files`. Returns the file names in load order. */
async function addModules(names: readonly string[], unpacked: Unpacked, files: Files): Promise<string[]> {
  const order: string[] = []
  for (const name of names) {
    const path = unpacked.get(`${name}.ko`) ?? unpacked.get(`${name}.ko.xz`)
    if (path === undefined) continue
    const content = path.endsWith('.xz') ? await run('xz', ['-dc', path]) : await readFile(path)
    files.set(`modules/${name}.ko`, content)
    const needs = /\0depends=([^\0]+)/.exec(content.toString('latin1'))?.[1]?.split(',') ?? []
    order.push(...(await addModules(needs, unpacked, files)), `${name}.ko`)
  }
  return order
}

async function run(program: string, args: readonly string[], cwd = '/'): Promise<Buffer> {
  const terms = { cwd, timeoutMs: STEP_MS, outputBytesMax: OUTPUT_BYTES_MAX }
  const { startError, status, stderr, stdout } = await runToEnd([program, ...args], terms)
  if (status === 0) return stdout
  const message = stderr.split('\n').find((line) => /^(?![WN]: )./.test(line)) ?? 'it did not finish'
  const why = startError?.code === 'ENOENT' ? 'it is not installed' : message.slice(0, 300)
  throw new GodwitError({ code: 'IO', path: program, why })
}

function refuse(why: string, next?: string): never {
  throw new GodwitError({ code: 'USAGE', why, ...(next !== undefined && { next }) })
}
