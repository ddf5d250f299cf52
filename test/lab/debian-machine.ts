/**
 * A fresh Debian whose PID 1 is its own systemd, in a folder and in namespaces of its own: mmdebstrap makes it from Debian's
 * packages, systemd-nspawn boots it. Packages are installed before it boots, because after that it has no network but
 * loopback.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { SystemdMachine } from './systemd-machine.ts'

/** A busy machine takes half a minute. */
const BOOT_MS = 120_000
const POLL_MS = 200

/** What this host lacks for such a machine, each with its package; empty when nothing is missing. */
export function missingForDebian(): string[] {
  const missing = process.getuid?.() === 0 ? [] : ['root']
  for (const [tool, from] of [
    ['mmdebstrap', 'mmdebstrap'],
    ['systemd-nspawn', 'systemd-container'],
  ] as const)
    if (spawnSync(tool, ['--version']).status !== 0) missing.push(`${tool} (apt install ${from})`)
  return missing
}

/** Writes the same Debian package with a higher version. */
export function writeNextPackage(from: string, to: string): void {
  const script = `dpkg-deb -R "$1" "$2.d"; sed -i "s/^Version: .*/&+next/" "$2.d/DEBIAN/control"
    dpkg-deb -Zzstd -z1 -b "$2.d" "$2"; rm -r "$2.d"`
  checked('sh', ['-euc', script, 'sh', from, to])
}

export class DebianMachine implements SystemdMachine {
  readonly #folder = mkdtempSync(join(tmpdir(), 'godwit-debian-'))
  /** As seen from this host. */
  readonly root = join(this.#folder, 'root')
  #container: ChildProcess | undefined
  #init = 0

  /** @param suite As Debian names it: bookworm. */
  constructor(suite: string) {
    const include = '--include=systemd,systemd-sysv'
    checked('mmdebstrap', ['--variant=minbase', '--format=directory', include, suite, this.root, MIRROR])
    process.once('exit', this.#sweep)
  }

  /** Runs a command with the network of this host, before the machine boots. */
  prepare(command: string): string {
    const shell = ['sh', '-euc', command]
    return checked('systemd-nspawn', [...this.#options(), '--console=pipe', ...shell])
  }

  async boot({ waitsForUnits = true } = {}): Promise<void> {
    const options = [...this.#options(), '--private-network', '--console=pipe', '--boot']
    this.#container = spawn('systemd-nspawn', options, {
      env: { ...process.env, SYSTEMD_NSPAWN_UNIFIED_HIERARCHY: '1' },
      stdio: 'ignore',
    })
    const end = performance.now() + BOOT_MS
    while (performance.now() < end) {
      const { pid } = this.#container
      this.#init = Number(readQuietly(`/proc/${pid}/task/${pid}/children`).trim())
      if (readQuietly(`/proc/${this.#init}/comm`).trim() === 'systemd') {
        const { out } = await this.run(['systemctl', 'is-system-running'])
        // A peer that never gets ready keeps the boot from ending.
        if (/^(running|degraded)/.test(out) || (out.startsWith('starting') && !waitsForUnits)) return
      }
      await sleep(POLL_MS)
    }
    throw new Error(`systemd is not up after ${BOOT_MS / 1_000} s`)
  }

  /** Runs a command in the booted machine. */
  run(command: readonly string[]): Promise<{ code: number; out: string; err: string }> {
    return new Promise((resolve, reject) => {
      const child = spawn('nsenter', ['--target', String(this.#init), '--all', ...command], {
        env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', HOME: '/root', LC_ALL: 'C.UTF-8', SYSTEMD_PAGER: '' },
        stdio: ['ignore', 'pipe', 'pipe'],
      })
      let out = ''
      let err = ''
      child.stdout.setEncoding('utf8').on('data', (text: string) => (out += text))
      child.stderr.setEncoding('utf8').on('data', (text: string) => (err += text))
      child.on('error', reject)
      child.on('close', (code) => resolve({ code: code ?? 128, out, err }))
    })
  }

  /** What to put before a command of this host, so that it shares the loopback of the booted machine. */
  inItsNetwork(): string[] {
    return ['nsenter', '--target', String(this.#init), '--net']
  }

  /** Resolves once the machine has shut down. A reboot also only shuts it down: call `boot` afterwards. */
  async ended(): Promise<void> {
    const container = this.#container
    if (container?.exitCode === null) await new Promise((resolve) => container.once('close', resolve))
    this.#init = 0
  }

  /** Ends everything that runs in it, as a power cut does. */
  async shutDown(): Promise<void> {
    if (this.#init > 0) process.kill(this.#init, 'SIGKILL')
    await this.ended()
  }

  async close(): Promise<void> {
    await this.shutDown()
    process.off('exit', this.#sweep)
    this.#sweep()
  }

  readonly #sweep = (): void => {
    if (this.#init > 0) process.kill(this.#init, 'SIGKILL')
    rmSync(this.#folder, { recursive: true, force: true })
  }

  #options(): string[] {
    return ['--quiet', '--register=no', '--keep-unit', '-D', this.root]
  }
}

const MIRROR = 'http://deb.debian.org/debian'

function checked(program: string, args: readonly string[]): string {
  const { status, stdout, stderr } = spawnSync(program, args, {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
    maxBuffer: 64 * 1024 ** 2,
    env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive' },
  })
  if (status !== 0) throw new Error(`${program}: exit ${status}: ${(stdout + stderr).slice(-2_000)}`)
  return stdout + stderr
}

function readQuietly(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return '' // It has just ended.
  }
}
