/**
 * `npm run lab:systemd`: the peer under its own unit (node/godwit.service) and a real systemd, installed as the manual
 * says, with a real guest. A restart, a crash, and a stop of the service must leave the guest alone. Each next life of
 * the peer must find it: the same QEMU process, the same boot, a counter that continues. When the machine itself goes
 * down, its guests shut down, those first that depend on others, and start again at the next boot. Exit status: 0 passed,
 * 1 failed, 3 this host lacks something, which is named.
 */
import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { heartbeats } from '../guest/guest.ts'
import { Host, until } from './systemd-host.ts'
import { missingForSystemd, openSystemdMachine } from './systemd-machine.ts'

const CANNOT = 3

const started = performance.now()
const print = (text: string): void =>
  void process.stdout.write(`${((performance.now() - started) / 1_000).toFixed(1).padStart(5)} s  ${text}\n`)

/** The guest is unharmed: the same processes in the same group, one boot, a counter that continues. */
async function unharmed(host: Host, before: ReturnType<Host['guest']>, from: number): Promise<number> {
  assert.deepEqual(host.guest(), before, 'keeper and guest are other processes, or elsewhere')
  const count = await host.counts()
  assert(count > from, `the guest counts ${count} after ${from}`)
  assert.equal(host.heard().filter(({ kind }) => kind === 'boot').length, 1, 'the guest booted again')
  return count
}

async function adopted(host: Host, before: ReturnType<Host['guest']>, from: number): Promise<number> {
  await host.ready()
  assert.equal(await host.state(), 'running')
  const count = await unharmed(host, before, from)
  assert.deepEqual(host.guestGroups().length, 1)
  return count
}

async function main(host: Host): Promise<void> {
  host.install()
  await host.found()
  await host.do('systemctl', 'daemon-reload')
  await host.do('systemctl', 'enable', '--now', 'godwit')
  await host.started()
  const first = await host.life()
  assert.equal(host.groupOf(first.peer), '/system.slice/godwit.service')
  print(`systemctl enable --now godwit: ready, main process ${first.peer}`)

  await host.createGuest()
  const guest = host.guest()
  for (const group of guest.groups) assert.match(group, /^\/system\.slice\/godwit\.service\/godwit-[^/]+$/)
  let count = await unharmed(host, guest, 0)
  print(`guest ${guest.pids[1]} of keeper ${guest.pids[0]} counts ${count}, in ${guest.groups[1]}`)

  await host.do('systemctl', 'restart', 'godwit')
  count = await adopted(host, guest, count)
  // QEMU has to open files for that, as its own user.
  await host.do('godwit', 'vm', 'snapshot', 'create', 'counter')
  const second = await host.life()
  assert.notEqual(second.peer, first.peer)
  print(`systemctl restart: main process ${second.peer}; VM running, guest ${guest.pids[1]} counts ${count}`)

  // As a package does it when it was upgraded (docs/reference/rules/hosts.md).
  const retries = ['Restart=on-failure', 'RestartSec=10min', 'RestartPreventExitStatus=1 2 6']
  const properties = retries.map((each) => `--property=${each}`)
  await host.do(
    'systemd-run',
    '--collect',
    '--unit=godwit-restart',
    ...properties,
    'godwit',
    'peer',
    'restart',
  )
  await until('another main process', async () => ![0, second.peer].includes((await host.life()).peer))
  count = await adopted(host, guest, count)
  await until('the command to end', async () => (await host.active('godwit-restart')) === 'inactive')
  const restarted = await host.life()
  assert.notEqual(restarted.peer, second.peer)
  print(`godwit peer restart: main process ${restarted.peer}; guest ${guest.pids[1]} counts ${count}`)

  await host.do('systemctl', 'kill', '--signal', 'KILL', '--kill-whom', 'main', 'godwit')
  await until('systemd to start it again', async () => (await host.life()).restarts === 1)
  count = await adopted(host, guest, count)
  const third = await host.life()
  assert.notEqual(third.peer, restarted.peer)
  print(`kill -9 of the peer: main process ${third.peer}; VM running, guest ${guest.pids[1]} counts ${count}`)

  await host.do('systemctl', 'stop', 'godwit')
  assert.equal(await host.active(), 'inactive')
  assert.equal(host.groupOf(third.peer), '', 'the peer is still there')
  count = await unharmed(host, guest, count)
  print(`systemctl stop: no peer, guest ${guest.pids[1]} counts ${count}`)

  await host.do('systemctl', 'start', 'godwit')
  count = await adopted(host, guest, count)
  print(`systemctl start: VM running, guest ${guest.pids[1]} counts ${count}`)

  await host.do('godwit', 'vm', 'stop', 'counter')
  assert.equal(await host.state(), 'stopped')
  await until('the guest to be gone', () => guest.pids.every((pid) => host.groupOf(pid) === ''))
  await until('its control group to be gone', () => host.guestGroups().length === 0)
  await host.do('godwit', 'vm', 'start', 'counter')
  await host.counts()
  const boots = host.heard().filter(({ kind }) => kind === 'boot')
  assert.equal(boots.length, 2)
  assert((boots[1]?.count ?? 0) >= count, `the guest continues from ${boots[1]?.count} after ${count}`)
  assert.equal(host.guestGroups().length, 1)
  print(`vm stop, vm start: the guest continues from ${boots[1]?.count}, in a group of its own`)
}

