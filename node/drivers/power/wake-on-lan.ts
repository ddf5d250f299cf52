/** Wake-on-LAN: finds and arms the NICs of this host, and sends magic packets to another host's network. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { BlockList, isIP } from 'node:net'
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { runProgram } from '../../base/program.ts'
import { type Card, MACS_MAX } from '../../state/sleep.ts'

type Address = Pick<NetworkInterfaceInfo, 'address' | 'cidr' | 'internal' | 'mac' | 'netmask'> & {
  readonly name: string
}
/** The host's network interfaces, which tests replace. `sys` is the sysfs folder with a subfolder for each interface. */
export type Lan = { readonly addresses: readonly Address[]; readonly sys: string }

/** The discard port. A NIC looks for the magic pattern in any packet. */
const PORT = 9

const thisHost = (): Lan => ({
  sys: '/sys/class/net',
  // Address labels such as `eth0:1` are reduced to their interface's name.
  addresses: Object.entries(networkInterfaces()).flatMap(([name, all = []]) =>
    all.map((each) => ({ ...each, name: name.replace(/:.*/, '') })),
  ),
})

/**
 * Finds the address and the MAC addresses with which this host can be woken.
 * @param named An interface, `off`, or `auto` for the interface on a neighbour's network.
 */
export function findCard(named: string, neighbours: readonly string[], lan = thisHost()): Card | undefined {
  if (named === 'off') return undefined
  const isWanted = (each: Address): boolean =>
    named === 'auto'
      ? !each.internal &&
        each.mac !== '00:00:00:00:00:00' &&
        neighbours.some((other) => other !== each.address && contains(each, other))
      : each.name === named || cardsOf(each, lan).includes(named)
  const name = lan.addresses.find(isWanted)?.name
  const own = lan.addresses.filter((each) => each.name === name)
  const found =
    [...own.filter(isWanted), ...own].find(({ address }) => isIP(address) === 4) ?? own.find(isWanted)
  if (found === undefined) return undefined
  // Both MAC addresses are kept, because a bonded NIC has the bond's address during a suspend, and its own after a
  // power-off.
  const macs = cardsOf(found, lan)
    .flatMap((each) => [read(lan, each, 'bonding_slave/perm_hwaddr'), read(lan, each, 'address')])
    .filter((mac) => mac.length === found.mac.length)
  return {
    address: found.address,
    macs: [...new Set(macs.length > 0 ? macs : [found.mac])].slice(0, MACS_MAX),
  }
}

/**
 * Enables Wake-on-LAN on the physical NICs below an address, and fails only if all of them fail. Virtual interfaces are
 * skipped.
 */
export async function arm({ address }: Card, lan = thisHost(), run = runProgram): Promise<void> {
  const cards = lan.addresses.flatMap((each) => (each.address === address ? cardsOf(each, lan) : []))
  const faults: string[] = []
  const physical = cards.filter((each) => isPhysical(lan, each))
  for (const name of physical) {
    const argv = ['ethtool', '-s', name, 'wol', 'g']
    await run(argv).catch((error: Error) => faults.push(`${argv.join(' ')}: ${error.message}`))
  }
  if (faults.length > 0 && faults.length === physical.length) throw new Error(faults[0])
}

/** Returns this host's address on the network of `address`, and that network's broadcast address. */
export function routeTo(address: string, lan = thisHost()): { from: string; to: string } | undefined {
  const own = lan.addresses.find((each) => contains(each, address))
  if (own === undefined) return undefined
  if (isIP(address) === 6) return { from: '::', to: `ff02::1%${own.name}` }
  const mask = own.netmask.split('.').map(Number)
  const to = own.address.split('.').map((byte, at) => Number(byte) | (255 - (mask[at] ?? 255)))
  return { from: own.address, to: to.join('.') }
}

export async function sendMagic({ address, macs }: Card, port = PORT): Promise<void> {
  const route = routeTo(address)
  if (route === undefined) throw new Error(`this host is not on the network of ${address}`)
  const socket = createSocket(isIP(address) === 6 ? 'udp6' : 'udp4')
  try {
    await once(socket.bind(0, route.from), 'listening')
    socket.setBroadcast(true)
    for (const mac of macs) {
      const packet = Buffer.from('ff'.repeat(6) + mac.replaceAll(':', '').repeat(16), 'hex')
      await new Promise<void>((resolve, reject) => {
        socket.send(packet, port, route.to, (error) => (error ? reject(error) : resolve()))
      })
    }
  } finally {
    socket.close()
  }
}

function contains({ address, cidr }: Address, other: string): boolean {
  if (cidr === null || isIP(address) !== isIP(other)) return false
  const family = isIP(address) === 6 ? 'ipv6' : 'ipv4'
  const subnet = new BlockList()
  subnet.addSubnet(address, Number(cidr.split('/')[1]), family)
  return subnet.check(other, family)
}

/**
 * Returns the physical NICs below a bridge, bond or VLAN. If there are none, returns the ports that are not guests'
 * taps.
 */
function cardsOf({ mac, name }: Address, lan: Lan): string[] {
  // The MAC address is compared, because /sys may show another network namespace.
  if (read(lan, name, 'address') !== mac) return []
  const below = (upper: string): string[] => {
    const lower = readdirSync(join(lan.sys, upper)).filter((entry) => entry.startsWith('lower_'))
    return lower.length === 0 ? [upper] : lower.flatMap((entry) => below(entry.slice('lower_'.length)))
  }
  const ports = below(name).filter((each) => read(lan, each, 'tun_flags') === '')
  const physical = ports.filter((each) => isPhysical(lan, each))
  return physical.length > 0 ? physical : ports
}

const isPhysical = ({ sys }: Lan, name: string): boolean => existsSync(join(sys, name, 'device'))

function read({ sys }: Lan, name: string, file: string): string {
  const path = join(sys, name, file)
  return existsSync(path) ? readFileSync(path, 'utf8').trim() : ''
}
