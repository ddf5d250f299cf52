/**
 * The repository of `npm run repository`, behind a real web server. The first tests use small packages, and this machine's apt with
 * folders of its own. The last test installs and upgrades the real package in a fresh Debian. `npm run test:packages` runs them.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, existsSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { freePorts } from '../../e2e/support.ts'
import { DebianMachine, writeNextPackage } from '../../lab/debian-machine.ts'
import { builtPackage, KEY, Publisher } from '../../lab/publisher.ts'
import { Host, until } from '../../lab/systemd-host.ts'

const TIMEOUT_MS = 1_800_000
/** The peer waits for its turn, hands over its votes, and restarts. */
const RESTART_MS = 300_000

async function openPublisher(t: ExecutionContext): Promise<Publisher> {
  t.timeout(TIMEOUT_MS)
  const [port] = await freePorts(1)
  const publisher = new Publisher(`127.0.0.1:${port}`)
  t.teardown(() => publisher.close())
  return publisher
}

function smallPackage(
  { folder }: Publisher,
  version: string,
  { arch = 'amd64', name = 'godwit', about = 'a' } = {},
): string {
  const tree = join(folder, `${name}-${version}-${arch}-${about}`)
  mkdirSync(join(tree, 'DEBIAN'), { recursive: true })
  writeFileSync(
    join(tree, 'DEBIAN/control'),
    `Package: ${name}\nVersion: ${version}\nArchitecture: ${arch}\nMaintainer: a <a@localhost>\nDescription: ${about}\n`,
  )
  execFileSync('dpkg-deb', ['--build', tree])
  return `${tree}.deb`
}

/** An apt that has the repository's present godwit.sources, and none of this machine's files. */
function aptOf({ folder, repository }: Publisher, arch: string) {
  const root = join(folder, `apt-${arch}`)
  rmSync(root, { recursive: true, force: true })
  for (const path of [
    'etc/apt/apt.conf.d',
    'etc/apt/preferences.d',
    'var/lib/apt/lists/partial',
    'var/cache/apt',
  ])
    mkdirSync(join(root, path), { recursive: true })
  cpSync(join(repository, 'godwit.sources'), join(root, 'etc/apt/sources.list.d/godwit.sources'))
  const config = join(root, 'apt.conf')
  writeFileSync(
    config,
    `Dir "${root}"; APT::Architecture "${arch}"; APT::Architectures "${arch}"; APT::Sandbox::User "root";\n`,
  )
  return (line: string) => {
    const env = { PATH: process.env['PATH'], APT_CONFIG: config }
    const { status, stdout, stderr } = spawnSync('sh', ['-ec', line], { cwd: root, env, encoding: 'utf8' })
    return { code: status, out: stdout + stderr }
  }
}

test.serial('a repository serves both architectures, and keeps its earlier versions', async (t) => {
  const publisher = await openPublisher(t)
  const first = smallPackage(publisher, '1.9~git1')
  t.regex(publisher.publish(first), /arm64: no package/)
  await publisher.serve()
  const release = join(publisher.repository, 'dists/stable/InRelease')
  const cached = readFileSync(release)
  const later = ['amd64', 'arm64'].map((arch) => smallPackage(publisher, '1.10', { arch }))
  t.regex(publisher.publish(...later), /amd64: apt installs 1\.10; earlier versions: 1/)
  t.regex(publisher.publish(first), /amd64: apt installs 1\.10; earlier versions: 1/)

  const download = 'apt-get -qq --error-on=any update; apt-get -qq download'
  t.deepEqual(aptOf(publisher, 'arm64')(`${download} godwit; ls *.deb`), {
    code: 0,
    out: 'godwit_1.10_arm64.deb\n',
  })
  t.deepEqual(aptOf(publisher, 'amd64')(`${download} godwit godwit=1.9~git1; ls *.deb`), {
    code: 0,
    out: 'godwit_1.10_amd64.deb\ngodwit_1.9~git1_amd64.deb\n',
  })
  writeFileSync(release, cached)
  t.deepEqual(
    aptOf(publisher, 'amd64')(`${download} godwit; ls *.deb`),
    { code: 0, out: 'godwit_1.9~git1_amd64.deb\n' },
    'the InRelease of a cache still finds its index',
  )
})

test.serial('apt refuses a changed package, a changed index, and the signature of another key', async (t) => {
  const publisher = await openPublisher(t)
  const { repository, url } = publisher
  publisher.publish(smallPackage(publisher, '1'))
  await publisher.serve()
  const apt = aptOf(publisher, 'amd64')
  const refuses = (why: RegExp): void => {
    const { code, out } = apt('rm -f var/lib/apt/lists/127*; apt-get update; apt-get download godwit')
    t.is(code, 100)
    t.regex(out, why)
  }
  const change = (pattern: string, from: string, to: string): void => {
    for (const file of globSync(`${repository}/${pattern}`))
      writeFileSync(file, readFileSync(file, 'latin1').replace(from, to), 'latin1')
  }
  change('pool/*', 'debian-binary', 'debian-binarz')
  refuses(/\.deb +Hash Sum mismatch/)
  change('dists/stable/main/binary-amd64/by-hash/*/*', 'Version: 1', 'Version: 2')
  refuses(/by-hash\S+ +Hash Sum mismatch/)
  change('dists/stable/InRelease', 'Label: Godwit', 'Label: Godwix')
  refuses(/BADSIG/)

  rmSync(repository + '/pool', { recursive: true })
  rmSync(join(repository, 'godwit.asc'))
  publisher.createKey('other@example.org')
  const other = ['--key', 'other@example.org', '--url', url, '--to', repository, smallPackage(publisher, '2')]
  t.is(publisher.run('repository', ...other).code, 0)
  refuses(/NO_PUBKEY/)
})

