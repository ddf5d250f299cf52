/** Containers with `isolation: vm` under real peers, one at a time. It needs root, and Debian's packages. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { vmNamed } from '../../e2e/guests.ts'
import { type Ran, until } from '../../e2e/support.ts'
import { qemu10 } from '../../guest/qemu-10.ts'
import { busyboxImage, systemRoot } from '../../lab/container-images.ts'
import { openSites, type Sites, SUBNET } from '../../lab/sites.ts'
import { allowingBridges } from '../../lab/bridged-server.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'

const SMALL = '--isolation vm --memory 192MiB'
/** Several boots under TCG. */
const TEST_MS = 900_000

let sites: Sites
const file = (name: string): string => join(sites.mesh.folder, name)
const typed = async (line: string, host = 'tower'): Promise<string> => (await sites.godwit(host, line)).out
const tried = (line: string, ...words: string[]): Promise<Ran> =>
  sites.mesh.godwit(sites.peer('tower'), [...line.split(' '), ...words])
const says = (line: string, pattern: RegExp): Promise<void> =>
  until(`${line} to say ${pattern}`, async () => pattern.test((await tried(line)).out))

/** Once it has booted. */
async function inApp(line: string): Promise<string> {
  await until('app to answer', async () => /up/.test((await sites.inGuest('app', 'echo up')).out))
  const { err, out } = await sites.inGuest('app', line)
  return (out + err).trim()
}

function apply(document: object): Promise<string> {
  writeFileSync(file('app.yaml'), JSON.stringify(document))
  return typed(`apply -f ${file('app.yaml')}`)
}

async function importNewerKernel(): Promise<void> {
  await typed(`image export kernel-x86-64 ${file('kernel')} --yes`)
  appendFileSync(file('kernel'), Buffer.alloc(1024 ** 2, 1))
  await typed(`image import kernel-x86-64 ${file('kernel')} --replace`)
}

test.before(async (t) => {
  t.timeout(TEST_MS)
  useOwnGroups()
  process.env['PATH'] = `${process.env['PATH']}:${qemu10('aarch64')}`
  sites = await openSites({ hosts: { hill: [] }, forms: false })
  const tower = sites.machine('tower')
  await once(
    tower.spawn(...allowingBridges(sites.mesh), 'mount', '--bind', '/run/.resolver', '/etc/resolv.conf'),
    'close',
  )
  await tower.sh('ip link add lan type bridge; ip address add 192.0.2.1/24 dev lan; ip link set lan up')
  await sites.mesh.form(...sites.mesh.peers)
  await typed(`image import box ${busyboxImage(file('box.tar'))}`)
  t.regex((await tried(`run app --image box ${SMALL}`)).err, /godwit image kernel/)
  await sites.makeKernel('tower')
})
test.afterEach.always(async (t) => {
  if (!t.passed) t.log((await tried('vm logs app')).out, (await tried('vm list -o wide')).out)
  // Some tests leave it at the other site.
  for (const name of ['town/app', 'harbour/app']) {
    await tried(`vm stop ${name} --kill`)
    await tried(`vm delete ${name} --yes`)
  }
})
test.after.always(() => sites.close())

