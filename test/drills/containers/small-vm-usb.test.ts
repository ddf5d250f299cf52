/** The inside of a container's small VM with an emulated USB device. devices.test.ts has the host's side. It needs Debian's packages. */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { passedFor } from '../../../node/drivers/qemu/devices/guest-side.ts'
import { cpioOf } from '../../../node/drivers/qemu/small-vm/cpio.ts'
import { debianKernel } from '../../../node/drivers/qemu/small-vm/debian-kernel.ts'
import { guestFiles } from '../../../node/drivers/qemu/small-vm/guest-files.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import { busyboxRoot } from '../../lab/container-images.ts'

const TEST_MS = 900_000
const INIT = join(import.meta.dirname, '../../../node/drivers/qemu/small-vm/init.sh')
const PRINT =
  'for _ in $(seq 30); do echo receipt >/dev/ttyUSB0 && exec ls /dev/bus/usb/001/002; sleep 1; done; exit 1'

test('a container without root writes to a serial printer', async (t) => {
  t.timeout(TEST_MS)
  const folder = await mkdtempDisposable(join(tmpdir(), 'godwit-usb-'))
  t.teardown(() => folder.remove())
  const file = (name: string): string => join(folder.path, name)
  const { initrd, kernel } = await debianKernel('x86-64', folder.path, true)
  const spec = vmSpec.parse({
    name: 'app',
    runtime: 'container',
    isolation: 'vm',
    devices: ['printer'],
    disks: [{ image: 'app' }, { sizeMiB: 32 }],
  })
  const user = { uid: 1000, gid: 1000, groups: [] }
  const told = guestFiles(
    spec,
    {
      argv: ['sh', '-c', PRINT],
      env: ['PATH=/bin'],
      user,
      workdir: '/',
      system: false,
      stopSignal: 15,
      volumes: [],
    },
    [1],
  )
  const files = new Map(Object.entries(told).map(([name, text]) => [`container/${name}`, text]))
  writeFileSync(
    file('initrd'),
    Buffer.concat([initrd, cpioOf(files.set('init', readFileSync(INIT, 'utf8')))]),
  )
  writeFileSync(file('linux'), kernel)
  busyboxRoot(file('root'))
  const qemu = [
    'exec qemu-system-x86_64 -nodefaults -display none -machine q35 -m 192 -no-reboot -serial file:log -kernel linux -initrd initrd',
    "-append 'console=ttyS0 quiet panic=1 rootfstype=ramfs no_timer_check cryptomgr.notests'",
    ...['disk0', 'disk1'].map(
      (disk) =>
        `-blockdev file,node-name=${disk},filename=${disk} -device virtio-blk,drive=${disk},serial=${disk}`,
    ),
    ...passedFor([], true, 192).args,
    '-chardev file,id=paper,path=paper -device usb-serial,chardev=paper,always-plugged=on',
  ]
  execFileSync('sh', ['-ec', `mkfs.erofs disk0 root; truncate -s 32M disk1; ${qemu.join(' ')}`], {
    cwd: folder.path,
    timeout: TEST_MS,
  })
  t.regex(readFileSync(file('log'), 'utf8'), /has ended with status 0/)
  t.is(readFileSync(file('paper'), 'utf8'), 'receipt\r\n')
})
