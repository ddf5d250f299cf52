/**
 * Prepares a checkout for `npm run demo`, `npm test` and `npm run check`. It installs the packages of package-lock.json
 * with `npm ci`, and any missing QEMU and network tools with apt. It is plain JavaScript for Node 20 without packages,
 * because a fresh clone has nothing else yet. It takes under 100 ms when there is nothing to do.
 *
 * With `--packages` it installs only npm packages, because type checks and simulations run without QEMU. `--long` adds
 * the tools that only drills and benchmarks need, and `--disks` the tools that `npm run faults -- disks` needs.
 * `--nfs` adds the tools for that command's option of the same name, `--models` the model checker Spin, and
 * `--browser` Chromium.
 *
 * It exits with 0, or with 2 and one line on stderr that says what to install.
 */
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { accessSync, constants, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, join, resolve } from 'node:path'

const root = join(import.meta.dirname ?? new URL('.', import.meta.url).pathname, '..')
const lockFile = join(root, 'package-lock.json')
/** The file with the hash of the package-lock.json that node_modules was made from. */
const marker = join(root, 'node_modules', '.godwit-lock')
/** npm's own record of what it put into node_modules. */
const hiddenLock = join(root, 'node_modules', '.package-lock.json')

/** Programs that Godwit, its demo and its tests start, with the Debian packages they come in. */
const TOOLS = [
  [process.arch === 'arm64' ? 'qemu-system-aarch64' : 'qemu-system-x86_64', emulatorPackage()],
  ['qemu-img', 'qemu-utils'],
  ['qemu-storage-daemon', 'qemu-system-common'],
  ['ip', 'iproute2'],
  ['tc', 'iproute2'],
  ['passt', 'passt'],
  // Networks between sites need root, and so do their tests, so only root gets these tools.
  ...(process.platform === 'linux' && process.getuid() === 0
    ? [
        ['nft', 'nftables'],
        ['dnsmasq', 'dnsmasq-base'],
        ['wg', 'wireguard-tools'],
        ['wireguard-go', 'wireguard-go'],
        ['ping', 'iputils-ping'],
        ['mkfs.ext4', 'e2fsprogs'],
      ]
    : []),
  ...(process.argv.includes('--long')
    ? [
        ['ssh', 'openssh-client'],
        ['psql', 'postgresql-client'],
        ['lzop', 'lzop'],
        ['restic', 'restic'],
        ['rsync', 'rsync'],
        ['swtpm', 'swtpm'],
        ['swtpm_setup', 'swtpm-tools'],
        ['/usr/libexec/tangd', 'tang-common'],
        ['jq', 'jq'],
        ['podman', 'podman'],
        ['docker-compose', 'docker-compose'],
        ['buildah', 'buildah'],
        ['ansible', 'ansible-core'],
        ['gpg', 'gnupg'],
        ['runc', 'runc'],
        ['tini-static', 'tini'],
        ['slirp4netns', 'slirp4netns'],
        ['skopeo', 'skopeo'],
        ['umoci', 'umoci'],
        ['mkfs.erofs', 'erofs-utils'],
        ['sqfs2tar', 'squashfs-tools-ng'],
        ['busybox', 'busybox-static'],
        ['setcap', 'libcap2-bin'],
        ['tcpdump', 'tcpdump'],
        ['tinyproxy', 'tinyproxy-bin'],
        ['iperf3', 'iperf3'],
        ['mmdebstrap', 'mmdebstrap'],
        ['apt-ftparchive', 'apt-utils'],
        ['sfdisk', 'fdisk'],
        ['mkfs.vfat', 'dosfstools'],
        ['mcopy', 'mtools'],
        ['systemd-nspawn', 'systemd-container'],
        ['upsd', 'nut-server'],
        ['/usr/lib/nagios/plugins/check_ups', 'monitoring-plugins-basic'],
        ['qemu-system-aarch64', 'qemu-system-arm'],
        ...(process.arch === 'x64' ? [['linux.uml', 'user-mode-linux']] : []),
      ]
    : []),
  ...(['--browser', '--long'].some((flag) => process.argv.includes(flag)) &&
  process.env.CHROMIUM === undefined
    ? [['chromium', 'chromium']]
    : []),
  ...(process.argv.includes('--nfs')
    ? [
        ['linux.uml', 'user-mode-linux'],
        ['mmdebstrap', 'mmdebstrap'],
      ]
    : []),
  ...(process.argv.includes('--models')
    ? [
        ['spin', 'spin'],
        ['gcc', 'gcc'],
        ['gencat', 'libc6-dev'],
      ]
    : []),
  ...(process.argv.includes('--disks')
    ? [
        ['mkfs.xfs', 'xfsprogs'],
        ['mkfs.btrfs', 'btrfs-progs'],
        ['gcc', 'gcc'],
        // libc6-dev is needed for its static C library. It has no program of its own, but installing it brings
        // `gencat`.
        ['gencat', 'libc6-dev'],
        ['runc', 'runc'],
        ['tini-static', 'tini'],
        ['slirp4netns', 'slirp4netns'],
        ['skopeo', 'skopeo'],
        ['umoci', 'umoci'],
        ['mkfs.erofs', 'erofs-utils'],
        ['busybox', 'busybox-static'],
      ]
    : []),
]
/**
 * The time to wait for apt's lock. On a machine that has just booted, unattended upgrades may hold the lock for
 * minutes.
 */
