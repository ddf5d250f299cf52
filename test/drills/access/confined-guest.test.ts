/** QEMU without root on bridges, with low ports and with devices. Each guest runs in namespaces of its own, and dies with its keeper. */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test, { type ExecutionContext } from 'ava'
import { folderOf } from '../../storage/folder.ts'

const asRoot = process.getuid?.() === 0 ? test.serial : test.skip
const PROGRAM = join(import.meta.dirname, '../../node/drivers/qemu/launched-guest.ts')
const NONE = '0000000000000000'
const NOBODY = '65534'
const SANDBOX = /elevateprivileges=deny,spawn=deny/

/** `bridge` is a stand-in, because few test machines have a kernel with VLANs. */
const HOST = `
cd "$1"
mount -t sysfs sysfs /sys
mkdir -p etc/qemu work
echo 'allow br0' >etc/qemu/bridge.conf
echo 'deny br1' >>etc/qemu/bridge.conf
echo 'allow br1' >>etc/qemu/bridge.conf
mount -t overlay overlay -o lowerdir=etc:/etc /etc
ip link set lo up
ip link add br0 type bridge
ip link add br1 type bridge
mount -t tmpfs tmpfs /sys/devices/virtual/net/br0/bridge
echo 1 | tee /sys/class/net/br0/bridge/default_pvid >/sys/class/net/br0/bridge/vlan_filtering
printf '#!/bin/sh\ncat >>%s/asked\n' "$PWD" >bridge
chmod +x bridge
PATH=$PWD:$PATH
`

type GuestOptions = {
  readonly spec: object
  readonly setUp?: string
  readonly driver?: string
  readonly user?: string
}

async function launch(t: ExecutionContext, { spec, setUp = '', driver = 'tcg', user }: GuestOptions) {
  const folder = await folderOf(t)
  const script = `${HOST}${setUp}\nshift\nexec "$@"`
  const program = [
    process.execPath,
    PROGRAM,
    join(folder, 'work'),
    driver,
    JSON.stringify(spec),
    ...(user === undefined ? [] : [user]),
  ]
  const words = ['-mn', '--propagation', 'private', 'sh', '-euc', script, 'sh', folder, ...program]
  const { stdout } = await promisify(execFile)('unshare', words, { timeout: 100_000 })
  return { folder, facts: JSON.parse(stdout) as Record<string, string> }
}

const bridged = { kind: 'bridge', bridge: 'br0' }

asRoot('a guest on bridges inherits its devices, and QEMU has no rights', async (t) => {
  const { facts, folder } = await launch(t, {
    spec: { machine: 2, nics: [bridged, {}, { ...bridged, vlan: 10 }] },
  })
  t.like(facts, { error: undefined, CapEff: NONE, taps: ['tap0', 'tap1'], sentBytes: 0 })
  t.not(facts['Uid'], '0')
  t.regex(facts['line'] ?? '', SANDBOX)
  t.is(
    readFileSync(join(folder, 'asked'), 'utf8'),
    'vlan del vid 1 dev tap1\nvlan add vid 10 pvid untagged dev tap1\n',
  )
})

asRoot('a guest of layout 5 inherits a queue of its device for each CPU', async (t) => {
  const { facts } = await launch(t, { spec: { machine: 5, cpus: 3, nics: [bridged, bridged] } })
  t.like(facts, { error: undefined, CapEff: NONE, taps: ['tap0', 'tap1'] })
  t.is(String(facts['files']).match(/\/dev\/net\/tun/g)?.length, 6)
})

asRoot('a bridge that bridge.conf denies fails the start, which says so', async (t) => {
  const { facts } = await launch(t, { spec: { nics: [{ ...bridged, bridge: 'br1' }] } })
  t.regex(facts['error'] ?? '', /may not join bridge br1: \/etc\/qemu\/bridge.conf denies it/)
})

