/** A real peer gives an NVMe controller and a USB stick of an emulated host to a guest, whose BIOS reads both. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import ava from 'ava'
import { readerSector } from '../guest/boot-sector.ts'
import { EmulatedHost } from '../lab/emulated-host.ts'

const test = process.getuid?.() === 0 ? ava.serial : ava.skip
const MINUTES = 60_000

const STICK = { driver: 'usb-storage', id: 'stick', drive: 'usb', serial: 'R2' }
const HARDWARE = [
  ...['pci', 'usb'].map((bus) => `-blockdev file,node-name=${bus},filename=${bus}.raw`),
  '-device pcie-root-port,id=riser,chassis=1,addr=10 -device nvme,bus=riser,drive=pci,serial=N1',
  // Two functions in one IOMMU group.
  '-device edu,addr=11.0,multifunction=on -device edu,addr=11.1',
  '-device virtio-net,addr=12,romfile=',
  `-device qemu-xhci -device ${JSON.stringify(STICK)} -device usb-kbd`,
].flatMap((each) => each.split(' '))
const NAMED = 'card=pci:01:00.0,stick=usb:46f4:0001:R2,half=pci:00:11.0,uplink=pci:00:12.0'

const MACHINE = '/var/lib/godwit/machines/*'
const QEMU = '$(pidof qemu-system-x86_64)'
const GUEST_HAS_STICK = `ls -l /proc/${QEMU}/fd | grep '/dev/bus/usb/[0-9/]*$'`
const HOST_HAS_BOTH =
  'ls /sys/bus/pci/drivers/nvme/0000:01:00.0; ls /sys/bus/usb/drivers/usb-storage | grep :'
/** Of a command that waits. */
const SLOW = '--timeout 5m'

const host = new EmulatedHost()
ava.after.always(() => host.close())

/** The BIOS looks for disks only when it starts. */
async function readByGuest(): Promise<string[]> {
  await host.awaits(`${GUEST_HAS_STICK}; grep done ${MACHINE}/serial.log`)
  await host.do(`truncate -s 0 ${MACHINE}/serial.log; godwit vm reset till ${SLOW}`)
  await host.awaits(`grep done ${MACHINE}/serial.log`)
  return (await host.do(`grep -ao 'from ...' ${MACHINE}/serial.log | sort`)).split('\n')
}

test('a host finds its devices, and says which of them no guest can have', async (t) => {
  t.timeout(20 * MINUTES)
  const disks = { guest: readerSector(), pci: Buffer.from('from pci\n'), usb: Buffer.from('from usb\n') }
  for (const [name, start] of Object.entries(disks))
    writeFileSync(join(host.folder, `${name}.raw`), Buffer.concat([start], 2 * 1024 ** 2))
  await host.boot(HARDWARE)
  await host.found(`--device ${NAMED}`)
  await host.awaits(`${HOST_HAS_BOTH}; ip link set enp0s18 up`)
  const found = await host.do('godwit device scan')
  t.regex(found, /usb:46f4:0001 +usb:\d-\d +stick +QEMU/)
  t.regex(found, /pci:00:11.0\+00:11.1 /)
  t.regex(found, /its disk \/dev\/vda is mounted/)
  const { out } = await host.run(`godwit doctor ${SLOW}`)
  t.regex(out, /half .*name all of pci:00:11.0\+00:11.1/)
  t.regex(out, /uplink .*enp0s18 is up/)
})

test('a confined QEMU gets exactly its devices', async (t) => {
  t.timeout(20 * MINUTES)
  await host.do(`godwit image import guest /mnt/guest.raw ${SLOW}`)
  await host.do(`godwit vm create till --image guest --memory 32MiB --device card --device stick ${SLOW}`)
  t.deepEqual(await readByGuest(), ['from pci', 'from usb'])
  t.regex(await host.do('godwit device list'), /card .* present +till.*\nhalf .* unavailable/)
  t.regex(await host.do(`cat /proc/${QEMU}/status`), /Uid:\t\d{10}.*VmLck:\s+\d{5} kB.*CapEff:\t0+\n/s)
  t.is(
    await host.do(`ls -l /proc/${QEMU}/fd | grep -c /dev/bus/usb; find /dev/bus /dev/vfio ! -user root`),
    '1',
  )
  t.regex(
    (await host.run('godwit vm create other --image guest --device card')).out,
    /has given device card to till/,
  )
})

test('a USB device returns to its guest, also when the peer was killed meanwhile', async (t) => {
  t.timeout(20 * MINUTES)
  const qemu = await host.do(`echo ${QEMU}`)
  await host.qmp('device_del', { id: STICK.id })
  await host.awaits('godwit vm show till | grep "runs without stick: it is unplugged"')
  t.regex((await host.run('godwit status')).out, /till at harbour runs without a device/)
  await host.qmp('device_add', STICK)
  t.deepEqual(await readByGuest(), ['from pci', 'from usb'])

  await host.do('systemctl kill --kill-whom main -s KILL godwit; systemctl stop godwit')
  await host.qmp('device_del', { id: STICK.id })
  await host.awaits(`! ${GUEST_HAS_STICK}`)
  await host.qmp('device_add', { ...STICK, port: '4' })
  await host.do(
    'sed -i "s/card:/renamed:/; s/pci:00:11.0/&+00:11.1/" /etc/godwit/config.yaml; systemctl start godwit',
  )
  t.deepEqual(await readByGuest(), ['from pci', 'from usb'])
  t.is(await host.do(`echo ${QEMU}`), qemu)
})

test('the host guards what the log cannot know', async (t) => {
  t.timeout(20 * MINUTES)
  await host.run(`godwit vm create other --image guest --memory 32MiB --device renamed ${SLOW}`)
  await host.awaits('godwit vm show other | grep "the guest of till has it"')
  await host.do('godwit vm set other --device uplink')
  await host.awaits('godwit vm show other | grep "enp0s18 is up"')
  await host.do(`godwit vm set other --device half; godwit vm start other ${SLOW}`)
  t.is(await host.do('ls /sys/bus/pci/drivers/vfio-pci | grep -c :'), '3')
})

test('devices go back to the drivers that they had, also after a kill', async (t) => {
  t.timeout(20 * MINUTES)
  await host.do(`godwit vm stop till other --kill ${SLOW}`)
  await host.awaits(HOST_HAS_BOTH)
  t.notRegex(
    await host.do('ls /sys/bus/pci/drivers/vfio-pci; cat /sys/bus/pci/devices/*/driver_override'),
    /:|vfio/,
  )
})
