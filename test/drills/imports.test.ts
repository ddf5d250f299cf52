/** `vm import` and `import` with real peers, typed at a follower. It needs root. */
import { type ChildProcess, execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { JobView } from '../../node/rpc/views.ts'
import { itemOf, must, type Ran, type RunOptions, until } from '../e2e/support.ts'
import { smallImage } from '../guest/server-image.ts'
import { busyboxImage, busyboxRoot } from '../lab/container-images.ts'
import { useOwnGroups } from '../lab/control-groups.ts'
import { openSites, type Sites } from '../lab/sites.ts'
import {
  COMPOSE,
  DOMAIN,
  MAC,
  OVF,
  PROXMOX_CONTAINER,
  PROXMOX_VM,
  UUID,
  vmaParts,
} from '../node/vm/imports/samples.ts'
import { noise } from '../noise.ts'

const MIB = 1024 ** 2
const SLOW_MS = 600_000
const A = Buffer.from(noise(8 * MIB, 1)).fill(0, MIB + 9, 5 * MIB)
/** Its guest has written what looks like the header of a qcow2. */
const B = Buffer.from(noise(MIB + 512, 2)).fill('QFI\xfb', 0, 4, 'latin1')
const PLAIN = 'name: plain\nmemory: 32\nvirtio0: a\nvirtio1: b\n'
const PARTS = vmaParts(PLAIN, { virtio0: A, virtio1: B })
const VMA = Buffer.concat(PARTS)

let sites: Sites
const file = (name: string): string => join(sites.mesh.folder, 'files', name)
const sh = (line: string, input?: Buffer): Buffer =>
  execFileSync('sh', ['-ec', line], { cwd: file(''), input, maxBuffer: Infinity, stdio: 'pipe' })

/** `@NAME` is a file of the test. */
const run = (line: string, options: RunOptions = {}): Promise<Ran> =>
  sites.mesh.godwit(sites.peer('crane'), line.replaceAll('@', file('/')).split(' '), {
    env: { TMPDIR: file('work') },
    limitMs: SLOW_MS,
    ...options,
  })

async function everything(): Promise<string> {
  const lists = await Promise.all(
    (['vm.list', 'image.list'] as const).map((method) =>
      sites.mesh.ask<{ name: string }[]>(sites.peer('crane'), method),
    ),
  )
  return [...lists.flat().map(({ name }) => name), ...readdirSync(file('work'))].toSorted().join()
}

async function refused(t: ExecutionContext, line: string, why: RegExp, input?: Buffer): Promise<void> {
  const before = await everything()
  const { code, err } = await run(`vm import ${line}`, input && { input })
  t.regex(err, why)
  t.not(code, 0)
  t.is(await everything(), before)
}

async function holds(t: ExecutionContext, vm: string, files: Record<string, Buffer>): Promise<void> {
  must(await run(`vm export ${vm} @out-${vm} --format raw`))
  for (const [name, bytes] of Object.entries(files))
    t.true(readFileSync(file(`out-${vm}/${name}`)).equals(bytes), name)
  sh(`rm -r out-${vm}`)
  must(await run(`vm delete ${vm} --yes`))
}

async function printed(vm: string, line: string): Promise<string> {
  await until(`${vm} to run ${line}`, async () => (await sites.inGuest(vm, line)).code === 0, SLOW_MS / 3)
  return (await sites.inGuest(vm, line)).out
}

const drill = (title: string, body: (t: ExecutionContext) => Promise<void>): void =>
  test.serial(title, (t) => {
    t.timeout(SLOW_MS)
    return body(t)
  })

test.before(async (t) => {
  t.timeout(SLOW_MS)
  useOwnGroups()
  sites = await openSites({ hosts: { town: ['tower', 'crane'], harbour: [], hill: [] }, forms: false })
  mkdirSync(file('work'), { recursive: true })
  const share = String(sh(`sh ${import.meta.dirname}/../guest/ovmf.sh`)).trim()
  for (const { name } of sites.mesh.peers)
    t.like(
      await sites.machine(name).sh(`mount -t overlay -o lowerdir=${share}:/usr/share share /usr/share`),
      { code: 0 },
    )
  sh(`cat >a; cp ${share}/OVMF/OVMF_VARS_4M.ms.fd variables`, A)
  await sites.mesh.form(...sites.mesh.peers)
})
test.after.always(() => sites.close())

for (const packer of ['cat', 'zstd', 'gzip', 'lzop'])
  drill(
    `a VMA through ${packer} comes out byte for byte, and without its last byte is incomplete`,
    async (t) => {
      const input = sh(packer, VMA)
      await refused(t, '-', /standard input cannot be imported: .*incomplete/, input.subarray(0, -1))
      t.regex(must(await run('vm import -', { input })).err, /It is off/)
      await holds(t, 'plain', { 'disk0.raw': A, 'disk1.raw': B })
    },
  )

drill(
  'a VMA that ends between two extents is incomplete, and one that fits no host is refused by its header',
  async (t) => {
    await refused(t, '-', /incomplete: it ends after 81%/, Buffer.concat(PARTS.slice(0, -2)))
    await refused(t, '- --memory 1TiB', /no host/, VMA.subarray(0, MIB))
  },
)

drill('UEFI variables and the keys of a TPM come along', async (t) => {
  const tpm = sh('swtpm_setup --tpm2 --tpmstate file://$PWD/tpm >&2; cat tpm')
  const variables = readFileSync(file('variables'))
  const devices = {
    scsi0: A,
    virtio1: B,
    efidisk0: Buffer.concat([variables], MIB),
    'tpmstate0-backup': Buffer.concat([tpm], 4 * MIB),
  }
  writeFileSync(file('till'), Buffer.concat(vmaParts(PROXMOX_VM, devices)))
  await refused(t, '@till --map-bridge vmbr0=lan', /bridge lan[^]*--map/)
  const made = itemOf<object>(await run('vm import @till --map vmbr0=user --map vmbr1=none --json'))
  t.like(made, { name: 'till-shop', leftBehind: [{ key: '[before]' }, { key: 'scsi1' }] })
  await refused(t, '@till', /exists already/)
  const keys = tpm.subarray(192, 192 + tpm.readUInt32BE(198))
  await holds(t, 'till-shop', {
    'disk0.raw': A,
    'disk1.raw': B,
    'uefi-variables.fd': variables,
    'tpm.state': keys,
  })
})

drill('Linux boots from its second disk, with its MAC address and UUID', async (t) => {
  const config = `name: linux\nmemory: 128\nboot: order=virtio0\nsata0: a\nvirtio0: b\nnet0: virtio=${MAC}\nsmbios1: uuid=${UUID}`
  const input = Buffer.concat(vmaParts(config, { sata0: B, virtio0: readFileSync(await smallImage()) }))
  must(await run('vm import - --start', { input }))
  t.is(
    await printed('linux', 'cat /sys/class/net/eth0/address /sys/class/dmi/id/product_uuid'),
    `${MAC}\n${UUID}\n`,
  )
  must(await run('vm stop linux --kill'))
})

drill('a domain gets only the files that the operator offers', async (t) => {
  writeFileSync(file('mail.xml'), DOMAIN.replace('/pool/a.qcow2', file('pool/a.qcow2')))
  sh('mkdir pool; cat >b; qemu-img create -f qcow2 -b $PWD/a -F raw pool/a.qcow2', B)
  await refused(t, '@mail.xml', /name its folder with --disks/)
  await refused(t, '@mail.xml --disks @pool', /disk\[vda\].*backing file/)
  sh('qemu-img convert -O qcow2 a pool/a.qcow2; head -c 2M pool/a.qcow2 >a.qcow2')
  await refused(t, '@mail.xml', /cut short/)
  sh('ln -sf pool/a.qcow2 .')
  await refused(t, '@mail.xml', /is a link/)
  must(await run('vm import @mail.xml --disks @pool'))
  await holds(t, 'mail-1', { 'disk0.raw': A, 'disk1.raw': B })
})

drill('an OVA and an OVF come out byte for byte, unless they are damaged or hostile', async (t) => {
  sh(
    `mkdir ovf; cd ovf; cat >r.ovf; gzip <../a >b.img.gz
    qemu-img convert -O vmdk -o subformat=streamOptimized ../a a.vmdk; sha256sum --tag * >r.mf`,
    Buffer.from(OVF),
  )
  const ova = (change: string, more = ''): Buffer =>
    sh(`rm -rf ova; cp -r ovf ova; cd ova; ${change}; tar -cPS r.* [a-q]* ${more}`)
  for (const [input, why] of [
    [ova('echo >>a.vmdk'), /a.vmdk is damaged/],
    [ova('echo >>r.ovf'), /r.ovf is damaged/],
    [ova('rm b.img.gz'), /incomplete/],
    [ova(':', '| head -c 6M'), /incomplete/],
    [ova(':', '../a'), /outside the package/],
    [ova('ln -sf ../a a.vmdk'), /link or a device/],
    [ova('mknod c c 1 3'), /link or a device/],
    [ova('truncate -s 1T c'), /far larger/],
    [ova('rm r.mf; qemu-img create -qf vmdk -o subformat=monolithicFlat a.vmdk 1M'), /other files/],
  ] as const)
    await refused(t, '-', why, input)
  must(await run('vm import - ova', { input: ova(':') }))
  must(await run('vm import @ovf/r.ovf ovf'))
  for (const vm of ['ova', 'ovf'])
    await holds(t, vm, { 'disk0.raw': A, 'disk1.raw': A, 'disk2.raw': Buffer.alloc(2 * MIB) })
})

drill('a full disk leaves nothing', async (t) => {
  t.like(
    await sites
      .machine('crane')
      .sh(`mkdir ${file('small')}; mount -t tmpfs -o size=2m small ${file('small')}`),
    { code: 0 },
  )
  await refused(t, '- --work-dir @small', /is full[^]*--work-dir/, VMA)
  t.is((await sites.machine('crane').sh(`ls -A ${file('small')}`)).out, '')
})

for (const [victim, signal] of [
  ['command', 'SIGINT'],
  ['command', 'SIGKILL'],
  ['peer', 'SIGKILL'],
] as const)
  drill(`${signal} for the ${victim} between two disks leaves nothing`, async (t) => {
    const before = await everything()
    const name = `${victim}-${signal.toLowerCase()}`
    const disks = Array.from({ length: 12 }, (_, at) => `virtio${at}`)
    const input = Buffer.concat(
      vmaParts(disks.map((key) => `${key}: a\n`).join(''), Object.fromEntries(disks.map((key) => [key, A]))),
    )
    let command: ChildProcess | undefined
    const ended = run(`vm import - ${name}`, { input, onStart: (child) => (command = child) }).catch(() => {})
    await until('its second image', async () => (await everything()).includes(`${name}-disk1`), SLOW_MS)
    if (victim === 'command') command?.kill(signal)
    else await sites.mesh.end(sites.peer('crane'), signal).then(() => sites.mesh.up(sites.peer('crane')))
    // If the last job was done, the import goes on once its peer is back.
    if ((await ended)?.code === 0 && victim === 'peer') return holds(t, name, { 'disk2.raw': A })
    const isIdle = async (): Promise<boolean> =>
      (await sites.mesh.ask<JobView[]>(sites.peer('crane'), 'job.list')).every(
        ({ state }) => state !== 'running',
      )
    await until('its images to go', async () => (await isIdle()) && (await everything()) === before)
    t.pass()
  })

drill('containers: the backup of one boots its init', async (t) => {
  busyboxRoot(file('root'), { files: { 'etc/inittab': '::sysinit:echo $PPID >/booted\n' } })
  sh('mkdir -p etc/vzdump; cat >etc/vzdump/pct.conf', Buffer.from(PROXMOX_CONTAINER))
  const backup = (rest: string): Buffer => sh(`tar -cP --xattrs ./etc/vzdump/pct.conf -C root . ${rest}`)
  await refused(t, '- --map vmbr0=user', /incomplete/, backup('| head -c 1500000'))
  await refused(t, '- --map vmbr0=user', /leaves the archive/, backup('../a'))
  must(await run('vm import - --map vmbr0=user --start', { input: backup('| lzop') }))
  t.is(
    await printed('wiki', 'cat /booted /sys/class/net/eth0/address; stat -c %u /var/lib/app'),
    `1\n${MAC}\n1000\n`,
  )
})

drill('containers: the services of a Compose file find each other', async (t) => {
  sh(
    'cat >compose.yaml; echo PASSWORD=sesame >.env; echo open >root.txt; echo a=1 >app.conf',
    Buffer.from(COMPOSE),
  )
  const { out } = must(await run('import @compose.yaml --volume-size 64MiB'))
  writeFileSync(file('shop.yaml'), out)
  const [pull = '', publish = ''] = out.match(/(?<=^# {3}godwit ).*/gm) ?? []
  must(await run(pull.replace(/docker:.*/, busyboxImage(file('app.tar')))))
  for (const line of ['apply -f @shop.yaml --yes', publish, 'diff -f @shop.yaml --detailed-exitcode'])
    must(await run(line))
  t.is(await printed('shop-web', 'wget -qO- db/seed'), 'from the image\n')
  t.is(await printed('shop-web', 'cat /etc/app.conf'), 'a=1\n')
  t.is(await printed('shop-db', 'echo $VERSION $DB_PASSWORD $ROOT_PASSWORD'), '1.10 sesame open\n')
  const { vm } = itemOf<{ vm: { host: string } }>(await run('vm show shop-web --json'))
  for (const [machine, address] of [
    ['town/client', `${sites.lab.address('town', 'crane')}:8080`],
    [vm.host, '127.0.0.1:8081'],
  ] as const)
    t.is((await sites.machine(machine).sh(`timeout 30 busybox wget -Y off -qO- ${address}`)).out, 'a=b\n')
})
