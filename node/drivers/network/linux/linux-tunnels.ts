/**
 * Makes this host's devices match the plans of its tunnels. Its caller runs one method at a time
 * (tunnels-on-demand.ts).
 *
 * Invariant: intact devices are adopted as they are. After a failure they are read again, and if any is missing all are
 * made again.
 */
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type PeerId, peerId } from '../../../../protocols/ids.ts'
import { PEERS_MAX } from '../../../../protocols/limits.ts'
import { boolean, integer, list, oneOf, optional, record, text } from '../../../../protocols/shape.ts'
import {
  PACKET_BYTES_MAX,
  PATHS,
  type TunnelPath,
  wireguardKey,
} from '../../../../protocols/tunnel/messages.ts'
import { textOf } from '../../../base/files.ts'
import type { GuestBytes, OwnEnd, Probe, TunnelPlan, TunnelWatcher, Wire } from '../tunnel-devices.ts'
import { Listener } from './listener.ts'
import type { Namespace } from './namespace.ts'
import {
  Numbering,
  OCTETS,
  VXLAN,
  wireguardChanges,
  type WireguardPeer,
  wireguardPeers,
} from './tunnel-layout.ts'
import { type SpaceOptions, TunnelSpace } from './tunnel-space.ts'
import { Vxlan } from './vxlan.ts'

const ECHO = join(import.meta.dirname, 'echo.pl')
/** The size of the outer IP and UDP headers, which WireGuard's counters leave out. */
const HEADER_BYTES = { ipv4: 28, ipv6: 48 }

const session = integer(0, 2 ** 53 - 1)
const savedPlan = record({
  peer: peerId,
  key: optional(wireguardKey),
  carries: boolean,
  endpoint: optional(text(300)),
  relay: optional(peerId),
  path: optional(oneOf(...PATHS)),
  sessions: record({ direct: session, relayed: session, mesh: session }),
})
const saved = record({ displaced: text(64 * PEERS_MAX, 0), port: session, plans: list(savedPlan, PEERS_MAX) })

/** The current state of the tunnel devices. */
type Found = {
  readonly space: TunnelSpace
  readonly own: OwnEnd
  readonly meshPort: number
  readonly echo: Listener
  readonly peers: Record<TunnelPath, ReadonlyMap<string, WireguardPeer>>
  routes: ReadonlyMap<string, string>
  /**
   * The byte counters of the WireGuard device for direct tunnels, by public key, at the last reading. `packets` is the
   * device's total at that time.
   */
  bytes: Map<string, number>
  packets: number
}

export class LinuxTunnels {
  readonly #options: SpaceOptions
  readonly #watcher: TunnelWatcher
  readonly #file: string
  readonly #routers = new Map<string, { readonly vx: Vxlan; readonly replaced: () => void }>()
  /** For each host, the loopback socket that is its WireGuard endpoint when packets go over the mesh's connections. */
  readonly #loopbacks = new Map<PeerId, Socket>()
  #numbering = new Numbering([])
  #numbered = ''
  #space: TunnelSpace | undefined
  /** The value of `Numbering.displaced` with which the devices were made. If it changes, tunnel addresses have changed. */
  #displaced = ''
  #found: Found | undefined
  #plans: readonly TunnelPlan[] = []
  #written = ''
  #hasDetached = false
  #wires = new Map<PeerId, Wire>()

  constructor(options: SpaceOptions, watcher: TunnelWatcher) {
    this.#options = options
    this.#watcher = watcher
    this.#file = join(options.folder, 'plans.json')
  }

