/** The driver of containers with real programs: its contract, what confines a container, its disks, and the death of each of its processes. */
import { execFileSync, spawn } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { textOf } from '../../../node/base/files.ts'
import { answer } from '../../../node/drivers/common/waits.ts'
import { isFrozen } from '../../../node/drivers/container/groups.ts'
import { HOME } from '../../../node/drivers/container/runc-config.ts'
import type { CapturedDisk } from '../../../node/drivers/disks.ts'
import type { ConsoleWire } from '../../../node/drivers/guest-port.ts'
import type { MachineEvent } from '../../../node/drivers/guests.ts'
import type { Moment } from '../../../node/drivers/moment.ts'
import { MIB } from '../../../node/vm/disk-slots.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { contract, type Opened } from '../../contracts/hypervisor.ts'
import { realUntil } from '../../contracts/until.ts'
import { until } from '../../e2e/support.ts'
import { busyboxRoot, systemRoot } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { type ContainerHost, openHost } from '../../node/drivers/container/host.ts'

const COUNTER = `#!/bin/sh
count=$(cat /count 2>/dev/null || echo 0)
trap 'sleep 0.1; echo "godwit-guest off count=$(cat /count)"; exit' TERM
echo "godwit-guest boot count=$count"
while :; do
  count=$((count + 1)); echo $count >/next; mv /next /count; echo "godwit-guest count=$count"; sleep 0.2
done`

const folder = mkdtempSync(join(tmpdir(), 'godwit-runc-'))
const tree = join(folder, 'tree')
const outside = join(folder, 'outside')

test.before(() => {
  useOwnGroups()
  mkdirSync(outside)
  writeFileSync(join(outside, 'of-the-host'), '')
  busyboxRoot(tree, { files: { counter: COUNTER } })
  symlinkSync(outside, join(tree, 'linked'))
  symlinkSync(`../../../../..${outside}/resolvers`, join(tree, 'etc/resolv.conf'))
})
test.after.always(() => rmSync(folder, { recursive: true, force: true }))

async function hostOf(t: ExecutionContext, root = tree): Promise<ContainerHost> {
  const host = await openHost(mkdtempSync(join(folder, 'host-')), root)
  t.teardown(() => host.close())
  return host
}

const running = (line: string): object => ({ container: { command: ['sh', '-c', line] } })
const kill = (host: ContainerHost, vm: string, which: number): void =>
  void process.kill(Number(host.processes(vm).at(which)), 'SIGKILL')
const stop = (host: ContainerHost, vm: string): Promise<void> =>
  toPromise((done) => host.driver().guests.powerOff(vm, 60_000, done))
const capture = (host: ContainerHost, vm: string, moment?: Moment): Promise<CapturedDisk[]> =>
  toPromise((done) => host.disks.capture(vm, done, moment))

async function endOf({ events }: ContainerHost): Promise<string> {
  await until('the end of the container', () => events.at(-1)?.kind === 'exited')
  const { detail = '', why } = events.splice(0).at(-1) as Extract<MachineEvent, { kind: 'exited' }>
  return `${why} ${detail}`.trim()
}

const opened = (host: ContainerHost): Opened => ({
  hypervisor: {
    ...host.driver().guests,
    start: (machine, done) => answer(host.start({ ...machine, disks: [] }), done),
  },
  lacks: ['suspend'],
  until: realUntil,
  machine: () => host.machine({ container: { command: ['/counter'] } }),
  serialLog: (vm, done) => answer(Promise.resolve(host.log(vm).split('\n')), done),
  async crashGuest(vm) {
    const [, guest] = host.processes(vm)
    kill(host, vm, -1)
    await until('its supervisor to end', () => !existsSync(`/proc/${guest}`))
  },
  end: () => host.driver().close(),
  async reopen() {
    host.reopen()
    return opened(host)
  },
})

contract('runc', async (t) => opened(await hostOf(t)))

