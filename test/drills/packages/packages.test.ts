/**
 * The packages, each installed as its user does, where no checkout is: there a mesh is founded, and a VM created and seen
 * running. `npm run test:packages` makes the packages first. The Debian packages are installed in fresh Debians, which need
 * root, mmdebstrap, systemd-nspawn and the mirror of Debian; what is missing is named.
 */
import { spawn, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  copyFileSync,
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { Mesh } from '../../e2e/support.ts'
import { buildGuestImage, heartbeats } from '../../guest/guest.ts'
import { commandsOf } from '../../lab/boxes.ts'
import { DebianMachine, missingForDebian, writeNextPackage } from '../../lab/debian-machine.ts'
import { Host, until } from '../../lab/systemd-host.ts'

const PROJECT = join(import.meta.dirname, '../../..')
const MIB = 1024 ** 2
const TIMEOUT_MS = 1_800_000
/** The peer waits for its turn, hands over its votes, and restarts. */
const RESTART_MS = 300_000
/** Installed, without QEMU. */
const SIZE_MAX_MIB = 170

const isLong = process.env['GODWIT_LONG'] === '1'
const long = isLong ? test.serial : test.serial.skip
const missing = isLong ? missingForDebian() : []
const inDebian = isLong && missing.length === 0 ? test.serial : test.serial.skip
const needs = missing.length === 0 ? '' : ` (needs ${missing.join(', ')})`

const newest = (pattern: string): string => {
  const files = globSync(`dist/${pattern}`, { cwd: PROJECT }).sort()
  if (files.length === 0) throw new Error(`no dist/${pattern}: npm run package`)
  return join(PROJECT, files.at(-1) ?? '')
}

const TYPE_CHECK = [
  ...'--noEmit --strict --module nodenext --types node --typeRoots'.split(' '),
  join(PROJECT, 'node_modules/@types'),
]
/** Types that have become `any` would let these pass. */
const MISTAKES = `import { Client } from 'godwit/client'
const godwit = new Client()
// @ts-expect-error
await godwit.ask('vm.lost')
// @ts-expect-error
await godwit.ask('vm.show')
// @ts-expect-error
await godwit.ask('vm.create', { spec: { name: 'a', cpus: 'two', disks: [] } })
// @ts-expect-error
console.log((await godwit.ask('vm.list'))[0]?.colour)
`

/** Installs with npm, in a folder that sees only Node 24 and the system's programs. */
async function installedByNpm(t: ExecutionContext, what: string, ...options: string[]): Promise<void> {
  t.timeout(TIMEOUT_MS)
  const folder = mkdtempSync(join(tmpdir(), 'godwit-npm-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  mkdirSync(join(folder, 'bin'))
  copyFileSync(process.execPath, join(folder, 'bin/node'))
  // `npm run` leaves settings for other calls of npm.
  const own = Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name))
  const env = {
    ...Object.fromEntries(own),
    PATH: `${folder}/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin`,
    GODWIT_DATA_DIR: join(folder, 'data'),
    GODWIT_MARK_DIR: join(folder, 'marks'),
    GODWIT_CONFIG: join(folder, 'config.yaml'),
  }
  const call = (program: string, ...args: string[]): string => {
    const { status, stdout, stderr } = spawnSync(program, args, { cwd: folder, env, encoding: 'utf8' })
    if (status !== 0) throw new Error(`${program} ${args.join(' ')}: exit ${status}: ${stderr}${stdout}`)
    return stdout
  }
  call('npm', 'install', '--global', '--prefix', folder, '--no-audit', '--no-fund', ...options, what)
  const godwit = (...args: string[]): string => call(join(folder, 'bin/godwit'), ...args)

  const port = 20_000 + (process.pid % 10_000)
  writeFileSync(
    env.GODWIT_CONFIG,
    `listen: [/ip4/127.0.0.1/tcp/${port}]\njoinListen: [/ip4/127.0.0.1/tcp/${port + 1}]\nbulkListen: [/ip4/127.0.0.1/tcp/${port + 2}]
mdns: false\nhttp: { listen: '127.0.0.1:${port + 3}' }\ndriver: tcg\n`,
  )
  godwit('init', '--site', 'harbour', '--name', 'quay')
  const peer = spawn(join(folder, 'bin/godwit'), ['up'], { cwd: folder, env, stdio: 'ignore' })
  const ended = new Promise((resolve) => peer.once('close', resolve))
  try {
    const socket = join(folder, 'data/control.sock')
    await until(
      'the peer to be ready',
      () => existsSync(socket) && /"ready": ?true/.test(godwit('status', '-o', 'json')),
    )
    await buildGuestImage(join(folder, 'guest.raw'), { bytes: 64 * MIB, randomBytes: 2 * MIB, seed: 1 })
    // Beside lib/node_modules a program finds the package.
    const example = join(folder, 'lib/first-vm.mts')
    copyFileSync(join(folder, 'lib/node_modules/godwit/docs/examples/first-vm.mts'), example)
    t.is(call('node', example, 'counter', 'guest.raw'), 'harbour/counter is on quay\n')
    t.throws(() => call('node', example, 'counter', 'guest.raw'), { message: /NAME_TAKEN: / })
    writeFileSync(join(folder, 'lib/mistakes.mts'), MISTAKES)
    call(join(PROJECT, 'node_modules/.bin/tsc'), ...TYPE_CHECK, example, 'lib/mistakes.mts')
    await until(
      'the guest to count',
      () => (heartbeats(godwit('vm', 'logs', 'counter').split('\n')).at(-1)?.count ?? 0) > 5,
    )
    t.regex(godwit('vm', 'list'), /counter +harbour +quay +running/)
    const headers = { authorization: `Bearer ${godwit('token', 'create', '--role', 'viewer', '-q').trim()}` }
    t.regex(
      await (await fetch(`http://127.0.0.1:${port + 3}/`, { headers })).text(),
      /<script>\n'use strict'/,
    )
    t.regex(await (await fetch(`http://127.0.0.1:${port + 3}/metrics`, { headers })).text(), /^godwit_/m)
  } finally {
    // A guest would outlive its peer.
    spawnSync(join(folder, 'bin/godwit'), ['vm', 'stop', 'counter', '--kill'], { cwd: folder, env })
    peer.kill()
    await ended
  }
}

long('the npm package installs offline, and runs a VM', (t) =>
  installedByNpm(t, newest('godwit-[0-9]*.tgz'), '--offline'),
)

long('npm installs a git URL, and that runs a VM', (t) => installedByNpm(t, `git+file://${PROJECT}`))

/** In the Debians. They cannot fetch what is recommended once they have booted. */
const INSTALL = ['apt-get', 'install', '-y', '--no-install-recommends']
const PACKAGE = '/root/godwit.deb'
const NEXT = '/root/next.deb'
const VERSIONS = 'usr/lib/godwit-versions'
/** This script stands in for the command of a peer whose groups are at level 39. */
const BELOW_BASELINE = `#!/bin/sh\n/usr/bin/godwit "$@" | sed -E 's/ [0-9]+$/ 39/'\n`
const WITHOUT_RECOMMENDED = "echo 'APT::Install-Recommends false;' >/etc/apt/apt.conf.d/lean"

const logs = (host: Host, text: string): Promise<unknown> =>
  until(`the peer to log: ${text}`, async () => (await host.do('journalctl', '-u', 'godwit')).includes(text))

for (const suite of ['bookworm', 'trixie'])
  inDebian(`the Debian package on a fresh ${suite}${needs}`, async (t) => {
    t.timeout(TIMEOUT_MS)
    const machine = new DebianMachine(suite)
    t.teardown(() => machine.close())
    cpSync(newest('godwit_*_amd64.deb'), join(machine.root, PACKAGE))
    machine.prepare(`apt-get update; ${INSTALL.join(' ')} ${PACKAGE}`)
    await machine.boot()
    const host = new Host(machine)
    await host.found()
    await host.do('systemctl', 'enable', '--now', 'godwit')
    await host.ready()
    await host.createGuest()
    const { pids } = host.guest()
    const first = await host.life()

    writeNextPackage(join(machine.root, PACKAGE), join(machine.root, NEXT))
    const versions = (): string[] => readdirSync(join(machine.root, VERSIONS)).sort()

    // dpkg undoes an upgrade that preinst refuses, and leaves the installed version whole.
    const installed = async () => [versions(), await host.do('dpkg-query', '--status', 'godwit')]
    const before = await installed()
    mkdirSync(join(machine.root, 'root/below'))
    writeFileSync(join(machine.root, 'root/below/godwit'), BELOW_BASELINE, { mode: 0o755 })
    const refused = await machine.run(['sh', '-c', `PATH=/root/below:$PATH dpkg --install ${NEXT}`])
    t.is(refused.code, 1)
    t.regex(refused.err, /group mesh is below feature level 45[^]*the running peer was not replaced/)
    t.deepEqual(await installed(), before)

    // A job holds back the restart, so the peer runs on beside the files of the next version.
    const slowly = 'until [ -e /root/go ]; do sleep 0.2; done | godwit image import held -'
    await host.do('systemd-run', '--quiet', 'sh', '-c', slowly)
    await until('the job to run', async () =>
      (await host.do('godwit', 'job', 'list', '-o', 'json')).includes('"held"'),
    )
    await host.do(...INSTALL, NEXT)
    t.is(versions().length, 4, `two versions and two links: ${versions().join(' ')}`)
    await host.do('godwit', 'image', 'import', 'late', '/root/guest.raw')
    await host.counts(await host.create('late'))
    t.is((await host.life()).peer, first.peer, 'that was the old peer')
    await host.do('godwit', 'vm', 'stop', 'late', '--kill')
    await host.do('touch', '/root/go')
    await until(
      'an upgrade to restart the peer',
      async () => ![0, first.peer].includes((await host.life()).peer),
      RESTART_MS,
    )
    await host.ready()
    t.deepEqual(host.guest().pids, pids, 'and leaves its guests alone')
    await host.counts()
    await host.do('godwit', 'vm', 'snapshot', 'create', 'counter')
    t.is(versions().length, 3, `the old version is gone: ${versions().join(' ')}`)

    await host.do('apt-get', 'remove', '-y', 'godwit')
    t.is(await host.active(), 'inactive')
    t.false(existsSync(join(machine.root, VERSIONS)))
    await host.counts()
    t.deepEqual(host.guest().pids, pids, 'guests survive a removal')

    await host.do(...INSTALL, PACKAGE)
    await host.ready()
    t.is(await host.state(), 'running')
    t.deepEqual(host.guest().pids, pids, 'a peer that is installed again finds them')

    const installAgain = async (): Promise<void> => {
      await host.do(...INSTALL, PACKAGE)
      await host.do('systemctl', 'enable', '--now', 'godwit')
      await host.ready()
    }
    const data = (): boolean => existsSync(join(machine.root, 'var/lib/godwit/machines'))
    await host.do('apt-get', 'purge', '-y', 'godwit')
    t.true(data(), 'a purge that nobody answers deletes no data')
    await installAgain()
    const answer = 'echo godwit godwit/purge-data boolean true | debconf-set-selections'
    await host.do('sh', '-c', answer)
    await host.do('apt-get', 'purge', '-y', 'godwit')
    t.true(data(), 'nor one below a guest that runs')
    await installAgain()
    await host.do('godwit', 'vm', 'stop', 'counter', '--kill')
    await host.do('sh', '-c', answer)
    await host.do('apt-get', 'purge', '-y', 'godwit')
    t.false(data(), 'one that was told to does')
  })

inDebian(
  `the peer waits for no network storage, stops before it, and is left alone by needrestart${needs}`,
  async (t) => {
    t.timeout(TIMEOUT_MS)
    const machine = new DebianMachine('bookworm')
    t.teardown(() => machine.close())
    cpSync(newest('godwit_*_amd64.deb'), join(machine.root, PACKAGE))
    machine.prepare(`apt-get update; ${INSTALL.join(' ')} needrestart ${PACKAGE}`)
    const units = {
      'iscsid.service': `[Service]
      Type=oneshot
      RemainAfterExit=yes
      ExecStart=/bin/sh -c 'until [ -e /root/go ]; do sleep 0.2; done'
      ExecStop=-/bin/sh -c 'systemctl is-active godwit >/root/state; mv /root/state /root/peer-then'`,
      // Like a shutdown, this target stops the units in one transaction.
      'down.target': '[Unit]\nConflicts=iscsid.service godwit.service godwit-storage.service',
    }
    for (const [name, text] of Object.entries(units))
      writeFileSync(join(machine.root, 'etc/systemd/system', name), text)
    await machine.boot()
    const host = new Host(machine)
    await host.found()
    await host.do('systemctl', 'start', '--no-block', 'iscsid')
    await host.do('systemctl', 'start', 'godwit')
    await host.ready()
    await host.createGuest()

    const { peer } = await host.life()
    await host.do(
      'sh',
      '-c',
      'cd /usr/lib/*-gnu; file=$(realpath libstdc++.so.6); cp $file new; mv new $file',
    )
    t.regex(await host.do('sh', '-c', 'needrestart -r a -l 2>&1'), /deferred:[^]*godwit\.service/)
    t.is((await host.life()).peer, peer)

    await host.do('sh', '-c', 'touch /root/go; systemctl start iscsid; systemctl start down.target')
    await until('the storage to stop', () => existsSync(join(machine.root, 'root/peer-then')))
    t.is(await host.do('cat', '/root/peer-then'), 'inactive\n')
  },
)

inDebian(
  `the example for cloud-init sets up a box, which waits for its office and joins${needs}`,
  async (t) => {
    t.timeout(TIMEOUT_MS)
    const machine = new DebianMachine('trixie')
    const mesh = new Mesh()
    t.teardown(() => machine.close())
    t.teardown(() => mesh.close())
    const { shows, type } = commandsOf(mesh)
    const prefix: string[] = []
    const office = await mesh.peer('office', 'office', { prefix })
    await mesh.form(office)
    const token = await type(office, 'token create --site aalst --trusted -q')
    await mesh.kill(office)

    cpSync(newest('godwit_*_amd64.deb'), join(machine.root, PACKAGE))
    const seed = '/var/lib/cloud/seed/nocloud'
    machine.prepare(`apt-get update; ${INSTALL.join(' ')} cloud-init dbus openssh-client sudo
    ${WITHOUT_RECOMMENDED}
    ${INSTALL.join(' ')} --download-only curl smartmontools ${PACKAGE}
    printf '%s\\n' 'datasource_list: [NoCloud]' 'network: {config: disabled}' 'apt: {preserve_sources_list: true}' >/etc/cloud/cloud.cfg.d/99_lab.cfg
    mkdir -p ${seed}; echo '{instance-id: one, local-hostname: till}' >${seed}/meta-data`)
    const userData = readFileSync(join(PROJECT, 'docs/examples/boxes/cloud-config.yaml'), 'utf8')
      .replace('TOKEN', token.trim())
      .replace('https://packages.example.org', 'http://127.0.0.1:8000')
    writeFileSync(join(machine.root, seed, 'user-data'), userData)
    await machine.boot({ waitsForUnits: false })
    void machine.run('python3 -m http.server --bind 127.0.0.1 --directory /root 8000'.split(' '))
    const { out } = await machine.run('cloud-init status --wait --long'.split(' '))
    t.regex(out, /status: done/)
    const host = new Host(machine)
    await logs(host, 'has not joined yet')
    t.regex((await machine.run(['godwit', 'doctor'])).out, /waits\s+to\s+be\s+admitted/)

    prefix.push(...machine.inItsNetwork())
    await mesh.up(office)
    await shows(office, 'peer list', /till +aalst +alive/)
    await host.ready()
    t.regex(await host.do('godwit', 'config', 'show'), /checks\/smart/)
  },
)

inDebian(
  `the last command of the answers for Debian's installer leaves a box that waits for a token${needs}`,
  async (t) => {
    t.timeout(TIMEOUT_MS)
    const machine = new DebianMachine('bookworm')
    t.teardown(() => machine.close())
    const answers = join(PROJECT, 'docs/examples/boxes/preseed.cfg')
    t.like(spawnSync('debconf-set-selections', ['--checkonly', answers], { encoding: 'utf8' }), {
      status: 0,
      stderr: '',
    })
    cpSync(newest('godwit_*_amd64.deb'), join(machine.root, 'cdrom/godwit.deb'))
    // As in the installer, no systemd runs yet.
    machine.prepare(`apt-get update; ${WITHOUT_RECOMMENDED}; ln -s / /target; ln -s env /usr/bin/in-target
    ${/late_command string (.*)/.exec(readFileSync(answers, 'utf8'))?.[1]}`)
    await machine.boot({ waitsForUnits: false })
    await logs(new Host(machine), 'does not belong to a mesh')
  },
)

long('two builds of one commit give the same package', (t) => {
  t.timeout(TIMEOUT_MS)
  const hash = (): string =>
    createHash('sha256')
      .update(readFileSync(newest('godwit_*_amd64.deb')))
      .digest('hex')
  const first = hash()
  t.is(
    spawnSync(process.execPath, ['node/packaging/main.ts', '--quick', 'amd64'], { cwd: PROJECT }).status,
    0,
  )
  t.is(hash(), first)
})

long('the Debian package carries the manual', (t) => {
  const list = `dpkg-deb --contents "$0" | grep -F usr/share/doc/`
  const { stdout } = spawnSync('sh', ['-c', list, newest('godwit_*_amd64.deb')], { encoding: 'utf8' })
  for (const file of ['CHANGELOG.md', 'docs/README.md', 'docs/reference/events.md'])
    t.true(stdout.includes(`./usr/share/doc/godwit/${file}\n`), file)
})

/** e_machine of ELF, by the architecture of the package. */
const MACHINES = { amd64: 'x86-64', arm64: 'ARM aarch64' } as const

for (const [arch, machine] of Object.entries(MACHINES))
  long(`every program in the package for ${arch} is for ${arch}`, (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'godwit-deb-'))
    t.teardown(() => rmSync(folder, { recursive: true, force: true }))
    t.is(spawnSync('dpkg-deb', ['-x', newest(`godwit_*_${arch}.deb`), folder]).status, 0)
    const { stdout } = spawnSync('sh', ['-c', 'find . -type f -exec file {} + | grep -F " ELF "'], {
      cwd: folder,
      encoding: 'utf8',
    })
    const programs = stdout.trim().split('\n')
    t.true(programs.length > 5)
    t.deepEqual(
      programs.filter((line) => !line.includes(machine)),
      [],
    )
    const [, size] =
      /Installed-Size: (\d+)/.exec(
        spawnSync('dpkg-deb', ['-I', newest(`godwit_*_${arch}.deb`)], { encoding: 'utf8' }).stdout,
      ) ?? []
    t.true(Number(size) < SIZE_MAX_MIB * 1024, `it takes ${size} KiB`)
  })
