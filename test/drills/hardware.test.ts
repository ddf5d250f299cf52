/** Hardware for Windows and arm64, with real peers, QEMU, swtpm and Debian's signed Linux. Needs root. */
import '../own-network.ts'
import { execFileSync } from 'node:child_process'
import {
  chmodSync,
  existsSync,
  globSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { online } from '../guest/online.ts'
import { unpackState } from '../../node/vm/firmware-state.ts'
import { killGuests, machinesIn, Mesh, must, type Peer, until } from '../e2e/support.ts'
import { buildGuestImage } from '../guest/guest.ts'
import { qemu10 } from '../guest/qemu-10.ts'
import { uefiImage } from '../guest/server-image.ts'
import { BOOT_MS, UefiLinux } from '../guest/uefi-linux.ts'

const UUID = '0f3a1c52-7b1e-4c55-9d20-5a6b7c8d9e0f'
const SECURE_BOOT = 'tail -c 1 /sys/firmware/efi/efivars/SecureBoot-* | xxd -p'
const VIRTIO = 'modprobe -a virtio_pci virtio_scsi virtio_blk virtio_net'
const BOOT_ID = 'cat /proc/sys/kernel/random/boot_id'
const DHCP = 'ip link set eth0 up; udhcpc -nq -t 20 2>&1'
/** Waits for the disk of this size, and prints its device. */
const diskOf = (mib: number): string =>
  `until d=$(grep ' ${mib * 1024} ' /proc/partitions); do sleep 1; done; echo /dev/\${d##* }`

function stage(t: ExecutionContext) {
  t.timeout(1_800_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const run = (peer: Peer, line: string) => mesh.godwit(peer, line.split(' '), { limitMs: BOOT_MS })
  return {
    mesh,
    type: async (peer: Peer, line: string) => must(await run(peer, line)).out,
    refusal: (peer: Peer, line: string) => run(peer, line).then(({ code, err }) => (code === 0 ? '' : err)),
    /** It sees the firmware in a mount namespace of its own. */
    host: (name: string, site: string, { firmware = 'ovmf', path = process.env['PATH'], env = '' } = {}) => {
      const share = execFileSync(...online(join(import.meta.dirname, '../guest/ovmf.sh'), [firmware]), {
        encoding: 'utf8',
      }).trim()
      const line = `mount -t overlay -o lowerdir=${share}:/usr/share overlay /usr/share && ${env} PATH=${path} exec "$@"`
      return mesh.peer(name, site, {
        driver: env === '' ? 'tcg' : 'auto',
        memoryMiB: 2_048,
        prefix: ['unshare', '--mount', 'sh', '-c', line, 'sh'],
      })
    },
  }
}

/** A folder for PATH with all programs but some. */
function pathWithout(t: ExecutionContext, lacking: RegExp): string {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-path-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  chmodSync(folder, 0o755)
  for (const name of readdirSync('/usr/bin'))
    if (!lacking.test(name)) symlinkSync(join('/usr/bin', name), join(folder, name))
  return folder
}

test.serial('Secure Boot refuses an unsigned loader, and can be turned off and on', async (t) => {
  const { host, mesh, refusal, type } = stage(t)
  const a = await host('a', 'shop')
  const bare = await host('bare', 'shop', { path: pathWithout(t, /^swtpm$/) })
  await mesh.form(a, bare)
  const file = join(mesh.folder, 'tiny.raw')
  const guest = new UefiLinux(mesh, 'tiny')
  await buildGuestImage(file, { bytes: 18 * 1024 ** 2, randomBytes: 0, seed: 1, isVersatile: true })
  await type(a, `image import tiny ${file}`)
  await guest.boots(
    () => type(bare, 'vm create tiny --image tiny --memory 256MiB --bus scsi --secure-boot --tpm'),
    'Access Denied',
  )
  t.regex(
    await refusal(a, 'vm move tiny --to bare'),
    /bare: has no TPM for guests: install the package swtpm/,
  )
  for (const [flag, text] of [
    ['--no-secure-boot', 'starting Boot'],
    ['--secure-boot', 'Access Denied'],
  ]) {
    await type(a, 'vm stop tiny --kill')
    await type(bare, `vm set tiny ${flag}`)
    await guest.boots(() => type(a, 'vm start tiny'), text)
  }

  const pid = (await machinesIn(a.folder))[0]?.guest.pid ?? Number.NaN
  const swtpm = `/proc/${readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1').trim()}`
  t.regex(readFileSync(`${swtpm}/status`, 'latin1'), /swtpm.*CapEff:\s0+\n.*NoNewPrivs:\s1\nSeccomp:\s2/s)
  t.not(statSync(swtpm).uid, 0)
  t.false(existsSync(`${swtpm}/root${a.folder}/store`))
  process.kill(pid, 'SIGKILL')
  await until('swtpm to end', () => !existsSync(`${swtpm}/cwd`))
})

test.serial('a guest without virtio keeps its TPM and its disks wherever it goes', async (t) => {
  const { host, mesh, refusal, type } = stage(t)
  const path = `${qemu10()}:${process.env['PATH']}`
  const a = await host('a', 'shop', { path })
  const b = await host('b', 'shop', { path })
  const far = await host('far', 'hq', { path })
  await mesh.form(a, b, await mesh.peer('w', 'shop'), far)
  await type(a, `image import linux ${await uefiImage('amd64')}`)
  const till = new UefiLinux(mesh, 'till')
  const data = join(mesh.folder, 'user-data')
  writeFileSync(data, '#cloud-config\nhostname: till\n')
  await till.boots(() =>
    type(
      b,
      `vm create till --image linux --memory 384MiB --os windows --tpm --secure-boot --uuid ${UUID} --nic user --user-data ${data} --host a`,
    ),
  )
  t.is(
    await till.sh(`${SECURE_BOOT}; cat /sys/class/dmi/id/product_uuid; grep -c virtio /proc/modules`),
    `01 ${UUID} 0`,
  )
  t.is(await till.sh(diskOf(64)), '/dev/sda')
  t.regex(await till.sh(DHCP), /lease of 10.0.2.15/)
  t.is(await till.sh('grep -a ^hostname /dev/sr0'), 'hostname: till')

  for (const change of ['--disk-size 80MiB', '--add-disk 8MiB'])
    t.regex(await refusal(b, `vm set till ${change} --now`), /is on SATA/)
  await till.sh(VIRTIO)
  await type(b, 'vm set till --add-disk 8MiB --bus scsi --now')
  await till.sh(diskOf(8))
  await type(b, 'vm set till --disk-size 1=12MiB --now')
  const onDisks = (line: string): string =>
    `${VIRTIO}; for d in $(${diskOf(64)}) $(${diskOf(12)}); do ${line}; done`
  const write = async (hex: string): Promise<void> => {
    await till.store(hex)
    await till.sh(onDisks(`echo ${hex} | dd of=$d seek=8 conv=fsync status=none`))
  }
  const has = async (hex: string, guest = till): Promise<void> => {
    const disks = await guest.sh(onDisks('dd if=$d skip=8 count=1 iflag=direct status=none | head -n 1'))
    t.is(`${await guest.stored()} ${disks}`, `${hex} ${hex} ${hex}`)
  }

  await write('c0ffee01')
  const boot = await till.sh(BOOT_ID)
  await type(b, 'vm snapshot create till one --memory')
  await write('c0ffee02')
  await mesh.kill(a)
  await mesh.up(a)
  await type(far, 'vm move shop/till --to shop/b --mode live')
  await has('c0ffee02')
  await type(a, 'vm snapshot restore till one --yes')
  await has('c0ffee01')
  t.is(await till.sh(BOOT_ID), boot)

  await type(a, 'vm protect till --rpo 0 --failover automatic')
  await until('it to be armed', async () => (await type(b, 'vm show till -o json')).includes('"armed"'))
  await write('c0ffee03')
  await until('the standby to have the key', () =>
    globSync(join(a.folder, 'disks/copies/*/copy.json')).some((file) => {
      const { variables } = JSON.parse(readFileSync(file, 'utf8')) as { variables?: string }
      return (
        variables !== undefined &&
        unpackState(Buffer.from(variables, 'base64')).tpm.includes('c0ffee03', 0, 'hex')
      )
    }),
  )
  await till.boots(() => mesh.kill(b).then(() => killGuests(b)))
  await has('c0ffee03')

  await type(a, 'vm protect till --none --failover manual --yes')
  await write('c0ffee04')
  await till.boots(() => type(a, 'vm move till --to hq --mode cold'))
  await has('c0ffee04')
  const backups = join(mesh.folder, 'backups')
  const folder = join(mesh.folder, 'export')
  const clone = new UefiLinux(mesh, 'clone')
  await type(far, `vm backup till --to ${backups} --plain`)
  await type(far, 'vm stop till')
  await type(far, `backup restore ${backups} till --as restored`)
  await type(far, 'vm stop restored --kill')
  await type(far, `vm export restored ${folder}`)
  await clone.boots(() => type(a, `vm import ${folder} clone`))
  await has('c0ffee04', clone)
  t.is(await clone.sh(`${SECURE_BOOT}; grep -c ${UUID} /sys/class/dmi/id/product_uuid`), '01 0')
})

test.serial('an arm64 guest goes to the arm64 host, and is emulated elsewhere', async (t) => {
  const { host, mesh, refusal, type } = stage(t)
  const firmware = 'qemu-efi-aarch64'
  const qemu = qemu10('aarch64')
  const pretence = join(mesh.folder, 'aarch64.cjs')
  writeFileSync(pretence, "require('os').machine = () => 'aarch64'")
  const pi = await host('pi', 'shop', {
    firmware,
    path: `${qemu}:${pathWithout(t, /x86_64$/)}`,
    env: `NODE_OPTIONS=--require=${pretence}`,
  })
  const pc = await host('pc', 'shop', { firmware })
  const far = await host('far', 'hq', { firmware, path: `${qemu}:${process.env['PATH']}` })
  const old = await host('old', 'hq', { firmware })
  await mesh.form(pc, pi, far, old)
  t.regex((await mesh.godwit(pi, ['doctor'])).out, /ok +qemu +QEMU 10|qemu +ok +QEMU 10/)
  await type(pc, `image import linux ${await uefiImage('arm64')}`)
  t.regex(await refusal(pc, 'vm create intel --disk 8MiB --host pi'), /no QEMU for x86-64 guests/)
  t.regex(await type(far, 'vm create some --disk 8MiB --arch arm64 --site auto --dry-run'), /\bpi\b/)

  const arm = new UefiLinux(mesh, 'arm')
  await arm.boots(() =>
    type(
      pc,
      'vm create arm --image linux --cdrom linux --arch aarch64 --memory 384MiB --nic user --tpm --watchdog',
    ),
  )
  t.is((await arm.place()).host, pi)
  t.regex(
    await arm.sh(`uname -m; ${VIRTIO}; ${DHCP}; ls /sys/block`),
    /^aarch64 .*lease of 10.0.2.15.* sr0 vda/,
  )
  t.regex(await refusal(pc, 'vm move arm --to pc'), /pc: is x86_64, and emulates an arm64 guest only with/)
  const write = (word: string) => arm.sh(`echo ${word} | dd of=/dev/vda seek=8 conv=fsync status=none`)
  const read = () => arm.sh(`${VIRTIO}; dd if=/dev/vda skip=8 count=1 iflag=direct status=none | head -n 1`)
  await write('one')
  // Debian's kernel for arm64 has no driver for this TPM. The firmware has measured the boot with it.
  t.regex(await arm.sh('dmesg | grep efi:'), /TPMEventLog/)
  const boot = await arm.sh(BOOT_ID)
  await type(pc, 'vm snapshot create arm one --memory')
  await write('two')
  await type(pc, 'vm snapshot restore arm one --yes')
  t.is(await read(), 'one')
  await write('three')
  await type(pc, 'vm move arm --to hq/far --mode live')
  t.is(await arm.sh(BOOT_ID), boot)
  await arm.boots(() => type(far, 'vm move arm --to old --mode cold'))
  t.is(await read(), 'three')
})
