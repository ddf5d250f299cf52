/** Guests on bridges of the host. The bridges, and the list of those that QEMU may join, are in a namespace of the test. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test from 'ava'
import { allowBridges, checkBridges, deniedBridges } from '../../../../node/drivers/network/bridges.ts'
import { trafficOf } from '../../../../node/drivers/qemu/guest-traffic.ts'
import { netdev } from '../../../../node/drivers/qemu/layouts/parts.ts'
import { folderOf } from '../../../storage/folder.ts'
import { machineConfig } from './machines.ts'

const run = promisify(execFile)
const specWith = (nics: object[]) => machineConfig({ spec: { nics } }).spec

test("root's peer allows the bridges of its configuration, once", async (t) => {
  const file = join(await folderOf(t), 'qemu', 'bridge.conf')
  const notes: string[] = []
  const allow = (bridges: string[]): Promise<void> => allowBridges(bridges, (text) => notes.push(text), file)
  await allow(['br0', 'br1'])
  t.is(await readFile(file, 'utf8'), 'allow br0\nallow br1\n')
  await writeFile(file, '# Ours\nallow br0')
  await allow(['br0', 'lan'])
  await allow(['br0', 'lan'])
  t.is(await readFile(file, 'utf8'), '# Ours\nallow br0\nallow lan\n')
  t.is(notes.length, 2)
  await writeFile(file, 'allow all\n')
  await allow(['br7'])
  t.is(await readFile(file, 'utf8'), 'allow all\n')
  await allowBridges(['br0'], (text) => notes.push(text), join(file, 'below-a-file'))
  t.regex(notes.at(-1) ?? '', /cannot be written/)
})

test('a missing bridge.conf denies all bridges, and one that cannot be read denies none', async (t) => {
  const file = join(await folderOf(t), 'bridge.conf')
  t.deepEqual(deniedBridges(['br0'], file), ['br0'])
  await writeFile(file, 'allow br0\n')
  t.deepEqual(deniedBridges(['br0', 'br1'], file), ['br1'])
  t.deepEqual(deniedBridges(['br0'], join(file, 'below-a-file')), [])
})

test('a start on a bridge that QEMU may not join names the line and the file', async (t) => {
  const file = join(await folderOf(t), 'bridge.conf')
  await t.notThrowsAsync(checkBridges(specWith([{}]), file))
  const spec = specWith([{ kind: 'bridge', bridge: 'br0' }])
  const refused = await t.throwsAsync(checkBridges(spec, file))
  t.true(refused.message.includes(`add the line \`allow br0\` to ${file}`), refused.message)
  await writeFile(`${file}.more`, 'allow br0\n')
  await writeFile(file, `include ${file}.more\ndeny br0\n`)
  await t.throwsAsync(checkBridges(spec, file), { message: /denies it/ })
  await writeFile(file, `include ${file}.more\nallow none\n`)
  await t.notThrowsAsync(checkBridges(spec, file))
  const tagged = specWith([{ kind: 'bridge', bridge: 'none', vlan: 10 }])
  await t.throwsAsync(checkBridges(tagged, file), {
    message: /ip link set none type bridge vlan_filtering 1/,
  })
})

/** Makes a bridge with VLANs, where the kernel can, and prints what a start of a guest on it is told. */
const FILTERED = `
mount -t sysfs sysfs /sys
ip link add br0 type bridge vlan_filtering 1 2>&1 || ip link add br0 type bridge
cat /sys/class/net/br0/bridge/vlan_filtering 2>/dev/null || echo none
exec node "$@"
`

test('a start in a VLAN is told what the host lacks, the kernel included', async (t) => {
  if (process.getuid?.() !== 0) return t.pass('needs root')
  const conf = join(await folderOf(t), 'bridge.conf')
  await writeFile(conf, 'allow br0\n')
  const program = join(import.meta.dirname, 'checked-bridges.ts')
  const words = ['-mn', '--propagation', 'private', 'sh', '-euc', FILTERED, 'sh', program, conf]
  const lines = (await run('unshare', words, { timeout: 20_000 })).stdout.trim().split('\n')
  const lacks = /the kernel of this host has no VLANs on bridges.*CONFIG_BRIDGE_VLAN_FILTERING/
  if (lines.at(-2) === '1') t.is(lines.at(-1), 'ready')
  else t.regex(lines.at(-1) ?? '', lacks)
})

/**
 * Waits for both cards, prints their names and what was asked of `bridge`, and ends QEMU. That program is a stand-in, because few test
 * machines have a kernel with VLANs.
 */
const BRIDGED = `
cd "$1"
shift
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /etc
mkdir /etc/qemu
echo 'allow br0' >/etc/qemu/bridge.conf
ip link add br0 type bridge
mount -t tmpfs tmpfs /sys/devices/virtual/net/br0/bridge
echo 1 >/sys/class/net/br0/bridge/default_pvid
printf '#!/bin/sh\ncat >>%s/asked\n' "$PWD" >bridge
chmod +x bridge
PATH=$PWD:$PATH
qemu-system-x86_64 -machine none -nodefaults -display none -sandbox on,obsolete=deny,resourcecontrol=deny "$@" >&2 &
tries=0
touch asked
while [ "$(wc -l <asked)" -lt 2 ] && [ "$tries" -lt 500 ]; do
  kill -0 $! && tries=$((tries + 1)) && sleep 0.02
done
ls /sys/class/net/br0/brif
cat asked
kill $!
`

test('a card of a VLAN is in that VLAN alone before the guest starts', async (t) => {
  if (process.getuid?.() !== 0) return t.pass('needs root')
  const { nics } = specWith([
    { kind: 'bridge', bridge: 'br0' },
    { kind: 'bridge', bridge: 'br0', vlan: 10 },
  ])
  const cards = nics.flatMap((nic, index) => netdev(nic, index))
  const words = ['-mn', '--propagation', 'private', 'sh', '-euc', BRIDGED, 'sh', await folderOf(t), ...cards]
  const { stdout } = await run('unshare', words, { timeout: 20_000 })
  t.deepEqual(stdout.trim().split('\n'), [
    'tap0',
    'tap1',
    'vlan del vid 1 dev tap1',
    'vlan add vid 10 pvid untagged dev tap1',
  ])
})

test('the traffic of a guest is that of its own cards, as the guest sees it', async (t) => {
  if (process.getuid?.() !== 0) return t.pass('needs root')
  const cards = ['tap7', 'tap8'].flatMap((name) => ['-netdev', `tap,id=${name},ifname=${name},script=no`])
  const idle = ['-M', 'none', '-nodefaults', '-display', 'none', '-qmp', 'stdio']
  const qemu = spawn('unshare', ['-n', 'qemu-system-x86_64', ...idle, ...cards], { timeout: 20_000 })
  t.teardown(() => void qemu.kill('SIGKILL'))
  qemu.stdin.write('{"execute": "qmp_capabilities"}\n')
  // The greeting may come before the cards are open.
  while (!String(await once(qemu.stdout, 'data')).includes('return'));
  const row = (name: string, bytesIn: number, bytesOut: number): string =>
    `${name.padStart(6)}: ${bytesIn} 1 0 0 0 0 0 0 ${bytesOut} 1 0 0 0 0 0 0\n`
  const counters = row('tap7', 1, 20) + row('tap70', 5_000, 5_000) + row('tap8', 3, 40)
  t.deepEqual(await trafficOf({ pid: Number(qemu.pid), startTime: 0 }, counters), {
    receivedBytes: 60,
    sentBytes: 4,
  })
  t.deepEqual(await trafficOf({ pid: process.pid, startTime: 0 }, counters), {})
})