test.serial(
  'it has its settings, cards and volumes, is frozen for a snapshot, and stops cleanly',
  async (t) => {
    t.timeout(TEST_MS)
    await typed(`network create shop --subnet ${SUBNET}`)
    const sh = (line: string): string =>
      execFileSync('sh', ['-ec', line], { cwd: file(''), encoding: 'utf8', stdio: 'pipe' })
    // One partition, from the first MiB on.
    const table = Buffer.alloc(512)
    table.write(['83000000', '00080000', '00400000'].join(''), 450, 'hex')
    table.write('55aa', 510, 'hex')
    writeFileSync(file('old.raw'), table)
    sh(
      'mkdir old; echo imported >old/note; truncate -s 9M old.raw; mkfs.ext4 -qF -E offset=1048576 -d old old.raw 8M',
    )
    await typed(`image import old ${file('old.raw')}`)
    const spec = {
      name: 'app',
      runtime: 'container',
      isolation: 'vm',
      memory: '192MiB',
      container: { env: { OPEN: `it's $(id)` }, user: 'app', workdir: '/new' },
      cloudInit: { userData: 'SECRET=a b\n' },
      disks: [
        { image: 'box' },
        { volume: 'data', size: '64MiB', mount: '/var/lib/app' },
        { image: 'old', mount: "/it's old", readOnly: true },
      ],
      nics: [
        { kind: 'network', network: 'shop' },
        { kind: 'user' },
        { kind: 'bridge', bridge: 'lan', address: '192.0.2.7/24' },
      ],
      health: { checks: ['test -e /var/lib/app/seed'], interval: '2s' },
    }
    await apply(spec)
    t.is(
      await inApp(
        'id -un; id -G; pwd; hostname; echo "$OPEN $SECRET"; ls ~; cat /it*/note; echo kept >~/seed',
      ),
      "app\n1000 50\n/new\napp\nit's $(id) a b\nseed\nimported",
    )
    t.regex(await inApp('touch /it*/note'), /Read-only/)
    t.is(await inApp('wget -qO- www.example.test'), '11.0.1.10')
    t.regex(await inApp('ip address show eth1'), /10\.0\.3\.15/)
    t.is((await sites.machine('tower').sh('ping -c1 192.0.2.7')).code, 0)
    t.is((await tried('vm exec app -- missing')).code, 127)
    t.is((await tried('vm exec app --', 'exit 7')).code, 7)
    await typed('wait vm/app --for healthy')
    await typed(`diff -f ${file('app.yaml')} --detailed-exitcode`)
    await typed('vm snapshot create app first')
    t.regex(await typed('vm snapshot list app -o json'), /frozen/)
    await inApp('echo later >~/seed')
    await typed('vm stop app')
    t.is(await typed('vm logs app'), 'started\ngodwit: the container was stopped\n')
    await typed(`vm export app ${file('out')} --format raw`)
    for (const slot of [1, 2])
      t.notRegex(sh(`e2fsck -fn out/disk${slot}.raw; dumpe2fs -h out/disk${slot}.raw`), /needs_recovery/)

    await typed('vm snapshot restore app first --yes')
    const [image, data, old] = spec.disks
    await apply({
      ...spec,
      disks: [image, { ...data, size: '256MiB' }, old, { size: '16MiB', mount: '/more' }],
    })
    await typed('vm start app')
    t.regex(await inApp('cat ~/seed; df -m ~ /more'), /^kept\n.*\n\S+ +2\d\d .*\n.*\/more$/)
  },
)

test.serial('status 0 ends it, and another is a crash; its image needs no shell', async (t) => {
  t.timeout(TEST_MS)
  const change = (root: string): void => {
    for (const name of readdirSync(join(root, 'bin'))) if (name !== 'busybox') rmSync(join(root, 'bin', name))
  }
  await typed(`image import bare ${busyboxImage(file('bare.tar'), { change })}`)
  // It fails for as long as the folder that it makes was not there before.
  await tried(
    `run app --image bare ${SMALL} --nic none -- busybox sh -c`,
    '! busybox mkdir /once 2>&- || exit 3',
  )
  await says('vm logs app', /status 3\n.*status 0\n$/)
  await until(
    'it to stay off',
    async () => (await vmNamed(sites.mesh, sites.peer('tower'), 'app'))?.wanted === 'stopped',
  )
  t.regex(await typed('events'), /crashed/)
})

