/** What `vm files` decides about a guest's tree. test/drills/recovery/guest-tree.test.ts has real file systems. */
import { posix } from 'node:path'
import test from 'ava'
import {
  chooseRoot,
  type Disks,
  filesystemsNamed,
  type System,
} from '../../../../node/drivers/qemu/guest-tree/filesystems.ts'
import {
  mountsOfContainer,
  mountsOfVm,
  readFstab,
  readUnit,
  unplacedVolumes,
} from '../../../../node/drivers/qemu/guest-tree/mounts.ts'
import { bytesOf, type Files, GuestTree, isWithin } from '../../../../node/drivers/qemu/guest-tree/tree.ts'
import { membersOf } from '../../../../node/vm/containers/container-members.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'

const spec = (keys: object) =>
  specOf({ spec: JSON.stringify({ version: 1, name: 'web', cpuModel: 'qemu64', ...keys }) })
const filesystem = (device: string, type: string, ...names: string[]) => ({ device, type, names })
const ROOT = filesystem('/dev/sda1', 'btrfs', 'LABEL=root')
const DATA = filesystem('/dev/sdd', 'ext4', 'LABEL=my data', 'UUID=ab-12', 'PARTUUID=cd-01')
const SHARE = filesystem('/dev/sde3', 'ntfs', 'LABEL=share')
const VAULT = filesystem('/dev/sda2', 'crypto_LUKS', 'UUID=ee')
/** Slot 1 is empty, and slot 2 is a CD-ROM drive. */
const DISKS: Disks = {
  spec: spec({
    disks: [
      { slot: 0, sizeMiB: 1 },
      { slot: 2, image: 'disc', media: 'cdrom' },
      { slot: 3, sizeMiB: 1 },
      { slot: 4, sizeMiB: 1, bus: 'scsi' },
    ],
  }),
  drives: ['/dev/sda', '/dev/sdb', '/dev/sdc', '/dev/sdd', '/dev/sde'],
  filesystems: [ROOT, DATA, SHARE],
}
const WITH_VAULT = { ...DISKS, filesystems: [...DISKS.filesystems, VAULT] }

/**
 * Mounts the lines of an fstab on a model of the kernel's mounts. `paths` are the files of all devices, as `DEVICE/PATH`
 * or `DEVICE/PATH -> TARGET`. `read` returns the one that a path leads to, or else why it leads to none.
 */
async function guest(paths: readonly string[], fstab: readonly string[], disks = DISKS) {
  const stored = new Map(paths.map((path) => bytesOf(path).split(' -> ') as [string, string | undefined]))
  const mounts = [{ at: '/', from: ROOT.device }]
  const real = (path: string): string => {
    const { at, from } = mounts.findLast((mount) => isWithin(path, mount.at)) ?? { at: '', from: '' }
    return posix.join(from, posix.relative(at, path))
  }
  const below = (path: string) => [...stored.keys()].filter((each) => each.startsWith(`${real(path)}/`))
  const files: Files = {
    entry(path) {
      const target = stored.get(real(path))
      if (target !== undefined) return Promise.resolve({ type: 'link', target })
      if (stored.has(real(path))) return Promise.resolve({ type: 'file', target: '' })
      return Promise.resolve(below(path).length > 0 ? { type: 'directory', target: '' } : undefined)
    },
    names(path) {
      const names = below(path).map((each) => posix.relative(real(path), each).split('/')[0] ?? '')
      return Promise.resolve([...new Set(names)].filter((name) => name !== ''))
    },
    mount(source, at) {
      if (source.kind === 'device') mounts.push({ at, from: source.filesystem.device })
      else if (source.kind === 'bind' || source.kind === 'rbind') mounts.push({ at, from: real(source.path) })
      return Promise.resolve(source.kind !== 'loop')
    },
  }
  const tree = new GuestTree(files, ROOT.type)
  await tree.mountAll(mountsOfVm(readFstab(fstab.join('\n')), disks))
  const read = async (wanted: string): Promise<string> => {
    const { path, region, type } = await tree.find(bytesOf(wanted))
    return type === undefined ? `${region.at} ${region.why ?? 'lacks it'}` : real(path)
  }
  return { read, tree }
}

test('the source of a mount is found by each of its names', (t) => {
  for (const [source, device] of [
    ['/dev/disk/by-id/virtio-disk3', '/dev/sdd'],
    ['/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_disk4-part3', '/dev/sde3'],
    ['/dev/disk/by-id/ata-QEMU_HARDDISK_disk0-part1', '/dev/sda1'],
    ['/dev/disk/by-id/virtio-disk10-part1', undefined],
    ['/dev/vdb', '/dev/sdd'],
    ['/dev/sda3', '/dev/sde3'],
    ['/dev/sda1', undefined],
    ['UUID="AB-12"', '/dev/sdd'],
    ['/dev/disk/by-partuuid/cd-01', '/dev/sdd'],
    [String.raw`/dev/disk/by-label/my\x20data`, '/dev/sdd'],
    ['LABEL=ROOT', undefined],
  ] as const)
    t.is(filesystemsNamed(source, DISKS)[0]?.device, device, source)
})

