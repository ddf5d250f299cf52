/** The package under KVM on Debian 13, and then with the same data on Debian 12. It needs root. It measures nothing: the host is emulated. */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import { heartbeats } from '../guest/guest.ts'
import { KvmHost } from './kvm-host.ts'

const TEST_MS = 40 * 60_000
const folder = mkdtempSync(join(tmpdir(), 'godwit-kvm-'))
const data = join(folder, 'data.raw')
let host: KvmHost

ava.before(() => void execFileSync('mkfs.ext4', ['-q', data, '8G']))
ava.afterEach.always(async (t) => {
  const lines = ['status -o wide', 'vm list -o wide', 'vm logs web -n 5', 'events --limit 20'].map(
    (line) => `godwit ${line}`,
  )
  if (!t.passed) t.log((await host.run(`set +e; ${lines.join('; ')}; top -bn 1 | head -n 15`)).out)
})
ava.after.always(async () => {
  await host.close()
  rmSync(folder, { recursive: true })
})

const count = async (): Promise<number> => heartbeats([await host.beat('web')])[0]?.count ?? NaN

/** The guest keeps its count on its disk, so only the line of a boot shows that it has lost its memory. */
async function countsOnFrom(t: ExecutionContext, before: number): Promise<void> {
  t.true((await count()) > before)
  const lines = heartbeats((await host.godwit('vm logs web')).split('\n'))
  t.false(lines.some((line) => line.kind === 'boot' && line.count >= before))
}

async function countsOn(t: ExecutionContext, during: () => Promise<unknown>): Promise<void> {
  const before = await count()
  await during()
  await countsOnFrom(t, before)
}

/** From the container at `gate`, by name, to the one at `quay`. */
const reachesThroughTunnel = (): Promise<void> =>
  host.awaits('godwit vm exec client -- wget -qO- http://server.internal/ | grep hello')

/** From the LAN. */
const reachesPort = (): Promise<void> =>
  host.awaits('ip netns exec gate timeout 5 busybox wget -qO- http://10.9.0.1:8080/ | grep hello')

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, async (t) => {
    t.timeout(TEST_MS)
    await run(t)
  })

test('the package is installed, and two peers find KVM', async (t) => {
  host = new KvmHost()
  await host.install('trixie', data)
  await host.foundPair()
  await host.startPeers()
  t.log(await host.do('uname -r; qemu-system-x86_64 --version | head -n 1'))
  t.regex((await host.run('godwit doctor')).out, /^kvm +ok/m)
  await host.godwit('image import counter /mnt/counter.raw')
})

test('a guest with hot-plugged memory moves live there and back', async (t) => {
  await host.godwit('vm create web --image counter --memory 512MiB --host quay')
  await host.godwit('vm set web --memory 640MiB --now')
  for (const to of ['gate', 'quay'])
    await countsOn(t, () => host.godwit(`vm move web --to ${to} --mode live`))
  t.regex(await host.do('tr "\\0" " " </proc/$(pidof qemu-system-x86_64)/cmdline'), /pc-dimm/)
  await host.godwit('vm delete web --yes')
})

test('a guest with a bridged card starts, and moves live', async (t) => {
  await host.godwit(
    'vm create web --image counter --memory 32MiB --cpus 2 --host quay --nic bridge=br0,vlan=20,trunks=30-31',
  )
  t.is((await host.guests()).length, 1)
  const line = await host.do('tr "\\0" " " </proc/$(pidof qemu-system-x86_64)/cmdline')
  for (const part of [/\+kvm-pv-unhalt/, /fds=\d+:\d+,vhost=on/, /"aio":"io_uring"/]) t.regex(line, part)
  await countsOn(t, () => host.godwit('vm move web --to gate --mode live'))
  t.regex(await host.do('ip netns exec gate bridge vlan show'), /\b20 PVID Egress Untagged\s+30\s+31\b/)
})

test('a snapshot with memory is restored', async (t) => {
  await countsOn(t, async () => {
    await host.godwit('vm snapshot create web noon --memory')
    await host.godwit('vm snapshot restore web noon --yes')
  })
})

