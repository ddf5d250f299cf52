/** What lies under a folder or the swap, in made-up trees of sysfs and in one that was recorded. */
import { basename, dirname } from 'node:path'
import test from 'ava'
import { encryptionOf, encryptionOfSwap, type SystemFiles } from '../../../../node/cli/doctor/encryption.ts'

/** A text is a file's content, or after `-> ` a link's target. */
type Tree = Readonly<Record<string, string | undefined>>
const BLOCK = '/sys/class/block'
const LUKS = 'CRYPT-LUKS2-0b8f6c1e5a7d4c0e9d3a2f1b6c7e8d90-godwit\n'
const LVM = 'LVM-Zp3kq0Xw8cJm1vTn5bRy7uHe2aLs9dGf4oIi6tKx0NwCz8MhQj1VbE3rYuP5sDlA\n'

const device = (name: string, uuid: string | undefined, ...lower: string[]): Tree => ({
  [`${BLOCK}/${name}/dm/uuid`]: uuid,
  ...Object.fromEntries(lower.map((each) => [`${BLOCK}/${name}/slaves/${each}`, ''])),
})
const partition = (name: string, disk: string): Tree => ({
  [`${BLOCK}/${name}`]: `-> /sys/devices/virtual/block/${disk}/${name}`,
  [`${BLOCK}/${name}/partition`]: '1\n',
})
const mounted = (number: string, fileSystem: string): Tree => ({
  '/proc/self/mountinfo':
    '22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/mapper/root rw\n' +
    '23 22 8:1 / /boot rw,relatime shared:2 - ext4 /dev/sda1 rw\n' +
    `40 22 ${number} / /srv rw,relatime shared:9 - ${fileSystem} rw\n`,
})
/** Mounts a device at /srv. */
const on = (name: string, ...others: Tree[]): Tree =>
  Object.assign(
    { ...mounted('9:9', `ext4 /dev/${name}`), '/sys/dev/block/9:9': `-> /sys/devices/virtual/block/${name}` },
    ...others,
  ) as Tree
const btrfs = (...members: string[]): Tree => ({
  ...mounted('0:41', 'btrfs /dev/mapper/root'),
  '/sys/fs/btrfs/features/raid56': '0\n',
  '/sys/fs/btrfs/other/devices/sdz': '',
  ...Object.fromEntries(members.map((name) => [`/sys/fs/btrfs/own/devices/${name}`, ''])),
})
const loop = (file: string): Tree => on('loop0', { [`${BLOCK}/loop0/loop/backing_file`]: `${file}\n` })

/** The root file system is on LUKS, and /boot is not. */
const HOST: Tree = {
  ...mounted('0:30', 'tmpfs tmpfs'),
  ...device('dm-0', LUKS, 'sda2'),
  ...device('dm-1', LUKS, 'sdb'),
  ...partition('sda1', 'sda'),
  '/sys/dev/block/254:0': '-> /sys/devices/virtual/block/dm-0',
  '/sys/dev/block/8:1': '-> /sys/devices/virtual/block/sda/sda1',
  '/dev/mapper/root': '-> /dev/dm-0',
}

function filesWith(changes: Tree): SystemFiles {
  const tree = { ...HOST, ...changes }
  const paths = Object.keys(tree).filter((path) => tree[path] !== undefined)
  const childOf = (folder: string, path: string): string[] => {
    if (!path.startsWith(`${folder}/`)) return []
    return dirname(path) === folder ? [basename(path)] : childOf(folder, dirname(path))
  }
  return {
    read: (path) => tree[path] ?? '',
    list: (folder) => [...new Set(paths.flatMap((path) => childOf(folder, path)))],
    resolve: (path) => tree[path]?.replace('-> ', '') ?? '',
  }
}

const FOLDERS: [layers: string, is: string, tree: Tree][] = [
  ['a disk', 'plain', on('nvme0n1')],
  ['a partition', 'plain', on('sda1')],
  ['LUKS', 'encrypted', on('dm-1')],
  ['LVM on LUKS', 'encrypted', on('dm-2', device('dm-2', LVM, 'dm-0', 'dm-1'))],
  ['LVM on LUKS and a partition', 'plain', on('dm-2', device('dm-2', LVM, 'dm-1', 'sda1'))],
  [
    'a partition of RAID on LUKS',
    'encrypted',
    on('md0p1', partition('md0p1', 'md0'), device('md0', undefined, 'dm-0', 'dm-1')),
  ],
  ['RAID with one plain member', 'plain', on('md0', device('md0', undefined, 'dm-1', 'sdc'))],
  ['dm-integrity', 'plain', on('dm-2', device('dm-2', 'CRYPT-INTEGRITY-checked\n', 'sdc'))],
  ['a mapping without a UUID', 'unknown', on('dm-2', device('dm-2', '\n', 'sdc'))],
  ['Btrfs on LUKS', 'encrypted', btrfs('dm-0', 'dm-1')],
  ['Btrfs with one plain member', 'plain', btrfs('dm-0', 'sdc')],
  ['Btrfs in a container', 'unknown', btrfs()],
  ['a loop device on LUKS', 'encrypted', loop('/var/image')],
  ['a loop device on a partition', 'plain', loop('/boot/image')],
  ['a loop device that covers its own file', 'unknown', loop('/srv/image')],
  ['a volume of ZFS', 'unknown', on('zd0')],
  ['LVM on LUKS and Ceph', 'unknown', on('dm-2', device('dm-2', LVM, 'dm-1', 'rbd0'))],
  ['NFS', 'unknown', mounted('0:50', 'nfs4 nas:/vms')],
  ['a host without /proc', 'unknown', { '/proc/self/mountinfo': undefined }],
]

