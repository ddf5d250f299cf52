/**
 * Measures the traffic of guests on bridges and networks. Each such NIC is a tap device that QEMU holds open, so the
 * bytes that the host receives from the tap are the bytes that the guest has sent. QEMU does not count the traffic of
 * its user-mode network.
 */
import { readdir, readFile } from 'node:fs/promises'
import type { ProcessId } from '../../base/processes.ts'
import type { MachineUsage } from '../guests.ts'

/** A cache of each QEMU process's tap names. The taps are created when the process starts. */
const devices = new WeakMap<ProcessId, readonly string[]>()

/**
 * Returns the bytes that a guest has sent and received, or an empty object if the guest has no tap.
 * @param counters The content of /proc/net/dev.
 */
export async function trafficOf(guest: ProcessId, counters: string): Promise<Partial<MachineUsage>> {
  const own = devices.get(guest) ?? (await devicesOf(guest.pid))
  devices.set(guest, own)
  if (own.length === 0) return {}
  const rows = [...counters.matchAll(/^ *([^\s:]+): *(.*)$/gm)].flatMap(([, name = '', columns = '']) =>
    own.includes(name) ? [columns.split(/\s+/)] : [],
  )
  const sumOf = (column: number): number => rows.reduce((sum, row) => sum + Number(row[column] ?? 0), 0)
  return rows.length === 0 ? {} : { receivedBytes: sumOf(8), sentBytes: sumOf(0) }
}

async function devicesOf(pid: number): Promise<string[]> {
  const folder = `/proc/${pid}/fdinfo`
  const files = await readdir(folder).catch(() => [])
  const texts = await Promise.all(
    files.map((file) => readFile(`${folder}/${file}`, 'latin1').catch(() => '')),
  )
  return [...new Set(texts.flatMap((text) => /^iff:\s*(\S+)$/m.exec(text)?.[1] ?? []))]
}