test.serial('a container has ids of its own, a filter, few capabilities and limits', async (t) => {
  const host = await hostOf(t)
  const one = await host.machine({})
  const other = await host.machine({ container: { user: '1000:50', env: { A: '"hostID":-1 %41\né' } } })
  for (const each of [one, other]) await host.start(each)
  const map = await host.sh(one, 'cat /proc/1/uid_map')
  t.regex(map, /^0 +1\d{9} +262144$/)
  t.not(await host.sh(other, 'cat /proc/1/uid_map'), map)
  t.regex(await host.sh(one, 'cat /proc/1/status'), /CapEff:\s0+800425fb\n.*Seccomp:\s2/s)
  t.is(await host.sh(one, 'ls /proc/1/fd | xargs'), '0 1 2')
  t.regex(await host.sh(one, 'unshare -U true'), /not permitted/)
  const limits =
    'cd /sys/fs/cgroup; cat cpu.max memory.max pids.max cpu/cpu.cfs_quota_us memory/memory.limit_in_bytes pids/pids.max 2>/dev/null'
  t.regex(await host.sh(one, limits), /^100000( 100000)?\n67108864\n2048$/)
  t.is(
    await host.sh(other, 'id -u; id -g; hostname; echo "$A"; echo again >/proc/1/fd/1'),
    '1000\n50\nweb\n"hostID":-1 %41\né',
  )
})

test.serial(
  'volumes are filled from the image, keep their owners, grow, and no link leads to the host',
  async (t) => {
    const host = await hostOf(t)
    const mounts = [
      { mount: '/var/lib/app/fixed', readOnly: true },
      { mount: '/var/lib/app' },
      { mount: '/linked' },
    ]
    const machine = await host.machine({}, mounts)
    const { pid, vm } = await host.start(machine)
    t.is(
      await host.sh(
        machine,
        'cd /var/lib/app; stat -c %u . seed; ls; ls /linked/; touch /linked/new /new; rm seed /bin/vi',
      ),
      '1000\n1000\nfixed\nseed\nresolvers',
    )
    t.regex(await host.sh(machine, 'touch /var/lib/app/fixed/new'), /Read-only/)
    t.deepEqual(readdirSync(outside), ['of-the-host'])
    const files = ['1/files/new', '1/files/bin/vi', '3/files'].map(
      (path) => `/proc/${pid}/root${HOME}/disks/${path}`,
    )
    t.is(execFileSync('stat', ['-c', '%u', ...files]).toString(), '0\n0\n1000\n')
    await stop(host, vm)
    await toPromise<void>((done) => host.disks.change(vm, [{ slot: 3, bytes: 1_024 * MIB }], done))
    await host.start(machine)
    t.regex(
      await host.sh(machine, 'ls /var/lib/app; df -m /var/lib/app'),
      /^fixed\nFilesystem.*\n\S+ +9\d\d /,
    )
  },
)

test.serial('a disk that is not marked, or has other data, is left as it is', async (t) => {
  const host = await hostOf(t)
  await t.throwsAsync(host.start(await host.machine({}, [{ mount: '/data', mountable: undefined }])), {
    message: /does not mount disk 2/,
  })
  const machine = await host.machine({}, [{ mount: '/data' }])
  await host.start(machine)
  await stop(host, machine.vm)
  execFileSync('qemu-io', ['-f', 'qcow2', '-c', 'write -q -z 0 2M', machine.disks[2]?.path ?? ''])
  await t.throwsAsync(host.start(machine), { message: /disk 2 has data but no ext4/ })
})

test.serial('a capture has what was written and not synced, and frees what was deleted', async (t) => {
  const host = await hostOf(t)
  const machine = await host.machine({}, [{ mount: '/data' }])
  const { vm } = await host.start(machine)
  await host.sh(
    machine,
    'echo one >/data/a; echo two >/b; head -c 20m /dev/urandom >/data/large; sync -f /data; rm /data/large; sync -f /data',
  )
  const point = await capture(host, vm, {
    freeze: true,
    taken: (taken) => t.deepEqual(taken, { isFrozen: true }),
  })
  t.is(point[0]?.image, host.disks.stateOf(vm)?.[0]?.image)
  t.true(Number(point[2]?.newBytes) < 5 * MIB)
  await host.sh(machine, 'echo three >/data/a')
  await stop(host, vm)
  for (const [state, text] of [
    [point, 'one\ntwo'],
    [await capture(host, vm), 'three\ntwo'],
  ] as const) {
    const copy = await host.machine({}, [{ mount: '/data' }], state)
    await host.start(copy)
    t.is(await host.sh(copy, 'cat /data/a /b'), text)
  }
})