  async adopt(): Promise<TunnelPlan[]> {
    try {
      const { displaced, port, plans } = saved(JSON.parse(textOf(this.#file)), 'tunnels')
      const space = await TunnelSpace.find(this.#options)
      if (space === undefined || port !== this.#options.port) return []
      this.#plans = plans
      this.#found = await this.#read(space)
      this.#space = space
      this.#displaced = displaced
      return structuredClone(plans)
    } catch {
      // The earlier process did not finish setting up the devices, so nothing is adopted.
      this.#plans = []
      return []
    }
  }

  /**
   * Returns whether any router uses the tunnels. That includes routers of an earlier process that are not attached
   * again yet.
   */
  hasRouters(): boolean {
    return this.#routers.size > 0 || (!this.#hasDetached && this.#space?.hasVxlan() === true)
  }

  addressOf(host: PeerId): string {
    return this.#numbering.addressOf(host, 'guests')
  }

  async attach(network: string, router: Namespace, replaced: () => void): Promise<void> {
    const found = await this.#ensure()
    const known = this.#routers.get(network)?.vx
    const isSame = known?.router.pid === router.pid
    if (!isSame) await this.#drop(network)
    const vx = isSame ? known : new Vxlan(network, router, (address) => this.#missed(address))
    this.#routers.set(network, { vx, replaced })
    await this.#set(found, this.#plans)
    if ((await this.#connect(found, vx)) && isSame) replaced()
  }

  async detach(network: string): Promise<void> {
    await this.#drop(network)
    this.#hasDetached = true
    if (this.#routers.size > 0) return
    if (this.#plans.length === 0) await this.#remove()
    this.#watcher.left()
  }

  async apply(plans: readonly TunnelPlan[]): Promise<OwnEnd | undefined> {
    if (plans.length === 0 && !this.hasRouters()) {
      await this.#remove()
      this.#plans = []
      return undefined
    }
    const found = await this.#ensure()
    await this.#set(found, plans)
    // A broken router must not stop the tunnels of others; its next `attach` tries again, and reports why.
    for (const { vx, replaced } of this.#routers.values())
      if (await this.#connect(found, vx).catch(() => true)) replaced()
    return found.own
  }

  probe(peer: PeerId, { path, bytes, sentMs }: Probe): void {
    this.#found?.echo.write(
      `${this.#numbering.addressOf(peer, path)} ${bytes && bytes + VXLAN.bytes} ${sentMs}`,
    )
  }

  deliver(peer: PeerId, data: Uint8Array): void {
    this.#loopbacks.get(peer)?.send(data)
  }

  async guestBytes(): Promise<Map<PeerId, GuestBytes>> {
    const [sent, received] = (await this.#space?.guestBytes()) ?? []
    const bytesOf = (host: string): GuestBytes => ({
      sentBytes: sent?.get(host) ?? 0,
      receivedBytes: received?.get(host) ?? 0,
    })
    return new Map(this.#plans.map(({ peer }) => [peer, bytesOf(this.addressOf(peer))]))
  }

  async wires(): Promise<Map<PeerId, Wire>> {
    if (this.#found !== undefined) await this.#count(this.#found)
    const wires = this.#wires
    this.#wires = new Map()
    return wires
  }

  /** Closes this process's sockets and helpers, and leaves the devices as they are. */
  close(): void {
    this.#forget()
    for (const { vx } of this.#routers.values()) vx.close()
  }

  async #ensure(): Promise<Found> {
    this.#number()
    if (this.#space?.isWhole() !== true || this.#displaced !== this.#numbering.displaced) {
      await this.#remove()
      this.#displaced = this.#numbering.displaced
      this.#space = await TunnelSpace.make(this.#options, this.#numbering)
    }
    this.#found ??= await this.#read(this.#space)
    this.#found.echo.ensure()
    return this.#found
  }

  #number(): void {
    const peers = [this.#options.self, ...this.#watcher.peers()]
    if (peers.join() !== this.#numbered) this.#numbering = new Numbering(peers)
    this.#numbered = peers.join()
  }

  async #read(space: TunnelSpace): Promise<Found> {
    const read = {
      direct: await space.read('direct'),
      relayed: await space.read('relayed'),
      mesh: await space.read('mesh'),
    }
    const peersOf = (path: TunnelPath): Map<string, WireguardPeer> =>
      new Map(
        read[path].peers.map((each) => {
          const plan = this.#plans.find(({ key }) => key === each.key)
          const endpoint = path === 'direct' ? plan?.endpoint : each.endpoint
          return [each.key, { ...each, endpoint, session: plan?.sessions[path] ?? -1 }]
        }),
      )
    return {
      space,
      own: { key: read.direct.key, port: read.direct.port },
      meshPort: read.mesh.port,
      echo: new Listener(space.namespace, 'perl', [ECHO], (words) => this.#echoed(words)),
      peers: { direct: peersOf('direct'), relayed: peersOf('relayed'), mesh: peersOf('mesh') },
      routes: await space.routes(),
      bytes: new Map(read.direct.peers.map(({ key, bytes }) => [key, bytes])),
      packets: space.namespace.packetsOf(space.deviceOf('direct')) ?? 0,
    }
  }

  async #set(found: Found, plans: readonly TunnelPlan[]): Promise<void> {
    const written = JSON.stringify({ displaced: this.#displaced, port: this.#options.port, plans })
    if (written === this.#written) return
    try {
      await this.#setLoopbacks(found, plans)
      for (const path of PATHS) await this.#setPeers(found, path, plans)
      await this.#setRoutes(found, plans)
    } catch (error) {
      this.#forget()
      throw error
    }
    this.#plans = plans
    this.#written = written
    // The file with the tunnels' plans is not synced, because a reboot removes the devices anyway. A failed write is
    // ignored, so that tunnels work on a full disk.
    await writeFile(`${this.#file}.new`, written).then(
      () => rename(`${this.#file}.new`, this.#file),
      () => {},
    )
  }

  async #setLoopbacks({ meshPort }: Found, plans: readonly TunnelPlan[]): Promise<void> {
    const wanted = new Set(plans.filter(({ carries }) => carries).map(({ peer }) => peer))
    for (const [peer, socket] of this.#loopbacks) {
      if (wanted.delete(peer)) continue
      this.#loopbacks.delete(peer)
      socket.close()
    }
    for (const peer of wanted) {
      const socket = createSocket('udp4', (data) => {
        if (data.length > 0 && data.length <= PACKET_BYTES_MAX) this.#watcher.packet(peer, data)
      })
      socket.on('error', () => {}).connect(meshPort, '127.0.0.1')
      await once(socket, 'connect')
      this.#loopbacks.set(peer, socket)
    }
  }

  async #setPeers(found: Found, path: TunnelPath, plans: readonly TunnelPlan[]): Promise<void> {
    const loopbackOf = (peer: PeerId): string => `127.0.0.1:${this.#loopbacks.get(peer)?.address().port}`
    const before = found.peers[path]
    const after = wireguardPeers(path, plans, this.#numbering, loopbackOf)
    const ended = [...before].filter(
      ([key, each]) => path === 'direct' && after.get(key)?.session !== each.session,
    )
    // The counters are read before a session is removed, because WireGuard discards them with it.
    if (ended.length > 0) await this.#count(found)
    for (const [key] of ended) found.bytes.delete(key)
    await found.space.set(path, wireguardChanges(before, after))
    found.peers[path] = after
  }

  async #setRoutes(found: Found, plans: readonly TunnelPlan[]): Promise<void> {
    const { space, routes: before } = found
    const after = new Map<string, string>()
    for (const { peer, carries, path } of plans)
      if (carries && path !== undefined) after.set(this.addressOf(peer), space.deviceOf(path))
    await space.namespace.batch('ip', [
      ...[...after].flatMap(([host, to]) =>
        before.get(host) === to ? [] : `route replace ${host} dev ${to}`,
      ),
      ...[...before.keys()].flatMap((host) => (after.has(host) ? [] : `route del ${host}`)),
    ])
    found.routes = after
  }

  async #connect({ space, routes }: Found, vx: Vxlan): Promise<boolean> {
    await space.ensureRules()
    return await vx.apply(space.namespace, this.addressOf(this.#options.self), new Set(routes.keys()))
  }

  /**
   * Adds each host's traffic since the last reading to `#wires`. Packets are counted only for the whole device, so
   * header bytes are divided among hosts in proportion to their bytes.
   */
  async #count(found: Found): Promise<void> {
    const { space } = found
    const { peers } = await space.read('direct')
    const packets = space.namespace.packetsOf(space.deviceOf('direct')) ?? found.packets
    const grown = peers.map((each) => ({
      ...each,
      bytes: Math.max(0, each.bytes - (found.bytes.get(each.key) ?? 0)),
    }))
    const packetsPerByte = (packets - found.packets) / grown.reduce((sum, { bytes }) => sum + bytes, 1)
    for (const { key, bytes, endpoint } of grown) {
      const peer = this.#plans.find((plan) => plan.key === key)?.peer
      if (peer === undefined) continue
      const headers = Math.round(
        bytes * packetsPerByte * HEADER_BYTES[endpoint.startsWith('[') ? 'ipv6' : 'ipv4'],
      )
      this.#wires.set(peer, { seen: endpoint, bytes: (this.#wires.get(peer)?.bytes ?? 0) + bytes + headers })
    }
    Object.assign(found, { packets, bytes: new Map(peers.map(({ key, bytes }) => [key, bytes])) })
  }

  #missed(address: string): void {
    this.#number()
    const peer = this.#numbering.peerAt(address)
    if (peer !== undefined) this.#watcher.wanted(peer)
  }

  #echoed([type, address = '', size, sentMs]: readonly string[]): void {
    const peer = this.#numbering.peerAt(address)
    const path = PATHS.find((each) => address.startsWith(`${OCTETS[each]}.`))
    if (peer === undefined || path === undefined) return
    const bytes = Math.max(0, Number(size) - VXLAN.bytes)
    if (type === '0') this.#watcher.echoed(peer, { path, bytes, sentMs: Number(sentMs) })
    else if (type === '8') this.#watcher.probed(peer, path)
  }

  async #drop(network: string): Promise<void> {
    const vx = this.#routers.get(network)?.vx
    this.#routers.delete(network)
    vx?.close()
    await vx?.remove()
  }

  async #remove(): Promise<void> {
    if (this.#found !== undefined) await this.#count(this.#found).catch(() => {})
    this.#forget()
    this.#space = undefined
    for (const { vx } of this.#routers.values()) await vx.remove()
    await TunnelSpace.remove(this.#options)
  }

  #forget(): void {
    this.#found?.echo.stop()
    this.#found = undefined
    this.#written = ''
    for (const socket of this.#loopbacks.values()) socket.close()
    this.#loopbacks.clear()
  }
}
