import test from 'ava'
import { honoursSetuid } from '../../../../node/drivers/common/file-system.ts'

const MOUNTS = `1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 8:2 / /srv rw,nosuid - ext4 /dev/sda2 rw
3 2 8:3 / /srv/media/old rw - ext4 /dev/sda3 rw
4 1 8:1 /data /data rw,noexec - ext4 /dev/sda1 rw
`

test('a folder honours setuid programs unless every mount at and below it ignores them', (t) => {
  const folders = ['/home', '/srv', '/srv/media', '/srv/web', '/data/app']
  t.deepEqual(
    folders.filter((folder) => honoursSetuid(MOUNTS, folder)),
    ['/home', '/srv', '/srv/media'],
  )
})
