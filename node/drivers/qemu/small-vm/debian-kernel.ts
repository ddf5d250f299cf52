/**
 * Makes a kernel and its initrd (kernel-image.ts) of Debian's packages. apt downloads and verifies them from this machine's sources, with
 * lists of its own. Nothing is installed and nothing of them is run, so it needs no root, and works for another architecture.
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

/** By their packages. */
const PROGRAMS = {
  'busybox-static': ['busybox'],
  crun: ['crun'],
  e2fsprogs: ['e2fsck', 'mke2fs', 'resize2fs'],
  'qemu-guest-agent': ['qemu-ga'],
  'util-linux': ['blkid'],
}

/** What init.sh loads together: at each boot, or for a volume with that file system. One that is built in has no file. */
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

/** Printers, modems, and the common serial adapters. The cloud kernel has no USB. */
const USB_MODULES = ['xhci-pci', 'usblp', 'cdc-acm', 'ch341', 'cp210x', 'ftdi_sio', 'pl2303']

/** 60 MB over a link of 512 kbit/s. */
const STEP_MS = 20 * 60_000
/** The largest module has 5 MiB. */
const OUTPUT_BYTES_MAX = 64 * 1024 ** 2

type Files = Map<string, Uint8Array | string>
/** Paths by file name. */
type Unpacked = ReadonlyMap<string, string>

/** @param folder Empty. It gets about 300 MB, or twice that with USB. */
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
    // ldd would run the loader. A program has the names of its libraries as strings.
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
    // The hooks are about the host's own lists.
    ...['Pre-Invoke', 'Post-Invoke', 'Post-Invoke-Success'].map((hook) => `#clear APT::Update::${hook};`),
    `APT::Architecture "${arch}"; APT::Architectures "${arch}"; Acquire::Languages "none";`,
  ]
  await writeFile(join(folder, 'apt.conf'), settings.join('\n'))
  const apt = async (program: string, ...args: string[]): Promise<string> =>
    String(await run(program, ['-c', 'apt.conf', ...args], folder))
  // A source that fails matters only if it has the kernel.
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
  // The others have the names of programs too. The link in lib64 leads to this machine's loader.
  const places = /^\/all(\/usr)?\/(s?bin$|boot$|etc$|lib\/(modules\/|[^/]+-linux-gnu$))/
  return new Map(
    entries
      .filter((entry) => !entry.isDirectory() && places.test(entry.parentPath.slice(folder.length)))
      .map(({ name, parentPath }) => [name, join(parentPath, name)]),
  )
}

/** @returns Their files, each after those that it needs. */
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