async function goesDown(host: Host): Promise<void> {
  const front = await host.create('front', { dependsOn: ['counter'] })
  await host.counts(front)
  await machine.shutDown()
  const log = (vm: string): string => join(disk, 'godwit/machines', vm, 'serial.log')
  for (const vm of [front, host.vm]) {
    const last = heartbeats(readFileSync(log(vm), 'utf8').split('\n')).at(-1)
    assert.equal(last?.kind, 'off', `${vm} did not shut down`)
  }
  assert(
    statSync(log(front)).mtimeMs < statSync(log(host.vm)).mtimeMs,
    'front depends on counter, and ended later',
  )
  print('systemctl exit: the machine is off; front shut down, then counter')
}

/** In a mesh of two: the unit ends with the membership, and a start does not begin a loop of restarts. */
async function leaves(host: Host): Promise<void> {
  await host.joinedBySecond()
  const { restarts } = await host.life()
  await host.do('godwit', 'leave', '--yes', '--force')
  await until('the unit to end', async () => (await host.active()) === 'inactive')
  const refused = await machine.run(['systemctl', 'start', 'godwit'])
  assert.notEqual(refused.code, 0)
  await until('the refused unit to end', async () => /^(inactive|failed)$/.test(await host.active()))
  // Twice the time after which systemd would start it again.
  await host.do('sleep', '4')
  assert.equal((await host.life()).restarts, restarts)
  assert.match(await host.active(), /^(inactive|failed)$/)
  print('godwit leave: the unit stopped, and stays so')
}

async function bootsAgain(): Promise<Host> {
  machine = await openSystemdMachine(disk)
  const next = new Host(machine)
  next.install()
  next.configure(host.configuration)
  await next.do('systemctl', 'daemon-reload')
  await next.do('systemctl', 'enable', '--now', 'godwit')
  await next.ready()
  for (const name of ['counter', 'front'])
    await until(`${name} to run`, async () => (await next.state(name)) === 'running')
  print('the next boot: both run again')
  return next
}

const missing = missingForSystemd()
if (missing.length > 0) {
  process.stderr.write(`lab:systemd cannot run here; missing: ${missing.join('; ')}\n`)
  process.exit(CANNOT)
}
for (const [signal, code] of [
  ['SIGINT', 130],
  ['SIGTERM', 143],
] as const)
  process.once(signal, () => process.exit(code))
const disk = mkdtempSync(join(tmpdir(), 'godwit-systemd-disk-'))
process.once('exit', () => rmSync(disk, { recursive: true, force: true }))
let machine = await openSystemdMachine(disk)
const host = new Host(machine)
try {
  print(`PID 1 is ${(await host.do('systemctl', '--version')).split('\n')[0]}`)
  await main(host)
  print('every life of the peer found its guest')
  await goesDown(host)
  await leaves(await bootsAgain())
} catch (error) {
  process.stderr.write(`${await new Host(machine).journal()}\nlab:systemd: ${(error as Error).message}\n`)
  process.exitCode = 1
} finally {
  await machine.close()
}