test('the root is the system that its own fstab names, and never a snapshot or a copy', (t) => {
  const system = (path: string, line: string, id = '300'): System => ({
    filesystem: ROOT,
    subvolume: { id, path, isDefault: id === '257' },
    root: readFstab(line)[0],
  })
  const choose = (...systems: System[]) => chooseRoot(systems, DISKS, true)?.subvolume?.path
  const all = (line: string) => [
    system('@old', line),
    system('@', line, '256'),
    system('s/1/snapshot', line, '257'),
  ]
  t.is(choose(...all('LABEL=root / btrfs subvol=/@')), '@')
  t.is(choose(...all('LABEL=root / btrfs subvolid=256')), '@')
  t.is(choose(...all('LABEL=root / btrfs defaults')), 's/1/snapshot', 'after a rollback')
  t.is(choose(...all('')), 's/1/snapshot')
  t.is(choose(...all('LABEL=gone / btrfs subvol=@')), undefined)
  const bootable = (path: string) => system(path, `LABEL=root / btrfs subvol=${path}`)
  t.is(choose(bootable('s/1'), bootable('@')), '@')
  t.is(choose(bootable('@a'), bootable('@b')), undefined)
  const copy = { filesystem: DATA, root: readFstab('/dev/mapper/root / ext4')[0] }
  t.is(choose(copy, bootable('@')), '@')
  t.is(chooseRoot([copy], WITH_VAULT, false), undefined)
  t.is(chooseRoot([copy], DISKS, true), copy)
})

test('a bind mount waits for its source and its mount point, also through links and in any order of lines', async (t) => {
  const paths = [
    '/dev/sda1/data/www/index',
    '/dev/sda1/var/www/index',
    '/dev/sda1/var/www/up/a',
    '/dev/sda1/etc/conf',
    '/dev/sda1/web -> var/www',
    '/dev/sda1/store -> /data',
    '/dev/sdd/www/index',
    '/dev/sdd/www/up/a',
    '/dev/sdd/conf',
    '/dev/sde3/a',
  ]
  const fstab = [
    'LABEL=share /web/up ntfs',
    '/store/www /var/www/ none bind',
    '/data/conf /etc/conf none defaults,bind',
    String.raw`LABEL=my\040data /data ext4`,
    '#LABEL=share /data ntfs',
  ]
  for (const lines of [fstab, fstab.toReversed()]) {
    const { read } = await guest(paths, lines)
    t.is(await read('/web/index'), '/dev/sdd/www/index')
    t.is(await read('/var/www/up/a'), '/dev/sde3/a')
    t.is(await read('/web/../../etc/conf'), '/dev/sdd/conf')
  }
})

test('no path leads to the files beneath a mount that cannot be shown', async (t) => {
  const folders = ['srv', 'nas', 'www', 'tmp', 'img', 'mirror', 'srv/inner', 'all/in', 'twice']
  const { read, tree } = await guest(
    [
      ...folders.map((name) => `/dev/sda1/${name}/old`),
      '/dev/sda1/link -> /nas/old',
      '/dev/sda1/loop -> loop',
      '/dev/sdd/old',
    ],
    [
      '/dev/mapper/vault /srv ext4 nofail',
      'nas:/a /nas nfs',
      '/srv/www /www none bind',
      'tmpfs /tmp tmpfs',
      '/img/old /img ext4 loop',
      'UUID=ab-12 /srv/inner ext4',
      '//nas/b /all/in cifs',
      '/all /mirror none rbind',
      'LABEL=gone /twice ext4',
      'UUID=ab-12 /twice ext4',
      'proc /proc proc',
      '/dev/sr0 /media/cdrom0 udf,iso9660 user,noauto',
    ],
    WITH_VAULT,
  )
  t.is(
    await read('/srv/old'),
    '/srv comes from /dev/mapper/vault, which may be in the encrypted volume /dev/sda2',
  )
  t.is(await read('/link'), '/nas comes from nas:/a, which is of type nfs, and on no disk')
  t.regex(await read('/www/old'), /^\/www comes from \/srv\/www, .* encrypted/)
  t.is(await read('/tmp/old'), '/tmp is in memory')
  t.regex(await read('/img/old'), /could not be mounted/)
  t.regex(await read('/srv/inner/old'), /cannot be mounted below \/srv/)
  t.regex(await read('/mirror/in/old'), /^\/mirror\/in comes from \/\/nas\/b/)
  t.is(await read('/twice/old'), '/dev/sdd/old')
  t.is(await read('/loop'), '/ lacks it')
  t.deepEqual(tree.regionsBelow('/proc').concat(tree.regionsBelow('/media')), [])
  t.is((await tree.find('/proc')).region.at, '/')
})

