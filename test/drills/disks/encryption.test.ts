/**
 * Types the commands of docs/guides/encryption.md in an emulated host, with the real cryptsetup, Clevis, Tang and swtpm. The Tang
 * servers of the partner and the office run outside the emulator, each behind a NIC of its own. It needs root.
 */
import { execFileSync, spawn } from 'node:child_process'
import { existsSync, mkdirSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import type { Finding } from '../../../node/cli/doctor/finding.ts'
import { commandsOf } from '../../docs/page-steps.ts'
import { read } from '../../docs/written-pages.ts'
import { until } from '../../e2e/support.ts'
import { EmulatedHost } from '../../lab/emulated-host.ts'

const test = process.getuid?.() === 0 ? ava.serial : ava.skip
const TEST_MS = 30 * 60_000
const GUIDE = read('docs/guides/encryption.md')
const PASSPHRASE = 'a long walk on the quay'
const CHEAP_KEY = '--pbkdf pbkdf2 --pbkdf-force-iterations 1000'
const LOCKED = /\/var\/lib\/godwit is locked or not mounted: .* locked in \/etc\/crypttab: godwit/
/** The Tang servers, by the name of the link that leads to each. */
const SERVERS = {
  partner: { subnet: '192.0.2', address: '192.0.2.12', mac: '52:54:00:00:00:01' },
  office: { subnet: '198.51.100', address: '198.51.100.1', mac: '52:54:00:00:00:02' },
}

/** Runs a command at a terminal, and answers each of its questions. */
const TERMINAL = `
  : >/run/typed; rm -f /run/ended
  until [ -e /run/ended ]; do
    sleep 1
    size=$(wc -c </run/typed)
    [ "$size" != "$answered" ] && [ -n "$(tail -c 1 /run/typed)" ] || continue
    case $(tail -n 1 /run/typed) in
      *"in capital letters): ") echo YES ;;
      *"[ynYN] ") echo y ;;
      *[Pp]assphrase*:*|*password:*) echo '${PASSPHRASE}' ;;
      *) continue ;;
    esac
    answered=$size
  done | { script -qefc "$(cat "$1")" /run/typed; code=$?; touch /run/ended; exit $code; }`

const host = new EmulatedHost()
const at = (name: string): string => join(host.folder, name)
const typed = new Set<string>()
let key = ''
ava.after.always(() => host.close())

/** Types the commands of one section of the guide, or those of them that match `only`. Returns the output of the last one. */
async function follow(heading: string, only = /./): Promise<string> {
  const section = GUIDE.split(/^## /m).find((each) => each.startsWith(`${heading}\n`)) ?? ''
  let out = ''
  for (const { host: prompt, text } of commandsOf(section).filter((each) => only.test(each.text))) {
    typed.add(text)
    // The packages are part of the host's image.
    if (text.startsWith('apt install')) continue
    if (prompt === 'mast') {
      execFileSync('sh', ['-ec', text.replaceAll('/var/lib/tang', at('office'))])
      continue
    }
    const command = text.replaceAll('/dev/sdb', '/dev/vdb').replace('luksFormat', `luksFormat ${CHEAP_KEY}`)
    writeFileSync(at(`command-${typed.size}`), command)
    out = await host.do(`sh /mnt/terminal /mnt/command-${typed.size}`)
  }
  return out
}

async function setLinks(links: Record<keyof typeof SERVERS, boolean>): Promise<void> {
  for (const [name, up] of Object.entries(links)) await host.qmp('set_link', { name, up })
}

async function runsAsBefore(t: ExecutionContext): Promise<void> {
  await host.awaits('systemctl is-active godwit')
  t.is(await host.do('sha256sum /var/lib/godwit/identity.key'), key)
  t.regex(await host.do('godwit status -o json'), /"ready": ?true/)
}

async function waits(t: ExecutionContext): Promise<void> {
  await host.awaits("journalctl -b -u clevis-luks-askpass | grep 'Error communicating.*198.51.100.1'")
  await host.awaits('systemctl show -p StatusText godwit | grep waits')
  t.regex(await host.do('journalctl -b -u godwit'), LOCKED)
  t.is(await host.do('ls -A /var/lib/godwit'), '')
}

async function findings(options = ''): Promise<Finding[]> {
  const out = await host.do(`godwit doctor -o json ${options} 2>/dev/null || :`)
  return (JSON.parse(out) as { items: Finding[] }).items
}

const encryptionIn = (all: Finding[]): string[] =>
  all.flatMap(({ check, found, state }) => (check === 'encryption' ? `${state}: ${found}` : []))

/** Starts the TPM, and returns QEMU's arguments for it, for five empty disks and for the links to the Tang servers. */
async function hardware(): Promise<string[]> {
  mkdirSync(at('tpm'))
  const tpm = `socket --tpm2 --terminate --tpmstate dir=${at('tpm')} --ctrl type=unixio,path=${at('swtpm')}`
  spawn('setpriv', ['--pdeathsig', 'KILL', 'swtpm', ...tpm.split(' ')], { stdio: 'ignore' }).unref()
  await until('the TPM', () => existsSync(at('swtpm')))
  const disks = ['vdb', 'vdc', 'vdd', 'vde', 'vdf'].map((name) => {
    writeFileSync(at(name), '')
    truncateSync(at(name), (name === 'vdb' ? 2048 : 256) * 1024 ** 2)
    return `-drive file=${name},format=raw,if=virtio`
  })
  // QEMU starts tangd for each connection, as Tang's own socket unit does. `restrict` allows no other traffic.
  const links = Object.entries(SERVERS).map(([name, { address, mac, subnet }]) => {
    mkdirSync(at(name))
    writeFileSync(at(`${name}.sh`), `#!/bin/sh\nexec /usr/libexec/tangd ${at(name)} 2>/dev/null\n`, {
      mode: 0o755,
    })
    const network = `restrict=on,ipv6=off,net=${subnet}.0/24,guestfwd=tcp:${address}:80-cmd:${at(`${name}.sh`)}`
    return `-netdev user,id=to-${name},${network} -device virtio-net-pci,id=${name},netdev=to-${name},mac=${mac},romfile=`
  })
  const chip =
    '-chardev socket,id=tpm,path=swtpm -tpmdev emulator,id=tpm,chardev=tpm -device tpm-tis,tpmdev=tpm'
  return [chip, ...disks, ...links].flatMap((words) => words.split(' '))
}

test('a host gets an encrypted data folder', async (t) => {
  t.timeout(TEST_MS)
  const packages = commandsOf(GUIDE).flatMap(
    ({ text }) => /^apt install (.+)/.exec(text)?.[1]?.split(' ') ?? [],
  )
  writeFileSync(at('terminal'), TERMINAL)
  await host.boot(await hardware(), [...packages, 'lvm2', 'mdadm', 'btrfs-progs'])
  for (const [name, { mac, subnet }] of Object.entries(SERVERS))
    await host.do(
      `printf '[Match]\\nMACAddress=${mac}\\n[Network]\\nAddress=${subnet}.11/24\\n' >/etc/systemd/network/${name}.network`,
    )
  await host.do(`echo '127.0.0.1 localhost lab' >/etc/hosts
    systemctl enable --now systemd-networkd; systemctl mask systemd-networkd-wait-online; systemctl enable godwit`)
  await follow('Create the volume')
  await host.found()
  key = await host.do('sha256sum /var/lib/godwit/identity.key')
  t.regex(await follow('Check the host'), /encryption +\S*ok\S* +encrypted: the data folder, disks\//)
})

test('with a TPM it boots after a power cut while all links are down', async (t) => {
  t.timeout(TEST_MS)
  await follow('Unlock with the TPM', / bind /)
  await setLinks({ partner: false, office: false })
  await host.cutPower()
  await runsAsBefore(t)
  // A cleared TPM is like that of another machine.
  t.regex((await host.run('tpm2_clear; clevis luks pass -d /dev/vdb -s 1')).out, /integrity check failed/)
  await follow('Unlock with the TPM', / unbind /)
})

test('with Tang it waits after a power cut of both hosts, and is no new box', async (t) => {
  t.timeout(TEST_MS)
  await setLinks({ partner: true, office: true })
  await host.awaits(`curl -fs ${SERVERS.partner.address}/adv && curl -fs ${SERVERS.office.address}/adv`)
  await follow('Unlock with Tang')
  const thumbprint = await host.do('tang-show-keys')
  await host.do(
    'mkdir /etc/godwit/join; godwit token create --site aalst --trusted -q >/etc/godwit/join/token',
  )
  await setLinks({ partner: false, office: false })
  await host.cutPower()
  await waits(t)
  typed.add('godwit status')
  for (const [command, code] of [
    ['status --timeout 1s', 6],
    ['init --site harbour', 2],
    ['join --token-file /etc/godwit/join/token', 2],
  ] as const) {
    const ran = await host.run(`godwit ${command}`)
    t.regex(ran.out, LOCKED)
    t.is(ran.code, code)
  }
  const all = await findings('--timeout 1s')
  t.regex(all[0]?.found ?? '', LOCKED)
  t.deepEqual(encryptionIn(all), [
    'skipped: cannot tell whether the data folder is encrypted: it is locked or not mounted',
  ])
  t.is(await host.do('ls -A /var/lib/godwit'), '')
  t.is(await host.do('tang-show-keys'), thumbprint, 'a locked host can unlock its partner')
})

test('it goes on once its partner is back, while the office is still cut off', async (t) => {
  t.timeout(TEST_MS)
  await setLinks({ partner: true, office: false })
  await runsAsBefore(t)
})

test('after a theft the old header opens nothing, and the host waits for the office', async (t) => {
  t.timeout(TEST_MS)
  await setLinks({ partner: false, office: true })
  await host.do('cryptsetup luksHeaderBackup /dev/vdb --header-backup-file /root/stolen')
  const thief = 'clevis luks pass -d /root/stolen -s 3'
  await host.awaits(thief)
  await follow('After a theft')
  t.regex((await host.run(thief)).out, /Error communicating/)

  // systemd gives up the mount after 90 s, which would take many minutes here.
  await host.do("sed -i 's/ nofail / nofail,x-systemd.device-timeout=3 /' /etc/fstab")
  await setLinks({ partner: true, office: false })
  await host.cutPower()
  await waits(t)
  await host.awaits("journalctl -b | grep 'Dependency failed for.*/var/lib/godwit'")
  await setLinks({ partner: true, office: true })
  await runsAsBefore(t)
})

test('a reboot stops the peer before it unmounts the folder, and the passphrase unlocks it', async (t) => {
  t.timeout(TEST_MS)
  await setLinks({ partner: false, office: false })
  await host.reboot()
  const shutdown = await host.do(
    "journalctl -b -1 -o cat _PID=1 | grep -E '^(Stopped|Unmount|Failed).*godwit'",
  )
  // Only the order is certain. A child of the peer may outlive it for a moment with LevelDB's files, which delays the unmount.
  t.regex(shutdown, /Stopped godwit\.service.*Unmounting var-lib-godwit\.mount/s)
  await waits(t)
  await follow('While the volume is locked', /password-agent/)
  await runsAsBefore(t)
  t.deepEqual(
    commandsOf(GUIDE).filter(({ text }) => !typed.has(text)),
    [],
  )
})

test('doctor sees through LVM, RAID, Btrfs and loop devices', async (t) => {
  t.timeout(TEST_MS)
  await host.do(`
    encrypt() { cryptsetup luksFormat -q ${CHEAP_KEY} $1 /etc/machine-id; cryptsetup open -d /etc/machine-id $1 $2; }
    cd /srv; mkdir raid half image
    mdadm --create /dev/md0 --run --level 1 --assume-clean --raid-devices 2 /dev/vdc /dev/vdd
    encrypt /dev/md0 mirror
    vgcreate group /dev/mapper/mirror; lvcreate -n pool -L 64M group; lvcreate -n swap -L 16M group
    mkfs.ext4 -q /dev/group/pool; mount /dev/group/pool raid
    mkswap /dev/group/swap; swapon /dev/group/swap
    encrypt /dev/vde member
    mkfs.btrfs -q /dev/mapper/member /dev/vdf; mount /dev/mapper/member half
    mkfs.ext4 -q /var/lib/godwit/image 16M; mount -o loop /var/lib/godwit/image image
    echo 'pools: { raid: /srv/raid, half: /srv/half, image: /srv/image, share: /mnt }' >>/etc/godwit/config.yaml`)
  t.deepEqual(encryptionIn(await findings()), [
    'ok: encrypted: the data folder, disks/, pool raid, pool image, swap',
    'warning: not encrypted: pool half',
    'skipped: cannot tell whether pool share is encrypted: its file system, 9p, shows no block device',
  ])
})
