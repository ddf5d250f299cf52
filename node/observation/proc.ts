/** Measurements of a Linux host, from /proc and statfs. A missing file only zeroes its own values. */
import { lookup } from 'node:dns'
import { readdirSync, statfsSync } from 'node:fs'
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os'
import { join } from 'node:path'
import type { HostSample } from '../../protocols/telemetry/messages.ts'
import { textOf } from '../base/files.ts'
import type { HostFacts } from './history/host-facts.ts'
import {
  type CpuTimes,
  loadBetween,
  parseDisks,
  parseListeners,
  parseLoad,
  parseMemory,
  parseNetwork,
  parsePressure,
  parseStat,
} from './proc-text.ts'
import { probeDataFolder } from '../../storage/files/system/write-probe.ts'
import { answer } from '../../storage/images/answer-promise.ts'

const SOCKETS = [
  ['tcp', 'tcp'],
  ['tcp6', 'tcp'],
  ['udp', 'udp'],
  ['udp6', 'udp'],
] as const
const SUPPLIES = '/sys/class/power_supply'

type Places = {
  readonly folder: string
  readonly proc?: string
  readonly supplies?: string
}

/** Creates the HostFacts of this host. `folder` is the data folder; `proc` and `supplies` are for tests. */
export function procFacts({ folder, proc = '/proc', supplies = SUPPLIES }: Places): HostFacts {
  let before: CpuTimes | undefined
  const read = (file: string): string => textOf(join(proc, file))
  const disk = (): { totalBytes: number; freeBytes: number } => {
    try {
      const { bsize, blocks, bavail } = statfsSync(folder)
      return { totalBytes: bsize * blocks, freeBytes: bsize * bavail }
    } catch {
      return { totalBytes: 0, freeBytes: 0 }
    }
  }
  /**
   * Returns the host's memory, disk and network usage, which both a sample of its load and the counters of its load
   * history contain.
   */
  const usage = () => {
    const memory = parseMemory(read('meminfo'))
    const { totalBytes, freeBytes } = disk()
    return {
      memoryTotalBytes: memory.totalBytes,
      memoryUsedBytes: memory.usedBytes,
      diskTotalBytes: totalBytes,
      diskFreeBytes: freeBytes,
      ...parseNetwork(read('net/dev')),
    }
  }

  return {
    sample(): HostSample {
      const times = parseStat(read('stat'))
      const cpuLoad = loadBetween(before, times)
      before = times
      const [cpu, memoryStall, io] = ['cpu', 'memory', 'io'].map((of) =>
        parsePressure(read(`pressure/${of}`)),
      )
      return {
        cpus: times.cpus,
        cpuLoad,
        loadAverage: parseLoad(read('loadavg')),
        ...usage(),
        ...(cpu && { cpuPressure: cpu }),
        ...(memoryStall && { memoryPressure: memoryStall }),
        ...(io && { ioPressure: io }),
        bootMs: times.bootMs,
      }
    },

    counters() {
      const { all, busy, stolen } = parseStat(read('stat'))
      return { cpuAll: all, cpuBusy: busy, cpuStolen: stolen, ...usage(), ...parseDisks(read('diskstats')) }
    },

    listeners: () => SOCKETS.flatMap(([file, protocol]) => parseListeners(read(`net/${file}`), protocol)),

    resolve: (name, done) => lookup(name, (error, address) => done(error === null ? address : undefined)),

    addresses() {
      const cidrs = (all: NetworkInterfaceInfo[] = []): string[] =>
        all.flatMap(({ cidr, scopeid }) => (cidr === null || scopeid ? [] : [cidr]))
      try {
        return Object.fromEntries(
          Object.entries(networkInterfaces()).map(([name, all]) => [name, cidrs(all)]),
        )
      } catch {
        // A failure to list the network interfaces is tolerated, because a sandbox may forbid netlink sockets.
        return undefined
      }
    },

    disk,

    probeWrite: (done, writesData) => answer(done, () => probeDataFolder(folder, writesData)),

    power: () => (isDischarging(supplies) ? 'battery' : 'mains'),
  }
}

/** Whether a battery of the machine is discharging. Batteries with the scope `Device`, such as a mouse's, do not count. */
function isDischarging(supplies: string): boolean {
  const read = (supply: string, what: string): string => textOf(join(supplies, supply, what)).trim()
  try {
    return readdirSync(supplies).some(
      (supply) =>
        read(supply, 'type') === 'Battery' &&
        read(supply, 'scope') !== 'Device' &&
        read(supply, 'status') === 'Discharging',
    )
  } catch {
    return false
  }
}
