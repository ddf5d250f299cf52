/**
 * Parses files of /proc. Kernels and containers differ, so a line that is missing or malformed gives zero or undefined, never an error.
 */
import type { Listener } from '../vm/forwards.ts'

export type CpuTimes = {
  readonly cpus: number
  readonly busy: number
  readonly all: number
  /** The steal time, in which this machine's hypervisor ran other guests. */
  readonly stolen: number
  readonly bootMs: number
}

type Busy = Pick<CpuTimes, 'busy' | 'all'>

/** Parses /proc/stat into ticks since boot, summed over all CPUs. Waiting for disks counts as idle. */
export function parseStat(text: string): CpuTimes {
  // Guest time, the last two columns, is part of user time already.
  const times = numbers(/^cpu +(.*)$/m.exec(text)?.[1] ?? '').slice(0, 8)
  const all = times.reduce((sum, each) => sum + each, 0)
  const [, , , idle = 0, waiting = 0, , , stolen = 0] = times
  const cpus = text.match(/^cpu\d+ /gm)?.length ?? 0
  const bootSeconds = Number(/^btime (\d+)$/m.exec(text)?.[1] ?? 0)
  return { cpus, busy: all - idle - waiting, all, stolen, bootMs: bootSeconds * 1000 }
}

/** Returns the share of busy time (0..1) between two readings, or since boot if there is no earlier reading. */
export function loadBetween(before: Busy | undefined, now: Busy): number {
  const all = now.all - (before?.all ?? 0)
  const busy = now.busy - (before?.busy ?? 0)
  return all > 0 ? Math.min(1, Math.max(0, busy / all)) : 0
}

/** Parses /proc/meminfo. Memory counts as used if it is not available without swapping. */
export function parseMemory(text: string): { totalBytes: number; usedBytes: number } {
  const bytes = (name: string): number | undefined => {
    const found = new RegExp(`^${name}: +(\\d+) kB$`, 'm').exec(text)?.[1]
    return found === undefined ? undefined : Number(found) * 1024
  }
  const total = bytes('MemTotal') ?? 0
  const available = bytes('MemAvailable') ?? bytes('MemFree') ?? total
  return { totalBytes: total, usedBytes: Math.max(0, total - available) }
}

/** Parses /proc/loadavg into the averages over 1, 5 and 15 minutes. */
export function parseLoad(text: string): number[] {
  const load = numbers(text).slice(0, 3)
  return load.length === 3 ? load : []
}

/** Parses a file of /proc/pressure into the stalled shares of the last 10 s. */
export function parsePressure(text: string): { some: number; full?: number } | undefined {
  const average = (which: string): number | undefined => {
    const found = new RegExp(`^${which} avg10=([\\d.]+)`, 'm').exec(text)?.[1]
    return found === undefined ? undefined : Math.min(1, Number(found) / 100)
  }
  const some = average('some')
  const full = average('full')
  if (some === undefined) return undefined
  return full === undefined ? { some } : { some, full }
}

/** Interfaces whose traffic stays on the machine, or is counted by another interface as well. */
const INSIDE = /^(lo|veth|tap|tun|vnet|br-|br\d|virbr|docker|cni|flannel|cali|ifb|dummy|bond|team|wg|gwn)/

/** Parses /proc/net/dev into the bytes since boot on external interfaces. */
export function parseNetwork(text: string): { receivedBytes: number; sentBytes: number } {
  let receivedBytes = 0
  let sentBytes = 0
  for (const [, name = '', rest = ''] of text.matchAll(/^ *([^\s:]+): *(.*)$/gm)) {
    // The parent interface counts the traffic of a VLAN.
    if (INSIDE.test(name) || name.includes('.')) continue
    const columns = numbers(rest)
    receivedBytes += columns[0] ?? 0
    sentBytes += columns[8] ?? 0
  }
  return { receivedBytes, sentBytes }
}

/** Matches only whole disks, because a partition, an encrypted volume or a RAID repeats the traffic of its disk. */
const DISK = /^(?:[shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+)$/
const SECTOR_BYTES = 512

/** Parses /proc/diskstats into the bytes read and written since boot. */
export function parseDisks(text: string): { diskReadBytes: number; diskWrittenBytes: number } {
  let read = 0
  let written = 0
  for (const line of text.split('\n')) {
    const [, , name = '', , , sectorsRead, , , , sectorsWritten] = line.trim().split(/\s+/)
    if (!DISK.test(name)) continue
    read += Number(sectorsRead) || 0
    written += Number(sectorsWritten) || 0
  }
  return { diskReadBytes: read * SECTOR_BYTES, diskWrittenBytes: written * SECTOR_BYTES }
}

const numbers = (text: string): number[] =>
  text
    .trim()
    .split(/\s+/)
    .map(Number)
    .filter((each) => Number.isFinite(each) && each >= 0)

/** The state codes of listening sockets: LISTEN for TCP, and CLOSE for UDP sockets without a peer. */
const LISTENING = { tcp: '0A', udp: '07' } as const

/** Parses /proc/net/tcp and similar files. Their addresses are in hex, with each 32 bits in the machine's byte order. */
export function parseListeners(text: string, protocol: 'tcp' | 'udp'): Listener[] {
  return text
    .split('\n')
    .slice(1)
    .flatMap((line) => {
      const [, local = '', , state] = line.trim().split(/\s+/)
      const [address = '', port = ''] = local.split(':')
      if (state !== LISTENING[protocol] || port === '') return []
      return [{ protocol, address: ipv4Of(address), port: Number.parseInt(port, 16) }]
    })
}

/**
 * Converts a hex address to IPv4 notation where possible, and the wildcard address to an empty string. An IPv6 wildcard
 * socket takes the port on IPv4 as well.
 */
function ipv4Of(hex: string): string {
  if (/^0+$/.test(hex)) return ''
  const last = hex.slice(-8)
  const bytes = last.match(/../g) ?? []
  return hex.length === 8 || hex.startsWith('0000000000000000FFFF0000')
    ? bytes
        .map((byte) => Number.parseInt(byte, 16))
        .toReversed()
        .join('.')
    : hex
}
