/**
 * An emulated Debian with a real /dev/kvm, and the package under systemd. Its clock counts instructions, so two such hosts would drift apart:
 * the second peer, `gate`, runs in a network namespace of the same host. What both peers keep is on a disk that the next host can have.
 */
import { copyFileSync, globSync } from 'node:fs'
import { join } from 'node:path'
import { buildGuestImage } from '../guest/guest.ts'
import type { Suite } from '../guest/server-image.ts'
import { EmulatedHost } from '../lab/emulated-host.ts'
import { busyboxImage } from '../lab/container-images.ts'
import { writeNextPackage } from '../lab/debian-machine.ts'

const DIST = join(import.meta.dirname, '../../dist')
const ADDRESS = { quay: '10.9.0.1', gate: '10.9.0.2' }
const KEPT = '/var/lib/godwit /var/lib/godwit-marks /etc/godwit /srv/gate'

/** Precompiling would take a minute, and only saves memory. */
const WITHOUT_PRECOMPILING = 'for it in /usr/lib/godwit-versions/*/node/precompile.js; do : >$it; done'

const LAN = `ip netns add gate
ip link add lan type veth peer name lan netns gate
ip address add ${ADDRESS.quay}/24 dev lan; ip link set lan up; ip route add default via ${ADDRESS.gate}
ip netns exec gate sh -ec 'ip link set lo up; ip address add ${ADDRESS.gate}/24 dev lan; ip link set lan up'
for where in "" "ip netns exec gate"; do $where ip link add br0 up type bridge vlan_filtering 1; done`

const SET_UP = `
echo 0123456789abcdef0123456789abcdef >/etc/machine-id
mkdir -p /data ${KEPT}
printf '%s\\n' 'folder /mnt 9p ro,msize=512000' '/dev/vdb /data ext4 defaults' >/etc/fstab; mount -a
for it in ${KEPT}; do mkdir -p /data$it; echo "/data$it $it none bind" >>/etc/fstab; done; mount -a
cat >/root/lan <<'END'
${LAN}
END
install /dev/stdin /usr/local/bin/gate <<'END'
#!/bin/sh
exec ip netns exec gate sh -ec 'mount -t cgroup2 none /sys/fs/cgroup; exec godwit --config /srv/gate/config.yaml "$@"' - "$@"
END
cd /etc/systemd/system
printf '%s\\n' '[Unit]' Before=godwit.service '[Service]' Type=oneshot RemainAfterExit=yes 'ExecStart=sh -e /root/lan' \\
  '[Install]' WantedBy=multi-user.target >lan.service
dpkg -i /mnt/godwit.deb; ${WITHOUT_PRECOMPILING}
sed 's|^ExecStart=.*|ExecStart=/usr/local/bin/gate up|; s|^After=|&lan.service |' /lib/systemd/system/godwit.service >gate.service
systemctl enable --now lan`

export class KvmHost extends EmulatedHost {
  /** @param data A file with ext4. */
  async install(suite: Suite, data: string): Promise<void> {
    const [made] = globSync('godwit_*_amd64.deb', { cwd: DIST }).toSorted().toReversed()
    if (made === undefined) throw new Error('no package: npm run package')
    copyFileSync(join(DIST, made), join(this.folder, 'godwit.deb'))
    await buildGuestImage(join(this.folder, 'counter.raw'), {
      bytes: 8 << 20,
      randomBytes: 1 << 20,
      seed: 1,
      ownsTicks: true,
    })
    busyboxImage(join(this.folder, 'busybox.tar'), { files: { 'www/index.html': 'hello\n' } })
    await this.bootWithKvm(suite, ['-drive', `file=${data},format=raw,if=virtio,cache=unsafe`])
    await this.do(SET_UP)
  }

  async foundPair(): Promise<void> {
    const config = (name: keyof typeof ADDRESS): string =>
      `name: ${name}\nlisten: [/ip4/${ADDRESS[name]}/tcp/4710]\nmdns: false\nbridges: [br0]\ncapacity: { cpus: 4, memoryMiB: 1024 }`
    await this.do(`
      echo '${config('quay')}' >/etc/godwit/config.yaml
      echo '${config('gate')}\ndataDir: /srv/gate/data\nmarkDir: /srv/gate/marks' >/srv/gate/config.yaml
      godwit init --site harbour
      systemctl start godwit
      godwit token create --site harbour -q --timeout 5m | gate join --timeout 5m`)
  }

  async startPeers(): Promise<void> {
    await this.do('systemctl enable --now godwit gate')
    await this.awaits(`test $(godwit peer list | grep -c ' alive .* kvm') = 2`)
  }

  /** Installs the same package with a higher version, and waits until `quay` runs it. */
  async upgrade(): Promise<void> {
    writeNextPackage(join(this.folder, 'godwit.deb'), join(this.folder, 'next.deb'))
    await this.do(`dpkg -i /mnt/next.deb; ${WITHOUT_PRECOMPILING}`)
    await this.awaits('readlink /proc/$(systemctl show -P MainPID godwit)/exe | grep -F +next')
    await this.awaits('! systemctl list-units --no-legend "run-*.service" | grep .')
  }

  godwit(line: string): Promise<string> {
    return this.do(`godwit --timeout 10m ${line}`)
  }

  /** The last line of a guest that counts, once it has printed one more. */
  async beat(vm: string): Promise<string> {
    const last = `godwit vm logs ${vm} | grep count= | tail -n 2 | head -n 1`
    const before = await this.do(last)
    await this.awaits(`test "$(${last})" != '${before}'`)
    return this.do(last)
  }

  /** Of the processes that have a virtual CPU of KVM. */
  async guests(): Promise<string[]> {
    const found = await this.do(
      `find /proc/[0-9]*/fd -lname 'anon_inode:kvm-vcpu:0' 2>/dev/null | cut -d/ -f3`,
    )
    return found.split('\n').filter(Boolean).toSorted()
  }
}
