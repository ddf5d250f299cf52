/**
 * Tracks what the installed QEMU can do on this host: the accelerator that runs guests (probe.ts), and the CPUs and
 * machine types that guests can have (engine.ts).
 *
 * Only the probe result KVM is final, because a booting host is busy, and QEMU or a kernel module may appear later. Any
 * other result is probed again before a guest starts. It is also probed periodically, because no VM is placed on a host
 * without an accelerator.
 */
import type { Platform } from '../../../protocols/move/messages.ts'
import { backoffMs } from '../../base/tasks.ts'
import { PROBING } from '../guests.ts'
import { hasIoUring } from './disks/files/file-access.ts'
import { platformOf } from './engine.ts'
import type { Accelerator } from './machine.ts'
import { probe, type Probed } from './probe.ts'
import { identityOf } from '../common/tools.ts'
import { idle } from '../common/waits.ts'
import { installedArchs, mainArch, SYSTEMS } from './architectures.ts'
import type { Arch } from '../../vm/hardware.ts'

/** The pause between two probes for a working accelerator doubles from `min` to `max`. */
const PROBE_PAUSE_MS = { min: 5_000, max: 600_000 }
/**
 * After this many probes without KVM, a guest's start does not wait for another probe. Each probe takes a second on a
 * host whose /dev/kvm cannot run guests.
 */
const STARTS_WAIT_FOR = 3
/**
 * The time that a starting peer waits for the results of probing KVM and QEMU, so that it does not answer the first
 * move without them.
 */
const OPENING_MS = 3_000
/** The time that the check of a move waits for a query of QEMU that is in progress, as after an upgrade of QEMU. */
const CHECK_MS = 12_000
/** How soon QEMU is asked again after it has failed to answer. */
const ASK_AGAIN_MS = 10_000

export type HostQemuOptions = {
  /** The accelerator to use. 'auto' probes the host, and any other value is used without a test. */
  readonly accelerator: 'auto' | Probed['accelerator']
  /** The file that caches the result of a successful KVM probe. */
  readonly cache: string
  /** Receives a message when the probe's result changes, such as the reason why KVM cannot be used. */
  readonly note: (text: string) => void
}

type Reading = {
  readonly of: string
  readonly atMs: number
  readonly done: Promise<void>
  result?: Platform | 'failed'
}
/**
 * The latest query of QEMU's capabilities for each architecture. The cache is global, because the whole process uses
 * the same installed QEMU.
 */
const readings: Partial<Record<Arch, Reading>> = {}

export class HostQemu {
  readonly #options: HostQemuOptions
  readonly #closing = new AbortController()
  #probed: Probed | undefined
  #probing: Promise<void> | undefined
  #misses = 0
  #timer: NodeJS.Timeout | undefined

  constructor(options: HostQemuOptions) {
    this.#options = options
    const { accelerator } = options
    if (accelerator === 'auto') void this.#probe()
    else
      this.#probed = { accelerator, why: accelerator === 'none' ? 'the configuration says driver: none' : '' }
  }

  get accelerator(): Probed['accelerator'] | typeof PROBING {
    return this.#probed?.accelerator ?? PROBING
  }

  /** Whether KVM is wanted wherever it works. */
  get isAutomatic(): boolean {
    return this.#options.accelerator === 'auto'
  }

  /**
   * Returns the CPUs and machine types that QEMU offers for an architecture. Returns undefined without an accelerator,
   * or until QEMU has answered.
   */
  platform(arch: Arch = 'x86-64'): Platform | undefined {
    const result = this.#read(arch)?.result
    return result === 'failed' ? undefined : result
  }