test('its standby takes over with the same disk', async (t) => {
  await host.godwit('vm protect web --rpo 0 --failover manual --detach --yes')
  await host.awaits(`godwit vm show web --json | grep -q '"state": *"\\(in-sync\\|armed\\)"'`)
  const before = await count()
  await host.do(
    'kill -STOP $(systemctl show -P MainPID gate); kill -9 $(pidof qemu-system-x86_64); systemctl kill -s KILL gate; systemctl stop gate',
  )
  await host.awaits('godwit vm failover web --force --yes --timeout 10m')
  t.regex(await host.godwit('vm list'), /web +harbour +quay +running/)
  t.true((await count()) > before)
  await host.startPeers()
  await host.awaits('godwit vm protect web --none --yes')
})

test('doctor moves a guest with a card there and back, and says that KVM ran it', async (t) => {
  await host.godwit('vm pause web')
  const { out } = await host.run('godwit doctor --move gate --nic bridge=br0 --timeout 10m')
  t.is(out.match(/a guest moved live/g)?.length, 2, out)
  t.regex(out, /it ran with KVM on both hosts/)
})

test('a container has its limits under control groups v2', async (t) => {
  await host.godwit('image import busybox oci-archive:/mnt/busybox.tar')
  await host.godwit('network create shop --subnet 10.77.0.0/16')
  await host.godwit('run server --image busybox --memory 48MiB --nic shop --host quay -- httpd -fh /www')
  t.is(await host.do('cat /sys/fs/cgroup/godwit-containers-*/godwit-*/memory.max'), String(48 << 20))
})

test("tunnels use the kernel's WireGuard, beside Docker and with the rules that doctor asks of ufw", async (t) => {
  await host.do(
    'systemctl start docker; ufw allow 4710:4712/tcp; ufw allow 4714/udp; ufw --force enable; systemctl enable docker',
  )
  await host.godwit('run client --image busybox --memory 32MiB --nic shop --host gate')
  await host.godwit('network publish shop server:80 --port 8080')
  await reachesThroughTunnel()
  t.regex(await host.godwit('network tunnels'), /gate .*direct/)
  t.regex(await host.do('! pidof wireguard-go && lsmod'), /^wireguard /m)

  const rules = async (): Promise<string[]> =>
    (await host.run('godwit doctor --json')).out.match(/ufw (route )?allow \w+ on gwn\+[\w ]*/g) ?? []
  const advised = await rules()
  t.deepEqual(advised, ['ufw allow in on gwn+ to any port 4753'], "Docker's chain comes first and forwards")
  await host.do(advised.join('; '))
  await reachesPort()
  t.deepEqual(await rules(), [])
})

test('guests run on through a restart and an upgrade', async (t) => {
  await host.godwit('vm resume web')
  const guests = await host.guests()
  await countsOn(t, async () => {
    await host.do('systemctl restart godwit')
    await host.upgrade()
  })
  t.deepEqual(await host.guests(), guests)
  await reachesThroughTunnel()
})

test('after a reboot all guests run again, with their data and their network', async (t) => {
  const before = await count()
  await host.reboot()
  await host.awaits(`test $(godwit vm list | grep -c ' running ') = 3`)
  t.true((await count()) > before)
  t.is((await host.guests()).length, 1)
  await reachesThroughTunnel()
  await reachesPort()
})

test('memory that Debian 13 has saved, with a bridged card, runs on under Debian 12', async (t) => {
  const before = await count()
  await host.godwit('vm snapshot create web dusk --memory')
  await host.godwit('vm stop web')
  await host.do('systemctl stop godwit gate; sync')
  await host.close()

  host = new KvmHost()
  await host.install('bookworm', data)
  await host.startPeers()
  t.log(await host.do('uname -r; qemu-system-x86_64 --version | head -n 1'))
  await host.godwit('vm snapshot restore web dusk --yes')
  await host.godwit('vm start web')
  await countsOnFrom(t, before)
  t.is((await host.guests()).length, 1)
})

test('under Debian 12 the guest moves live, and the containers reach each other', async (t) => {
  await countsOn(t, () => host.godwit('vm move web --to gate --mode live'))
  await reachesThroughTunnel()
  await reachesPort()
})
