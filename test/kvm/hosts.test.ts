/** The package under KVM on Debian 13. It needs root. It measures nothing: the host is emulated. */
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
  if (!t.passed) t.log((await host.run('godwit status; journalctl -n 30 -o cat -u godwit -u gate')).out)
})
ava.after.always(async () => {
  await host.close()
  rmSync(folder, { recursive: true })
})

const count = async (): Promise<number> => heartbeats([await host.beat('web')])[0]?.count ?? NaN

/** At a higher count, and without another boot. */
async function countsOn(t: ExecutionContext, during: () => Promise<unknown>): Promise<void> {
  const boots = async (): Promise<number> =>
    heartbeats((await host.godwit('vm logs web')).split('\n')).filter(({ kind }) => kind === 'boot').length
  const before = { count: await count(), boots: await boots() }
  await during()
  t.true((await count()) > before.count && (await boots()) <= before.boots)
}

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

test('a guest with a bridged card starts, and moves live', async (t) => {
  await host.godwit(
    'vm create web --image counter --memory 32MiB --host quay --nic bridge=br0,vlan=20,trunks=30-31',
  )
  t.is((await host.guests()).length, 1)
  t.regex(await host.do('tr "\\0" " " </proc/$(pidof qemu-system-x86_64)/cmdline'), /vhost=on/)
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
  await host.godwit('vm protect web --rpo 0 --failover manual --detach')
  await host.awaits(`godwit vm show web --json | grep -q '"state": *"\\(in-sync\\|armed\\)"'`)
  const before = await count()
  await host.do(
    'kill -STOP $(systemctl show -P MainPID gate); kill -9 $(pidof qemu-system-x86_64); systemctl kill -s KILL gate; systemctl stop gate',
  )
  await host.awaits('godwit vm failover web --force --yes --timeout 10m')
  t.regex(await host.godwit('vm list'), /web +harbour +quay +running/)
  t.true((await count()) > before)
  await host.startPeers()
  await host.awaits('godwit vm protect web --off')
})