  /** Settles when accelerator and platform are known, or after OPENING_MS. */
  async opened(): Promise<void> {
    const known = Promise.resolve(this.#probing).then(() =>
      Promise.all(installedArchs().map(async (arch) => this.#read(arch)?.done)),
    )
    await Promise.race([known, idle(OPENING_MS)])
  }

  /**
   * Returns the result of the accelerator probe for checking whether a guest could start, or undefined while the first
   * probe runs. It waits for a new probe only if the last one has failed. After an upgrade of QEMU it also waits for
   * the new `platform`, without which a move to this host would be cold.
   */
  async forCheck(arch: Arch = 'x86-64'): Promise<Probed | undefined> {
    if (this.isAutomatic && this.accelerator === 'none') await this.#probe()
    const reading = this.#read(arch)
    if (reading !== undefined && reading.result === undefined)
      await Promise.race([reading.done, idle(CHECK_MS)])
    return this.#probed
  }

  /**
   * Returns the accelerator for a guest that is about to start, after another probe if that may help.
   * @param isArriving Whether the guest arrives by a live move. Such a guest was promised this host's current
   * accelerator.
   */
  async forStart(isArriving: boolean, arch: Arch = 'x86-64'): Promise<Probed> {
    await this.#probing
    const isWorthIt = this.accelerator === 'none' || (!isArriving && this.#misses < STARTS_WAIT_FOR)
    if (this.isAutomatic && this.accelerator !== 'kvm' && isWorthIt) await this.#probe()
    await this.#read(arch)?.done
    return {
      accelerator: this.#acceleratorOf(arch),
      why: this.#probed?.why ?? 'its peer is stopping',
    }
  }

  async close(): Promise<void> {
    this.#closing.abort()
    clearTimeout(this.#timer)
    await this.#probing
  }

  #probe(): Promise<void> {
    const { signal } = this.#closing
    clearTimeout(this.#timer)
    return (this.#probing ??= probe(this.#options.cache, signal).then((probed) => {
      this.#probing = undefined
      if (!signal.aborted) this.#learn(probed)
    }))
  }

  #learn(probed: Probed): void {
    const { accelerator, why } = probed
    const before = this.#probed?.accelerator
    this.#probed = probed
    if (accelerator === 'kvm') return before === undefined ? undefined : this.#options.note('KVM works now')
    if (accelerator !== before)
      this.#options.note(
        accelerator === 'none' ? `no guest can run: ${why}` : `guests run under ${accelerator}: ${why}`,
      )
    const pauseMs = backoffMs(PROBE_PAUSE_MS.min, PROBE_PAUSE_MS.max, this.#misses++)
    this.#timer = setTimeout(() => void this.#probe(), pauseMs).unref()
  }

  /**
   * Returns the cached query of QEMU's capabilities. A new query begins if the accelerator has changed, QEMU was
   * upgraded, or a failed query is due for a retry.
   */
  #read(arch: Arch): Reading | undefined {
    const accelerator = this.#acceleratorOf(arch)
    const program = identityOf(SYSTEMS[arch].program)
    if (accelerator === 'none' || program === undefined) return undefined
    const of = `${accelerator} ${program}`
    const reading = readings[arch]
    const isDue = reading?.result === 'failed' && performance.now() - reading.atMs > ASK_AGAIN_MS
    if (reading?.of !== of || isDue) readings[arch] = beginReading(accelerator, arch, of)
    return readings[arch]
  }

  #acceleratorOf(arch: Arch): Probed['accelerator'] {
    const { accelerator = 'none' } = this.#probed ?? {}
    return accelerator === 'kvm' && arch !== mainArch() ? 'tcg' : accelerator
  }
}

function beginReading(accelerator: Accelerator, arch: Arch, of: string): Reading {
  const done = platformOf(accelerator, arch).then(
    (platform) => void (begun.result = platform),
    // An error from querying QEMU's capabilities is dropped, because the start of a guest fails in the same way and
    // reports it.
    () => void (begun.result = 'failed'),
  )
  // io_uring is probed in advance. The first start may be a failover, which should not wait for that probe.
  void done.then(() => hasIoUring(SYSTEMS[arch].program))
  const begun: Reading = { of, atMs: performance.now(), done }
  return begun
}
