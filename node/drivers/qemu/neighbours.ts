/** Finds the addresses of a bridged guest that has no agent, in the host's table of neighbours. */
import { createSocket } from 'node:dgram'
import { readFile } from 'node:fs/promises'
import { networkInterfaces } from 'node:os'
import { overlaps } from '../../../protocols/ipv4.ts'
import { outputOf } from '../../../storage/files/workers/subprocess.ts'
import { readLog } from '../common/guest-log.ts'
import { mayBeGuest, ownAddresses } from '../common/guest-server.ts'
import type { MachineFolder } from '../common/machine-folder.ts'
import { idle } from '../common/waits.ts'
import type { GuestAddress } from '../guest-port.ts'
import { routeToGuest } from '../common/lan-shim.ts'

const TABLE_MS = 1_000
/** The time that a guest gets to answer an ARP request. */
const ARP_MS = 200
const DISCARD_PORT = 9

/**
 * Returns the host's neighbours. The host knows a guest only after they have exchanged a packet, so an empty datagram
 * is sent to the address that cloud-init has printed on the console. That address may be outdated or false, so only
 * the answer to the kernel's ARP request counts.
 */
export async function neighboursOf(folder: MachineFolder, macs: readonly string[]): Promise<GuestAddress[]> {
  const known = await neighbourTable()
  const unknown = macs.filter((mac) => !known.some((each) => each.mac === mac && each.address.includes('.')))
  if (unknown.length === 0) return known
  const { text } = await readLog(folder, '')
  const printed = unknown.flatMap((mac) => printedAddress(text, mac) ?? []).filter(isOnLink)
  if (printed.length === 0) return known
  for (const address of printed) await routeToGuest(address)
  await using socket = createSocket('udp4').on('error', () => {})
  for (const address of printed) socket.send('', DISCARD_PORT, address)
  await idle(ARP_MS)
  return await neighbourTable()
}

/** Returns the IPv4 address of a NIC in the newest table of network devices that cloud-init has printed. */
const printedAddress = (log: string, mac: string): string | undefined =>
  log
    .split('\n')
    .filter((line) => line.includes('ci-info:') && line.includes(mac))
    .map((line) => / (\d{1,3}(?:\.\d{1,3}){3}) /.exec(line)?.[1])
    .findLast(Boolean)

const isOnLink = (address: string): boolean =>
  mayBeGuest(address, ownAddresses()) &&
  Object.values(networkInterfaces())
    .flatMap((all = []) => all)
    .some(({ cidr, family }) => family === 'IPv4' && cidr !== null && overlaps(cidr, `${address}/32`))

/** Returns the host's ARP and NDP entries. Without iproute2 it returns only the ARP entries. */
async function neighbourTable(): Promise<GuestAddress[]> {
  const text = await outputOf(['ip', 'neighbour', 'show'], TABLE_MS)
  const lines = text === '' ? await readFile('/proc/net/arp', 'utf8').catch(() => '') : text
  return lines.split('\n').flatMap((line) => {
    const [address = ''] = line.split(' ')
    const mac = /\b([0-9a-f]{2}(?::[0-9a-f]{2}){5})\b/i.exec(line)?.[1]?.toLowerCase()
    return mac === undefined || line.trim().endsWith(' FAILED') ? [] : [{ address, mac, source: 'neighbour' }]
  })
}