test.serial('parallel writes, reads, deletions and captures damage nothing', async (t) => {
  const host = await hostOf(t)
  const machine = await host.machine({}, [{ mount: '/data' }])
  const { vm } = await host.start(machine)
  const round =
    'head -c 3m /dev/urandom | tee $n | md5sum >$n.sum; sync $n; dd if=$n of=$n.copy bs=64k iflag=direct oflag=direct 2>&-; mv $n.copy $n'
  const state = { isWriting: true }
  const written = host
    .sh(
      machine,
      `cd /data; for job in a b c d; do for n in $(seq 8); do n=$job$n; ${round}; done & done; wait`,
    )
    .finally(() => (state.isWriting = false))
  while (state.isWriting) await capture(host, vm)
  t.is(await written, '')
  const copy = await host.machine({}, [{ mount: '/data' }], await capture(host, vm, { freeze: true }))
  await host.start(copy)
  t.is(await host.sh(copy, 'cd /data; for n in ??; do md5sum <$n | cmp - $n.sum && echo; done | wc -c'), '32')
})

test.serial('a peer that dies during a snapshot leaves nothing frozen', async (t) => {
  const host = await hostOf(t)
  const { vm } = await host.start(await host.machine({}))
  await host.driver().close()
  const groups = await host.groupsOf(vm)
  const held = JSON.stringify({ name: 'web', groups, mounts: ['/proc'], isPaused: false })
  const script = `const { hold } = await import(process.argv[1])
    await hold(${held}, { moment: {}, signal: new AbortController().signal }, () => new Promise(() => {}))`
  const peer = spawn(process.execPath, [
    '--input-type=module',
    '-e',
    script,
    import.meta.resolve('../../../node/drivers/container/hold.ts'),
  ])
  await until('it to be frozen', () => isFrozen(groups)).finally(() => peer.kill('SIGKILL'))
  await until('it to go on', () => !isFrozen(groups), 5_000)
  t.pass()
})

test.serial('the end of a command is explained', async (t) => {
  const host = await hostOf(t)
  await t.throwsAsync(host.start(await host.machine({ container: { command: ['absent'] } })), {
    message: /cannot start: exec: "absent": executable file not found/,
  })
  await t.throwsAsync(host.start(await host.machine(running('exit 3'))), { message: /ended with status 3/ })
  for (const [line, end] of [
    ['true', /^shutdown$/],
    ['sleep 2; exit 137', /^crashed its command ended with status 137$/],
    [
      'sleep 2; exec dd if=/dev/zero of=/dev/null bs=200M count=1',
      /^crashed .*signal 9: it has run out of memory, with a limit of 64 MiB/,
    ],
  ] as const) {
    await host.start(await host.machine(running(line)))
    t.regex(await endOf(host), end)
  }
  await stop(host, (await host.start(await host.machine({ container: { command: ['sleep', '1000'] } }))).vm)
  t.is(await endOf(host), 'shutdown')
})

test.serial(
  'the death of any of its processes ends all of it without a peer, and loses nothing that was synced',
  async (t) => {
    const host = await hostOf(t)
    const machine = await host.machine(running('while :; do head -c 4m /dev/urandom >/busy; sleep 0.1; done'))
    const ends = [
      /^killed its keeper was killed/,
      /^killed its supervisor/,
      /^killed its supervisor/,
      /^crashed its storage daemon was killed by signal 9$/,
    ]
    for (const [which, end] of ends.entries()) {
      const { pid, vm } = await host.start(machine)
      t.is(await host.sh(machine, 'echo >>/lines; sync /lines /; wc -l </lines'), String(which + 1))
      const sequence = `/sys/block/${basename(readlinkSync(`/proc/${pid}/root${HOME}/device1`))}/diskseq`
      const all = host.processes(vm)
      const attached = textOf(sequence)
      if (which === 1) await toPromise<void>((done) => host.driver().guests.pause(vm, done))
      await host.driver().close()
      kill(host, vm, which)
      await until(
        'its processes and its loop device to go',
        () => textOf(sequence) !== attached && all.every((each) => textOf(`/proc/${each}/cmdline`) === ''),
      )
      await toPromise((done) => host.reopen().guests.inspect(done))
      t.regex(await endOf(host), end)
    }
  },
)

