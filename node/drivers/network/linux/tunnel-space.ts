/**
 * The namespace of this host's tunnels, with a WireGuard device for each path. In the host's own network it uses only
 * two UDP ports.
 */
import { hash } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { PeerId } from '../../../../protocols/ids.ts'
import { PEERS_MAX } from '../../../../protocols/limits.ts'
import { NETWORK_MTU } from '../../../../protocols/networks.ts'
import { PATHS, type TunnelPath } from '../../../../protocols/tunnel/messages.ts'
import { textOf } from '../../../base/files.ts'
import { Namespace, stopDaemon, waitFor } from './namespace.ts'
import { pathOf } from './programs.ts'
import { type Numbering, OCTETS, RELAYED_PORT, VXLAN } from './tunnel-layout.ts'
import { addWireguard } from './wireguard.ts'

const INNER_MTU = NETWORK_MTU + VXLAN.bytes
/**
 * Direct WireGuard tunnels have a larger MTU, because they also carry the packets of relayed tunnels with their headers
 * and padding.
 */
const MTUS = { direct: INNER_MTU + 62, relayed: INNER_MTU, mesh: INNER_MTU }
/** The timeout for resolving an endpoint's name. It is short, because changes to all tunnels wait for the lookup. */
const LOOKUP_MS = 2_000

const counters = (name: string): string =>
  `set ${name} { type ipv4_addr; flags dynamic, timeout; timeout 1h; size ${2 * PEERS_MAX}; }`
const RULES = `table ip tunnels {
  ${counters('sent')}
  ${counters('received')}
  chain arriving {
    type filter hook input priority filter
    udp dport ${VXLAN.port} ip saddr != ${OCTETS.guests}.0.0.0/8 drop
    udp dport ${VXLAN.port} update @received { ip saddr counter }
  }
  chain leaving {
    type filter hook output priority filter
    udp dport ${VXLAN.port} update @sent { ip daddr counter }
  }
}`

export type SpaceOptions = {
  readonly folder: string
  readonly self: PeerId
  readonly port: number
  readonly note: (text: string) => void
}

export type DeviceState = {
  readonly key: string
  readonly port: number
  readonly peers: { key: string; endpoint: string; allowed: string; bytes: number; keepalive: number }[]
}

const fileOf = ({ folder }: SpaceOptions, name: string): string => join(folder, `${name}.pid`)

export class TunnelSpace {
  readonly namespace: Namespace
  readonly #prefix: string
  #hasRules = false

  private constructor({ self, folder }: SpaceOptions, namespace: Namespace) {
    this.namespace = namespace
    this.#prefix = `gwt${hash('sha256', self + folder).slice(0, 10)}`
  }

  static async find(options: SpaceOptions): Promise<TunnelSpace | undefined> {
    const namespace = await Namespace.find(fileOf(options, 'namespace'))
    return namespace && new TunnelSpace(options, namespace)
  }

  static async make(options: SpaceOptions, numbering: Numbering): Promise<TunnelSpace> {
    for (const program of ['wg', 'ip', 'perl'] as const) pathOf(program)
    try {
      const space = new TunnelSpace(options, await Namespace.open(fileOf(options, 'namespace')))
      await space.#setUp(options, numbering)
      return space
    } catch (error) {
      await TunnelSpace.remove(options)
      throw error
    }
  }

  static async remove(options: SpaceOptions): Promise<void> {
    const space = await TunnelSpace.find(options)
    for (const path of PATHS) await stopDaemon(fileOf(options, path))
    // The device is deleted explicitly, because the kernel would free its UDP port only some time after the namespace
    // ends.
    await space?.namespace.batch('ip', [`link del ${space.deviceOf('direct')}`]).catch(() => {})
    await stopDaemon(fileOf(options, 'namespace'))
    rmSync(options.folder, { recursive: true, force: true })
  }

  deviceOf(path: TunnelPath): string {
    return `${this.#prefix}${path[0]}`
  }

  /** Returns whether all WireGuard devices exist. A device disappears if its wireguard-go process dies. */
  isWhole(): boolean {
    return PATHS.every((path) => this.namespace.packetsOf(this.deviceOf(path)) !== undefined)
  }

  /** Returns whether any router has a VXLAN device on these tunnels. */
  hasVxlan(): boolean {
    return isBound(this.namespace.pid, VXLAN.port)
  }

  async read(path: TunnelPath): Promise<DeviceState> {
    const dump = await this.namespace.run('wg', ['show', this.deviceOf(path), 'dump'])
    const [own = [], ...rows] = dump
      .trim()
      .split('\n')
      .map((line) => line.split('\t'))
    const peers = rows.map(([key = '', , endpoint = '', allowed = '', , received, sent, keepalive]) => ({
      key,
      endpoint,
      allowed: allowed.split(',').toSorted().join(),
      bytes: Number(received) + Number(sent),
      keepalive: Number(keepalive) || 0,
    }))
    return { key: own[1] ?? '', port: Number(own[2]), peers }
  }