asRoot('a guest that forwards a port below 1024 may bind it, and nothing else', async (t) => {
  const { facts } = await launch(t, { spec: { nics: [{ forwards: ['127.0.0.1:80:80'] }] } })
  t.like(facts, { error: undefined, CapEff: '0000000000000400', CapBnd: '0000000000000400' })
  t.not(facts['Uid'], '0')
  t.regex(facts['listening'] ?? '', /0100007F:0050/)
})

asRoot('a peer without root runs QEMU as itself, in the sandbox also on a bridge', async (t) => {
  // As distributions set it up for such a peer.
  const setUp = `
    chmod 755 . && chown ${NOBODY} work && mkdir own && mount -t tmpfs tmpfs own
    cp -a /dev/net/tun own && chmod 666 own/tun && mount --bind own/tun /dev/net/tun
    cp /usr/lib/qemu/qemu-bridge-helper own && chmod u+s own/qemu-bridge-helper
    mount --bind own/qemu-bridge-helper /usr/lib/qemu/qemu-bridge-helper`
  const spec = { machine: 5, cpus: 2, nics: [bridged] }
  const { facts } = await launch(t, { spec, setUp, user: NOBODY })
  t.notRegex(facts['line'] ?? '', /mq=on/, 'the helper makes a device with one queue')
  t.like(facts, { error: undefined, Uid: NOBODY, taps: ['tap0'] })
  t.regex(facts['line'] ?? '', SANDBOX)
})

for (const [what, owner, mode] of [
  ['root alone', '0:0', '600'],
  ['a group', '0:12345', '660'],
])
  asRoot(`QEMU can open a /dev/kvm that belongs to ${what}`, async (t) => {
    // The stand-ins are the null device. The wrapper opens them as QEMU would, and runs it without them. That of Perl
    // answers the question for the features of vhost-net.
    const setUp = `
      mkdir dev && mount -t tmpfs -o mode=755 tmpfs dev && cp -a /dev/null /dev/urandom /dev/net dev
      for name in kvm vhost-net; do cp -a /dev/null dev/$name && chown ${owner} dev/$name && chmod ${mode} dev/$name; done
      mount --bind dev /dev
      cat >qemu-system-x86_64 <<END
#!/bin/sh
[ \\$1 = --version ] || exec 7<>/dev/kvm 8<>/dev/vhost-net
for word; do shift; set -- "\\$@" "\\$(echo "\\$word" | sed 's/accel=kvm/accel=tcg/; s/vhost=on/vhost=off/')"; done
exec $(PATH=\${PATH#*:} command -v qemu-system-x86_64) "\\$@"
END
      cat >perl <<END
#!/bin/sh
case \\$2 in *vhost-net*ioctl*) printf %064d 0 ;; *) exec /usr/bin/perl "\\$@" ;; esac
END
      chmod 755 qemu-system-x86_64 perl`
    const { facts } = await launch(t, { spec: { machine: 3, nics: [bridged] }, setUp, driver: 'kvm' })
    t.like(facts, { error: undefined, CapEff: NONE })
    t.not(facts['Uid'], '0')
    t.regex(String(facts['files']), /\/dev\/kvm,\/dev\/vhost-net/)
    t.regex(facts['line'] ?? '', /tap,id=net0,fd=20,vhost=/)
  })

for (const [what, capability] of [
  ['make a mount namespace', 'sys_admin'],
  ['change owners', 'chown'],
])
  asRoot(`a peer of root that cannot ${what} runs QEMU as root, and says so`, async (t) => {
    const setUp = `shift && set -- - setpriv --bounding-set -${capability} "$@"`
    const { facts } = await launch(t, { spec: { nics: [bridged] }, setUp })
    t.like(facts, { error: undefined, Uid: '0', taps: ['tap0'] })
    t.regex(facts['line'] ?? '', SANDBOX)
    t.regex(facts['notes'] ?? '', /QEMU runs as root: .*not permitted/)
  })