test.serial('it starts again after the store has dropped its image', async (t) => {
  const host = await hostOf(t)
  const machine = await host.machine({})
  await host.driver().close()
  host.reopen(await host.emptyStores())
  await host.start(machine)
  t.is(await host.sh(machine, 'hostname'), 'web')
})

test.serial('it shuts down although its storage daemon misses a signal', async (t) => {
  const bin = mkdtempSync(join(folder, 'bin-'))
  const { PATH } = process.env
  const real = execFileSync('sh', ['-c', 'command -v qemu-storage-daemon'], { encoding: 'utf8' }).trim()
  const deaf = `#!/usr/bin/perl
my $pid = fork || exec '${real}', @ARGV;
my $signals;
$SIG{TERM} = sub { kill 'TERM', $pid if $signals++ };
1 until waitpid($pid, 0) > 0;
exit $? >> 8;`
  writeFileSync(join(bin, 'qemu-storage-daemon'), deaf, { mode: 0o755 })
  process.env['PATH'] = `${bin}:${PATH}`
  t.teardown(() => void (process.env['PATH'] = PATH))
  const host = await hostOf(t)
  const machine = await host.machine(running('exec /counter'))
  await host.start(machine)
  await toPromise((done) => host.driver().guests.powerOff(machine.vm, 10_000, done))
  t.is(await endOf(host), 'shutdown')
})

test.serial('a second data folder does not start the same container', async (t) => {
  const host = await hostOf(t)
  const other = await hostOf(t)
  const machine = await host.machine({})
  await host.start(machine)
  await toPromise((done) => other.disks.prepare(machine.vm, other.sources, done))
  await t.throwsAsync(other.start(machine), { message: /runs it already, started from another data folder/ })
})

test.serial('the console reaches the command, and the log is bounded', async (t) => {
  const host = await hostOf(t)
  const { vm } = await host.start(await host.machine({ container: { command: ['sh'] } }))
  const wire = await toPromise<ConsoleWire>((done) =>
    host.driver().console?.console({ id: vm, name: 'web' }, done),
  )
  let seen = ''
  wire.onData((bytes) => (seen += Buffer.from(bytes).toString()))
  wire.write(Buffer.from('echo $((6 * 7))\r'))
  await until('its answer', () => seen.endsWith('\r\n42\r\n'))
  wire.pause()
  wire.write(Buffer.from('seq 1500000; exit\r'))
  t.is(await endOf(host), 'shutdown')
  wire.close()
  t.true(host.log(vm).endsWith('\n1500000\n') && host.log(vm).length < 3 * MIB)
})

test.serial('systemd boots, reboots and shuts down', async (t) => {
  const root = join(folder, 'debian')
  mkdirSync(root)
  execFileSync('tar', ['--numeric-owner', '-C', root, '-xf', await systemRoot()])
  const host = await hostOf(t, root)
  const machine = await host.machine({ memoryMiB: 256, container: { system: true } })
  const { vm } = await host.start(machine)
  const boots = (count: number): Promise<void> =>
    until('its login', () => host.log(vm).split('web login:').length > count)
  await boots(1)
  t.is(
    await host.sh(machine, 'systemctl is-system-running --wait; systemctl --failed --no-legend'),
    'running',
    host.log(vm),
  )
  await host.sh(machine, 'systemctl reboot')
  await boots(2)
  await stop(host, vm)
  t.is(await endOf(host), 'shutdown')
  t.regex(host.log(vm).slice(-1_500), /final\.target.*Halting system/s)
})
