/**
 * Makes values of the load history from two readings of counters. A counter that has decreased began again, as after a
 * restart of the VM.
 */
import type { MachineUsage } from '../../drivers/guests.ts'
import { HOST, MEASURES, type Measure, type Subject, type Values } from '../../rpc/history-tiers.ts'

/** The host's counters since it booted. CPU times may be in any unit. */
export type HostCounters = {
  readonly cpuBusy: number
  readonly cpuStolen: number
  readonly cpuAll: number
  readonly memoryUsedBytes: number
  readonly memoryTotalBytes: number
  readonly diskReadBytes: number
  readonly diskWrittenBytes: number
  readonly receivedBytes: number
  readonly sentBytes: number
  readonly diskTotalBytes: number
  readonly diskFreeBytes: number
}

export type VmCounters = MachineUsage & { readonly cpus: number; readonly memoryMiB: number }

export type Counted = {
  readonly atMs: number
  readonly host: HostCounters
  readonly vms: ReadonlyMap<Subject, VmCounters>
}

/**
 * Returns the load values of the host and its VMs between two readings of their counters. Without an earlier reading,
 * the rates are unknown.
 */
export function valuesBetween(before: Counted | undefined, now: Counted): Map<Subject, Values> {
  const seconds = before === undefined ? 0 : (now.atMs - before.atMs) / 1_000
  const values = new Map([[HOST, inOrder(hostValues(before?.host, now.host, seconds))]])
  for (const [vm, counters] of now.vms)
    values.set(vm, inOrder(vmValues(before?.vms.get(vm), counters, seconds)))
  return values
}

type Known = Partial<Record<Measure, number>>

const inOrder = (known: Known): Values => MEASURES.map((measure) => known[measure] ?? Number.NaN)

function hostValues(before: HostCounters | undefined, now: HostCounters, seconds: number): Known {
  const rate = ratesOf(before, now, seconds)
  const ticks = rate('cpuAll')
  return {
    cpu: rate('cpuBusy') / ticks,
    steal: rate('cpuStolen') / ticks,
    memory: now.memoryUsedBytes / now.memoryTotalBytes,
    diskRead: rate('diskReadBytes'),
    diskWritten: rate('diskWrittenBytes'),
    received: rate('receivedBytes'),
    sent: rate('sentBytes'),
    diskUsed: now.diskTotalBytes === 0 ? Number.NaN : now.diskTotalBytes - now.diskFreeBytes,
  }
}

function vmValues(before: VmCounters | undefined, now: VmCounters, seconds: number): Known {
  const rate = ratesOf(before, now, seconds)
  return {
    cpu: rate('cpuSeconds') / now.cpus,
    steal: rate('waitedSeconds') / now.cpus,
    // The share is capped at 1, because the measured memory includes QEMU's own.
    memory: Math.min(1, now.memoryBytes / (now.memoryMiB * 1024 ** 2)),
    diskRead: rate('diskReadBytes'),
    diskWritten: rate('diskWrittenBytes'),
    received: rate('receivedBytes'),
    sent: rate('sentBytes'),
  }
}

const ratesOf =
  <T extends object>(before: T | undefined, now: T, seconds: number) =>
  (counter: keyof T): number => {
    const from = before?.[counter]
    const to = now[counter]
    if (typeof from !== 'number' || typeof to !== 'number' || seconds <= 0) return Number.NaN
    return (to >= from ? to - from : to) / seconds
  }
