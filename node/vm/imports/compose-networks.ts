/**
 * Translates the networks and ports of a Compose file into networks of the mesh and NICs.
 *
 *   a stack    each network gets its site's name, so that no name resolves to another site. Ports are forwarded by the host
 *   an import  the file's own networks become one, which publishes the ports
 *
 * An external network has the same name in every file, so that their containers meet on it.
 */
import { crc32 } from 'node:zlib'
import { overlaps, printAddress, rangeOf, SUBNET } from '../../../protocols/ipv4.ts'
import { FORWARDS_MAX } from '../../../protocols/limits.ts'
import type { Project } from './compose-service.ts'
import type { Value } from './compose-value.ts'
import { type Keys, nameFor } from './foreign-vm.ts'
import { IPV4 } from '../../../protocols/ipv4.ts'

export type Network = {
  readonly name: string
  readonly isExternal: boolean
  /** Whether its containers may not reach the internet. */
  readonly isInternal: boolean
  /** Whether Docker has made it with macvlan or ipvlan, so that it stands for the host's LAN. */
  readonly isLan: boolean
  /** The subnet that the file names, or that follows from a fixed address. */
  subnet: string | undefined
  readonly gateway: string | undefined
}
type Attachment = {
  readonly network: Network
  readonly address: string | undefined
  readonly mac: string | undefined
}

/** Derives a subnet from a network's name, so it is the same each time and seldom collides with another network's. */
export function subnetFor(name: string, taken: readonly string[] = []): string {
  const all = Array.from({ length: 64 }, (_, step) => {
    const number = crc32(name) + step * 65
    return `10.${128 + ((number >>> 6) % 64)}.${4 * (number % 64)}.0/22`
  })
  return all.find((subnet) => !taken.some((other) => overlaps(other, subnet))) ?? (all[0] as string)
}

export class Networks {
  /** The networks that a container has a NIC on, by their names in the mesh. */
  readonly used = new Map<string, Network>()
  readonly #project: Project
  readonly #isAlone: boolean

  /** @param isAlone Whether the file has only one service, which then needs no network to find others. */
  constructor(project: Project, isAlone: boolean) {
    this.#project = project
    this.#isAlone = isAlone
    project.root.at('networks').entries()
  }

  /** Returns the NICs for the services of one VM. */
  cardsOf(vm: string, services: readonly Value[]): Keys[] {
    const { stack } = this.#project
    const all = services.flatMap((service) => this.#attachmentsOf(service))
    const rank = ({ network }: Attachment): number =>
      2 * Number(network.isExternal) + Number(network.isInternal)
    const own = [...Map.groupBy(all, ({ network }) => network.name).values()]
      .map((same) => same.find(({ address }) => address) ?? (same[0] as Attachment))
      .toSorted((a, b) => rank(a) - rank(b))
    const [first] = own.filter(({ network }) => !network.isLan).map(({ network }) => network)
    const isClosed = own.length > 0 && own.every(({ network }) => network.isInternal || network.isLan)
    if (own.length === 0 && services.every((service) => service.at('network_mode').text() === 'none'))
      return []
    const forwards = this.#forwardsOf(vm, services, stack ? undefined : first?.name, isClosed)
    const callsHost = services.some((each) =>
      each
        .at('extra_hosts')
        .pairs()
        .some(({ name, text = name }) => text.endsWith('host-gateway')),
    )
    const hasUser =
      !isClosed && (own.length === 0 || forwards.length > 0 || callsHost || first?.isInternal === true)
    const user = hasUser ? [{ kind: 'user', forwards: forwards.length > 0 ? forwards : undefined }] : []
    const cards = own.map((each) => this.#cardOf(each))
    // The first NIC has the default route, on which the answers to the clients of a forwarded port must leave.
    return stack ? [...user, ...cards] : [...cards, ...user]
  }

  #cardOf({ address, mac, network }: Attachment): Keys {
    const { gateway, isLan, name, subnet = '/24' } = network
    if (isLan)
      return {
        kind: 'lan',
        mac,
        ...(address && {
          address: address + subnet.replace(/.*\//, '/'),
          gateway,
          nameServers: gateway && [gateway],
        }),
      }
    if (address !== undefined) network.subnet ??= `${printAddress(rangeOf(`${address}/24`).first)}/24`
    this.used.set(name, network)
    return { kind: 'network', network: name, fixedAddress: address, mac }
  }

  #attachmentsOf(service: Value): Attachment[] {
    const { leave, stack } = this.#project
    const mode = service.at('network_mode')
    const written = service.at('networks')
    if (mode.text() === 'host' || mode.text()?.startsWith('container:'))
      leave(mode, 'it has a NIC of its own, and only its `ports` are opened')
    if (mode.text() === 'none' || mode.text()?.startsWith('service:') || (stack && mode.text() === 'bridge'))
      return []
    const listed =
      written.kind === 'map' ? written.entries() : written.texts().map((key) => [key, undefined] as const)
    return (listed.length > 0 ? listed : [['default', undefined] as const]).flatMap(([key, terms], at) => {
      const network = this.#networkOf(key, written)
      const fixed = terms?.at('ipv4_address')
      if (fixed?.text() && !IPV4.test(fixed.text() ?? '')) fixed.fail('must be an IPv4 address')
      const isJoined = network.isExternal || network.isLan || stack !== undefined
      const address =
        fixed?.text() && (isJoined ? fixed.text() : leave(fixed, 'the network gives it an address'))
      const mac = terms?.at('mac_address').text() ?? (at === 0 ? service.at('mac_address').text() : undefined)
      const isKnown = stack?.networks.some(({ name }) => name === network.name) === true
      const isNeeded =
        !this.#isAlone ||
        network.isExternal ||
        network.isLan ||
        (stack && (key !== 'default' || address || isKnown))
      return isNeeded ? { network, address: address || undefined, mac } : []
    })
  }

  #networkOf(key: string, usedAt: Value): Network {
    const { leave, name: project, root, stack } = this.#project
    const isDeclared =
      key === 'default' ||
      root
        .at('networks')
        .entries()
        .some(([each]) => each === key)
    if (!isDeclared) usedAt.fail(`there is no network ${key} under \`networks\``)
    const declared = root.at('networks').member(key)
    const external = declared.at('external')
    const isExternal = external.kind === 'map' || external.isOn()
    const driver = declared.at('driver')
    const isLan = /^(mac|ip)vlan$/.test(driver.text() ?? '')
    if (!isLan && !['bridge', 'overlay', undefined].includes(driver.text()))
      leave(driver, 'it becomes a network of the mesh')
    if (isLan && declared.at('driver_opts.parent').text()?.includes('.'))
      leave(declared.at('driver_opts'), 'the NIC is in no VLAN')
    for (const harmless of ['attachable', 'labels', 'ipam.driver']) declared.at(harmless)
    if (declared.at('enable_ipv6').isOn()) leave(declared.at('enable_ipv6'), 'a network has IPv4 only')
    const ranges = declared.at('ipam.config').items()
    const range = ranges.find((each) => SUBNET.test(each.at('subnet').text() ?? ''))
    range?.at('ip_range')
    const subnet = range?.at('subnet').text()
    const written =
      declared.at('name').text() ?? (external.kind === 'map' ? external.at('name').text() : undefined)
    const inDocker = nameFor(written ?? (isExternal ? key : `${project}-${key}`))
    const isOfMesh =
      isExternal && (stack === undefined || stack.networks.some((each) => each.name === inDocker))
    const name = isOfMesh || isLan ? inDocker : stack ? nameFor(`${inDocker}-${stack.site}`) : project
    const first = subnet && printAddress(rangeOf(subnet).first + 1)
    const gateway = range?.at('gateway').text() ?? first
    if (range && !isLan && gateway !== first) leave(range.at('gateway'), `the gateway is ${first}`)
    const isOwn = stack !== undefined || isLan
    const isInternal = declared.at('internal').isOn() && isOwn
    return (
      this.used.get(name) ?? {
        name,
        isExternal,
        isInternal,
        isLan,
        subnet: isOwn ? subnet : undefined,
        gateway,
      }
    )
  }

