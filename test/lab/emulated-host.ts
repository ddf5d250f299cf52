/**
 * A whole host in QEMU's emulator: Debian's stock kernel with control groups v2, systemd, udev, an IOMMU, and devices that a test plugs in
 * and out. The peer runs there under its own unit, from this checkout; test/kvm/ installs the package. The machine has no network, and can write no file of this one but the
 * disks that a test gives it.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { GuestAgent } from '../../node/drivers/qemu/agent/guest-agent.ts'
import { connectQmp } from '../../node/drivers/qemu/qmp.ts'
import { useQemu10 } from '../guest/qemu-10.ts'
import { hostSystem, type Suite } from '../guest/server-image.ts'
import { DROP_IN } from './systemd-machine.ts'

const PROJECT = join(import.meta.dirname, '../..')
/** Where the launcher keeps what it has compiled. */
const COMPILED = 'node_modules/.cache/godwit'
/** Everything takes twenty times as long there. */
const STEP_MS = 900_000
/** Each question costs the machine a tenth of a second. */
const POLL_MS = 2_000
/** While the machine reboots, a question may never be answered. */
const ANSWER_MS = 20_000
/** The timer check fails on a busy host. A boot with two CPUs hangs while instructions are counted. */
const KERNEL =
  'console=ttyS0 quiet rw maxcpus=1 intel_iommu=on mitigations=off no_timer_check cryptomgr.notests'
const UNUSED = ['getty.target', 'timers.target', 'e2scrub_reap.service'].map((unit) => `systemd.mask=${unit}`)
/** While it works, its clock counts instructions. So no time limit of the peer depends on the load of this machine. */
const COUNTING = ['-icount', 'shift=0']
const PATH = 'PATH=/opt/godwit/node_modules/.bin:/usr/local/bin:/usr/sbin:/usr/bin'

const shareOf = (tag: string, path: string): string[] => [
  '-virtfs',
  `local,path=${path},mount_tag=${tag},security_model=none,readonly=on`,
]

type Ran = { readonly code: number; readonly out: string }
type Status = { exited: boolean; exitcode?: number; 'out-data'?: string }

export class EmulatedHost {
  /** The machine reads it as /mnt. */
  readonly folder = mkdtempSync(join(tmpdir(), 'godwit-host-'))
  readonly #agent = new GuestAgent(join(this.folder, 'agent'), 'the emulated host')
  #qemu: ChildProcess | undefined

