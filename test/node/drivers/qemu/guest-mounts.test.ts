/** The file systems of a guest's fstab are found by the serial numbers of its disks. */
import test from 'ava'
import { mountHolding, mountsOf } from '../../../../node/drivers/qemu/agent/guest-mounts.ts'

const DISKS = ['/dev/sda', '/dev/sdb', '/dev/sdc']

test('a serial number names the disk in that slot, on each bus', (t) => {
  for (const [id, options, device] of [
    ['virtio-disk1', 'nofail', '/dev/sdb'],
    ['virtio-disk2-part3', 'nofail', '/dev/sdc3'],
    ['scsi-0QEMU_QEMU_HARDDISK_disk1', 'nofail', '/dev/sdb'],
    ['ata-QEMU_HARDDISK_disk2-part1', 'nofail', '/dev/sdc1'],
    ['virtio-disk1', 'nofail,subvol=/@srv', 'btrfsvol:/dev/sdb/@srv'],
    ['virtio-disk10-part1', 'nofail', undefined],
  ])
    t.deepEqual(mountsOf(`/dev/disk/by-id/${id}\t/srv/ auto ${options}`, [['/srv', '/dev/sda1']], DISKS), [
      { at: '/srv', device },
    ])
})

test('a path belongs to the innermost mount, also if no disk has that file system', (t) => {
  const fstab = [
    'LABEL=root / ext4',
    String.raw`nas:/a /srv/my\040files nfs`,
    'UUID=1 /srv ext4',
    '#x /old ext4',
    'tmpfs /tmp tmpfs',
  ]
  const mounts = mountsOf(fstab.join('\n'), [['/srv', '/dev/sdb']], DISKS)
  t.deepEqual(mountHolding(mounts, '/srv//my files/a'), { at: '/srv/my files', device: undefined })
  t.deepEqual(mountHolding(mounts, '/srv'), { at: '/srv', device: '/dev/sdb' })
  for (const path of ['/srv2', '/old', '/tmp', '/']) t.is(mountHolding(mounts, path), undefined)
})
