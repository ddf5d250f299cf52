/**
 * Traffic of guests on bridges. Each such network card is a device of the host (tap) that QEMU holds open; what the host has received from it,
 * the guest has sent. QEMU does not count the traffic of its user-mode network.
 */
import { readdir, readFile } from 'node:fs/promises'
import type { ProcessId } from '../../base/processes.ts'

export type Traffic = { readonly receivedBytes: number; readonly sentBytes: number }

export class GuestTraffic {
  /** Names of the devices, by process: they are made at its start. */
  #devices = new Map<string, readonly string[]>()

  /** In the order of `guests`; undefined for one without a card on a bridge. */
  async of(guests: readonly ProcessId[]): Promise<(Traffic | undefined)[]> {
    const found = await Promise.all(
      guests.map(async ({ pid, startTime }) => {
        const id = `${pid} ${startTime}`
        return [id, this.#devices.get(id) ?? (await devicesOf(pid))] as const
      }),
    )
    this.#devices = new Map(found)
    if (found.every(([, devices]) => devices.length === 0)) return guests.map(() => undefined)
    const counted = parseTraffic(await readFile('/proc/net/dev', 'latin1').catch(() => ''))
    return found.map(([, devices]) => {
      const each = devices.flatMap((device) => counted.get(device) ?? [])
      if (each.length === 0) return undefined
      return {
        receivedBytes: each.reduce((sum, { receivedBytes }) => sum + receivedBytes, 0),
        sentBytes: each.reduce((sum, { sentBytes }) => sum + sentBytes, 0),
      }
    })
  }
}

/** As the guest behind each device sees it. */
function parseTraffic(text: string): Map<string, Traffic> {
  const lines = text.matchAll(/^ *([^\s:]+): *(.*)$/gm)
  return new Map(
    Array.from(lines, ([, name = '', rest = '']) => {
      const columns = rest.trim().split(/\s+/).map(Number)
      return [name, { receivedBytes: columns[8] ?? 0, sentBytes: columns[0] ?? 0 }]
    }),
  )
}

async function devicesOf(pid: number): Promise<string[]> {
  const folder = `/proc/${pid}/fdinfo`
  const files = await readdir(folder).catch(() => [])
  const texts = await Promise.all(
    files.map((file) => readFile(`${folder}/${file}`, 'latin1').catch(() => '')),
  )
  return [...new Set(texts.flatMap((text) => /^iff:\s*(\S+)$/m.exec(text)?.[1] ?? []))]
}
