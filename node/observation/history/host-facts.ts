/** Port: measurements of this host. Synchronous and cheap, because a sample is taken every SAMPLE_MS. */
import type { FailedCheck, HostSample } from '../../../protocols/telemetry/messages.ts'
import type { HostCounters } from './rates.ts'
import type { Listener } from '../../vm/forwards.ts'

export type HostFacts = {
  sample(): HostSample
  /** For the history. */
  counters(): HostCounters
  /** Ports on which programs of this host listen. */
  listeners(): Listener[]
  /** Addresses with their prefixes, by interface; without link-local ones. Undefined when unknown. */
  addresses(): Record<string, string[]> | undefined
  /** The IP address of a name; undefined if it has none. Absent where hosts have no addresses. */
  resolve?(name: string, done: (address: string | undefined) => void): void
  /** Of the data folder's file system; zeros when unknown. */
  disk(): { readonly totalBytes: number; readonly freeBytes: number }
  /** The same of the file system that gets new chunks, which may be a pool's. */
  readonly storeDisk?: HostFacts['disk']
  /** Absent: the configuration has no `hostChecks`. */
  readonly failedChecks?: () => FailedCheck[]
  /** `mains` for a host without a battery. */
  power(): 'mains' | 'battery'
  /** What VMs may use unless the configuration says otherwise. Read once, at start. */
  capacity(): Capacity
}

export type Capacity = { readonly cpus: number; readonly memoryMiB: number; readonly diskBytes: number }