  /** @param publisher The network that publishes the ports that are bound to no address. */
  #forwardsOf(
    vm: string,
    services: readonly Value[],
    publisher: string | undefined,
    isClosed: boolean,
  ): string[] {
    const { after, leave, mention } = this.#project
    const forwards = new Set<string>()
    const listeners = new Map<string, Value>()
    for (const service of services) {
      const ports = service
        .at('ports')
        .items()
        .flatMap((item) => portsIn(item, leave))
      if (isClosed && ports.length > 0)
        mention(service.at('ports'), 'as in Docker, its networks forward no ports')
      for (const { address, port, target } of ports)
        if (publisher && address === '')
          after.push(`godwit network publish ${publisher} ${vm}:${target} --port ${port}`)
        else forwards.add(`${address && `${address}:`}${port}:${target}`)
      // All ports are open on the network, so `expose` serves only to find port conflicts.
      const exposed = service
        .at('expose')
        .texts()
        .map((port) => port.replace(/\/tcp$/, ''))
      for (const port of new Set([...ports.map(({ target }) => target), ...exposed])) {
        const other = listeners.get(port) ?? service
        if (other !== service)
          leave(
            service,
            `the port ${port}, which ${other.key} has too: one of them fails until it gets another`,
          )
        listeners.set(port, other)
      }
    }
    return [...forwards]
  }
}

function portsIn(item: Value, leave: Project['leave']): { address: string; port: number; target: string }[] {
  const part = (key: string): string => item.at(key).text() ?? ''
  if (item.kind === 'map') for (const harmless of ['app_protocol', 'mode', 'name']) item.at(harmless)
  const text =
    item.kind === 'map'
      ? `${part('host_ip')}:${part('published')}:${part('target')}/${part('protocol') || 'tcp'}`
      : item.text()
  const [, address = '', from, , first, last = first, protocol = 'tcp'] =
    /^(?:(?:([\da-f.:[\]]{0,48}):)?(?:(\d+)(-\d+)?)?:)?(\d+)(?:-(\d+))?(?:\/(tcp|udp|sctp))?$/.exec(
      text?.toLowerCase() ?? '',
    ) ?? item.fail('write [ADDRESS:]PORT:PORT')
  const port = Number(from ?? 0)
  const count = Number(last) - Number(first) + 1
  if (count < 1 || Number(first) < 1 || Math.max(port + count - 1, Number(last)) > 65_535)
    item.fail('a port is a number from 1 to 65535')
  if (port === 0) return leave(item, 'it names no port of the host, and none is chosen') ?? []
  if (address.includes(':') || protocol === 'sctp' || count > FORWARDS_MAX)
    return leave(item, `only TCP and UDP over IPv4 are opened, in ranges of up to ${FORWARDS_MAX}`) ?? []
  return Array.from({ length: count }, (_, at) => ({
    address: address === '0.0.0.0' ? '' : address,
    port: port + at,
    target: `${Number(first) + at}${protocol === 'udp' ? '/udp' : ''}`,
  }))
}