test('a label that two disks have mounts neither', async (t) => {
  const disks = { ...DISKS, filesystems: [...DISKS.filesystems, { ...DATA, device: '/dev/sde1' }] }
  const { read } = await guest(['/dev/sda1/srv/a', '/dev/sdd/a'], ['UUID=ab-12 /srv ext4'], disks)
  t.regex(await read('/srv/a'), /may be \/dev\/sdd or \/dev\/sde1/)
})

test('a mount on request is made over an empty folder, and puts the files of another in doubt', async (t) => {
  const { read, tree } = await guest(
    ['/dev/sda1/empty/', '/dev/sda1/vault/', '/dev/sda1/full/a', '/dev/sda1/auto/a', '/dev/sdd/a'],
    [
      'UUID=ab-12 /empty ext4 noauto',
      'UUID=ab-12 /full ext4 noauto',
      'UUID=ab-12 /auto ext4 noauto,x-systemd.automount',
      '/dev/mapper/vault /vault ext4 noauto',
    ],
    WITH_VAULT,
  )
  t.deepEqual(await Promise.all(['/empty/a', '/auto/a', '/full/a'].map(read)), [
    '/dev/sdd/a',
    '/dev/sdd/a',
    '/dev/sda1/full/a',
  ])
  t.is((await tree.find('/full/a')).region.state, 'in-doubt')
  t.regex(await read('/vault'), /encrypted/)
})

test('only NTFS and FAT ignore the case of names, and an exact name wins', async (t) => {
  const { read } = await guest(
    [
      '/dev/sda1/win/',
      '/dev/sda1/Notes',
      '/dev/sde3/Büro/Übung',
      '/dev/sde3/ab',
      '/dev/sde3/AB',
      '/dev/sde3/Maße',
    ],
    ['LABEL=share /win ntfs'],
  )
  t.is(await read('/win/BÜRO/übung'), bytesOf('/dev/sde3/Büro/Übung'))
  t.is(await read('/win/AB'), '/dev/sde3/AB')
  for (const path of ['/win/Ab', '/win/MASSE', '/notes']) t.regex(await read(path), /lacks it/, path)
})

test('a guest passes only harmless options to mount, and a bounded number of mounts', async (t) => {
  const unit = readUnit(
    '[Mount]\nWhat = LABEL=root\nWhere=/my home\nOptions=rw,subvol=@home,helper=x,noauto,umask=027\n',
  )
  t.like(mountsOfVm([unit], DISKS), [
    { at: '/my home', isManual: false, source: { options: ['subvol=@home', 'umask=027'] } },
  ])
  const lines = Array.from({ length: 129 }, (_, at) => `tmpfs /${at} tmpfs`)
  await t.throwsAsync(guest([], lines), { message: /more than 128 mounts/ })
})

test('an encrypted volume that no line of fstab accounts for has an unknown place', (t) => {
  const unplaced = (text: string) => unplacedVolumes(readFstab(`LABEL=root / btrfs\n${text}`), WITH_VAULT)
  t.deepEqual(unplaced('/dev/sr0 /media/cdrom udf\nnas:/a /nas nfs'), [VAULT])
  t.deepEqual(unplaced('/dev/mapper/swap none swap'), [])
})

test('a container and its sidecar have their own mounts', (t) => {
  const stack = spec({
    runtime: 'container',
    disks: [
      { image: 'app' },
      { sizeMiB: 8 },
      { sizeMiB: 8, mount: '/data', shares: [{ sidecar: 'db', path: '/var/db', subpath: 'db' }] },
      { image: 'db', sidecar: 'db' },
    ],
    container: {
      mounts: [
        { path: '/media', folder: 'films' },
        { path: '/app.conf', text: 'a' },
      ],
    },
  })
  const [main, sidecar] = membersOf(stack).map((member) => mountsOfContainer(stack, member))
  t.like(main, [
    { at: '/data', source: { kind: 'volume', slot: 2, subpath: '' } },
    { at: '/media', name: 'the folder films', source: { kind: 'absent' } },
    { at: '/app.conf', source: { kind: 'volume', slot: 1 } },
  ])
  t.deepEqual(sidecar, [
    { at: '/var/db', name: 'disk 2', source: { kind: 'volume', slot: 2, subpath: 'db' } },
  ])
})
