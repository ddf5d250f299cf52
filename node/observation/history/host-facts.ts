/**
 * The interface for measuring this host. The methods without a callback are cheap, because a sample is taken every
 * SAMPLE_MS.
 */
import type { FailedCheck, HostSample } from '../../../protocols/telemetry/messages.ts'
import type { HostCounters } from './rates.ts'
import type { Listener } from '../../vm/forwards.ts'
import type { Done } from '../../../protocols/outcome.ts'

export type HostFacts = {
  sample(): HostSample
  /** Returns the counters from which the load history is computed. */
  counters(): HostCounters
  /** Returns the ports on which programs of this host listen. */
  listeners(): Listener[]
  /**
   * Returns each interface's addresses with their prefixes, except link-local addresses. Returns undefined if they are
   * unknown.
   */
  addresses(): Record<string, string[]> | undefined
  /**
   * Resolves a name to an IP address, or to undefined if it has none. The method is absent where hosts have no
   * addresses.
   */
  resolve?(name: string, done: (address: string | undefined) => void): void
  /** Returns the total and free space of the data folder's file system, or zeros if unknown. */
  disk(): { readonly totalBytes: number; readonly freeBytes: number }
  /** Returns the total and free space of the file system that gets new chunks, which may be a pool's. */
  readonly storeDisk?: HostFacts['disk']
  /** Brings the figures of `storeDisk` up to date. Those of a pool are otherwise as old as its last probe. */
  readonly measureStoreDisk?: (done: () => void) => void
  /**
   * Tests the data folder by syncing a file, after a write to it if `writesData` is set. On a disk that hangs, `done` is
   * called only when the disk answers again.
   */
  probeWrite(done: Done<void>, writesData: boolean): void
  /** Returns the host checks that fail. Absent if the configuration has no `hostChecks`. */
  readonly failedChecks?: () => FailedCheck[]
  /** Returns the power source, which is `mains` for a host without a battery. */
  power(): 'mains' | 'battery'
}