  /**
   * @param hardware More arguments of QEMU, with paths relative to `folder`.
   * @param packages More packages of Debian. Each list gets an image of its own.
   */
  async boot(hardware: readonly string[] = [], packages: readonly string[] = []): Promise<void> {
    mkdirSync(join(PROJECT, COMPILED), { recursive: true })
    // The machine would take minutes for that.
    execFileSync(process.execPath, [join(PROJECT, 'node/packaging/bundler.ts')])
    const board = '-cpu Nehalem -m 2048 -device intel-iommu,intremap=on'.split(' ')
    await this.#start('qemu-system-x86_64', await hostSystem('bookworm', packages), [
      ...COUNTING,
      ...board,
      ...shareOf('project', PROJECT),
      ...hardware,
    ])
    await this.do(`
      mkdir /opt/godwit /etc/systemd/system/godwit.service.d
      mkdir /var/cache/compiled; touch /var/cache/empty
      # The empty file hides a step that would take a minute, and only saves memory.
      printf '%s\\n' >>/etc/fstab \\
        'project /opt/godwit 9p ro,cache=loose,msize=512000' \\
        'folder /mnt 9p ro,msize=512000' \\
        '/var/cache/compiled /opt/godwit/${COMPILED} none bind' \\
        '/var/cache/empty /opt/godwit/node/precompile.ts none bind'
      mount -a
      ln -s /opt/godwit/node/godwit.js /usr/local/bin/godwit
      cp /opt/godwit/node/godwit.service /etc/systemd/system/
      echo '${DROP_IN}' >/etc/systemd/system/godwit.service.d/node.conf`)
  }

  /** QEMU 10 emulates AMD's SVM, with which Linux has a real /dev/kvm. Guests need the other flags for their CPU level and their empty sockets. */
  async bootWithKvm(suite: Suite, hardware: readonly string[]): Promise<void> {
    const cpu = 'qemu64,family=16,+svm,+npt,+ssse3,+sse4.1,+sse4.2,+popcnt,+aes,+pclmulqdq,+cmp-legacy'
    return this.#start(join(useQemu10(), 'qemu-system-x86_64'), await hostSystem(suite), [
      ...COUNTING,
      '-cpu',
      cpu,
      '-m',
      '3072',
      ...hardware,
    ])
  }

  /** Another system, without Godwit. @param system A folder as that of `hostSystem`. */
  bootFrom(system: string, hardware: readonly string[] = []): Promise<void> {
    return this.#start('qemu-system-x86_64', system, ['-m', '512', ...hardware])
  }

  #answers(): Promise<boolean> {
    return this.#agent.execute('guest-ping').then(
      () => true,
      () => false,
    )
  }

  async #start(emulator: string, system: string, hardware: readonly string[]): Promise<void> {
    const args = [
      '-nodefaults -display none -machine q35,accel=tcg'.split(' '),
      ['-kernel', `${system}/linux`, '-initrd', `${system}/initrd`, '-append', [KERNEL, ...UNUSED].join(' ')],
      ['-drive', `file=${system}/root.raw,format=raw,if=virtio,snapshot=on`],
      shareOf('folder', this.folder),
      '-serial file:console -qmp unix:qmp,server=on,wait=off -chardev socket,id=agent,path=agent,server=on,wait=off'.split(
        ' ',
      ),
      '-device virtio-serial -device virtserialport,chardev=agent,name=org.qemu.guest_agent.0 -device virtio-rng'.split(
        ' ',
      ),
      hardware,
    ].flat()
    this.#qemu = spawn('setpriv', ['--pdeathsig', 'KILL', emulator, ...args], {
      cwd: this.folder,
      stdio: ['ignore', 'ignore', 'inherit'],
    })
    await this.until('its agent', () => this.#answers())
  }

  /** Shuts the system down in order, and returns when the next one answers. */
  reboot(): Promise<void> {
    // The agent ends at any moment, also between a command and its result.
    const later = 'systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1ms systemctl reboot'
    return this.#bootAfter(() => this.#ended(later, ANSWER_MS).catch(() => {}))
  }

  /** Resets the machine, which loses its memory and unwritten data, and returns when the next system answers. */
  async cutPower(): Promise<void> {
    // Only the test's own changes to the root file system are saved first.
    await this.do('sync --file-system /')
    return this.#bootAfter(() => this.qmp('system_reset', {}))
  }

  async #bootAfter(end: () => Promise<unknown>): Promise<void> {
    const bootId = 'cat /proc/sys/kernel/random/boot_id'
    const before = await this.do(bootId)
    await end()
    const isNew = (): Promise<boolean> =>
      this.#ended(bootId, ANSWER_MS).then(
        ({ code, out }) => code === 0 && out !== before,
        () => false,
      )
    await this.until('the next boot', isNew)
  }

  /** Founds a mesh, and starts its peer. @param options More options of `init`. */
  async found(options = ''): Promise<void> {
    await this.do(`
      godwit init --site harbour --name quay --listen /ip4/127.0.0.1/tcp/4710 --no-mdns --driver tcg --memory-mib 1024 ${options}
      systemctl start godwit`)
  }

  /** Runs a script as root. `out` has its errors too. */
  run(script: string): Promise<Ran> {
    return this.#ended(script, STEP_MS)
  }

  /** @param answerMs For each answer of the agent. */
  async #ended(script: string, answerMs: number): Promise<Ran> {
    const command = {
      path: '/bin/sh',
      arg: ['-ec', `exec 2>&1; ${script}`],
      env: [PATH, 'HOME=/root'],
      'capture-output': true,
    }
    const started = (await this.#agent.execute('guest-exec', command, answerMs)) as { pid: number }
    let status: Status = { exited: false }
    await this.until(script, async () => {
      status = (await this.#agent.execute('guest-exec-status', started, answerMs)) as Status
      return status.exited
    })
    return {
      code: status.exitcode ?? 128,
      out: Buffer.from(status['out-data'] ?? '', 'base64')
        .toString()
        .trim(),
    }
  }

  async do(script: string): Promise<string> {
    const { code, out } = await this.run(script)
    if (code !== 0) throw new Error(`${script}: exit ${code}: ${out}`)
    return out
  }

  /** Repeats a script until it succeeds. */
  awaits(script: string): Promise<void> {
    return this.until(script, async () => (await this.run(script)).code === 0)
  }

  /** A command to the emulator, such as `device_add`. */
  async qmp(command: string, args: Record<string, unknown>): Promise<void> {
    const qmp = await connectQmp(join(this.folder, 'qmp'), 'the emulated host')
    await qmp.execute(command, args).finally(() => qmp.close())
  }

  async until(what: string, holds: () => Promise<boolean>): Promise<void> {
    for (const endMs = performance.now() + STEP_MS; !(await holds()); await sleep(POLL_MS))
      if (performance.now() > endMs || this.#qemu?.exitCode !== null)
        throw new Error(
          `waited for ${what}; its console: ${readFileSync(join(this.folder, 'console'), 'utf8').slice(-2_000)}`,
        )
  }

  async close(): Promise<void> {
    if (this.#qemu?.kill('SIGKILL')) await once(this.#qemu, 'exit')
    rmSync(this.folder, { recursive: true, force: true })
  }
}
