/**
 * QEMU's package is upgraded to that of Debian 13 under running guests and saved memory. The package is a copy of the
 * installed QEMU, whose files are replaced as dpkg does it. The first test does the upgrade.
 * It needs root, and Debian 12.
 */
import '../own-network.ts'
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import ava, { type ExecutionContext } from 'ava'
import { machineFolder, readProcesses } from '../../node/drivers/common/machine-folder.ts'
import { plugUsb } from '../../node/drivers/qemu/devices/guest-side.ts'
import { openHypervisor } from '../../node/drivers/qemu/hypervisor.ts'
import type { Qmp } from '../../node/drivers/qemu/qmp.ts'
import { toPromise } from '../../storage/images/answer-promise.ts'
import { Mesh, type Peer, until } from '../e2e/support.ts'
import { qemu10 } from '../guest/qemu-10.ts'
import { freshVms, machineConfig } from '../node/drivers/qemu/machines.ts'
import { SmallGuests } from './small-guests.ts'

const PROGRAMS = 'qemu-system-x86_64 qemu-img qemu-nbd qemu-storage-daemon'
const MODULES = 'lib/x86_64-linux-gnu/qemu'
/** QEMU finds its modules and its firmware relative to its program. */
const INSTALL = `umask 022; chmod 755 .; mkdir -p bin ${MODULES}; cp /usr/${MODULES}/* ${MODULES}
  for name in ${PROGRAMS}; do cp /usr/bin/$name bin; done; ln -s /usr/share share; ln -s /usr/lib/ipxe lib/ipxe`
const UPGRADE = `umask 022; rm ${MODULES}/*; cp $0/root/usr/${MODULES}/* ${MODULES}
  for name in ${PROGRAMS}; do ln -sf $0/bin/$name bin; done`
/** Prints the id of the boot, and the digest of a file that is only in memory. */
const FACTS = 'cat /proc/sys/kernel/random/boot_id; md5sum /run/kept'

const mesh = new Mesh()
const installation = new Mesh()
let quay: Peer
let guests: SmallGuests
let facts: string
let id: string

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(600_000), run(t)))

/** Returns the files that the QEMU of the guest on quay has mapped. */
async function mapped(): Promise<string> {
  const processes = await readProcesses(machineFolder(join(quay.folder, 'machines'), id))
  return readFileSync(`/proc/${processes?.guest.pid}/maps`, 'utf8')
}

ava.serial.before(async (t) => {
  t.timeout(600_000)
  const cwd = installation.folder
  execFileSync('sh', ['-ec', INSTALL], { cwd })
  process.env['PATH'] = `${cwd}/bin:${process.env['PATH']}`
  const size = { driver: 'tcg', memoryMiB: 1_024 } as const
  quay = await mesh.peer('quay', 'harbour', size)
  await mesh.form(quay, await mesh.peer('crane', 'harbour', size))
  guests = new SmallGuests(mesh, quay)
  id = await guests.create('web', '--host quay --memory 512MiB')
  facts = await guests.sh('web', `head -c 4000000 /dev/urandom >/run/kept; ${FACTS}`)
  await guests.godwit('vm snapshot create web before --memory')
})
ava.after.always(() => mesh.close(() => installation.close()))

// Placement refuses a new VM whose device is unplugged, so the driver starts this guest, as after a reboot of its host.
test('a guest that starts without its USB device can still get it after the upgrade', async (t) => {
  const hypervisor = await openHypervisor({
    folder: join(mesh.folder, 'machines'),
    accelerator: 'tcg',
    devices: { printer: 'usb:04b8:0202:NOT-PLUGGED-IN' },
  })
  const path = join(mesh.folder, 'till.raw')
  writeFileSync(path, Buffer.alloc(1024 ** 2))
  const vm = freshVms()(1)
  t.teardown(async () => {
    await toPromise<void>((done) => hypervisor.kill(vm, done))
    await hypervisor.close()
  })
  const config = machineConfig({
    vm,
    disks: [{ path, format: 'raw' }],
    spec: { machine: 5, devices: ['printer'] },
  })
  await toPromise((done) => hypervisor.start(config, done))
  // The driver looks for devices in the background.
  await sleep(3_000)
  execFileSync('sh', ['-ec', UPGRADE, dirname(qemu10())], { cwd: installation.folder })
  const qmp = (await hypervisor.guestOf(vm))?.process.qmp as Qmp
  // Only the module tries to open the file. Without it QEMU says that it does not know the kind of device.
  await t.throwsAsync(plugUsb(qmp, 0, { port: '1-1', id: '', serial: '', node: '/dev/null' }, undefined), {
    message: /failed to open|libusb/,
  })
  await t.throwsAsync(qmp.execute('device_add', { driver: 'usb-redir' }), {
    message: /not a valid device model name/,
  })
})

test('the old QEMU is not trusted with a live move under TCG, although the installed QEMU would be', async (t) => {
  await t.throwsAsync(guests.godwit('vm move web --to crane --mode live'), { message: /7\.2/ })
  t.is(await guests.sh('web', FACTS), facts)
})

test('a guest keeps its old QEMU through a restart of its peer, and gets new hardware', async (t) => {
  await mesh.end(quay, 'SIGTERM')
  await mesh.up(quay)
  await guests.godwit('vm set web --add-disk 16MiB --nic user --nic user --cpus 2 --memory 640MiB --now')
  await until(
    'the devices',
    async () => (await guests.try('web', 'ls /dev/vdb /sys/class/net/eth1')).code === 0,
  )
  await guests.godwit('vm snapshot create web after --memory')
  t.is(await guests.sh('web', FACTS), facts)
  t.regex(await mapped(), /qemu-system-x86_64 \(deleted\)/)
})

test('the new QEMU resumes the memory that the old QEMU has saved', async (t) => {
  for (const snapshot of ['before', 'after']) {
    await guests.godwit(`vm snapshot restore web ${snapshot} --yes`)
    await guests.ready('web')
    t.is(await guests.sh('web', FACTS), facts)
    t.regex(await mapped(), /godwit-qemu-10/)
  }
})

test('the resumed guest moves live, unless it has hot-plugged memory, on which the emulator would abort', async (t) => {
  await t.throwsAsync(guests.godwit('vm move web --to crane --mode live'), {
    message: /has got more memory/,
  })
  t.is(await guests.sh('web', FACTS), facts)
  await guests.godwit('vm snapshot restore web before --yes')
  await guests.ready('web')
  await guests.godwit('vm move web --to crane --mode live')
  t.is(await guests.sh('web', FACTS), facts)
})
