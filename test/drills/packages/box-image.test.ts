/**
 * Two boxes are written from the image of `npm run box-image`, and boot in QEMU without a keyboard. They share a network namespace
 * with a real peer and a repository, and reach nothing else. It needs root, and `npm run test:packages` runs it.
 */
import { execFileSync, spawn } from 'node:child_process'
import { copyFileSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { Mesh, until } from '../../e2e/support.ts'
import { commandsOf } from '../../lab/boxes.ts'
import { remove, run } from '../../lab/namespaces.ts'
import { builtPackage, Publisher } from '../../lab/publisher.ts'

const NAMESPACE = `godwit-box-${process.pid}`
const INSIDE = ['ip', 'netns', 'exec', NAMESPACE]
const OFFICE = '10.9.0.1'
const DISK_GIB = 32
/** An emulated box takes minutes for what a real box does in seconds. */
const STEP_MS = 900_000
/** The guide gives this offset of the token's partition. */
const TOKEN_PARTITION = '@@130M'

const publisher = new Publisher(`${OFFICE}:8000`)
const mesh = new Mesh()
const at = (file: string): string => join(publisher.folder, file)
const sh = (script: string): Promise<string> => run([`cd ${publisher.folder}`, script], STEP_MS)

test.before(() => sh("ssh-keygen -q -t ed25519 -N '' -f key").then(() => {}))
test.after.always(async () => {
  await mesh.close()
  remove([NAMESPACE])
  publisher.close()
})

test.serial('wrong input is refused before the build begins', (t) => {
  const refuses = (why: RegExp, ...args: string[]): void => {
    const { code, out } = publisher.run('box-image', '--to', 'refused.img', ...args)
    t.is(code, 2)
    t.regex(out, why)
  }
  refuses(/only public SSH keys/, '--ssh-key', 'key')
  refuses(/there is no file .*lost\.pub/, '--ssh-key', 'lost.pub')
  refuses(/there is no file .*godwit\.sources/, '--repository', '.')
  refuses(/not a regular file/, '--to', '.')
  refuses(/not a Debian package/, 'key.pub')
})

/** Boots the disk `NAME.img`. @returns A function that runs a script in the box through SSH. */
function boot(name: string, sshPort: number, hardware: string): (script: string) => Promise<string> {
  // The box's clock counts instructions while it works, so the time limits of systemd do not depend on this machine's load.
  const line = `setpriv --pdeathsig KILL qemu-system-x86_64 -nodefaults -display none -vga std -cpu Nehalem -m 1536 -icount shift=0
    -serial file:${name}.console -qmp unix:${name}.qmp,server=on,wait=off -drive if=none,id=disk,format=raw,cache=unsafe,file=${name}.img
    -nic user,model=e1000e,hostfwd=tcp:127.0.0.1:${sshPort}-:22 ${hardware}`
  spawn('ip', [...INSIDE.slice(1), ...line.split(/\s+/)], {
    cwd: publisher.folder,
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  const options = `-F /dev/null -i key -p ${sshPort} -oBatchMode=yes -oConnectTimeout=60 -oServerAliveInterval=30 -oUserKnownHostsFile=known -oStrictHostKeyChecking=accept-new`
  return (script) =>
    sh(`${INSIDE.join(' ')} ssh ${options} root@127.0.0.1 'sh -e' <<'SCRIPT'\n${script}\nSCRIPT`)
}

/** A disk as `dd` leaves it: the image at the start of a larger disk. */
async function writeDisk(name: string): Promise<void> {
  await sh(`cp --sparse=always box.img ${name}.img`)
  truncateSync(at(`${name}.img`), DISK_GIB * 1024 ** 3)
}

test.serial(
  'boxes from one image boot with Secure Boot and with BIOS, join untouched, and are no clones',
  async (t) => {
    t.timeout(6 * STEP_MS)
    publisher.publish(builtPackage())
    const built = publisher.run(
      'box-image',
      ...'--ssh-key key.pub --repository repository --to box.img'.split(' '),
    )
    t.is(built.code, 0, built.out)
    t.log(`the image takes ${Math.round(statSync(at('box.img')).size / 1024 ** 2)} MiB`)

    const { type } = commandsOf(mesh)
    await run([
      `ip netns add ${NAMESPACE}`,
      `ip -n ${NAMESPACE} link set lo up`,
      `ip -n ${NAMESPACE} address add ${OFFICE}/32 dev lo`,
    ])
    await publisher.serve(INSIDE)
    const office = await mesh.peer('office', 'office', { address: OFFICE, prefix: INSIDE })
    await mesh.form(office)
    writeFileSync(at('sites.csv'), 'name,host\naalst,till\nghent,\n')
    await type(office, `token create --sites ${at('sites.csv')} --to ${at('tokens')}`)

    // The first box has an NVMe disk with its token, and the second has a SATA disk and a USB stick.
    await writeDisk('uefi')
    await writeDisk('bios')
    await sh(`mcopy -i uefi.img${TOKEN_PARTITION} tokens/aalst/till/token ::
    mkfs.vfat -C -n GODWIT stick.img 16384; mcopy -i stick.img tokens/ghent/token ::`)
    const firmware = `${execFileSync(join(import.meta.dirname, '../../guest/ovmf.sh'), { encoding: 'utf8' }).trim()}/OVMF`
    copyFileSync(`${firmware}/OVMF_VARS_4M.ms.fd`, at('variables'))
    const begunMs = performance.now()
    const uefi = boot(
      'uefi',
      2201,
      `-machine q35,smm=on -global driver=cfi.pflash01,property=secure,value=on -device nvme,serial=1,drive=disk,bootindex=0
    -drive if=pflash,format=raw,readonly=on,file=${firmware}/OVMF_CODE_4M.ms.fd -drive if=pflash,format=raw,file=variables`,
    )
    const bios = boot(
      'bios',
      2202,
      `-machine q35 -device ide-hd,drive=disk,bootindex=0
    -drive if=none,id=stick,format=raw,file=stick.img -device qemu-xhci -device usb-storage,drive=stick`,
    )
    for (const peer of [/till +aalst +alive/, /box-[0-9a-f]{6} +ghent +alive/])
      await until(
        `${peer} in the list of peers`,
        async () => peer.test(await type(office, 'peer list')),
        STEP_MS,
      ).catch((error: unknown) => {
        for (const name of ['uefi', 'bios']) t.log(readFileSync(at(`${name}.console`), 'utf8').slice(-2_000))
        throw error
      })
    t.log(`both boxes have joined after ${Math.round((performance.now() - begunMs) / 1_000)} s`)

    const identities = await Promise.all(
      [uefi, bios].map((box) =>
        box('cat /etc/machine-id /etc/hostname; cut -d " " -f 2 /etc/ssh/ssh_host_*.pub'),
      ),
    )
    t.is(
      new Set(identities.join('').trim().split('\n')).size,
      10,
      'each box has its own id, name and three SSH keys',
    )
    for (const box of [uefi, bios]) {
      t.is(await box('systemctl is-system-running --wait || systemctl --failed'), 'running\n')
      t.true(
        Number(await box('df -BG --output=size / | tr -dc 0-9')) >= DISK_GIB - 2,
        'the root file system has grown',
      )
    }
    t.is(
      await uefi('mokutil --sb-state; ls /etc/godwit/join'),
      'SecureBoot enabled\n',
      'the used token is deleted',
    )
    t.is(await bios("awk -F : '$2 !~ /^[!*]/' /etc/shadow"), '', 'no account has a password')
    t.regex(await bios('resolvectl dns; grep ^nameserver /etc/resolv.conf'), /10\.0\.2\.3[^]*127\.0\.0\.53/)
    t.regex(
      await bios(
        'rm /etc/apt/sources.list.d/debian.sources; apt-get -qq --error-on=any update; apt-cache policy godwit',
      ),
      /http:\/\/10\.9\.0\.1:8000/,
    )

    // An update of GRUB's packages rewrites both boot loaders, and the next boot uses the menu that the box has written.
    await Promise.all(
      [uefi, bios].map(async (box) => {
        const before = await box(`dpkg-trigger --no-await /usr/lib/shim; dpkg --triggers-only --pending >&2
      cat /proc/sys/kernel/random/boot_id; systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1ms systemctl reboot`)
        const hasRebooted = (): Promise<boolean> =>
          box('cat /proc/sys/kernel/random/boot_id').then(
            (id) => id !== before,
            () => false,
          )
        await until('the next boot', hasRebooted, STEP_MS)
        t.regex(await box('systemctl start godwit; cat /proc/cmdline'), /BOOT_IMAGE=\/boot\/vmlinuz-/)
      }),
    )
    t.is(
      await uefi('cat /etc/machine-id /etc/hostname; cut -d " " -f 2 /etc/ssh/ssh_host_*.pub'),
      identities[0] ?? '',
    )
    await until(
      'all peers to be alive',
      async () => (await type(office, 'peer list')).match(/ alive/g)?.length === 3,
      STEP_MS,
    )
  },
)