  /**
   * Runs `wg set`, without endpoints that are invalid or do not resolve. For those `wg` would retry DNS for minutes,
   * and then change nothing for any host.
   */
  async set(path: TunnelPath, words: readonly string[]): Promise<void> {
    if (words.length === 0) return
    const checked = words.map(async (word, at) => {
      if (words[at - 1] === 'endpoint') return await resolved(word)
      return word === 'endpoint' ? [] : [word]
    })
    await this.namespace.run('wg', ['set', this.deviceOf(path), ...(await Promise.all(checked)).flat()])
  }

  /** Returns the WireGuard device through which each host's address is routed. */
  async routes(): Promise<Map<string, string>> {
    const shown = await this.namespace.run('ip', ['route', 'show', 'root', `${OCTETS.guests}.0.0.0/8`])
    return new Map(shown.matchAll(/^(\S+) dev (\S+)/gm).map(([, host = '', device = '']) => [host, device]))
  }

  /**
   * Loads the nftables rules before the first VXLAN device is made. They are not loaded earlier, so that a host that
   * only relays needs no nftables.
   */
  async ensureRules(): Promise<void> {
    if (!this.#hasRules) await this.guestBytes().catch(() => this.namespace.run('nft', [RULES]))
    this.#hasRules = true
  }

  /** Returns two maps from a host's address to bytes of guest traffic: the bytes sent, and the bytes received. */
  async guestBytes(): Promise<Map<string, number>[]> {
    const [, ...sets] = (await this.namespace.run('nft', ['list', 'table', 'ip', 'tunnels'])).split('\tset ')
    return sets.map((set) => {
      const rows = set.matchAll(/(\d+\.[\d.]+) [^,]*?packets (\d+) bytes (\d+)/g)
      return new Map(
        rows.map(([, host = '', packets, bytes]) => [host, Number(bytes) - VXLAN.bytes * Number(packets)]),
      )
    })
  }

  async #setUp(options: SpaceOptions, numbering: Numbering): Promise<void> {
    const { namespace } = this
    const direct = await freePort(options.port).catch(() => freePort(0))
    const ports = { direct, relayed: RELAYED_PORT, mesh: await freePort(0) }
    const off = ['all', 'default'].flatMap((devices) =>
      ['rp_filter', 'send_redirects', 'accept_redirects'].map(
        (key) => [`ipv4/conf/${devices}/${key}`, 0] as const,
      ),
    )
    await namespace.sysctl({ 'ipv4/ip_forward': 1, ...Object.fromEntries(off) })
    for (const path of PATHS) {
      const socket = path === 'relayed' ? 'inside' : 'host'
      await addWireguard(namespace, {
        name: this.deviceOf(path),
        file: fileOf(options, path),
        mtu: MTUS[path],
        socket,
      })
    }
    const keys = PATHS.map(
      (path) =>
        `echo "$key" | "$0" set ${this.deviceOf(path)} private-key /dev/stdin listen-port ${ports[path]}`,
    )
    await namespace.run('sh', ['-ec', ['key=$("$0" genkey)', ...keys].join('\n'), pathOf('wg')])
    await namespace.batch('ip', [
      `addr add ${numbering.addressOf(options.self, 'guests')}/32 dev lo`,
      `addr add ${numbering.addressOf(options.self, 'transit')}/8 dev ${this.deviceOf('direct')}`,
      ...PATHS.map(
        (path) => `addr add ${numbering.addressOf(options.self, path)}/8 dev ${this.deviceOf(path)}`,
      ),
      ...PATHS.map((path) => `link set ${this.deviceOf(path)} up`),
    ])
    const listens = (path: TunnelPath): boolean =>
      isBound(path === 'relayed' ? namespace.pid : process.pid, ports[path])
    await waitFor('wireguard-go', () => PATHS.every(listens))
    if (direct !== options.port)
      options.note(`UDP port ${options.port} (tunnelPort) is in use, so tunnels use port ${direct}`)
  }
}

const isBound = (pid: number, port: number): boolean =>
  textOf(`/proc/${pid}/net/udp`).includes(` 00000000:${port.toString(16).toUpperCase().padStart(4, '0')} `)

async function freePort(wanted: number): Promise<number> {
  await using socket = createSocket('udp4').bind(wanted)
  await once(socket, 'listening')
  return socket.address().port
}

async function resolved(endpoint: string): Promise<string[]> {
  const [, host = '', port] = /^\[?(.*?)\]?:(\d+)$/.exec(endpoint) ?? []
  const find = (): Promise<string> =>
    lookup(host).then(
      ({ address }) => address,
      () => '',
    )
  const address = /^[\d.]*$|:/.test(host)
    ? host
    : await Promise.race([find(), sleep(LOOKUP_MS, '', { ref: false })])
  if (isIP(address) === 0 || Number(port) < 1 || Number(port) > 65_535) return []
  return ['endpoint', isIP(address) === 6 ? `[${address}]:${port}` : `${address}:${port}`]
}