for (const [layers, is, tree] of FOLDERS)
  test(`a folder on ${layers} is ${is}`, (t) => t.like(encryptionOf(filesWith(tree), '/srv/godwit'), { is }))

/** Linux 6.1 showed this in the last test of test/drills/disks/encryption.test.ts. */
const RECORDED: Tree = {
  '/proc/self/mountinfo': [
    '22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw',
    '165 22 0:39 / /mnt ro,relatime shared:88 - 9p folder ro,sync,dirsync,access=client,msize=512000,trans=virtio',
    '241 22 253:0 / /var/lib/godwit rw,relatime shared:114 - ext4 /dev/mapper/godwit rw',
    '322 22 253:2 / /srv/raid rw,relatime shared:148 - ext4 /dev/mapper/group-pool rw',
    '332 22 0:42 / /srv/half rw,relatime shared:176 - btrfs /dev/mapper/member rw,space_cache=v2,subvolid=5,subvol=/',
    '331 22 7:0 / /srv/image rw,relatime shared:181 - ext4 /dev/loop0 rw',
  ].join('\n'),
  ...device('dm-0', 'CRYPT-LUKS2-40114dc04c9c417c9984e9aadd44d1c3-godwit', 'vdb'),
  ...device('dm-1', 'CRYPT-LUKS2-6a9da7db3cf64cdbb634d609b9000e08-mirror', 'md0'),
  ...device('dm-2', 'LVM-WOjt3dNoQBMXK5002Ri8ZAsNzNkYeP0xlw4KlbBGv2yVh9KrhAz5SG6OxNNiy5in', 'dm-1'),
  ...device('dm-4', 'CRYPT-LUKS2-9b4194c7b95647d8a59021952cc82147-member', 'vde'),
  ...device('md0', undefined, 'vdc', 'vdd'),
  [`${BLOCK}/loop0/loop/backing_file`]: '/var/lib/godwit/image',
  '/sys/fs/btrfs/ee659c85-79d6-48b3-b7e7-2c8936f6bf0c/devices/dm-4': '',
  '/sys/fs/btrfs/ee659c85-79d6-48b3-b7e7-2c8936f6bf0c/devices/vdf': '',
  '/sys/dev/block/254:0': '-> /sys/devices/pci0000:00/0000:00:07.0/virtio6/block/vda',
  '/sys/dev/block/253:0': '-> /sys/devices/virtual/block/dm-0',
  '/sys/dev/block/253:2': '-> /sys/devices/virtual/block/dm-2',
  '/sys/dev/block/7:0': '-> /sys/devices/virtual/block/loop0',
  '/dev/mapper/member': '-> /dev/dm-4',
}

for (const [path, is] of [
  ['/var/lib', 'plain'],
  ['/var/lib/godwit/disks', 'encrypted'],
  ['/srv/raid', 'encrypted'],
  ['/srv/half', 'plain'],
  ['/srv/image', 'encrypted'],
  ['/mnt', 'unknown'],
] as const)
  test(`${path} of the recorded host is ${is}`, (t) =>
    t.like(encryptionOf(filesWith(RECORDED), path), { is }))

const SWAPS: [areas: string[], is: 'encrypted' | 'plain' | 'unknown' | undefined, backing?: string][] = [
  [[], undefined],
  [['/dev/dm-1 partition', '/swap\\040file file'], 'encrypted'],
  [['/dev/dm-1 partition', '/dev/sda1 partition'], 'plain'],
  [['/boot/swap file'], 'plain'],
  [['/dev/zram0 partition'], undefined],
  [['/dev/zram0 partition'], 'plain', '/dev/sda1'],
]

for (const [areas, is, backing = 'none'] of SWAPS)
  test(`swap on [${areas.join(', ')}] is ${is ?? 'on no disk'}`, (t) => {
    const files = filesWith({
      '/proc/swaps': [
        'Filename\tType\tSize\tUsed\tPriority',
        ...areas.map((area) => `${area}\t16380\t0\t-2`),
        '',
      ].join('\n'),
      [`${BLOCK}/zram0/backing_dev`]: `${backing}\n`,
      '/dev/sda1': '-> /dev/sda1',
    })
    t.is(encryptionOfSwap(files)?.is, is)
  })
