/** The Debian package: the application with a Node of its own, the systemd unit, completion, the manual page and the manual. */
import { createHash } from 'node:crypto'
import {
  chmodSync,
  copyFileSync,
  existsSync,
  globSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { makeApplication } from './application.ts'
import { copyManual, MANUAL_FOLDER } from './manual.ts'
import { manualPage } from './manual-page.ts'
import { platformPackage } from './platform-packages.ts'
import { about, type Arch, PROJECT, run } from './project.ts'

export const DEBIAN_ARCH: Readonly<Record<Arch, string>> = { x64: 'amd64', arm64: 'arm64' }
const TRIPLET: Readonly<Record<Arch, string>> = { x64: 'x86_64-linux-gnu', arm64: 'aarch64-linux-gnu' }

const HOME = 'usr/lib/godwit'
/** The link to the folder of the newest version. debian/versions.sh makes that folder from HOME. */
const CURRENT = 'usr/lib/godwit-versions/current'
const UPDATER = 'godwit-upgrade.service'
const NEEDRESTART = 'etc/needrestart/conf.d/godwit.conf'
const DEBIAN = join(import.meta.dirname, 'debian')
/** The dependencies on every architecture, except programs that every Debian has. GUESTS adds the QEMU that runs guests. */
const DEPENDS = [
  'adduser',
  'debconf (>= 0.5) | debconf-2.0',
  'init-system-helpers',
  'iproute2',
  'libatomic1',
  'libc6 (>= 2.28)',
  'libgcc-s1',
  'libstdc++6 (>= 8)',
  // The peer uses nftables to keep guests behind NAT from the host's loopback.
  'nftables',
  // Proxmox's QEMU conflicts with both of Debian's packages, and has their programs.
  'qemu-utils | pve-qemu-kvm',
]
/**
 * QEMU and UEFI firmware for the host's own architecture. The last alternative for arm64 keeps apt from removing the
 * QEMU of guests that an arm64 host emulates.
 */
const GUESTS: Readonly<Record<Arch, { depends: string; recommends: string; suggests: string }>> = {
  x64: {
    depends: 'qemu-system-x86 (>= 1:7.2) | pve-qemu-kvm (>= 7.2)',
    recommends: 'ovmf',
    suggests: 'qemu-efi-aarch64, qemu-system-arm',
  },
  arm64: {
    depends: 'qemu-system-arm (>= 1:7.2) | pve-qemu-kvm (>= 7.2) | qemu-system-x86 (>= 1:7.2)',
    recommends: 'qemu-efi-aarch64, qemu-system-arm',
    suggests: 'ovmf',
  },
}
/** The programs that compressed images and containers need. */
const RECOMMENDS = [
  'busybox | busybox-static',
  'bzip2',
  'e2fsprogs',
  'erofs-utils',
  'ethtool',
  'lzop',
  'runc',
  'skopeo',
  'slirp4netns',
  'tini',
  'umoci',
  // Debian 12 has virtiofsd in QEMU's common files.
  'virtiofsd | qemu-system-common',
  'xz-utils',
  'zstd',
]

/**
 * Builds the Debian package for an architecture.
 *
 * @param packing Options of dpkg-deb. xz takes two minutes of CPU, and is a fifth smaller than zstd.
 * @returns The path of the package.
 */
export function makeDebianPackage(arch: Arch, into: string, packing: readonly string[]): string {
  const version = debianVersion()
  const root = join(PROJECT, 'dist', `debian-${DEBIAN_ARCH[arch]}`)
  rmSync(root, { recursive: true, force: true })
  fill(root, arch)
  const control = join(root, 'DEBIAN')
  mkdirSync(control)
  writeFileSync(join(control, 'md5sums'), checksums(root))
  writeFileSync(join(control, 'conffiles'), `/${NEEDRESTART}\n`)
  writeFileSync(join(control, 'control'), controlFile(arch, version, kibibytes(root)))
  for (const name of ['preinst', 'postinst', 'prerm', 'postrm', 'templates'])
    copy(join(DEBIAN, name), join(control, name), name === 'templates' ? 0o644 : 0o755)
  // Make the modes independent of the builder's umask.
  run('chmod', ['-R', 'u=rwX,go=rX', root])
  const file = join(into, `godwit_${version}_${DEBIAN_ARCH[arch]}.deb`)
  // Every file gets the commit's time, so that two builds of one commit give the same bytes.
  const env = { ...process.env, SOURCE_DATE_EPOCH: String(sourceSeconds()) }
  run('find', [root, '-exec', 'touch', '--no-dereference', `--date=@${env.SOURCE_DATE_EPOCH}`, '{}', '+'])
  run('dpkg-deb', ['--root-owner-group', ...packing, '--build', root, file], { env })
  rmSync(root, { recursive: true })
  return file
}

function fill(root: string, arch: Arch): void {
  const home = join(root, HOME)
  makeApplication(home, [arch])
  const node = platformPackage(`node-linux-${arch}`)
  copy(join(node, 'bin/node'), join(home, 'bin/node'), 0o755)
  strip(join(home, 'bin/node'), arch)
  copy(join(node, 'LICENSE'), join(home, 'bin/LICENSE'), 0o644)

  const command = join(home, 'node/godwit.js')
  writeFileSync(command, readFileSync(command, 'utf8').replace(/^#!.*/, `#!/${CURRENT}/bin/node --`))
  chmodSync(command, 0o755)
  link(`/${CURRENT}/node/godwit.js`, join(root, 'usr/bin/godwit'))
  copy(join(DEBIAN, 'versions.sh'), join(home, 'versions.sh'), 0o755)
  // The launcher caches compiled code in this folder.
  mkdirSync(join(root, 'var/cache/godwit'), { recursive: true })
  link('/var/cache/godwit', join(home, 'node_modules/.cache'))

  const unit = 'usr/lib/systemd/system/godwit.service'
  copy(join(PROJECT, 'node/godwit.service'), join(root, unit), 0o644)
  for (const name of ['storage.conf', 'versions.conf'])
    copy(join(DEBIAN, name), join(root, `${unit}.d`, name), 0o644)
  for (const name of ['godwit-storage.service', UPDATER])
    copy(join(DEBIAN, name), join(root, dirname(unit), name), 0o644)
  link(`../${UPDATER}`, join(root, dirname(unit), 'multi-user.target.wants', UPDATER))
  const completion = join(PROJECT, 'node/cli/completion')
  for (const [shell, path] of [
    ['bash', 'usr/share/bash-completion/completions/godwit'],
    ['zsh', 'usr/share/zsh/vendor-completions/_godwit'],
    ['fish', 'usr/share/fish/vendor_completions.d/godwit.fish'],
  ] as const)
    copy(join(completion, `godwit.${shell}`), join(root, path), 0o644)
  for (const name of ['incus', 'pct', 'podman', 'qm'])
    copy(join(PROJECT, 'docs/examples/runtimes', name), join(root, 'usr/share/godwit/runtimes', name), 0o755)
  for (const name of ['smart', 'ups'])
    copy(join(PROJECT, 'docs/examples/checks', name), join(root, 'usr/share/godwit/checks', name), 0o755)
  copy(join(DEBIAN, 'needrestart.conf'), join(root, NEEDRESTART), 0o644)
  copy(join(PROJECT, 'docs/examples/os/apt'), join(root, 'usr/share/godwit/os/apt'), 0o755)
  for (const [name, mode] of [
    ['inventory', 0o755],
    ['library/godwit_vm.py', 0o644],
  ] as const)
    copy(join(PROJECT, 'docs/examples/ansible', name), join(root, 'usr/share/godwit/ansible', name), mode)
  write(join(root, 'usr/share/man/man1/godwit.1.gz'), gzipSync(manualPage(), { level: 9 }))
  copyManual(root)
  write(join(root, MANUAL_FOLDER, 'copyright'), COPYRIGHT)
}

const COPYRIGHT = `Godwit is licensed under the Apache License, version 2.0: /usr/share/common-licenses/Apache-2.0

It contains Node.js, whose licence, and those of the libraries in it, are in /${HOME}/bin/LICENSE,
and npm packages: /${HOME}/THIRD-PARTY-LICENSES lists them with their licences.
`

/** Strips the debug symbols, which take 17 MiB. Without a suitable tool it only warns, because the package still works. */
function strip(file: string, arch: Arch): void {
  const own = process.arch === arch ? ['strip'] : []
  for (const tool of [`${TRIPLET[arch]}-strip`, 'llvm-strip', ...own]) {
    try {
      return void run(tool, ['--strip-all', file])
    } catch {
      // The tool is not installed, or is for another architecture, so try the next.
    }
  }
  process.stderr.write(`package: no strip for ${arch}, so the package is 17 MiB larger (apt install llvm)\n`)
}

/**
 * Returns the package's version. Later commits have higher versions, and a release is higher than the commits before
 * it.
 */
function debianVersion(): string {
  const { version } = about()
  if (!isCheckout() || git('tag', '--points-at', 'HEAD', `v${version}`) !== '') return version
  const time = new Date(sourceSeconds() * 1_000).toISOString().slice(0, 19).replaceAll(/\D/g, '')
  return `${version}~git${time}.${git('rev-parse', 'HEAD').slice(0, 8)}`
}

const isCheckout = (): boolean => existsSync(join(PROJECT, '.git'))
const git = (...args: string[]): string => run('git', args).trim()

/** Returns the time of the commit. In a source archive, every file has that time. */
function sourceSeconds(): number {
  const given = process.env['SOURCE_DATE_EPOCH'] || (isCheckout() && git('log', '-1', '--format=%ct'))
  return Math.floor(given ? Number(given) : lstatSync(join(PROJECT, 'package.json')).mtimeMs / 1_000)
}

function controlFile(arch: Arch, version: string, installedKiB: number): string {
  return `Package: godwit
Version: ${version}
Architecture: ${DEBIAN_ARCH[arch]}
Maintainer: Godwit <godwit@localhost>
Installed-Size: ${installedKiB}
Depends: ${DEPENDS.join(', ')}, ${GUESTS[arch].depends}
Recommends: ${RECOMMENDS.join(', ')}, ${GUESTS[arch].recommends}
Suggests: dnsmasq-base, guestfish, jq, kmod, passt, squashfs-tools-ng, swtpm, wireguard-go, wireguard-tools, ${GUESTS[arch].suggests}
Section: admin
Priority: optional
Description: ${about().description}
 Every host runs the same peer. A site runs its VMs when it is cut off, a VM never runs twice, and a move
 sends only data that the destination lacks.
`
}

const filesOf = (root: string): string[] =>
  globSync('**/*', { cwd: root })
    .filter((file) => lstatSync(join(root, file)).isFile())
    .sort()

const checksums = (root: string): string =>
  filesOf(root)
    .map(
      (file) =>
        `${createHash('md5')
          .update(readFileSync(join(root, file)))
          .digest('hex')}  ${file}\n`,
    )
    .join('')

/** Returns the installed size as dpkg-gencontrol counts it. The result of `du` would depend on the file system. */
const kibibytes = (root: string): number =>
  filesOf(root).reduce((sum, file) => sum + Math.ceil(lstatSync(join(root, file)).size / 1024), 0)

function copy(from: string, to: string, mode: number): void {
  mkdirSync(dirname(to), { recursive: true })
  copyFileSync(from, to)
  chmodSync(to, mode)
}

function write(path: string, content: string | Uint8Array): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, content)
}

function link(target: string, path: string): void {
  mkdirSync(dirname(path), { recursive: true })
  symlinkSync(target, path)
}