test.serial('wrong input is refused, and leaves the repository as it is', async (t) => {
  const publisher = await openPublisher(t)
  const good = smallPackage(publisher, '1')
  const refuses = (why: RegExp, ...args: string[]): void => {
    const { code, out } = publisher.run('repository', '--to', 'repository', ...args)
    t.is(code, 2)
    t.regex(out, why)
  }
  const url = `--url=${publisher.url}`
  const key = `--key=${KEY}`
  refuses(/--key; to create a key, run: gpg/, url, good)
  refuses(/no valid secret key "nobody"/, '--key=nobody', url, good)
  refuses(/--url https/, key, good)
  refuses(/--url https/, key, '--url=packages.example.org', good)
  refuses(/usage:/, key, url, '--sign')
  refuses(/there is no file/, key, url, 'lost.deb')
  refuses(/the package other/, key, url, smallPackage(publisher, '1', { name: 'other' }))
  refuses(/is for i386/, key, url, good, smallPackage(publisher, '1', { arch: 'i386' }))
  writeFileSync(join(publisher.folder, 'cut.deb'), readFileSync(good).subarray(0, -100))
  refuses(/is damaged/, key, url, 'cut.deb')
  t.false(existsSync(publisher.repository))

  publisher.publish(good)
  const contents = (): string =>
    execFileSync('sh', ['-c', 'find -type f | sort | xargs sha256sum'], {
      cwd: publisher.repository,
      encoding: 'utf8',
    })
  const before = contents()
  refuses(/version 1 with other content/, key, url, smallPackage(publisher, '1', { about: 'b' }))
  publisher.createKey('other@example.org')
  refuses(/several keys/, '--key=Godwit', url, good)
  refuses(/signed with another key/, '--key=other@example.org', url, good)
  t.is(contents(), before)
})

test.serial(
  'a fresh Debian installs and upgrades Godwit from the repository, and its guest keeps running',
  async (t) => {
    const publisher = await openPublisher(t)
    const machine = new DebianMachine('trixie')
    t.teardown(() => machine.close())
    // The booted machine has only loopback, so it gets Debian's packages now.
    const depends = execFileSync('dpkg-deb', ['--field', builtPackage(), 'Depends'], { encoding: 'utf8' })
    machine.prepare(`echo 'APT::Install-Recommends false;' >/etc/apt/apt.conf.d/lean
    apt-get update; apt-get satisfy -y 'wget, ${depends.trim()}'; rm /etc/apt/sources.list`)
    await machine.boot()
    const host = new Host(machine)
    const sh = (script: string): Promise<string> => host.do('sh', '-ec', script)
    const version = (): Promise<string> =>
      host.do('dpkg-query', '--show', '--showformat=${Version}', 'godwit')

    publisher.publish(builtPackage())
    await publisher.serve(machine.inItsNetwork())
    await sh(
      `wget -P /etc/apt/sources.list.d ${publisher.url}godwit.sources; apt update; apt install -y godwit`,
    )
    await host.found()
    await sh('systemctl enable --now godwit')
    await host.createGuest()
    const first = await version()
    const { pids } = host.guest()
    const { peer } = await host.life()

    const next = join(publisher.folder, 'next.deb')
    writeNextPackage(builtPackage(), next)
    publisher.publish(next)
    await sh('/usr/share/godwit/os/apt stage 2027-01; /usr/share/godwit/os/apt try 2027-01')
    t.is(await version(), first, "a fleet's update of the operating system leaves Godwit alone")

    const [served = ''] = globSync(`${publisher.repository}/pool/*+next_amd64.deb`)
    writeFileSync(served, readFileSync(next).fill(0, 1_000_000, 1_000_100))
    await t.throwsAsync(sh('apt upgrade -y'), { message: /Hash Sum mismatch/ })
    t.is(await version(), first)
    cpSync(next, served)

    await sh('apt update; apt upgrade -y')
    t.is(await version(), `${first}+next`)
    await until('the peer to restart', async () => ![0, peer].includes((await host.life()).peer), RESTART_MS)
    await host.ready()
    t.regex(await host.do('readlink', `/proc/${(await host.life()).peer}/exe`), /\+next/)
    t.deepEqual(host.guest().pids, pids)
    await host.counts()

    await sh(`apt install -y --allow-downgrades godwit=${first}`)
    t.is(await version(), first)
  },
)