test.serial('it keeps its kernel until it is given a newer one, also through a backup', async (t) => {
  t.timeout(TEST_MS)
  await typed(`run app --image box ${SMALL}`)
  await inApp('echo kept >/note')
  await importNewerKernel()
  const renewed = async (): Promise<boolean> =>
    (await typed('vm set app --cdrom kernel-x86-64 -o json')).includes('"disks"')
  t.deepEqual([await renewed(), await renewed()], [true, false])
  await typed('vm restart app')
  t.is(await inApp('cat /note'), 'kept')
  mkdirSync(file('backups'))
  await typed(`vm backup app --to ${file('backups')} --plain --yes`)
  await typed('vm stop app')
  await typed('vm delete app --yes')
  await typed(`backup restore ${file('backups')} app --to harbour --plain --no-start --yes`, 'quay')
  await sites.lab.down('town')
  await typed('vm start app', 'quay')
  await until(
    'it to run at a site that is cut off',
    async () => (await sites.inGuest('app', 'cat /note', 'quay')).out === 'kept\n',
  )
  await sites.lab.up('town')
  await inApp('true')
})

test.serial('a system container boots, reboots and shuts down', async (t) => {
  t.timeout(TEST_MS)
  await typed(`image import debian ${await systemRoot()}`)
  await typed('run app --image debian --isolation vm --memory 256MiB')
  await says('vm exec app -- systemctl is-system-running', /running/)
  await inApp('touch /run/first; systemctl reboot')
  await until(
    'its second boot',
    async () => (await inApp('test -e /run/first || systemctl is-system-running')) === 'running',
  )
  t.regex(await inApp('ip address; cat /etc/resolv.conf'), /10\.0\.2\.15.*nameserver 10\.0\.2\.3/s)
  await typed('vm stop app')
  t.regex(await typed('vm logs app'), /System Halt.*the container was stopped/s)
})

test.serial('one for arm64 runs, and is stopped although it has no handler for the signal', async (t) => {
  t.timeout(TEST_MS)
  await sites.makeKernel('tower', '--arch', 'arm64')
  await typed(`image export kernel-arm64 ${file('arm')}`)
  const change = (cwd: string): void =>
    void execFileSync('sh', ['-c', `tail -c +4097 ${file('arm')} | busybox cpio -iu bin/busybox 2>&1`], {
      cwd,
    })
  await typed(
    `image import arm ${busyboxImage(file('arm.tar'), { change, config: ['--architecture=arm64'] })} --arch arm64`,
  )
  await typed(`run app --image arm ${SMALL} -- sleep 1000000`)
  t.is(await inApp('uname -m'), 'aarch64')
  await typed('vm stop app')
  t.is(await typed('vm logs app'), 'godwit: the container was stopped\n')
})

test.serial(
  'a fleet brings the kernel to a site that has none, and then a newer one and a disk',
  async (t) => {
    t.timeout(TEST_MS)
    writeFileSync(file('shops.csv'), 'name\nharbour\n')
    const revise = async (...more: object[]): Promise<void> => {
      const vm = {
        runtime: 'container',
        isolation: 'vm',
        memory: '192MiB',
        disks: [{ image: 'box' }, ...more],
      }
      await apply({ fleet: 'app', sites: 'shops.csv', vm, update: { bake: '1s' } })
      await until('the rollout', async () => !(await typed('fleet history app')).includes('candidate'))
      t.regex(await typed('vm logs app'), /started\n$/)
    }
    await revise()
    await importNewerKernel()
    await revise({ size: '16MiB', mount: '/more' })
    t.regex(await inApp('df /more'), /\/more$/)
    t.true(
      (await typed('vm show app')).includes(
        (await typed('image show kernel-x86-64 -o json')).match(/[0-9a-f]{64}/)?.[0] ?? '?',
      ),
    )
  },
)

test.serial('an exported container comes back as a small VM, with its files', async (t) => {
  t.timeout(TEST_MS)
  await typed('run app --image box --memory 192MiB --disk-size 64MiB')
  await inApp('echo kept >/note')
  await typed(`vm export app ${file('exported')}`)
  await typed('vm delete app --yes')
  await typed(`vm import ${file('exported')}`)
  t.regex(await typed('vm list'), /container\/vm/)
  t.is(await inApp('cat /note'), 'kept')
})