const APT_LOCK_SECONDS = 300

class Missing extends Error {}

try {
  installPackages()
  if (!process.argv.includes('--packages')) installTools()
} catch (error) {
  if (!(error instanceof Missing)) throw error
  say(error.message)
  // `process.exit` could cut off a failed installer's output, which may be more than a pipe takes at once.
  process.exitCode = 2
}

function installPackages() {
  const wanted = createHash('sha256').update(readFileSync(lockFile)).digest('hex')
  if (read(marker) === wanted) return
  if (!installedAlready()) {
    say('installing packages (npm ci)')
    // dev and optional are named because NODE_ENV=production would leave out AVA, and omit=optional would leave out
    // Node 24 itself.
    const npm = ['ci', '--include=dev', '--include=optional', '--no-audit', '--no-fund', '--loglevel=error']
    const status = run('npm', npm)
    if (status !== 0) fail(`npm ci failed (${status}); it needs the npm registry or a filled cache`)
  }
  writeFileSync(marker, wanted)
}

/** Whether a node_modules from the developer's own `npm ci` or `npm install` matches package-lock.json. */
function installedAlready() {
  const found = read(hiddenLock)
  if (found === undefined) return false
  const locked = JSON.parse(readFileSync(lockFile, 'utf8')).packages
  const present = JSON.parse(found).packages
  const same = (path) =>
    present[path]?.version === locked[path]?.version && present[path]?.integrity === locked[path]?.integrity
  const wanted = Object.keys(locked).filter((path) => path !== '' && !locked[path].optional)
  return (
    [...wanted, ...Object.keys(present)].every(same) && existsSync(join(root, 'node_modules', '.bin', 'ava'))
  )
}

function installTools() {
  const missing = TOOLS.filter(([tool]) => !inPath(tool))
  if (missing.length === 0) return
  const packages = [...new Set(missing.map(([, debian]) => debian))].join(' ')
  const tools = missing.map(([tool]) => tool).join(', ')
  if (!inPath('apt-get')) fail(`${tools} missing: install QEMU and iproute2 (Debian: ${packages})`)
  if (process.getuid?.() !== 0) fail(`${tools} missing: sudo apt-get install ${packages}`)

  say(`installing ${packages} (apt-get)`)
  const install = (show) => apt(show, 'install', '--no-install-recommends', ...packages.split(' '))
  // The package lists of a fresh machine may be empty or outdated. So the first install fails silently, and is repeated
  // after an update.
  if (install(false) !== 0 && (apt(true, 'update') !== 0 || install(true) !== 0))
    fail(`apt-get install ${packages} failed`)
  const still = TOOLS.filter(([tool]) => !inPath(tool)).map(([tool]) => tool)
  if (still.length > 0) fail(`${still.join(', ')} still missing after apt-get install ${packages}`)
}

function emulatorPackage() {
  return process.arch === 'arm64' ? 'qemu-system-arm' : 'qemu-system-x86'
}

function apt(show, verb, ...rest) {
  const env = {
    DEBIAN_FRONTEND: 'noninteractive',
    APT_LISTCHANGES_FRONTEND: 'none',
    NEEDRESTART_MODE: 'a',
  }
  const lock = `DPkg::Lock::Timeout=${APT_LOCK_SECONDS}`
  return run('apt-get', [verb, '-y', '-qq', '-o', lock, ...rest], env, show)
}

/** Runs a program and returns its exit status. Its output is printed only if it fails and `show` is true. */
function run(program, args, env = {}, show = true) {
  const options = {
    cwd: root,
    env: { ...process.env, ...env },
    encoding: 'utf8',
    maxBuffer: 64 * 1024 * 1024,
  }
  const { status, error, stdout, stderr } = spawnSync(program, args, {
    ...options,
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  if (status !== 0 && show)
    process.stderr.write(`${stdout ?? ''}${stderr ?? ''}${error ? `${error.message}\n` : ''}`)
  return status ?? 1
}

function inPath(program) {
  const folders = [...(process.env['PATH'] ?? '').split(delimiter), '/usr/sbin', '/sbin']
  return folders.some((folder) => {
    // Skip node_modules/.bin, which has an `nft` that is not nftables.
    if (folder.includes('node_modules')) return false
    try {
      accessSync(resolve(folder, program), constants.X_OK)
      return true
    } catch {
      return false
    }
  })
}

function read(file) {
  return existsSync(file) ? readFileSync(file, 'utf8').trim() : undefined
}

function say(line) {
  process.stderr.write(`setup: ${line}\n`)
}

function fail(line) {
  throw new Missing(line)
}
